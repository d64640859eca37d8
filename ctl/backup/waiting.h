/*
 * waiting.h - the members that a restore has read, but may not store yet. A backup has a database
 * before its log, so the database waits until the log that lies beside it is known to go. Its other
 * logs and its hard links wait with it, in one group. One thread; no call blocks.
 */
#ifndef KVFS_CTL_BACKUP_WAITING_H
#define KVFS_CTL_BACKUP_WAITING_H

#include "common/base/id_map.h"
#include "ctl/archive/member.h"

/* A member's value, once it has been read. Starts as {0}. */
struct member_value {
    bool is_read;
    struct buf extents; /* as in extents.h; the owner finishes them */
    uint64_t n_bytes;
};

struct waiting_member {
    struct waiting_member *next;
    struct tar_member member; /* with only what storing it needs; borrows from the next four */
    struct buf key, copy_of, digests;
    struct record_copy rec;
    struct member_value value;
};

/* {0} is empty. Groups are numbered from 1. */
struct waiting {
    struct buf groups;      /* private */
    struct id_map group_of; /* private */
};

size_t waiting_n_groups(const struct waiting *w); /* including those that were taken */
/* Returns the group in which this key waits; 0: none. */
size_t waiting_find(const struct waiting *w, struct span key);
/* Returns the key of the group's database, borrowed; empty if the group was taken. */
struct span waiting_database(const struct waiting *w, size_t group);
/* Copies the member to the end of a group, or of a new one for 0. Takes *value. 0 or -ENOMEM. */
int waiting_add(struct waiting *w, size_t group, const struct tar_member *m,
                struct member_value *value);
/* Empties the group, and returns its first member. The caller frees each. */
struct waiting_member *waiting_take(struct waiting *w, size_t group);
/* Returns the next one. */
struct waiting_member *waiting_member_free(struct waiting_member *m);
void waiting_fini(struct waiting *w);

#endif
