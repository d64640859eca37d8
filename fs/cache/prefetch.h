/*
 * prefetch.h - hands the contents that a LOOKUP has brought to the OPEN of the same system call.
 * They were read after that call began, so they are as fresh as an open has to be.
 *
 * FUSE does not say which requests belong together, so /proc is asked. Nothing is kept for a caller
 * that cannot be inspected. Any thread may call.
 */
#ifndef KVFS_FS_CACHE_PREFETCH_H
#define KVFS_FS_CACHE_PREFETCH_H

#include "common/client/blocks/snapshot.h"
#include "fs/base/found.h"

struct prefetch;

struct prefetch *prefetch_new(void);    /* NULL: out of memory */
void prefetch_free(struct prefetch *p); /* accepts NULL */

/* Keeps a reference to the whole contents, unless they are empty or the thread is not opening. */
void prefetch_put(struct prefetch *p, pid_t thread, const struct found *found,
                  struct value contents);
/* Returns them, once, if they are those of `found`; else NULL. The caller owns the reference. */
struct snapshot *prefetch_take(struct prefetch *p, pid_t thread, const struct found *found);

#endif
