/*
 * runs.h - folds the removals of a scan into runs (docs/operations/activity.md). Not thread-safe;
 * nothing here blocks. Memory grows with the number of runs, and not with that of their keys.
 *
 * A *run* is what one client has removed with one token, uid and program, without a pause of over a
 * minute. Its removals may come in any order.
 */
#ifndef KVFS_COMMON_ACTIVITY_RUNS_H
#define KVFS_COMMON_ACTIVITY_RUNS_H

#include "common/activity/actor.h"
#include "common/base/hash_table.h"
#include "common/client/trash/scan.h"

#define RUN_PAUSE_US UINT64_C(60000000)

/* Who has made a removal, as far as it is known. */
struct run_author {
    struct actor actor; /* borrows `peer`, so do not copy this struct */
    struct peer peer;
    struct remover who;
    bool is_known; /* a node has had the author's own request; otherwise the actor is blank */
};

void run_author_of(const struct trash_event *e, struct run_author *out);
/* True if the removal may not have happened, or lacks its author. author: of run_author_of(). */
bool removal_is_in_doubt(const struct trash_event *e, const struct run_author *author);

/* The removals of one kind in a run. */
struct run_part {
    uint64_t n_keys;
    uint64_t n_kept, n_bytes; /* those with contents */
    uint64_t n_doubtful;      /* see removal_is_in_doubt() */
    uint64_t n_linked;        /* of files with hard links, whose name may be a former one */
    uint64_t first_us, last_us;
    struct buf shared; /* the only name, or else the deepest directory that has them all */
    struct buf to;     /* the same for the new names of renames */
};

struct run {
    const struct run_author *author; /* the pid is that of the first removal */
    uint32_t pid;                    /* of the first removal; 0: unknown */
    bool has_many_pids;
    uint64_t first_us, last_us;
    struct run_part parts[N_REMOVAL_KINDS];
};

/* Starts as {0}. */
struct runs {
    struct run *all; /* after runs_finish(), oldest first */
    size_t n;
    struct hash_table authors; /* private */
};

/* Adds a removal whose kind is known. 0 or -ENOMEM. */
int runs_add(struct runs *r, const struct trash_event *e);
/*
 * Call once, after the last. A removal without its author then joins the run of the one known
 * author that has the same signature, uid and program, if there is one. 0 or -ENOMEM.
 */
int runs_finish(struct runs *r);
/* Returns the run that has this removal, of the same scan or a repeated one; NULL: none has. */
const struct run *runs_find(const struct runs *r, const struct trash_event *e);
void runs_fini(struct runs *r);

/*
 * True for a removal that `kvctl deletions` and the page show: it is within the reach, its kind is
 * known, and it is no repetition, nor the end of a home after its last name.
 */
bool removal_is_shown(const struct trash_event *e, const struct trash_reach *reach);

/* Adds the reach of a scan to an open object. */
void reach_json(struct json *j, const struct trash_reach *reach);
/* Each appends an object to an open array. undo: the command that restores the keys, or NULL. */
void removal_json(struct json *j, const struct trash_event *e, const struct run_author *author);
void run_json(struct json *j, const struct run *run, enum removal_kind kind, const char *undo);

#endif
