/*
 * quorum.h - counts the answers of one round. Pure, so that tests can go through every case.
 *
 * An answer counts only while no other answer of the round names a newer incarnation of the node
 * that gave it. If one does, the node has lost its disk since it answered, and nothing backs the
 * answer any more (docs/internals/registers.md).
 */
#ifndef KVFS_COMMON_PROTO_QUORUM_H
#define KVFS_COMMON_PROTO_QUORUM_H

#include <stdbool.h>
#include <stdint.h>

enum vote {
    VOTE_IDLE,   /* not asked */
    VOTE_ASKED,  /* no answer yet */
    VOTE_YES,    /* promise, accepted, state */
    VOTE_NO,     /* refused: it knows a higher ballot */
    VOTE_FAILED, /* no usable answer: timeout, refused connection, damaged, recovering */
};

enum tally_state {
    TALLY_WAIT, /* more answers can still decide it */
    TALLY_MET,  /* a majority of yes */
    TALLY_LOST, /* those asked or idle can no longer make up a majority of yes */
};

/* A number of replicas in each ring of a layout. A node may count in both. */
struct headcount {
    unsigned ring, next;
};

static inline void headcount_add(struct headcount *to, struct headcount more)
{
    to->ring += more.ring;
    to->next += more.next;
}

static inline bool headcount_meets(struct headcount have, struct headcount need)
{
    return have.ring >= need.ring && have.next >= need.next;
}

struct tally {
    unsigned n;
    struct headcount need;
    struct headcount *weights; /* n: what each replica counts for */
    enum vote *votes;       /* n */
    uint64_t *incarnations; /* n: of the node that answered; 0: no answer yet */
    uint64_t *newest;       /* n: the newest that any answer named */
};

/* n replicas, of which `need` decide. For two rings, set need and weights. 0 or -ENOMEM. */
int tally_init(struct tally *t, unsigned n, unsigned need);
void tally_fini(struct tally *t);
void tally_reset(struct tally *t); /* all idle, incarnations forgotten */
void tally_ask(struct tally *t, unsigned i);
/*
 * Records the answer of replica i. Only its first one in a round counts, as messages may be
 * duplicated.
 */
void tally_vote(struct tally *t, unsigned i, enum vote v, uint64_t incarnation);
/* Notes that some answer names this incarnation of replica i. */
void tally_known(struct tally *t, unsigned i, uint64_t incarnation);
/* Returns the vote of i as it counts now: VOTE_FAILED if its incarnation is known to be over. */
enum vote tally_of(const struct tally *t, unsigned i);
unsigned tally_count(const struct tally *t, enum vote v);
/* True if the replicas with any of these votes are a quorum. votes: a union of VOTES(). */
#define VOTES(v) (1u << (v))
bool tally_suffices(const struct tally *t, unsigned votes);
/* True if a quorum takes more replicas than have said yes or were asked and still may. */
bool tally_is_short(const struct tally *t);
enum tally_state tally_state(const struct tally *t);

#endif
