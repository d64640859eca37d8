/*
 * dir_uses.h - which directories clients have used lately, in constant memory. It may forget, since
 * it only keeps delegations from passing to and fro. Any thread; takes no lock.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_DIR_USES_H
#define KVFS_NODE_REPLICA_TABLES_DIR_USES_H

#include "common/base/buf.h"

struct dir_uses;

struct dir_uses *dir_uses_new(void); /* NULL: out of memory */
void dir_uses_free(struct dir_uses *u);
/* Notes a use of each directory on the way to the key. holder: 0 stands for all other clients. */
void dir_uses_note(struct dir_uses *u, struct span key, uint64_t holder, uint64_t now_us);
/* Returns for how long nobody but this holder has used the directory; UINT64_MAX: very long. */
uint64_t dir_uses_quiet_us(const struct dir_uses *u, struct span prefix, uint64_t holder,
                           uint64_t now_us);

#endif
