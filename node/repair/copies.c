/* copies.c - the outcome of the comparisons with each peer, and what follows from them. */
#include "node/repair/copies.h"

#include <assert.h>

#include "common/base/minmax.h"

#define FAILURES_REPORTED 2U /* a single listing also fails when a peer stops */

void copies_note_complete(struct peer_copies *c, uint64_t n_refusals, uint64_t difference)
{
    *c = (struct peer_copies){
        .state = COPIES_COMPLETE, .n_refusals = n_refusals, .difference = difference};
}

void copies_note_missing(struct peer_copies *c, uint64_t n_missing)
{
    assert(n_missing > 0);
    *c = (struct peer_copies){.state = COPIES_MISSING, .n_missing = n_missing};
}

void copies_note_failure(struct peer_copies *c)
{
    if (c->state != COPIES_MISSING)
        c->state = ++c->n_failures < FAILURES_REPORTED ? COPIES_UNKNOWN : COPIES_FAILING;
}

void copies_doubt(struct peer_copies *c)
{
    if (c->state == COPIES_COMPLETE)
        c->state = COPIES_UNKNOWN;
}

const char *copies_state_name(enum copies_state state)
{
    static const char *const names[] = {
        [COPIES_UNKNOWN] = "unknown",
        [COPIES_COMPLETE] = "complete",
        [COPIES_MISSING] = "missing",
        [COPIES_FAILING] = "failing",
    };

    return names[state];
}

/* A missing key is counted once for each of its other replicas that was compared. */
uint64_t copies_n_missing(const struct peer_copies *peers, unsigned n_peers,
                          const struct ring *ring)
{
    uint64_t most = 0, sum = 0;

    for (unsigned i = 0; i < n_peers; i++) {
        most = max_u64(most, peers[i].n_missing);
        sum += peers[i].n_missing;
    }
    return max_u64(most, sum / max_u64(ring_n_replicas(ring) - 1, 1));
}

void copies_find_needed(const struct ring *ring, unsigned self, const bool *voting, bool *needed)
{
    unsigned n = ring_n_replicas(ring);

    for (uint32_t s = 0; s < ring_n_sets(ring); s++) {
        const unsigned *set = ring_set(ring, s);
        unsigned n_others = 0;

        if (!ring_set_has(set, n, self))
            continue;
        for (unsigned i = 0; i < n; i++)
            n_others += set[i] != self && voting[set[i]];
        for (unsigned i = 0; i < n && n_others <= ring_majority(ring); i++)
            needed[set[i]] |= set[i] != self && voting[set[i]];
    }
}
