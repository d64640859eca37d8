/* shards.c - applies the rules of docs/internals/parity.md to a survey. */
#include "common/status/shards.h"

#include <errno.h>

struct shards shards_of(const struct layout *l, const struct node_report *reports)
{
    struct shards all = {};
    bool is_disputed = false;
    uint64_t members = 0;

    for (const struct node_report *r = reports; r < reports + l->n_nodes; r++) {
        const struct parity_report *p = &r->parity;

        if (!report_has_details(r))
            continue;
        if (parity_setting_number(p->setting) > parity_setting_number(all.setting))
            all.setting = p->setting;
        all.shard_bytes += p->shard_bytes;
        all.saved_bytes += p->saved_bytes;
        all.retired_bytes += p->retired_bytes;
        all.is_unprotected |= p->is_unchecked;
        all.is_held_up |= p->is_held_up;
        /* A node that has yet to hear of a new store takes its old check for valid. */
        is_disputed |= members != 0 && p->members != members;
        members = p->members;
    }
    all.is_unprotected |= is_disputed && all.shard_bytes > 0;
    return all;
}

static bool is_missed(const struct layout *l, const struct node_report *reports, unsigned node,
                      unsigned stopped)
{
    return layout_is_member(l, node) && (node == stopped || reports[node].state != STATE_UP);
}

/*
 * A renamed file's holders need not be its replicas, so any nodes may share a block. If the ring
 * has a zone for each replica, so has each block for each of N holders.
 */
bool shards_spare(const struct layout *l, const struct node_report *reports, unsigned node)
{
    const struct ring *ring = l->ring;
    struct shards all = shards_of(l, reports);
    unsigned n_zones = 0, n_missed = 0;

    if (all.shard_bytes == 0 || reports[node].state != STATE_UP)
        return true;
    for (unsigned i = 0; i < l->n_nodes; i++)
        n_zones += ring_has(ring, i) && ring_zone(ring, i) == i;
    for (unsigned i = 0; i < l->n_nodes; i++) {
        bool counts = is_missed(l, reports, i, node);

        for (unsigned k = 0;
             counts && n_zones >= ring_n_replicas(ring) && ring_has(ring, i) && k < i; k++)
            counts = !is_missed(l, reports, k, node) || !ring_has(ring, k) ||
                     ring_zone(ring, k) != ring_zone(ring, i);
        n_missed += counts;
    }
    return !all.is_unprotected && n_missed + 2 <= ring_n_replicas(ring);
}

int shards_check_members(const struct layout *l, const struct node_report *reports, struct err *why)
{
    const struct ring *ring = l->target != nullptr ? l->target : l->ring;

    if (ring_n_replicas(ring) < PARITY_REPLICAS_MIN)
        return err_set(why, -EINVAL, "parity needs %u or more replicas, not %u",
                       PARITY_REPLICAS_MIN, ring_n_replicas(ring));
    for (unsigned i = 0; i < l->n_nodes; i++) {
        const char *id = l->nodes[i].id;

        for (unsigned k = i + PARITY_NUMBERS; layout_is_member(l, i) && k < l->n_nodes;
             k += PARITY_NUMBERS)
            if (layout_is_member(l, k))
                return err_set(
                    why, -EINVAL,
                    "%s and %s would have the same shards: their numbers are equal modulo %u", id,
                    l->nodes[k].id, PARITY_NUMBERS);
        if (!ring_has(ring, i) || !report_has_details(&reports[i]))
            continue;
        if (reports[i].parity.fitness == PARITY_UNSUPPORTED)
            return err_set(why, -EINVAL, "the release of %s has no parity; upgrade it first", id);
        if (reports[i].parity.fitness == PARITY_UNFIT)
            return err_set(why, -EINVAL,
                           "parity needs the disk store with --fsync always, which %s lacks", id);
    }
    return 0;
}
