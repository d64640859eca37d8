/*
 * link.h - changes the names of files: renames and hard links (docs/internals/names.md); see
 * core.h.
 */
#ifndef KVFS_COMMON_CLIENT_LINK_LINK_H
#define KVFS_COMMON_CLIENT_LINK_LINK_H

#include "common/client/register/register.h"
#include "common/proto/effect.h"

/* What takes the place of the file under its old name, in the same step. */
enum leaves {
    LEAVES_NOTHING,
    LEAVES_REMNANT, /* rename_args.remnant, as for RENAME_WHITEOUT */
    LEAVES_TARGET,  /* the file that had the new name, which must exist: RENAME_EXCHANGE */
};

/*
 * The callbacks run at least once per try, like an edit_fn; an error from them ends the rename.
 * They get the records of files, also for aliases. A linked file ignores what edit does to *next.
 * Once they have accepted a file, it keeps that version for them while only this rename writes it.
 */
struct rename_args {
    struct span from, to;                                 /* different keys */
    int (*check)(void *ctx, const struct record *source); /* before it is claimed; may be NULL */
    /* Decides whether `target` may be replaced. *next has the source's attributes, to adjust. */
    int (*edit)(void *ctx, const struct record *source, const struct record *target,
                struct record *next);
    void *ctx;
    uint32_t timeout_ms; /* of each write; 0: the client's */
    enum leaves leaves;
    struct remnant remnant;
    int64_t ctime_ns; /* the time of the move, for a linked file; 0: it keeps its ctime */
    /* Ask the callbacks before anything is written, or a refusal changes the source's version. */
    bool looks_first;
    /*
     * One of many that are all but sure to succeed, and that a listing follows. Its claim skips the
     * replicas beyond a majority, and it waits until the source is cleared.
     */
    bool in_bulk;
    bool exempt;               /* as in write_args */
    enum deferral deferral;    /* likewise */
    const struct scope *scope; /* as in read_args */
    struct authorship by;      /* as in a draft */
};
/*
 * Moves a value to another key atomically. args is borrowed until done(), which gets the result of
 * writing the target. Further errors: -ENOENT, -EBUSY (other writers kept aborting it).
 */
struct op *rename_begin(struct client *c, const struct rename_args *args, write_done_fn *done,
                        void *arg);

struct link_args {
    struct span from, to;
    uint64_t file;       /* if not 0, link this file, wherever its forwards lead from `from` */
    bool by_name;        /* with `file`: follow none, so that it must still have that name */
    bool has_links;      /* a hint: the file has a home already */
    bool no_tokens;      /* would lose the file if it moved to `to`; cluster_link() sets this */
    uint64_t number;     /* the rdev that the file gets if it has none; 0: a random one */
    int64_t ctime_ns;    /* that it gets, as from an archive; 0: see ctime_next() */
    uint32_t timeout_ms; /* of each write; 0: the client's */
    bool exempt;         /* as in write_args */
    enum deferral deferral;
};
/*
 * Gives a file another name, atomically. args is borrowed until done(), whose result has the file's
 * record, and `home` unless that is at `to`. Further errors: -ENOENT, -EEXIST, -EPERM (a
 * directory), -EMLINK (it has LINKS_MAX names), -EBUSY.
 */
struct op *client_link(struct client *c, const struct link_args *args, write_done_fn *done,
                       void *arg);

#endif
