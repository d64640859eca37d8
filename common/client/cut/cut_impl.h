/* cut_impl.h - what the parts of a cut share. */
#ifndef KVFS_COMMON_CLIENT_CUT_CUT_IMPL_H
#define KVFS_COMMON_CLIENT_CUT_CUT_IMPL_H

#include "common/client/cut/cut.h"
#include "common/client/round/job.h"

/* A directory move that had committed. */
struct cut_move {
    struct span from; /* borrowed from `fixed` */
    struct buf to;    /* where its keys end up, after the moves of the target's ancestors too */
};

struct cut {
    struct client *c;
    uint64_t id;
    const struct layout *layout; /* at the instant; the arrays are by its node numbers */
    uint64_t *views;             /* tokens; 0: the node has none */
    bool *scratch;
    struct timer renewal;
    /*
     * Which nodes answer varies from page to page, and with them the fate of a write that only a
     * minority had. So the keys whose records depend on each other are read once, and kept here.
     */
    struct cut_page fixed;
    struct cut_page disputed; /* likewise for other keys that aliases and intents have led to */
    struct cut_move *moves;
    size_t n_moves;
    struct buf prefix;
};

/* Makes op->round, with a leg for each member for which cut->scratch is set. NULL: no memory. */
struct round *cut_round(struct cut *cut, struct op *op,
                        void (*on_answer)(struct round *, struct leg *));
/* True if the nodes that have answered cover the ring. Sets cut->scratch to those. */
bool cut_is_covered(struct cut *cut, const struct round *r);

/* Explains that the record is damaged, and returns -EBADMSG. */
int cut_blame_damage(struct err *why, struct span key);

void cut_row_fini(struct cut_row *row);
/* These two are for a page in order of key. Returns NULL if it lacks the key. */
const struct record *cut_page_find(const struct cut_page *page, struct span key);
int cut_page_insert(struct cut_page *page, struct span key, const struct record *rec);

static inline const struct record *cut_fixed(const struct cut *cut, struct span key)
{
    return cut_page_find(&cut->fixed, key);
}

/* Returns the innermost move that has the key below its source, or NULL. */
const struct cut_move *cut_move_of(const struct cut *cut, struct span key);
/* Makes *out the key with `to` in place of its prefix `from`. */
void cut_rebase(struct buf *out, struct span key, struct span from, struct span to);

/*
 * As cut_scan(), for the keys that some node has in a rename or move, and the homes on which the
 * nodes differ. The rows' records are void.
 */
struct op *cut_scan_unsettled(struct cut *cut, const struct cut_range *range, struct cut_page *out,
                              op_done_fn *done, void *arg);
/* Stands for the record of a key that the token may not read. Otherwise it counts as none. */
#define CUT_DENIED ((struct record){.flags = RECORD_TOMBSTONE})

static inline bool cut_is_denied(const struct record *rec)
{
    return ballot_is_none(rec->version) && rec->flags != 0;
}

/*
 * Replaces *out by one row, with the key's record. With `compare` it hears every view, so that the
 * result is always the same unless the row is disputed. The record may be CUT_DAMAGED.
 */
struct op *cut_look_up(struct cut *cut, struct span key, bool compare, struct cut_page *out,
                       op_done_fn *done, void *arg);
/* Fills in `fixed` and `moves`. */
struct op *cut_plan(struct cut *cut, struct span prefix, op_done_fn *done, void *arg);

#endif
