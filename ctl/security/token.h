/* token.h - the cluster's token table. Both calls connect, block, and return 0 or -errno. */
#ifndef KVFS_CTL_SECURITY_TOKEN_H
#define KVFS_CTL_SECURITY_TOKEN_H

#include "common/cluster/token_table.h"
#include "ctl/base/command.h"

/* The caller finishes *out, which starts as {0}. */
int tokens_read(struct ctl *ctl, struct token_table *out, struct err *err);
/* Dates the token by the cluster's time. -EEXIST: a token has this name. */
int tokens_add(struct ctl *ctl, const struct token_row *row, struct err *err);

#endif
