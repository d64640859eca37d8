/* census.c - which of the other nodes count for a recovery. */
#include "node/repair/census.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/transport/transport.h"

int census_set_layout(struct census *c, const struct layout *l, unsigned self)
{
    struct peer_status *peers = calloc(l->n_nodes, sizeof(*peers));

    if (peers == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < l->n_nodes; i++)
        peers[i].shares = i != self && layout_shares(l, self, i);
    free(c->peers);
    c->peers = peers;
    c->layout = l;
    c->self = self;
    return 0;
}

void census_fini(struct census *c)
{
    free(c->peers);
    *c = (struct census){0};
}

/* --- what is heard ---------------------------------------------------------------------------- */

void census_begin(struct census *c, bool announcing)
{
    c->announcing = announcing;
    for (unsigned i = 0; i < c->layout->n_nodes; i++)
        c->peers[i].heard = false;
}

uint64_t census_known_as(const struct census *c, const struct answer *a, uint32_t flag)
{
    uint64_t incarnation = 0;

    (void)answer_find_known(a, c->self | flag, &incarnation);
    return incarnation;
}

void census_hear(struct census *c, unsigned node, const struct answer *a, uint64_t own)
{
    struct peer_status *z = &c->peers[node];
    bool was_whole = census_is_whole(c, node);

    z->asked = true;
    z->err = 0;
    z->heard = a->epoch == c->layout->epoch && census_known_as(c, a, 0) == own &&
               (!c->announcing || census_known_as(c, a, KNOWN_WHOLE) == own);
    z->state = a->recovering;
    z->incarnation = a->incarnation;
    z->n_keys = a->n_keys;
    if (z->heard && a->floor > c->floor)
        c->floor = a->floor;
    if (z->heard && !was_whole && a->floor > c->first_floor)
        c->first_floor = a->floor;
}

void census_failed(struct census *c, unsigned node, int err)
{
    c->peers[node].asked = true;
    c->peers[node].err = err;
}

/* --- what follows ----------------------------------------------------------------------------- */

bool census_is_whole(const struct census *c, unsigned node)
{
    const struct peer_status *z = &c->peers[node];

    return z->err == 0 && z->heard && z->state != NODE_RECOVERING;
}

/* True if nothing was ever stored there that this node could have had a part in. */
static bool is_blank(const struct peer_status *z)
{
    if (!z->asked || z->err != 0 || !z->heard)
        return false;
    return z->state == NODE_COFOUNDER || (z->state == NODE_RECOVERING && z->n_keys == 0);
}

/*
 * Returns how many others of a replica set must know this incarnation. Sets without this node count
 * too: its lost store may have voted for their keys in a layout that it has forgotten.
 */
static unsigned peers_needed(const struct census *c, const struct ring *ring, const unsigned *set)
{
    unsigned n = ring_n_replicas(ring), majority = ring_majority(ring);

    if (ring_set_has(set, n, c->self))
        return majority < n - 1 ? majority : n - 1;
    if (c->layout->next != NULL || !ring_has(ring, c->self))
        return majority;
    /*
     * Its own sets order its incarnations, so one member of each quorum will do. Sole replicas
     * survive no lost store anyway, and must not wait for each other.
     */
    return n == 1 ? 0 : n - majority + 1;
}

static bool is_enough(const struct census *c, const struct ring *ring)
{
    for (uint32_t s = 0; ring != NULL && s < ring_n_sets(ring); s++) {
        const unsigned *nodes = ring_set(ring, s);
        unsigned n_whole = 0;

        for (unsigned i = 0; i < ring_n_replicas(ring); i++)
            n_whole += nodes[i] != c->self && census_is_whole(c, nodes[i]);
        if (n_whole < ring_majority(ring) && n_whole < peers_needed(c, ring, nodes))
            return false;
    }
    return true;
}

struct verdict census_verdict(const struct census *c)
{
    const struct layout *l = c->layout;
    struct verdict v = {l->epoch == 0, is_enough(c, l->ring) && is_enough(c, l->next)};

    for (unsigned i = 0; i < l->n_nodes; i++)
        v.all_blank &= !c->peers[i].shares || is_blank(&c->peers[i]);
    return v;
}

bool census_all_heard(const struct census *c)
{
    for (unsigned i = 0; i < c->layout->n_nodes; i++) {
        const struct peer_status *z = &c->peers[i];

        if (z->shares && (z->err != 0 || !z->heard))
            return false;
    }
    return true;
}

unsigned census_count_whole(const struct census *c, struct span key, unsigned *first)
{
    const unsigned *replicas = ring_replicas(c->layout->ring, key);
    unsigned n = 0;

    for (unsigned i = 0; i < ring_n_replicas(c->layout->ring); i++) {
        if (replicas[i] == c->self || !census_is_whole(c, replicas[i]))
            continue;
        if (n++ == 0)
            *first = replicas[i];
    }
    return n;
}

const char *census_explain(const struct census *c, unsigned node)
{
    const struct peer_status *z = &c->peers[node];

    if (!z->asked)
        return "not asked yet";
    if (z->err == -EBADE)
        return "has another ring";
    if (z->err != 0)
        return transport_strerror(z->err);
    return z->state == NODE_RECOVERING ? "recovering too"
                                       : "has not learned yet that this node's store is new";
}
