/* identity.c - decides whether a new layout fits this node's store and number. */
#include "node/replica/identity.h"

#include <errno.h>
#include <string.h>

#include "common/base/log.h"
#include "node/replica/replica_impl.h"

void identity_await_discovery(struct replica *r)
{
    const struct layout *l = replica_layout(r);
    bool empty = false;

    if (r->opts.discovery_us == 0 || l->epoch > 0 || ring_n_replicas(l->ring) > 1 ||
        store_is_empty(r->opts.store, &empty) < 0 || !empty)
        return;
    r->held_until_us = replica_now_us(r) + r->opts.discovery_us;
    log_event(EVENT_AWAITING_DISCOVERY, "ms=%u effect=\"requests for keys wait\"",
              (unsigned)(r->opts.discovery_us / 1000));
}

/* number < 0: the layout has no such member. */
static int rejoin(struct replica *r, const struct layout *l, int number, bool distrusted)
{
    struct rejoin how = {l, number < 0 ? MESSAGE_NODE_NONE : (uint32_t)number, distrusted,
                         ORIGIN_AS_STORED};

    if (atomic_load(&r->held_until_us) != 0)
        atomic_store(&r->held_until_us, UINT64_MAX); /* until the replica is reopened */
    if (r->opts.on_rejoin != NULL)
        r->opts.on_rejoin(r->opts.on_rejoin_arg, &how);
    return -EAGAIN;
}

/* Data of epoch 0 is a founder's, which was the first to have its id. */
static int rejoin_as_founder(struct replica *r, const struct layout *l, const char *id)
{
    for (unsigned i = 0; replica_cluster(r) == l->cluster && i < l->n_nodes; i++)
        if (strcmp(l->nodes[i].id, id) == 0)
            return rejoin(r, l, (int)i, false);
    return -EMEDIUMTYPE;
}

static bool is_other(uint64_t cluster, const struct layout *l)
{
    return cluster != 0 && cluster != l->cluster;
}

int identity_check(void *arg, const struct layout *l, bool ours)
{
    struct replica *r = arg;
    const struct layout *own = replica_layout(r);
    unsigned self = r->opts.self;
    const struct member *me = &own->nodes[self];
    int number = layout_find(l, me->id), err;
    bool same_number = self < l->n_nodes && strcmp(l->nodes[self].id, me->id) == 0;
    /* A wiped node votes at once if its file gives it no peer to recover from. */
    bool premature = replica_undecided(r) && !replica_recovering(r);
    bool alone = own->epoch == 0 && own->n_nodes == 1;
    /* Another process may be running as this member, and an empty store would supersede it. */
    bool elsewhere = own->epoch == 0 && number >= 0 && l->nodes[number].addr_assigned &&
                     l->nodes[number].addr_hash != me->addr_hash;
    bool empty = false, is_new;

    if (is_other(r->opts.cluster, l))
        return -EMEDIUMTYPE;
    if (r->opts.placed_by.len > 0)
        return rejoin_as_founder(r, l, me->id);
    err = alone || elsewhere || number != (int)self ? store_is_empty(r->opts.store, &empty) : 0;
    if (err < 0)
        return err;
    if (alone && empty && number >= 0 && strcmp(l->nodes[number].addr, me->addr) == 0)
        return rejoin(r, l, number, true);
    if (!ours || is_other(replica_cluster(r), l))
        return -EMEDIUMTYPE;
    is_new = empty && (premature || replica_recovering(r));
    if (number == (int)self)
        return premature || (is_new && elsewhere) ? rejoin(r, l, number, true) : 0;
    /* A store that has voted keeps its number for good, even if its id is added again. */
    if (is_new && (number >= 0 || !same_number))
        return rejoin(r, l, number, true);
    return same_number ? 0 : -EMEDIUMTYPE;
}
