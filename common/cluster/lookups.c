/* lookups.c - polls the resolver, so that a wait also notices stop signals. */
#include "common/cluster/lookups.h"

#include <poll.h>

#include "common/base/clock.h"
#include "common/base/minmax.h"
#include "common/host/process.h"
#include "common/transport/resolver.h"

/* Lookups that began together end together. Without this wait, the last nodes would seem down. */
#define STRAGGLERS_US 250000U

static struct first_lookup lookup_of(const struct cluster_opts *opts, const struct layout *l,
                                     unsigned node)
{
    if (!layout_is_member(l, node) || opts->isolated)
        return (struct first_lookup){.state = NAME_FAILED};
    if (node == opts->self && opts->self_addr != NULL)
        return (struct first_lookup){.state = NAME_RESOLVED};
    return resolver_first_lookup(config_locate(opts->cfg, l, node)->host);
}

static bool must_wait(const struct cluster_opts *opts, const struct layout *l)
{
    bool resolved[LAYOUT_NODES_MAX] = {0}, possible[LAYOUT_NODES_MAX] = {0}, any_pending = false;
    uint64_t latest_us = 0;

    for (unsigned i = 0; i < l->n_nodes; i++) {
        struct first_lookup lookup = lookup_of(opts, l, i);

        resolved[i] = lookup.state == NAME_RESOLVED;
        possible[i] = lookup.state != NAME_FAILED;
        any_pending |= lookup.state == NAME_PENDING;
        latest_us = max_u64(latest_us, lookup.ended_us);
    }
    return any_pending && layout_covered(l, possible) &&
           (!layout_covered(l, resolved) || clock_now_us() < latest_us + STRAGGLERS_US);
}

void lookups_await(const struct cluster_opts *opts, const struct layout *l)
{
    while (must_wait(opts, l) && !process_is_told_to_stop())
        (void)poll(NULL, 0, RESOLVER_POLL_MS);
}

/* Once it has an address, the node gets back the time that the lookup took, up to one timeout. */
bool lookups_delay_node(const struct cluster_opts *opts, const struct layout *l, unsigned node)
{
    struct first_lookup lookup = lookup_of(opts, l, node);
    uint64_t owed_us = min_u64(lookup.took_us, TIMEOUT_DEFAULT_MS * UINT64_C(1000));

    return lookup.state == NAME_PENDING ||
           (lookup.state == NAME_RESOLVED && clock_now_us() < lookup.ended_us + owed_us);
}

bool lookups_delay_any(const struct cluster_opts *opts, const struct layout *l)
{
    bool any = false;

    for (unsigned i = 0; i < l->n_nodes; i++)
        any |= lookups_delay_node(opts, l, i);
    return any;
}
