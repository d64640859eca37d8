/*
 * root_binding.h - which directory the root of a subdir= mount stands for. Unlike the root's
 * attributes, this rests only on what the cluster has stored, and it outlasts a restart.
 * fs/core/subdir.h keeps it up to date. Any thread may call; nothing blocks.
 */
#ifndef KVFS_FS_CACHE_ROOT_BINDING_H
#define KVFS_FS_CACHE_ROOT_BINDING_H

#include "fs/base/subtree.h"
#include "fs/cache/invalidate.h"

/* A root only moves down this list. The numbers are saved in the state table. */
enum root_state {
    ROOT_UNSEEN,  /* the mount has not found it yet, or has no subdir= */
    ROOT_PATH,    /* it has never had a marker, and stands for its path */
    ROOT_BARE,    /* it has had a marker without rights, and exists as long as any key in it */
    ROOT_MARKED,  /* it exists as long as its marker, even a soft-deleted one */
    ROOT_EXPOSED, /* it is removed, and late writes may lie there without its rights */
    ROOT_REMOVED,
};

struct root_binding {
    enum root_state state;
    uint64_t number; /* in its marker; 0: there is none */
};

static inline bool root_is_bound(struct root_binding binding)
{
    return binding.state != ROOT_UNSEEN;
}

/* Borrowed. Its prefix changes at the same moment as the keys of the inodes: inode_move_tree(). */
const struct subtree *root_subtree(const struct inode_table *t);
struct root_binding root_binding(struct inode_table *t);
bool root_is_removed(struct inode_table *t); /* takes no lock */
/* Replaces the binding, unless it is no longer `old`. A removal ends all directories. */
bool root_rebind(struct inode_table *t, struct root_binding old, struct root_binding binding);
/* Makes inode_is_placed() true of the root, by a result of SOURCE_FEED under this mark. */
void root_vouch(struct inode_table *t, const struct cache_mark *mark);

#endif
