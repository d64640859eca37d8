/*
 * subtree.h - file names in a mount whose root is the key prefix `root` (empty without subdir=).
 *
 * Names are mapped as if keys began after that prefix. So a key called .kvfs stays reachable in the
 * mount's root, and no name leads to a key outside it. Nothing blocks.
 */
#ifndef KVFS_FS_BASE_SUBTREE_H
#define KVFS_FS_BASE_SUBTREE_H

#include "common/proto/keypath.h"

/* The prefix of a root that can move. {0} is the top directory's. */
struct subtree {
    struct subtree_root *_Atomic root;
};

/* Any thread. The result stays valid until subtree_fini(), even after a move. */
struct span subtree_root(const struct subtree *s);
int subtree_move(struct subtree *s, struct span root); /* copies it; one thread at a time */
void subtree_fini(struct subtree *s);

/* Appends the prefix of the directory at `path` in a full mount. Errors as key_of_name(). */
int subtree_parse(struct buf *out, const char *path);
/* Returns the part of key after root, borrowed; empty if the key is not below root. */
struct span subtree_relative(struct span root, struct span key);
/* As key_of_name() and key_name_in(), for a prefix that begins with root. */
int subtree_key(struct span root, struct buf *out, struct span prefix, struct span name,
                bool as_dir);
int subtree_name(struct span root, struct buf *out, struct span prefix, struct span key,
                 bool *is_dir);

#endif
