/*
 * rescue.h - copies one key of a bulk copy: fetches it from the others and stores it here
 * (docs/internals/repair.md).
 */
#ifndef KVFS_NODE_REPAIR_RESCUE_H
#define KVFS_NODE_REPAIR_RESCUE_H

#include "node/repair/census.h"
#include "node/repair/repair_impl.h"
#include "node/replica/tables/verified.h"

enum copy_purpose {
    COPY_RECOVERY,  /* this node does not vote, and its store may have lost blocks */
    COPY_MIGRATION, /* an unchosen or damaged copy on this node must be overwritten, too */
    COPY_CATCH_UP,  /* the only one that gives up after a retry: anti-entropy comes again */
};

/* Where its record comes from. */
enum rescue_way {
    RESCUE_PINNED, /* enough others hold this very version: from one of them */
    RESCUE_SETTLE, /* a quorum READ settles what it is */
    RESCUE_NEWEST, /* as `source` has it: the only other there is, or that is left */
    /*
     * Other ways failed, and data loss is accepted: asks each of the others what it has. Settles
     * the key if enough of them answer; otherwise takes the newest, or gives the key up if nobody
     * can read it.
     */
    RESCUE_SEARCH,
    /*
     * No quorum does without this node, or the others have no room to agree. Makes every other
     * replica refuse the writes that are still in flight, so that nothing newer can appear, and
     * takes the newest.
     */
    RESCUE_FENCE,
    RESCUE_NOBODY, /* nobody can be asked now: plan again after a pause */
};

struct rescue_plan {
    enum rescue_way way;
    unsigned source;       /* PINNED, NEWEST */
    struct ballot version; /* PINNED */
    uint64_t size;         /* of the value, as far as is known */
    bool is_tree;          /* probably; its blocks may be here already */
};

/* A rescue needs a *turn* to copy or verify blocks, so that two never work on the same ones. */
enum rescue_turn { TURN_NONE, TURN_AWAITED, TURN_HELD };

struct rescue;

struct rescue_opts {
    const struct repair_part *part;
    const struct layout *layout;
    enum copy_purpose purpose;
    struct span key; /* copied */
    struct rescue_plan plan;
    uint64_t n_new_bytes; /* the room that its value is expected to take; 0: wait for none */
    const struct entry *suspect; /* this node's, to be dropped unless the others have it; or NULL */
    const struct census *census; /* borrowed: which of the others count in a recovery */
    struct verified *verified;   /* borrowed; NULL: the store has lost no blocks */
    /* It awaits a turn, or has given one up. NULL: it needs none. */
    void (*on_turn)(void *arg);
    /* Called after try number `tries` has failed: changes *plan for the next one. */
    void (*again)(void *arg, const struct rescue *r, unsigned tries, struct rescue_plan *plan);
    /* Bytes of the value have arrived. Returns the time before which no more may. Optional. */
    uint64_t (*on_bytes)(void *arg, uint64_t n);
    /*
     * Called when the key is here, there is nothing to bring, it was given up, or all is stopped. r
     * is freed afterwards.
     */
    void (*done)(void *arg, struct rescue *r);
    void *arg;
};

/* Counts as work until after its done(), which is called from the loop. 0 or -ENOMEM. */
int rescue_start(const struct rescue_opts *opts, struct rescue **out);
void rescue_stop(struct rescue *r); /* cancels; done() is called soon, perhaps from inside */

enum rescue_turn rescue_turn(const struct rescue *r);
/* These three are for a rescue that awaits or holds a turn. */
bool rescue_may_share_blocks(const struct rescue *a, const struct rescue *b);
uint64_t rescue_turn_size(const struct rescue *r); /* the bytes to plan for */
void rescue_take_turn(struct rescue *r);           /* done() may be called from inside */

uint64_t rescue_n_copied(const struct rescue *r); /* bytes */
struct span rescue_key(const struct rescue *r);
const char *rescue_why(const struct rescue *r); /* the last try failed */
int rescue_error(const struct rescue *r);       /* of that try; 0: none has failed */
unsigned rescue_tries(const struct rescue *r);  /* that have failed */
bool rescue_stored(const struct rescue *r);     /* this node has accepted the record */
bool rescue_gave_up(const struct rescue *r);    /* in a recovery: the key is lost */

#endif
