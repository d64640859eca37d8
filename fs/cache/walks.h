/*
 * walks.h - what earlier requests suggest about the next.
 *
 * The last LOOKUP of a name: the kernel always looks a new name up before CREATE or RENAME, so the
 * cluster need not be asked for it again.
 *
 * The contents that a LOOKUP has brought for the OPEN of the same system call, as far as /proc
 * shows that it is. They were read after that call began, so they are as fresh as an open has to
 * be.
 *
 * Whether a thread is creating one name after another, so that its next LOOKUP precedes a write.
 * And whether it is renaming files in the order in which they became known.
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
    struct found found; /* mode 0: the name is free */
    struct cache_mark mark;
    bool is_recalled; /* nobody was asked, so it cannot be taken */
};

/* Notes a LOOKUP of the name whose file has this key. */
void walks_looked_up(struct walks *w, const struct caller *who, struct span key,
                     const struct lookup_result *r);
/* Takes the result of the last one, once. False: it is not known. */
bool walks_take_lookup(struct walks *w, struct span key, struct lookup_result *out);
/* Returns the owner of the file that the last one has found, or UID_UNKNOWN. */
uid_t walks_owner(struct walks *w, struct span key);

/* Keeps a reference to the whole contents, unless they are empty or the thread is not opening. */
void walks_prefetched(struct walks *w, const struct caller *who, const struct found *found,
                      struct value contents);
/* Returns them, once, if they are those of `found`; else NULL. The caller owns the reference. */
struct pinned *walks_take_contents(struct walks *w, const struct caller *who,
                                   const struct found *found);

/*
 * Notes that a known thread's walk may have led to a directory by its old name. False: another
 * thread needs the slot, so the caller must refuse the walk.
 */
bool walks_note_astray(struct walks *w, const struct caller *who);
bool walks_take_astray(struct walks *w, const struct caller *who); /* true once for each note */

/* Notes that the thread has given a file a new name. */
void walks_created(struct walks *w, const struct caller *who);
bool walks_is_creating(struct walks *w, const struct caller *who);
/* The same for a rename of the inode with this id. */
void walks_renamed(struct walks *w, const struct caller *who, uint64_t id);
/* Returns the id of the inode that the thread is likely to rename next, once; or 0. */
uint64_t walks_take_next_source(struct walks *w, const struct caller *who);

#endif
