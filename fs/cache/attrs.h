/*
 * attrs.h - an inode's one record of attributes: the newest result for it, and what that may still
 * be used for. inode_update() is the only way in. Any thread; nothing here blocks.
 */
#ifndef KVFS_FS_CACHE_ATTRS_H
#define KVFS_FS_CACHE_ATTRS_H

#include "fs/base/found.h"
#include "fs/cache/invalidate.h"

struct inode;

/* Any change of the key that the mount hears of clears the whole mask. */
enum attrs_validity {
    VALID_CACHED = 1,    /* for stat, while the feed stays in `epoch` */
    VALID_NEXT_CALL = 2, /* for one stat by `thread`, which is part of the same system call */
    VALID_LISTED = 4,    /* for one lookup by `thread`, which has just listed the name */
};

struct cached_attrs {
    struct found found;
    uint64_t updated;      /* by the table's clock */
    struct ballot newest;  /* of its key, as far as the mount has heard */
    struct ballot deleted; /* the last deletion of its key that the feed has reported */
    unsigned valid;        /* enum attrs_validity */
    uint64_t epoch;
    pid_t thread;
    uint64_t until_us; /* for the thread; monotonic */
    /* A directory is in its place while the feed stays in this epoch; 0: that is not known. */
    uint64_t place_epoch;
    uint64_t unplaced; /* when its marker was last doubted, by the table's clock */
    struct buf xattrs; /* also for the handles of a file that has no record */
    bool has_xattrs;   /* they are those of `found` */
};

enum update_result {
    UPDATE_DONE,
    UPDATE_OLDER,      /* the same file, but the inode has a newer result already */
    UPDATE_OTHER_FILE, /* the key has another file or none: the inode of a file is displaced */
    UPDATE_VOID,       /* the result says nothing about the inode any more */
};

/* Takes in what was found under `key`, after the mark was taken. Sets found->key_serial. */
enum update_result inode_update(struct inode_table *t, struct inode *in, struct span key,
                                struct found *found, const struct cache_mark *mark);
/* Makes the inode of a directory that has lost its marker stand for its path. Sets key_serial. */
void inode_adopt(struct inode_table *t, struct inode *dir, struct found *successor);
/* Applies a change that is not stored: to a gone inode, or to the times of the top directory. */
void inode_change_locally(struct inode_table *t, struct inode *in, const struct attr_change *ch);

/*
 * Copies the attribute list of a record, if inode_update() took that last. found NULL: of a file
 * that has no record. A long list is kept only while the file is open.
 */
void inode_keep_xattrs(struct inode_table *t, struct inode *in, const struct found *found,
                       struct span list);
/* Appends the last list that was kept. -ENODATA: the record may have another by now; -ENOMEM. */
int inode_kept_xattrs(struct inode_table *t, struct inode *in, struct buf *out);

/* Returns the record, valid or not. */
struct found inode_attrs(struct inode_table *t, struct inode *in);
/* The same for the inode that has this key as its name; {0} if there is none. */
struct found inode_attrs_at(struct inode_table *t, struct span key, enum inode_kind kind);
/* Gets that record, and is true, if the feed vouches for it. */
bool inode_recall_at(struct inode_table *t, struct span key, enum inode_kind kind,
                     struct found *out);
/* Returns the newest version of the inode's key that the mount has heard of, or none. */
struct ballot inode_newest(struct inode_table *t, struct inode *in);
/* True if the feed has reported that the key was deleted or renamed since it was last read. */
bool inode_has_left_key(struct inode_table *t, struct inode *in);

enum freshness {
    ATTRS_VALID,
    ATTRS_UNKNOWN,
    ATTRS_OUTDATED, /* a newer version is known to exist */
};
/* Sets *out to the record. wanted: the validities that will do; those of a thread serve once. */
enum freshness inode_recall(struct inode_table *t, struct inode *in, unsigned wanted, pid_t thread,
                            struct found *out);
/* Makes the record VALID_NEXT_CALL or VALID_LISTED for a thread, until a monotonic time. */
void inode_vouch(struct inode_table *t, struct inode *in, enum attrs_validity use, pid_t thread,
                 uint64_t until_us);
void inode_invalidate(struct inode_table *t, struct inode *in, unsigned validities);
/* Ends VALID_LISTED, if the inode still exists. Unlike inode_get(), this is no use of it. */
void inode_end_listed(struct inode_table *t, uint64_t id);
/* Ends each VALID_LISTED that lasts no longer than this, also if it is given later. */
void inode_end_all_listed(struct inode_table *t, uint64_t until_us);

/*
 * True if a directory with a number is known to be at its key, and not moving: by the feed, or
 * because the thread has just looked it up. thread: may be 0.
 */
bool inode_is_placed(struct inode_table *t, struct inode *dir, pid_t thread);
/* Ends that, and tells the tracker (invalidate.h). */
void inode_doubt_place(struct inode_table *t, struct inode *dir);
/* Tells the tracker of an open file that may be behind. */
void inode_track(struct inode_table *t, struct inode *in);

#endif
