/*
 * inode.h - the table of inodes: the files and directories that the kernel knows.
 *
 * An inode is known by three names:
 *   id      the kernel's name for it ("nodeid"). Assigned by this table, and never reused while the
 *           mount lives. The inode exists as long as the kernel remembers it (nlookup, given back
 *           by forget) or something here refers to it.
 *   key     where its bytes are in the cluster: the key of a file, or the prefix of a directory (""
 *           for the root). A rename changes it. An inode whose key was deleted, or now belongs to
 *           another file, is *gone*: it has no key, and lives on only for its open handles.
 *   st_ino  the number that programs see, see attr.h.
 *
 * For each (key, kind), lookups find at most one inode. If that is open when they see another
 * generation of the file, it is *superseded*: its handles keep it, with its key, pages and size,
 * and the name gets a new inode. One that is not open is simply reused.
 */
#ifndef KVFS_FS_CACHE_INODE_H
#define KVFS_FS_CACHE_INODE_H

#include <stdatomic.h>
#include <string.h>

#include "common/base/list.h"
#include "common/proto/keypath.h"
#include "fs/base/attr.h"

struct file;
struct inode_table;

#define INODE_ROOT 1u

/* True if the id belongs to .kvfs or to something in it. */
static inline bool control_has(uint64_t id)
{
    return id >> 63 != 0;
}
/* True if this name in this directory is .kvfs. */
static inline bool control_is_name(uint64_t parent, const char *name)
{
    return parent == INODE_ROOT && strcmp(name, KEY_CONTROL) == 0;
}

enum inode_kind { INODE_FILE, INODE_DIR };

/* What was found under a name. */
struct found {
    enum inode_kind kind;
    struct meta meta;
    struct ballot version;
    bool made;                /* created just now: another file that had the name is gone */
    bool listed;              /* found some time ago: a newer file that has the name now stays */
    bool has_marker, shadows; /* of a directory */
    bool no_xattrs;           /* known to have no extended attributes */
    bool followed;            /* as in read_result: may be kept */
    bool lone;                /* from one replica, or kept here: may be old, and decides nothing */
};

/*
 * A note for the same thread's next call, which saves a second request: a path walk ends in LOOKUP,
 * and GETATTR or OPEN follow at once. It serves once, until until_us. Which calls it may answer
 * depends on who left it:
 */
enum seen_by {
    SEEN_ASKED,  /* a call that asked the cluster itself: answers anything, even OPEN */
    SEEN_TOLD,   /* one that did not (it had a note, or remembered): answers only GETATTR */
    SEEN_LISTED, /* a listing: answers its reader's first LOOKUP, which then leaves SEEN_TOLD */
};
struct seen {
    pid_t pid; /* 0: there is no note */
    enum seen_by by;
    uint64_t until_us; /* monotonic */
    struct found found;
};

/* The data kept about an inode while the change feed reports changes, and what the kernel was told
 * about it. Belongs to follow.c, and is guarded by its lock. */
struct kept {
    uint64_t hash;       /* of the key that found and told belong to */
    uint64_t epoch;      /* in which found holds; 0: it does not */
    struct found found;  /* last read; all changes up to its version are known */
    struct ballot told;  /* the newest version heard of */
    struct ballot shown; /* the newest whose attributes went to the kernel */
    uint64_t pages;      /* content id of all pages that the kernel has; 0: they are mixed */
    uint64_t n_mixed;    /* how often the pages became mixed */
    /* until then the kernel may walk over the name without asking; clock_awake_us() */
    uint64_t named_until_us;
    uint64_t suspended_until_us; /* see follow_suspend_name(); same clock */
    uint64_t size; /* of the file, as the kernel knows it */
    /* A reply with shown_size, or with another size, may be on its way until then. */
    uint64_t shown_size, shown_until_us, other_until_us;
};

