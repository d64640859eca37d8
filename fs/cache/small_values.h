/*
 * small_values.h - the bytes of small files that were opened lately.
 *
 * No lease keeps a small value on the nodes, and the kernel may drop its pages at any time, so an
 * open file needs a copy in the mount. With this cache, opening it again need not download that.
 * Any thread; nothing here blocks.
 */
#ifndef KVFS_FS_CACHE_SMALL_VALUES_H
#define KVFS_FS_CACHE_SMALL_VALUES_H

#include "common/client/blocks/pinned.h"

struct small_values;

struct small_value {
    uint64_t id;          /* record_value_id(); 0: there is none */
    struct pinned *bytes; /* a reference */
};

struct small_values *small_values_new(void);    /* NULL: out of memory */
void small_values_free(struct small_values *s); /* accepts NULL */

/* Returns the last value that was put for the inode, or {0}. The caller unrefs its bytes. */
struct small_value small_values_get(struct small_values *s, uint64_t inode);
/* Takes a reference of its own, if the value is in this process and its size is worth caching. */
void small_values_put(struct small_values *s, uint64_t inode, struct small_value value);

#endif
