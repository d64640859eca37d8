/*
 * s3_options.h - the options of kvctl token create that only S3 credentials have. Both calls return
 * EXIT_OK, EXIT_USAGE or -errno.
 */
#ifndef KVFS_CTL_SECURITY_S3_OPTIONS_H
#define KVFS_CTL_SECURITY_S3_OPTIONS_H

#include "common/cluster/token_table.h"
#include "ctl/base/command.h"

/* Completes the scope of the row, and sets its terms but the secret. Blocks as path_resolve(). */
int s3_options_read(struct ctl *ctl, struct token_row *row, struct err *err);
/* Sets the row's hash and secret from the environment. Warns of a short secret. */
int s3_options_import(struct token_row *row, struct err *err);

#endif
