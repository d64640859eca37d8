/*
 * known_dirs.h - a set of directory keys: those that have a record (parents.h), or in which a
 * new key needs no search (inherit.h). Shared by the clients of a process. Any entry may be evicted
 * at any time. Any thread.
 */
#ifndef KVFS_COMMON_CLIENT_NAMES_KNOWN_DIRS_H
#define KVFS_COMMON_CLIENT_NAMES_KNOWN_DIRS_H

#include "common/client/round/health.h"

struct known_dirs;

struct known_dirs *known_dirs_new(void);    /* NULL: out of memory */
void known_dirs_free(struct known_dirs *k); /* accepts NULL */

/*
 * Returns the cache's present generation. An entry holds only in the generation in which its read
 * began: tombstones may be dropped in another epoch, and a node with a new store may have lost the
 * only copy.
 */
uint64_t known_dirs_generation(const struct health *h);
void known_dirs_add(struct known_dirs *k, struct span dir, uint64_t generation);
bool known_dirs_has(struct known_dirs *k, struct span dir, uint64_t generation);
bool known_dirs_had(struct known_dirs *k, struct span dir); /* in any generation */

#endif