/* When this mount last made or removed a name in a directory, and whether that time is stored.
 * Belongs to dirtime.c, and is guarded by its lock. */
struct dirtime {
    int64_t changed_ns;      /* 0: never, or the mtime was set since */
    int64_t seen_ns;         /* the directory's mtime as last seen before that */
    int64_t sent_ns;         /* the last time that a write took along: others may have seen it */
    struct ballot stored_in; /* the record has the time since this version; none: not yet */
    bool kept_here;          /* not to be stored: the directory has no record */
    bool queued, storing;
    struct list link; /* while queued */
};

/* id and kind are constant, kept and time have locks of their own (see there); the table's lock
 * guards all other fields, and other files see them through the functions below. */
struct inode {
    uint64_t id;
    enum inode_kind kind;
    uint8_t *key;
    size_t key_len;
    bool gone;
    /* It is gone because of what another mount did. Read without the lock. */
    atomic_bool ousted;
    atomic_bool superseded; /* read without the lock */
    uint64_t nlookup;  /* entry replies that the kernel has not forgotten */
    unsigned refs;     /* handles and calls under way */
    uint32_t type;     /* S_IFMT of a file */
    uint64_t ino;      /* st_ino as last seen; 0: that of its path */
    struct file *file; /* while it is open, see file.h */
    struct seen seen;
    struct kept kept;
    /* Of directories: */
    bool has_marker;    /* seen to have a marker, so it outlives the last key in it */
    bool shadows;       /* it hides a key of the same name */
    uint32_t mode, gid; /* as last seen; new files inherit the group of setgid directories */
    int64_t mtime_ns, ctime_ns; /* as last seen */
    struct dirtime time;
    struct inode *next_by_id, *next_by_key; /* hash chains */
};

int inode_table_new(struct inode_table **out);
void inode_table_free(struct inode_table *t);
size_t inode_count(struct inode_table *t);

/* Return the inode with a new reference, or NULL if there is none. */
struct inode *inode_get(struct inode_table *t, uint64_t id);
struct inode *inode_find(struct inode_table *t, struct span key, enum inode_kind kind);
struct inode *inode_ref(struct inode_table *t, struct inode *in);
void inode_put(struct inode_table *t, struct inode *in); /* accepts NULL */

/*
 * Finds or makes the inode of a key, in one step. lookup: counts it for the kernel, which will be
 * told of it and forget it later. *out has a reference. -ENOMEM.
 *
 * -EAGAIN: look the name up again. This key, or any directory, was renamed since `moves` was
 * sampled, so the key may be an old one; or the file that was listed is no longer the one that has
 * the name.
 */
int inode_remember(struct inode_table *t, struct span key, const struct found *found,
                   uint64_t moves, bool lookup, struct inode **out);
/* Samples the number of renames, for inode_remember(). */
uint64_t inode_moves(struct inode_table *t);
void inode_forget(struct inode_table *t, uint64_t id, uint64_t nlookup);

/* Appends the inode's key (or prefix). -ENOENT: it is gone; -ENOMEM. */
int inode_key(struct inode_table *t, struct inode *in, struct buf *out);
/* The same, but if the inode is gone, the last key that it had, for reading the file that has its
 * name now. 0 or -ENOMEM. */
int inode_last_key(struct inode_table *t, struct inode *in, struct buf *out);
uint32_t inode_type(struct inode_table *t, struct inode *in); /* S_IFMT of a file */
bool inode_is_gone(struct inode_table *t, struct inode *in);
/* Returns the st_ino of a directory, as last seen or that of its path. */
uint64_t inode_dir_ino(struct inode_table *t, struct span prefix);
/* Returns hash() of the inode's key, or of its last one if it is gone. */
uint64_t inode_hash(struct inode_table *t, struct inode *in, uint64_t (*hash)(struct span key));

