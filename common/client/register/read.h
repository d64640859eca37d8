/* read.h - the inside of READ (client_read.c, read_pinned.c, read_one.c, read_peek.c): one read. */
#ifndef KVFS_COMMON_CLIENT_REGISTER_READ_H
#define KVFS_COMMON_CLIENT_REGISTER_READ_H

#include "common/client/register/hooks.h"

struct holder {
    bool stale, agrees;   /* it named an older version, or the newest ... */
    uint64_t incarnation; /* ... in this incarnation */
};

/* What a read needs in order to follow an alias. */
struct alias_read {
    struct read_args args;    /* as given, without the key */
    struct ballot version;    /* of the alias, once res.rec is the home's record */
    struct dangling dangling; /* an alias whose id a majority's home lacked; it borrows ... */
    struct buf home;          /* ... this */
    bool reclaimed;           /* home_reclaim() was tried, here or by a node */
};

struct read_op {
    struct op op;
    bool want_value, want_pinned, peek, in_lookup;
    bool relies;
    bool resolve; /* read_args.resolve, until that has begun */
    uint64_t offset, length;
    uint64_t first_length; /* how much to ask for before the size is known */
    struct ballot pin, at_least;
    uint64_t pin_value, held_value;
    bool is_fetch; /* see read_adopt_as_fetch() */
    enum read_from from;
    read_done_fn *done;
    void *arg;

    struct lineup to;     /* with peek, all nodes that have keys */
    struct holder *holds; /* by replica in `to`: what it answered */
    bool *answered;       /* scratch, by node index: for layout_covered() */
    unsigned tries;
    uint64_t tried_us; /* when the present try began */
    void (*after_fetch)(struct read_op *rd); /* continues once the value has come */
    struct op *sub;     /* started by this op: a fetch, a settling write or a listing */
    int ending;         /* the error to end with as soon as sub has ended; 0: none */
    unsigned value_leg; /* leg of the present round that was last asked for the value */
    bool apart; /* ask for the records first, whatever their values are like, then for the value */
    bool tried_apart;
    unsigned n_no_room; /* tries in which full disks kept the newest record from a majority */
    enum last_resort resort;
    unsigned *left; /* replicas that the read did not need to ask */
    unsigned n_left;
    bool met_queue;     /* a response has reported one */
    unsigned n_rereads; /* tries that were given up for a write under way */
    bool mend; /* one that it did ask is stale or damaged */
    /*
     * until when a large value that is still being stored is left to its writer; 0: none was met
     * yet
     */
    uint64_t leave_until_us;
    struct overlay range; /* of a tree, while it is being fetched */
    uint64_t lost_value; /* record_value_id() of a tree whose blocks were gone */
    bool prepare;         /* read_args.prepare, until the first try */
    struct ballot ballot; /* that this try asks the replicas to promise; or none */
    uint64_t prepared_us; /* 0: the ballot is not for a reservation */
    bool seals;           /* this try does (read_seal.c) */
    bool raw;
    struct ballot newest;      /* that a thorough read has met */
    struct ballot unreceipted; /* an intent whose target had no receipt before this try */
    uint64_t file;
    unsigned n_hops;
    uint64_t group;
    struct alias_read alias;
    struct read_result res;
};

void read_finish(struct read_op *rd, int err);

/* Asks leg i. hurry: the replica last asked for the value is slow. */
void read_send(struct read_op *rd, struct round *r, unsigned i, bool hurry);
/* Asks the next leg, of which there must be one, if a leg under way has stalled. */
void read_hedge(struct read_op *rd, struct round *r);
/* Ends the read with res.rec, once the missing part of its value is fetched. */
void read_settled(struct read_op *rd);
/* Tries again, perhaps after a pause, or ends the read if that is pointless. */
void read_retry(struct read_op *rd);

/* --- one_round.c: a read that doubles as a PREPARE -------------------------------------------- */

void read_prepare(struct read_op *rd); /* sets the ballot of a try */
/* Reserves the key if a quorum has promised. res.rec is the newest in the round, and settled. */
void read_reserve(struct read_op *rd, const struct round *r);

/* --- read_seal.c: the first read of a key on an exclusive mount ------------------------------- */

void read_begin_seal(struct read_op *rd, struct round *r); /* after read_prepare() */
/* True if the read goes on waiting for the replicas beyond a majority. */
bool read_awaits_promises(struct read_op *rd, const struct round *r);
/* Call once res.rec is the newest record. False: a WRITE must settle the key. */
bool read_finish_seal(struct read_op *rd, const struct round *r);

/* --- read_pinned.c: a version that is known --------------------------------------------------- */

void read_on_pinned_answer(struct round *r, struct leg *leg);
/* Handles the op's timer if a fetch's version has been replaced. Returns false otherwise. */
bool read_superseded_wake(struct read_op *rd);
/*
 * Makes a pinned read the child of an operation that starts again if the version is outdated. Once
 * a quorum has shown a newer one, the read then gets -ESTALE without waiting for a slow replica.
 */
void read_adopt_as_fetch(struct op *read, struct op *parent);

/* --- read_one.c: one replica's word ----------------------------------------------------------- */

/*
 * Wakes the op when the next node is to be asked as well. If none is left, a READ that may take one
 * replica's word is woken when those that were asked count as slow, and again while they do.
 */
void read_hedge_later(struct read_op *rd, struct round *r);
/* Takes the word of one replica. If none has the key, a READ of a majority decides. */
void read_one(struct read_op *rd);
/* Handles the op's timer while that goes on. Returns false if it does not. */
bool read_one_wake(struct read_op *rd);

/* --- read_peek.c: is there anything below the key? -------------------------------------------- */

/* True if leg i of the asking round says anything of the key, or of what is below it. */
bool read_leg_counts(const struct round *r, unsigned i);
/*
 * True if the nodes that answered hold a majority of every replica set; `pending`: counting those
 * that still may answer. Always true without peek.
 */
bool read_covered(struct read_op *rd, const struct round *r, bool pending);
/* Returns the leg to ask next: one that is up, if there is any left. None left: r->n. */
unsigned read_next_below(const struct round *r);
/* Notes in res what the asking round said about keys below. Returns 0 or -ENOMEM. */
int read_note_children(struct read_op *rd, const struct round *r);
/*
 * Ends the read, with peek only after it is clear whether there is a child. The asking round is
 * gone by now, and left its outcome: child_key is set (the child is confirmed), or has_child alone
 * (a listing must decide).
 */
void read_peek(struct read_op *rd);
int read_set_child(struct read_op *rd, const struct entry *e); /* 0 or -ENOMEM */

#endif
