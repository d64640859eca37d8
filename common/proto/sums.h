/* sums.h - computes the checksums of a value (record.h) piece by piece, as its bytes arrive. */
#ifndef KVFS_COMMON_PROTO_SUMS_H
#define KVFS_COMMON_PROTO_SUMS_H

#include "common/base/buf.h"

struct sums;

struct sums *sums_new(void); /* NULL: out of memory */
void sums_add(struct sums *s, struct span part);
/*
 * Returns the checksums of the whole value, borrowed from s. Nothing may be added afterwards. 0 or
 * -ENOMEM.
 */
int sums_end(struct sums *s, struct span *out);
void sums_free(struct sums *s); /* NULL is allowed */

#endif
