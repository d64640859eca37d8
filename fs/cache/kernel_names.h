/*
 * kernel_names.h - the names that the kernel may use without asking
 * (docs/internals/cache-coherence.md).
 *
 * FUSE does not say by which name a request has come, or whether by a descriptor. But the mount
 * knows what it has told the kernel. An inode has at most one cached name. Without one, a request
 * came by a descriptor or by a lookup of its own system call, and acts on the inode's file.
 *
 * A cached name that is no longer its inode's key is outdated. It is revoked, and counts until the
 * walks that may have used it have ended.
 *
 * The kernel repeats a call that got -ESTALE only once. So a name that was found stale is
 * *contended*: it is not cached, and its second try cannot be refused. Nor does that try get any
 * other name on its path. retries.h tells the tries apart.
 *
 * Any thread may call. Only the kernel_await functions and kernel_expire_name() block.
 */
#ifndef KVFS_FS_CACHE_KERNEL_NAMES_H
#define KVFS_FS_CACHE_KERNEL_NAMES_H

#include "fs/base/caller.h"
#include "fs/base/found.h"
#include "fs/cache/invalidate.h"

struct inode;

#define WALK_US 300000u /* how long the kernel may take from using a name to sending its request */

/*
 * A revocation waits for the lock of the name's parent, which a slow call may hold for long. A
 * timeout needs no lock, so only that bounds how long the old name of a moved directory works.
 */
#define DIR_NAME_TIMEOUT_S 1U

enum name_state {
    NAME_UNCACHED,
    NAME_CACHED,
    NAME_REVOKED, /* the notification may be waiting, or a lookup may have overtaken it */
    NAME_EXPIRED, /* it is outdated, and the kernel has heard so */
};

struct kernel_name {
    enum name_state state;
    uint64_t granted_us, until_us; /* monotonic, as are all times here */
    uint64_t ended_us;             /* calls that began earlier may have used a name that is gone */
    struct buf ended_key;          /* that name, if it was outdated */
    uint64_t dropped_us;           /* no later walk has used that name */
    uint64_t withheld_us;          /* a lookup has last found it, and not granted it */
    uint64_t refused_us, link_refused_us; /* as in struct thread_refusals, of any thread */
    uint64_t removed_us;                  /* this mount has removed it while it was cached */
    unsigned n_notices;                   /* revocations that have not returned */
    unsigned n_grants;                    /* numbers the grants, from 1 */
    struct outdated_name *outdated;
    pid_t refused; /* by kernel_refuse(); -1: no thread */
    enum fs_call refused_call;
    pid_t revalidator; /* see kernel_note_revalidation(); -1: no thread */
    /* Of a file: see kernel_watch_walks(). Of a directory: the last walk that it has heard of. */
    uint64_t watched_dir, walked_us;
    uint64_t left_us; /* of a directory whose entry has not followed a move yet: its last use */
};

/*
 * Returns for how many seconds the kernel may use the inode's name without asking. It was found,
 * or made, under the mark. The name counts as cached for that long, even if the reply says less.
 */
unsigned kernel_grant_name(struct inode_table *t, struct inode *in, const struct cache_mark *mark,
                           enum found_source source);
/*
 * Call instead if the name is contended. The reply then ends an earlier grant of the same name. A
 * directory must just have been read: the walks that have used its name were then right, even if it
 * moves next.
 */
void kernel_withhold_name(struct inode_table *t, struct inode *in);
/* Call if a LOOKUP is answered from an earlier listing, which is as good as a cached name. */
void kernel_lend_name(struct inode_table *t, struct inode *in);
/* True if the call may have reached the inode by a name, without a lookup. NULL: the next call. */
bool kernel_may_have_name(struct inode_table *t, const struct caller *who, struct inode *in);
/* True if that name was not revoked, so that a LOOKUP of it precedes a change of the name. */
bool kernel_trusts_name(struct inode_table *t, uint64_t id);
/* Gets the key of the inode's outdated name, or of one that has ended. -ENOENT; -ENOMEM. */
int kernel_outdated_key(struct inode_table *t, struct inode *in, struct buf *out);
/* True if a shared inode has an outdated name that an older kernel keeps until it proves wrong. */
bool kernel_keeps_alias(struct inode_table *t, const struct inode *in);
/* Call for each revoke_name() when it has returned, or was dropped as needless. */
void kernel_name_revoked(struct inode_table *t, uint64_t id, uint64_t sent_us);

/* The kernel drops its entry for this key, which this mount has found to be a name of the file. */
void kernel_name_removed(struct inode_table *t, struct span key, const struct found *file);
/*
 * True if the kernel's entry for the key may be an outdated one of another file, which a rename
 * would carry to the new name. It is false from then on, since the second try looks the key up.
 */
bool kernel_would_move_other(struct inode_table *t, struct span key, const struct found *file);
/* The kernel moves its entry, whichever inode that has; with `exchange`, both. */
void kernel_name_moved(struct inode_table *t, struct span from, struct span to, bool exchange);
/* The kernel has moved a directory's entry to this key, but the directory has not got there. */
void kernel_revoke_new_name(struct inode_table *t, struct inode *dir, struct span to);

/* Revokes a name, whichever inode it leads to: a crash has interrupted its change. */
void kernel_revoke_entry(struct inode_table *t, uint64_t parent, const char *name);

/* id: what a lookup has found, or 0. Contention ends once that has long been the same. */
bool kernel_is_contended(struct inode_table *t, struct span key, uint64_t id);

/*
 * Makes a kernel that checks permissions ask before it next searches the directory of a file
 * that this call has opened. Until it does, calls on the file come by descriptors.
 */
void kernel_watch_walks(struct inode_table *t, struct inode *in, const struct caller *who);
void kernel_note_walk(struct inode_table *t, struct inode *dir); /* with its attributes */
bool kernel_may_have_walked(struct inode_table *t, struct inode *in);

/* Waits a moment at most for the names that were revoked so far. */
void kernel_await_names(struct inode_table *t);
/* Waits up to 1 s for an outdated name to end. Only that tells an unknown thread's second try. */
void kernel_await_name_end(struct inode_table *t, struct inode *in);
/* Revokes the name that a directory is about to lose, if it is cached. */
void kernel_revoke_name(struct inode_table *t, struct inode *dir);
/* Revokes the name of a directory even if that was done before, and waits likewise. */
void kernel_expire_name(struct inode_table *t, struct inode *dir);
/*
 * Call once for a LOOKUP that has found a directory. True if it is the first since another client
 * moved that here, and its system call may have used the old name too.
 */
bool kernel_may_use_both_names(struct inode_table *t, const struct caller *who, struct span key);
/* Has the kernel look up a directory's new name soon, which makes it move its entry there. */
void kernel_visit(struct inode_table *t, struct inode *dir);
/*
 * Call before a LOOKUP of this key. Within a rename between directories the kernel cannot move an
 * entry, and fails with ESTALE. So its second try waits a moment, on the way, for the visit.
 */
void kernel_await_visits(struct inode_table *t, const struct caller *who, struct span key);

#endif
