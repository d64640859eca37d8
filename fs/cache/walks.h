/*
 * walks.h - what each thread's last path walk has led to. FUSE splits one system call into several
 * requests, and does not say which belong together.
 *
 * The last LOOKUP: the kernel always looks a new name up before CREATE or RENAME, so the cluster
 * need not be asked for it again.
 *
 * The last refusal: after -ESTALE the kernel walks the path afresh and repeats the call, once. A
 * second refusal would reach the program.
 *
 * Whether the thread is creating one name after another, so that its next LOOKUP precedes a write.
 * And whether it is renaming one file after another.
 *
 * All callers outside our pid namespace count as thread 0. Any thread may call; nothing blocks.
 */
#ifndef KVFS_FS_CACHE_WALKS_H
#define KVFS_FS_CACHE_WALKS_H

#include "fs/base/caller.h"
#include "fs/base/found.h"
#include "fs/cache/invalidate.h"

struct walks;

struct walks *walks_new(void); /* NULL: out of memory */
void walks_free(struct walks *w);

struct lookup_result {
    struct found found;
    struct cache_mark mark;
    uint64_t id;      /* of the inode; 0: the name is free */
    bool is_cached;   /* the kernel may use the name again without a LOOKUP */
    bool is_recalled; /* nobody was asked, so it cannot be taken */
};

/* Notes a LOOKUP of the name whose file has this key. */
void walks_looked_up(struct walks *w, const struct caller *who, struct span key,
                     const struct lookup_result *r);
/* Takes the result of the LOOKUP that began this system call. False: it is not known. */
bool walks_take_lookup(struct walks *w, const struct caller *who, struct span key,
                       struct lookup_result *out);
/* True if this is the last file that the thread has looked up, under a name that is not cached. */
bool walks_has_found(struct walks *w, const struct caller *who, uint64_t id);

enum retry {
    RETRY_NONE,
    RETRY_SAME,      /* on the refused inode, without a lookup: the path is /proc/PID/fd/N */
    RETRY_UNSURE,    /* the same, or a new call by a cached name: the refusal may be another's */
    RETRY_LOOKED_UP, /* on the inode that the retry's last lookup has found */
    RETRY_EARLIER,   /* a lookup has followed that one, as that of a rename's target does */
};
/* Notes that a call on the inode fails with -ESTALE. */
void walks_refused(struct walks *w, const struct caller *who, uint64_t id);
/* Tells whether a call on the inode, or with id 0 on a free name, is the kernel's second try. */
enum retry walks_retry(struct walks *w, const struct caller *who, uint64_t id);
/* True if the thread is in a second try, whose names the kernel has just looked up. */
bool walks_has_refused(struct walks *w, const struct caller *who);
/*
 * True if a reply to the thread may let the kernel cache the name of this key. Not while any
 * thread counts as retrying it: without a LOOKUP, that thread's next call would pass for the retry.
 */
bool walks_may_cache(struct walks *w, const struct caller *who, struct span key);
/* Notes that the system call has ended without a refusal. */
void walks_end(struct walks *w, const struct caller *who);
/* Notes that a request has failed, which may have ended the system call. */
void walks_failed(struct walks *w, const struct caller *who);

/* Notes that the thread has given a file a new name. */
void walks_created(struct walks *w, const struct caller *who);
bool walks_is_creating(struct walks *w, const struct caller *who);
/* The same for a rename from this directory, by its inode id. */
void walks_renamed(struct walks *w, const struct caller *who, uint64_t from_dir);
/* Returns that directory, once, unless the thread has created a file since. Otherwise 0. */
uint64_t walks_take_renamed(struct walks *w, const struct caller *who);

#endif
