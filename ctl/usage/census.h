/*
 * census.h - fills a breakdown with the live keys. Calls block, and return 0 or -errno with a text
 * in err. An empty prefix becomes that of the token.
 */
#ifndef KVFS_CTL_USAGE_CENSUS_H
#define KVFS_CTL_USAGE_CENSUS_H

#include "ctl/base/command.h"
#include "ctl/usage/breakdown.h"

/*
 * Finishes the breakdown of a directory, or if there is none and `may_be_file`, of the file of its
 * name. -ENOENT: there is neither.
 */
int census_take(struct ctl *ctl, struct breakdown *b, bool may_be_file, struct err *err);
/* Appends the prefix to which the token is limited. */
int census_token_prefix(struct ctl *ctl, struct buf *out, struct err *err);

#endif
