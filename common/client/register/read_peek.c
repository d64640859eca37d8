/*
 * read_peek.c - the part of a READ (client_read.c) that tells whether anything lives below the key.
 */
#include "common/client/register/read.h"

#include <errno.h>
#include <string.h>

#include "common/client/register/seals.h"
#include "common/proto/attrs/marker.h"

bool read_leg_counts(const struct round *r, unsigned i)
{
    const struct leg *leg = &r->legs[i];

    if (!leg->ended || leg->err != 0 || leg->ans.kind != ANS_STATE)
        return false;
    return i < r->n_votes ? tally_of(&r->tally, i) == VOTE_YES
                          : leg->ans.incarnation >= leg->newest;
}

bool read_covered(struct read_op *rd, const struct round *r, bool pending)
{
    if (!rd->peek)
        return true;
    memset(rd->answered, 0, r->layout->n_nodes * sizeof *rd->answered);
    for (unsigned i = 0; i < r->n; i++)
        rd->answered[r->legs[i].node] =
            read_leg_counts(r, i) || (pending && r->legs[i].sent && !r->legs[i].ended);
    return layout_covered(r->layout, rd->answered);
}

unsigned read_next_below(const struct round *r)
{
    unsigned first = round_next(r);

    for (unsigned i = first; i < r->n; i++)
        if (!r->legs[i].sent && health_fit(r->c->opts.health, r->legs[i].node))
            return i;
    return first;
}

/* True if a majority of the replicas of this leg's child name the very same child. */
static bool child_confirmed(const struct round *r, const struct leg *leg)
{
    struct headcount holders = {0};

    for (unsigned i = 0; i < r->n; i++) {
        const struct leg *other = &r->legs[i];

        if (read_leg_counts(r, i) && other->ans.has_peek &&
            span_eq(other->ans.peek.key, leg->ans.peek.key) &&
            ballot_cmp(other->ans.peek.version, leg->ans.peek.version) == 0)
            headcount_add(&holders, placement_weight(r->layout, leg->ans.peek.key, other->node));
    }
    return placement_is_settled(r->layout, leg->ans.peek.key, holders, leg->ans.peek.version);
}

/*
 * True if there is surely no child, and no need for a listing: each node holds all keys, a majority
 * know exactly the same deletions below the key, and no node knows of anything else.
 */
static bool children_are_dead(const struct round *r)
{
    const struct ring *ring = r->layout->ring;
    bool dead = false;

    if (!placement_is_full(r->layout))
        return false;
    for (unsigned i = 0; i < r->n; i++) {
        const struct entry *e = &r->legs[i].ans.peek;
        unsigned n = 0;

        if (!read_leg_counts(r, i) || !r->legs[i].ans.has_peek)
            continue;
        if (!(e->flags & RECORD_TOMBSTONE))
            return false;
        for (unsigned k = 0; k < r->n; k++) {
            const struct answer *other = &r->legs[k].ans;

            n += read_leg_counts(r, k) && other->has_peek && span_eq(other->peek.key, e->key) &&
                 other->peek.flags == e->flags && other->peek.rdev == e->rdev;
        }
        dead |= n >= ring_majority(ring);
    }
    return dead;
}

int read_set_child(struct read_op *rd, const struct entry *e)
{
    if (buf_set(&rd->res.child_key, e->key) < 0)
        return -ENOMEM;
    rd->res.child = *e;
    rd->res.child.key = buf_span(&rd->res.child_key);
    rd->res.child.home = (struct span){0};
    rd->res.has_child = true;
    return 0;
}

void read_peek(struct read_op *rd)
{
    round_drop(&rd->op);
    if (rd->peek && rd->res.has_child && rd->res.child_key.len == 0) {
        rd->res.has_child = false;
        above(&rd->op)->read_children(rd);
        return;
    }
    read_finish(rd, 0);
}

/*
 * Each node names the first child that it has. The first of all counts: it is the marker, if there
 * is one. Where there are more nodes than replicas, others may agree on a later child.
 */
int read_note_children(struct read_op *rd, const struct round *r)
{
    const struct entry *first = NULL;
    bool any = false, confirmed = false;

    rd->res.has_child = false;
    buf_clear(&rd->res.child_key);
    for (unsigned i = 0; i < r->n; i++) {
        const struct leg *leg = &r->legs[i];
        const struct entry *e = &leg->ans.peek;
        int cmp;

        if (!read_leg_counts(r, i) || !leg->ans.has_peek)
            continue;
        any = true;
        cmp = first == NULL ? -1 : span_cmp(e->key, first->key);
        if ((e->flags & ~ENTRY_INTENT) != 0 || cmp > 0 || (cmp == 0 && confirmed))
            continue;
        first = e;
        confirmed =
            e->flags == 0 && !key_is_soft_deleted(e->key, e->mode) && child_confirmed(r, leg);
    }
    if (confirmed && seals_cover_entry(rd->op.c->opts.seals, first, rd->tried_us))
        return read_set_child(rd, first);
    /* child_key stays empty: read_peek() lets a listing decide */
    rd->res.has_child = any && !children_are_dead(r);
    return 0;
}
