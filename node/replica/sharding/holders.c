/* holders.c - one round of PLEDGE, and the count of its responses. */
#include "node/replica/sharding/holders.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/client/round/job.h"
#include "node/replica/replica_impl.h"

#define TIMEOUT_MS 10000U

struct poll {
    const struct replica *r;
    const struct layout *layout;
    struct message m;
    unsigned n_refs;
    unsigned n_members, *members; /* this node is the first */
    uint8_t *states;              /* n_refs for each of those */
    bool is_collecting;           /* one of them says so */
};

struct poll_job {
    struct job job;
    struct poll *poll;
};

/* --- the round -------------------------------------------------------------------------------- */

/* What a node has said does not count once it has lost that store. */
static const struct leg *find_outdated(const struct poll *p, const struct round *r)
{
    for (const struct leg *leg = r->legs; leg < r->legs + r->n; leg++)
        if (leg->ans.incarnation <
            max_u64(leg->newest, incarnations_get(p->r->incarnations, leg->node)))
            return leg;
    return nullptr;
}

static void fail_with(struct job *job, const struct leg *leg, const char *reason)
{
    job_finish(job, err_set(&job->why, -EHOSTDOWN, "waiting for %s: %s",
                            leg->round->layout->nodes[leg->node].id, reason));
}

static void on_answer(struct round *r, struct leg *leg)
{
    struct poll_job *j = container_of(r->op, struct poll_job, job.op);
    struct poll *p = j->poll;
    const struct leg *outdated;

    if (leg->err < 0 || leg->ans.states.len != p->n_refs) {
        fail_with(&j->job, leg,
                  leg->err == -EINVAL ? "its release has no parity"
                                      : strerror(leg->err < 0 ? -leg->err : EPROTO));
        return;
    }
    memcpy(p->states + (size_t)(leg - r->legs + 1) * p->n_refs, leg->ans.states.data, p->n_refs);
    p->is_collecting |= leg->ans.more;
    if (round_pending(r) > 0 || round_next(r) < r->n)
        return;
    outdated = find_outdated(p, r);
    if (outdated != nullptr)
        fail_with(&j->job, outdated, "it has a newer store");
    else
        job_finish(&j->job, 0);
}

static void poll_step(struct job *job)
{
    struct poll *p = container_of(job, struct poll_job, job)->poll;
    unsigned n = p->n_members - 1;
    struct round *r;

    job->op.layout = p->layout;
    r = round_new(&job->op, (struct span){}, p->members + 1, n, n, n, on_answer);
    if (r == nullptr)
        job_finish(job, -ENOMEM);
    for (unsigned i = 0; r != nullptr && i < n; i++)
        round_send(r, i, &p->m);
}

static struct op *poll_start(struct client *c, void *poll, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct poll_job), OP_OF_NODE, poll_step, nullptr};
    struct poll_job *j = job_new(&type, c, LAYOUT_KEY, TIMEOUT_MS);

    if (j == nullptr)
        return nullptr;
    j->poll = poll;
    j->job.done = done;
    j->job.arg = arg;
    j->job.op.on_restart = nullptr; /* another layout has other members */
    return &j->job.op;
}

/* --- counting --------------------------------------------------------------------------------- */

static bool share_zone(const struct member *a, const struct member *b)
{
    return a->zone != nullptr && b->zone != nullptr && strcmp(a->zone, b->zone) == 0;
}

/* Names each member's zone by the place of its first member, if the ring has N zones. */
static void find_zones(const struct poll *p, unsigned *zones)
{
    const struct layout *l = p->layout;
    const struct ring *ring = l->target != nullptr ? l->target : l->ring;
    unsigned n_zones = 0;

    for (unsigned node = 0; node < l->n_nodes; node++)
        n_zones += ring_has(ring, node) && ring_zone(ring, node) == node;
    for (unsigned i = 0; i < p->n_members; i++) {
        zones[i] = n_zones >= parity_holders_needed(l) ? 0 : i;
        while (zones[i] < i &&
               !share_zone(&l->nodes[p->members[zones[i]]], &l->nodes[p->members[i]]))
            zones[i]++;
    }
}

/* seen: room for a byte for each member. */
static struct holding count(const struct poll *p, unsigned block, const unsigned *zones,
                            uint8_t *seen)
{
    enum { HOLDS = 1, USES = 2 };
    unsigned n_holders = 0, n_users = 0, needed = parity_holders_needed(p->layout);
    bool has_users = false, has_unpledged = false;

    memset(seen, 0, p->n_members);
    for (unsigned i = 0; i < p->n_members; i++) {
        enum pledge_state state = p->states[(size_t)i * p->n_refs + block];
        uint8_t has = state == PLEDGE_IN_USE ? HOLDS | USES : state == PLEDGE_RETIRED ? HOLDS : 0;

        has_users |= state == PLEDGE_IN_USE;
        if (!parity_counts_on(p->layout, p->members[i]))
            continue;
        n_holders += (has & ~seen[zones[i]] & HOLDS) != 0;
        n_users += (has & ~seen[zones[i]] & USES) != 0;
        seen[zones[i]] |= has;
        has_unpledged |= state == PLEDGE_NONE;
    }
    return (struct holding){p->states[block], n_holders >= needed, n_users >= needed,
                            has_users,        has_unpledged,       p->is_collecting};
}

/* A pledge has no use for a node that leaves, which may be gone already. */
static void list_members(struct poll *p)
{
    bool (*is_asked)(const struct layout *, unsigned) =
        p->m.flags & MSG_PROMISE ? parity_counts_on : layout_is_member;

    p->members[p->n_members++] = p->r->opts.self;
    for (unsigned node = 0; node < p->layout->n_nodes; node++)
        if (node != p->r->opts.self && is_asked(p->layout, node))
            p->members[p->n_members++] = node;
}

int holders_ask(const struct asker *a, struct span refs, uint32_t flags, struct holding *out,
                struct err *why)
{
    struct poll p = {a->replica, replica_layout(a->replica),
                     .m = {.kind = MSG_PLEDGE, .flags = flags, .refs = refs},
                     .n_refs = block_n_refs(refs)};
    size_t n_max = layout_n_members(p.layout) + 1;
    unsigned *zones = calloc(n_max, sizeof(*zones));
    int err = -ENOMEM;

    if (flags & MSG_RECLAIM)
        retention_describe(a->replica->retention, &p.m.ext);
    p.members = calloc(n_max, sizeof(*p.members));
    p.states = calloc(n_max, p.n_refs + 1);
    if (zones != nullptr && p.members != nullptr && p.states != nullptr) {
        list_members(&p);
        find_zones(&p, zones);
        err = replica_pledge_states(a->replica, refs, flags & MSG_PROMISE, p.states);
    }
    if (err == 0 && p.n_members > 1)
        err = cluster_run(a->cluster, poll_start, &p, a->waiter, why);
    for (unsigned i = 0; err == 0 && i < p.n_refs; i++)
        out[i] = count(&p, i, zones, p.states + n_max * p.n_refs);
    free(zones);
    free(p.members);
    free(p.states);
    return err;
}
