/* delegations.c - rules of delegations.md whose breach programs see only after a rare race. */
#include "tests/whole/invariants/mirror.h"

#include "node/replica/replica_impl.h"

/* --- a grant follows the ACCEPTs that have passed their check --- */

void note_put_begun(unsigned node, const struct message *m)
{
    struct key_copy *c = &key_named(m->key)->copies[node];

    if (m->flags & MSG_RESTORE)
        return;
    c->put = (struct unfinished_put){.process = vt_process(), .begun_us = vt_now()};
    (void)extension_get(&m->ext, EXT_HOLDER, &c->put.holder);
}

void note_put_ended(unsigned node, const struct message *m)
{
    key_named(m->key)->copies[node].put = (struct unfinished_put){0};
}

/* A later put proves nothing, since the delegation may have ended before this response. */
void check_grant(unsigned node, const struct message *m, struct span states, uint64_t arrived_us)
{
    struct cursor c = cursor_of(m->claims);
    struct claim taken = {0};
    uint64_t holder = 0;

    if (m->claim != CLAIM_TAKE || states.len == 0 || states.data[states.len - 1] == CLAIM_ENDED)
        return;
    for (struct claim next; claim_next(&c, &next);) /* the others are renewed */
        taken = next;
    (void)extension_get(&m->ext, EXT_HOLDER, &holder);
    for (const struct stored_key *k = mirror.keys; k != NULL; k = k->next) {
        const struct unfinished_put *put = &k->copies[node].put;

        if (put->process == vt_process() && put->begun_us <= arrived_us && put->holder != holder)
            REQUIRE(CONSISTENT, !span_has_prefix(k->name, taken.prefix),
                    "node%u grants a delegation amid another client's ACCEPT of %s", node,
                    show_key(k));
    }
}

/* --- a ring change awaits older delegations --- */

static void check_not_older(void *arg, const struct granted_dir *g)
{
    const struct replica_request *rq = *(const struct replica_request **)arg;

    REQUIRE(RESIZABLE,
            g->epoch >= rq->m.epoch || g->state == GRANT_EXPIRED || g->granted_us >= rq->arrived_us,
            "%s reports the phase of epoch %u as done, but has delegated %.*s since epoch %u",
            vt_process()->machine->name, rq->m.epoch, (int)g->prefix.len,
            (const char *)g->prefix.data, g->epoch);
}

void check_no_older_delegation(const struct replica_request *rq)
{
    vt_forbid_preemption();
    grants_each(replica_grants(rq->r), check_not_older, &rq);
    vt_allow_preemption();
}

/* --- each mount has its own journal --- */

void check_journal_owner(const struct version *v)
{
    struct stored_key *k = v->key;

    REQUIRE(ATOMIC, k->committer == NULL || k->committer == v->proposer,
            "two mounts commit their batches to %s", show_key(k));
    k->committer = v->proposer;
}
