/*
 * write.h - the inside of WRITE (client_write.c, write_*.c and client_settle.c
 * only): one write under way, and what its two rounds have in common.
 */
#ifndef KVFS_COMMON_CLIENT_REGISTER_WRITE_H
#define KVFS_COMMON_CLIENT_REGISTER_WRITE_H

#include "common/client/round/job.h"
#include "common/proto/roots.h"

enum accept_for {
    FOR_WRITE,       /* the new record */
    FOR_DONE_BEFORE, /* settle cur: it contains an earlier try of this very operation */
    FOR_CONDITION,   /* settle cur: the condition failed on it */
    FOR_SETTLING,    /* settle cur: nothing else is wanted */
};

/* The value of a draft, in the form in which it is stored. */
struct new_value {
    struct overlay overlay;
    struct overlay reduced; /* the same bytes, reusing what an earlier try has staged */
    bool format1;
    bool complete; /* as one of these two: */
    struct built_tree tree;
    struct value flat;
    struct buf sums; /* of flat */
};

struct write_op {
    struct op op;
    bool settling; /* started by client_settle(): there is no edit */
    edit_fn *edit;
    void *ctx;
    bool want_value, patches, raw, out_of_turn, one_try, thrifty, reserve;
    struct ballot rename;   /* the rename whose target this writes, if any */
    struct ballot resolved; /* a committed rename whose intent this try removes, if any */
    struct buf notes;       /* of the draft */
    bool bears_damage; /* tries build on a record even if the bytes of its value are damaged */
    bool bore_damage;  /* earlier ones did, but then needed the bytes in vain */
    uint32_t report_wait_ms;
    write_done_fn *done;
    void *arg;

    struct lineup to;       /* the replicas of this try ... */
    unsigned n_up;          /* ... of which so many have been asked */
    struct report *reports; /* in ring order */

    struct turn turn; /* held until the outcome is clear; nothing was sent while it waits */
    bool ahead;       /* begun early: waits once it is prepared (write_then.c) */
    bool prepared;    /* has been prepared, and waits */

    uint64_t id; /* of the operation: appears in `recent` of the record that it leads to */
    uint64_t last_id; /* of this process's previous write of the key; 0: not known */
    unsigned tries;
    uint64_t wasted_us;     /* by tries that lost after their PREPARE ... */
    uint64_t longest_us;    /* ... and by the longest of them */
    bool reserved;          /* the present try uses a reservation */
    uint64_t prepared_us;   /* when the PREPARE of its ballot began */
    uint64_t began_us;      /* the present try */
    bool preparing;         /* the present round is the first of the two */
    struct ballot ballot;   /* of this try */
    struct record_copy cur; /* the record that this try builds on */
    struct value cur_value; /* its bytes, if they were needed */
    bool have_cur_value;
    bool agreed;               /* a majority of the promises named cur, so it was chosen */
    bool sent;                 /* ACCEPTs of the new record went out, and it may still be chosen */
    struct ballot sent_ballot; /* ballot of the last of them */
    bool replaced_live;        /* the last of them replaces a live record */
    struct roots roots;        /* of all records that they replace */

    enum accept_for purpose;
    int condition; /* FOR_CONDITION: what edit returned */
    struct draft draft;
    struct new_value next;
    unsigned n_builds;
    bool wants_snapshot;     /* an edit has returned a patch */
    unsigned n_lost;         /* tries that needed bytes which are gone ... */
    uint64_t lost_on;        /* ... and record_value_id() of cur in the last one */
    uint64_t avoid;          /* id of a write whose holders the next PREPARE does without; or 0 */
    uint64_t planned;        /* bytes that the deadline allows for */
    bool same_value;         /* this ACCEPT carries no value */
    bool stored;             /* a majority has it; the op goes on only for the reports */
    struct op *sub;          /* a build under way, or a fetch ... */
    struct ballot fetch_pin; /* ... of this version */
    int ending;
    struct write_result res;
};

/* --- client_write.c: from the start to the record that is to be stored ------------------------ */