/* The key was deleted, or belongs to another file now: its inode, if any, is gone. */
void inode_drop(struct inode_table *t, struct span key, enum inode_kind kind);
/* Makes the next lookup of the key create a new inode. */
void inode_supersede(struct inode_table *t, struct inode *in);
/*
 * Another mount has renamed an open file, which may have seemed gone. The inode is superseded under
 * its new key, since the kernel still knows it by the old name. 0 or -ENOMEM.
 */
int inode_relocate(struct inode_table *t, struct inode *in, struct span to);
/* Like inode_drop(), for an inode that may be superseded. */
void inode_unlink(struct inode_table *t, struct inode *in);
/* `from` was renamed to `to`. The inode that had the new name, if any, is gone. */
int inode_move(struct inode_table *t, struct span from, struct span to, enum inode_kind kind);
/*
 * The same for a directory and all that is below it. An open file is never gone, for it may not be
 * stored yet. So if a file is open under its new name already, the inode of the old one is gone; or
 * if that is open, too, it keeps the old name. into: as for fs_rename_dir(); the kernel takes the
 * old names to be in the new directory, where they are not, so all that moves and is not open is
 * gone.
 */
int inode_move_tree(struct inode_table *t, struct span from, struct span to, bool into);

/*
 * Notes for a thread's next call, see enum seen_by. inode_take_seen() returns false if there is
 * none that serves `want`; where SEEN_TOLD would do, SEEN_ASKED does too. inode_drop_listed() drops
 * only a note that a listing left.
 */
void inode_set_seen(struct inode_table *t, struct inode *in, pid_t pid, uint64_t until_us,
                    enum seen_by by, const struct found *found);
bool inode_take_seen(struct inode_table *t, struct inode *in, pid_t pid, uint64_t now_us,
                     enum seen_by want, struct found *out);
void inode_drop_seen(struct inode_table *t, struct inode *in);
void inode_drop_listed(struct inode_table *t, uint64_t id);
void inode_set_dir(struct inode_table *t, struct inode *in, const struct found *found);
/* What is known of a directory. */
struct dir_facts {
    bool has_marker, shadows;
    uint32_t mode, gid;
    int64_t mtime_ns, ctime_ns;
};
struct dir_facts inode_dir_facts(struct inode_table *t, struct inode *in);
/* A file got the name of the directory, which hides it. */
void inode_hides_file(struct inode_table *t, struct inode *in);
/* The marker was deleted by another mount. */
void inode_lost_marker(struct inode_table *t, struct inode *in);
void inode_set_dir_times(struct inode_table *t, struct inode *in, int64_t mtime_ns,
                         int64_t ctime_ns);

/* The ids of all directories: malloced. 0 or -ENOMEM. */
int inode_dir_ids(struct inode_table *t, uint64_t **out, size_t *n);

/* --- the open files (file.c) ------------------------------------------------------------------ */

/* The table's part of an open file: the first member of struct file. */
struct file_entry {
    struct inode *inode; /* constant; referenced */
    unsigned refs;       /* under the inode table's lock, as is link */
    struct list link;
};

/* Returns the open file of an inode, with a reference; NULL if it is not open. */
struct file *inode_file(struct inode_table *t, struct inode *in);
/* The same, but if it is not open, `fresh` becomes its open file; the caller gets the first
 * reference. */
struct file *inode_attach(struct inode_table *t, struct inode *in, struct file *fresh);
/* Drops a reference. True: it was the last; the file is detached, and the caller frees it. */
bool inode_detach(struct inode_table *t, struct file *f);
/* Returns all open files that are not gone and whose key starts with prefix, each with a reference,
 * in the order of their ids. The caller frees *out, which may be NULL if there are none. */
int inode_files_below(struct inode_table *t, struct span prefix, struct file ***out, size_t *n);
/* The same for all open files, gone or not. */
int inode_files(struct inode_table *t, struct file ***out, size_t *n);
bool inode_has_file(struct inode_table *t, struct inode *in);

#endif
