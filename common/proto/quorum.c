/* quorum.c - counts the answers of one round. */
#include "common/proto/quorum.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

int tally_init(struct tally *t, unsigned n, unsigned need)
{
    void *mem;

    assert(n > 0 && need > 0 && need <= n);
    /* One block, with the widest type first. */
    mem = calloc(n, 2 * sizeof(uint64_t) + sizeof(struct headcount) + sizeof(enum vote));
    if (mem == NULL)
        return -ENOMEM;
    t->n = n;
    t->need = (struct headcount){.ring = need};
    t->incarnations = mem;
    t->newest = t->incarnations + n;
    t->weights = (struct headcount *)(void *)(t->newest + n);
    t->votes = (enum vote *)(void *)(t->weights + n);
    for (unsigned i = 0; i < n; i++)
        t->weights[i].ring = 1;
    tally_reset(t);
    return 0;
}

void tally_fini(struct tally *t)
{
    free(t->incarnations);
    *t = (struct tally){0};
}

void tally_reset(struct tally *t)
{
    for (unsigned i = 0; i < t->n; i++) {
        t->votes[i] = VOTE_IDLE;
        t->incarnations[i] = 0;
        t->newest[i] = 0;
    }
}

void tally_ask(struct tally *t, unsigned i)
{
    assert(i < t->n);
    if (t->votes[i] == VOTE_IDLE)
        t->votes[i] = VOTE_ASKED;
}

void tally_vote(struct tally *t, unsigned i, enum vote v, uint64_t incarnation)
{
    assert(i < t->n);
    assert(v == VOTE_YES || v == VOTE_NO || v == VOTE_FAILED);
    /* Even an ignored answer may show that the node lost its disk since the one that counts. */
    tally_known(t, i, incarnation);
    if (t->votes[i] != VOTE_IDLE && t->votes[i] != VOTE_ASKED)
        return;
    t->votes[i] = v;
    t->incarnations[i] = incarnation;
}

void tally_known(struct tally *t, unsigned i, uint64_t incarnation)
{
    assert(i < t->n);
    if (incarnation > t->newest[i])
        t->newest[i] = incarnation;
}

enum vote tally_of(const struct tally *t, unsigned i)
{
    assert(i < t->n);
    if ((t->votes[i] == VOTE_YES || t->votes[i] == VOTE_NO) && t->incarnations[i] < t->newest[i])
        return VOTE_FAILED;
    return t->votes[i];
}

unsigned tally_count(const struct tally *t, enum vote v)
{
    unsigned count = 0;

    for (unsigned i = 0; i < t->n; i++)
        count += tally_of(t, i) == v;
    return count;
}

bool tally_suffices(const struct tally *t, unsigned votes)
{
    struct headcount have = {0};

    for (unsigned i = 0; i < t->n; i++)
        if (votes & VOTES(tally_of(t, i)))
            headcount_add(&have, t->weights[i]);
    return headcount_meets(have, t->need);
}

bool tally_is_short(const struct tally *t)
{
    return !tally_suffices(t, VOTES(VOTE_YES) | VOTES(VOTE_ASKED));
}

enum tally_state tally_state(const struct tally *t)
{
    if (tally_suffices(t, VOTES(VOTE_YES)))
        return TALLY_MET;
    return tally_suffices(t, ~(VOTES(VOTE_NO) | VOTES(VOTE_FAILED))) ? TALLY_WAIT : TALLY_LOST;
}