/* Creates a write that has not begun. Returns NULL when out of memory. */
struct write_op *write_new(struct client *c, struct span key, uint32_t timeout_ms, uint64_t size,
                           write_done_fn *done, void *arg);
/* Waits for the write's turn, then starts its first try. */
void write_start(struct write_op *w);
/*
 * Does what client_write() does. ahead: the write stops when it is prepared, until
 * write_proceed().
 */
struct op *write_begin(struct client *c, const struct write_args *args, bool ahead,
                       write_done_fn *done, void *arg);
/* Lets a write that began ahead at since_us go on, with as much time left as it had then. */
void write_proceed(struct op *op, uint64_t since_us);
/* Moves a result out of a done() into *to, which is finished first. The reports are dropped. */
void write_result_take(struct write_result *to, struct write_result *from);
/* Ends the write's turn: its outcome is clear, and the next write of the key may begin. */
void write_turn_over(struct write_op *w);
void write_finish(struct write_op *w, int err);
/* Ends the write with a failed condition, and passes on the record on which it failed. */
void write_finish_with(struct write_op *w, int err, const struct record *rec);
/* Ends the write as stored, without its record: there is no memory for that. */
void write_finish_unknown(struct write_op *w);
/* Starts another try after a pause, or ends the write if no retry can cure what went wrong. */
void write_retry(struct write_op *w);
void write_hedge_later(struct write_op *w);
/* Makes sure the deadline allows for `size` bytes in all. The timeout alone covers a few MiB. */
void write_plan(struct write_op *w, uint64_t size);
/* Fetches the bytes of cur, which replicas hold under version pin, and goes on with them. */
void write_fetch(struct write_op *w, struct ballot pin);

/* --- one_round.c: a write without a PREPARE of its own ---------------------------------------- */

/* Call at the start of each try. True: it has its ballot and cur, as if it had been prepared. */
bool write_take_reservation(struct write_op *w);
/* Call with each response to an ACCEPT, whose ballot is r->late_version. */
void write_note_refusal(struct round *r, struct leg *leg);
void write_reserve_next(struct write_op *w); /* call once, when a quorum has stored the draft */

/* --- write_intent.c: a key that is being renamed ---------------------------------------------- */

/* Removes an intent from cur. False: another try follows, or the write has ended. */
bool write_resolve_intent(struct write_op *w);
void write_intent_chosen(struct write_op *w); /* call when a majority has stored the draft */

/* --- write_forward.c: a file that was renamed ------------------------------------------------- */

/* Does what client_write() does if args->file is set. */
struct op *write_following(struct client *c, const struct write_args *args, write_done_fn *done,
                           void *arg);

/* --- write_value.c: from the draft to the value that is to be stored -------------------------- */

/* Completes the value and the generation of the draft's record, and then calls write_accept(). */
void write_value(struct write_op *w);
/* Gives an ACCEPT round the bytes or blocks of the draft. 0 or -ENOMEM. */
int write_value_attach(struct write_op *w, struct round *r);
/* Tries again or ends the write: no replica has bytes that it needs. err: -ESTALE or -EBADMSG. */
void write_value_lost(struct write_op *w, int err);
int write_value_snapshot(struct write_op *w); /* sets res.snapshot; 0 or -ENOMEM */
void write_value_fini(struct write_op *w);

/* --- write_accept.c: the second round --------------------------------------------------------- */

/*
 * Sends the draft under this try's ballot to all replicas thought to be up, or to all replicas if
 * those are no majority. Fetches its value first if damage may keep too many from keeping theirs.
 */
void write_accept(struct write_op *w);
/* Sends it also to the replicas that were not asked yet. */
void write_accept_others(struct write_op *w);
/* Goes on after a majority for this ballot has become impossible. */
void write_accept_lost(struct write_op *w);
void write_report_leg(struct write_op *w, const struct leg *leg);

/* --- client_settle.c: what a settling waits for, once a majority has stored it ---------------- */

void settle_stored(struct write_op *w);      /* called after each further answer, and on wake-up */
void settle_bring_value(struct write_op *w); /* called when cur_value has come */

#endif
