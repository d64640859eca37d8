/* lookup.h - a READ with `peek` that relies on parent records, and so asks two replica sets. */
#ifndef KVFS_COMMON_CLIENT_NAMES_LOOKUP_H
#define KVFS_COMMON_CLIENT_NAMES_LOOKUP_H

#include "common/client/names/names.h"

/* True if reads with `peek` are such lookups now. Otherwise they send PEEK (read_peek.c). */
bool lookup_is_in_use(struct health *h);
/*
 * Does what client_read() does then. The result may have a small value that was not wanted: the
 * open that follows then makes up for the second read.
 */
struct op *lookup_start(struct client *c, const struct read_args *args, read_done_fn *done,
                        void *arg);

#endif
