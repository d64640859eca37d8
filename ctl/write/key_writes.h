/*
 * key_writes.h - the writes of tree_writer.h, many at a time. One thread; calls block, and
 * return 0 or -errno with a text in err, which may be that of an earlier change.
 *
 * As in tar, a key replaces a name, and only CHANGE_OVERWRITE reaches the file's other names. It is
 * changed only after the earlier changes of the directories above it.
 */
#ifndef KVFS_CTL_WRITE_KEY_WRITES_H
#define KVFS_CTL_WRITE_KEY_WRITES_H

#include "common/client/cut/cut.h"
#include "common/cluster/cluster.h"
#include "ctl/write/listed.h"

enum change_kind {
    CHANGE_CREATE, /* ends with -EEXIST if the key exists */
    /* These two end with DELETION_OVERTAKEN if the key has another file than `listed`. */
    CHANGE_REPLACE,
    CHANGE_OVERWRITE, /* the file at `home`, which keeps its number `kept_rdev` and all its names */
    CHANGE_UPDATE,    /* a directory keeps its number, and the attributes that `rec` does not set */
    /*
     * As over HTTP: a directory that still has entries keeps its rights, and a file its other
     * names. Ends with -ENOENT if the key is gone, or DELETION_OVERTAKEN if it is not as `listed`.
     */
    CHANGE_DELETE,
    CHANGE_UNMARK, /* deletes a marker with its rights */
};

struct key_change;
/* Takes the result of a change, without its value. Returns 0 to go on, or an error. */
typedef int change_end_fn(void *ctx, const struct key_change *c, int rc);

/* key_writes_add() copies all that this borrows. */
struct key_change {
    enum change_kind kind;
    struct span key;
    struct record rec;      /* as in tar_member, but with the inode number */
    struct span digests;    /* as in tar_member */
    uint64_t kept_rdev;     /* which the key keeps instead of rec.rdev, if it still has that */
    uint64_t required_rdev; /* unless 0, it ends with KEY_CHANGED if the key lacks that */
    bool is_copy;           /* of another key, so it drops the attributes that identify that one */
    /* At most one of these gives the value: */
    struct buf *extents;         /* as in extents.h; it takes them */
    const struct cut_row *saved; /* a key of a snapshot or cut, or an entry of the trash */
    struct link_args link;       /* with `from`, the key becomes a hard link; `to` is not read */
    struct listed_state listed;
    struct span home;        /* of CHANGE_OVERWRITE */
    struct span former_name; /* of CHANGE_REPLACE: unless empty, the listed file moves there */
    /* These are for the writer to set: */
    bool is_exempt, is_unstamped; /* as in write_args */
    bool renews_ctime;            /* instead of taking that of `rec` */
    bool is_new_name;             /* a result: there was no such key */
    /* The rest is for on_end(), which may be NULL, and runs on the caller's thread. */
    change_end_fn *on_end;
    void *ctx;
    unsigned tag;
    uint64_t n_bytes;
};

/* Pointers are borrowed. */
struct key_writes_opts {
    struct cluster *cluster;
    struct err *err;
    change_end_fn *on_end; /* of all changes; it calls their own */
    void *ctx;
    const struct authorship *by;
};

/* Returns the READ of the first bytes of a saved row's value. Borrows the key. */
struct read_args saved_read_args(const struct cut_row *saved, uint64_t length);

struct key_writes;

int key_writes_new(const struct key_writes_opts *opts, struct key_writes **out);
/* Call key_writes_wait() first. Accepts NULL. */
void key_writes_free(struct key_writes *w);
/* Waits for room, and for all changes of the key, of links to it and of the directories above. */
int key_writes_await(struct key_writes *w, struct span key);
/* Awaits the change's keys, and begins it. */
int key_writes_add(struct key_writes *w, const struct key_change *c);
/* Waits for all changes. Returns their first error, unless rc is one already. */
int key_writes_wait(struct key_writes *w, int rc);

#endif
