/*
 * guard.c - the checks of requests from tokens other than admins, and of proposed layouts.
 *
 * A high ballot spreads to other keys through shared promise slots and the clients that see it. It
 * would spoil their dates, or use up the counters. So a counter may lead the cluster's time by
 * LEAD_US in an era that some node is in, or by as much as some node's counters have led it. That
 * ceiling rises with the clock and no faster: a ballot just below it can always be outbid.
 */
#include <errno.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/proto/encodings/compressed.h"
#include "node/replica/replica_impl.h"
#include "node/replica/stored_tree.h"

#define LEAD_US (3600 * UINT64_C(1000000))

static uint64_t lead_of(const struct replica *r, uint64_t counter)
{
    return counter - min_u64(counter, era_now_us(r));
}

static void raise_to(_Atomic uint64_t *highest, uint64_t value)
{
    uint64_t known = atomic_load(highest);

    while (value > known && !atomic_compare_exchange_weak(highest, &known, value))
        continue;
}

void guard_note_floor(struct replica *r, uint64_t floor)
{
    uint64_t reserved_us = r->opts.floor_ahead_us * PROMISES_AHEAD_FACTOR_MAX;

    raise_to(&r->ballot_lead_us, lead_of(r, floor - min_u64(floor, reserved_us)));
    raise_to(&r->era.highest, ballot_era_start(floor));
}

/* With clocks that are behind, clients must outbid the floor, and keep counters a bit above it. */
void guard_note_jump(struct replica *r)
{
    uint64_t lead_us = lead_of(r, promises_floor(r->promises));

    atomic_store(&r->ballot_lead_us, lead_us + 2 * BALLOT_LEAD_MAX_US);
}

static bool is_plausible(const struct replica *r, uint64_t counter)
{
    uint64_t lead = lead_of(r, counter);

    return lead <= atomic_load(&r->era.highest) + LEAD_US ||
           lead <= atomic_load(&r->ballot_lead_us);
}

static int check_counter(struct replica_request *rq, uint64_t counter)
{
    if (is_plausible(rq->r, counter))
        return 0;
    guard_note_floor(rq->r, promises_floor(rq->r->promises));
    if (is_plausible(rq->r, counter))
        return 0;
    return request_fail(rq, -EAGAIN, "the ballot is over an hour ahead of the nodes' clocks");
}

int guard_check_head(struct replica_request *rq)
{
    const struct scope *scope = rq->scope;
    const struct message *m = &rq->m;

    if (scope == NULL || scope->role == ROLE_ADMIN)
        return 0;
    if (!scope_allows_message(scope, m) || m->layout.len > 0)
        return request_fail(rq, -EACCES, "not allowed for a %s token with the prefix %s",
                            role_name(scope->role), log_quote(scope->prefix, scope->prefix_len));
    return check_counter(rq, m->kind == MSG_ACCEPT ? m->record.version.counter : m->ballot.counter);
}

/* A copied file shares its blocks with the original, and XXH3 does not resist chosen collisions. */
static int check_unchanged(struct replica_request *rq, const struct block *b, bool *is_shard)
{
    struct block_buffer stored;
    struct block plain = *b;
    uint8_t state = BLOCK_ABSENT, room[BLOCK_LEN_MAX];
    int err = block_buffer_init(&stored, rq->r, 1);

    if (err == 0)
        err = block_expand(&plain, room);
    if (err == 0)
        err =
            block_buffer_load(&stored, rq->r->opts.store, span_of(&b->ref, sizeof(b->ref)), &state);
    *is_shard = stored.n_shards > 0;
    if (err == 0 && state == BLOCK_PRESENT && !*is_shard &&
        !span_eq(stored.blocks[0].bytes, plain.bytes))
        err = request_fail(rq, -EACCES, "a stored block has this name and other contents");
    block_buffer_fini(&stored);
    return err;
}

int guard_check_block(struct replica_request *rq, const struct block *b, bool *is_kept)
{
    struct store *s = rq->r->opts.store;
    bool has = false;
    int err = 0;

    if (rq->scope != NULL && rq->scope->prefix_len > 0)
        err = s->ops->blocks_has(s, &b->ref, 1, &has);
    if (err == 0 && has)
        err = check_unchanged(rq, b, is_kept);
    return err < 0 ? replica_fail_load(rq, err) : 0;
}

int guard_check_layout(struct replica_request *rq)
{
    struct layout *l = NULL;
    struct err why;
    int err;

    if (rq->value_got == 0 || !span_eq(rq->m.key, LAYOUT_KEY))
        return 0;
    err = layout_decode(request_body(rq), &l, &why);
    if (err == -ENOMEM)
        return request_fail(rq, err, "no memory for the layout");
    if (err < 0)
        return request_fail(rq, -EINVAL, "not a layout: %s", why.msg);
    if (l->cluster != replica_cluster(rq->r) || l->epoch - 1 > rq->m.epoch)
        err = request_fail(rq, -EINVAL, "the layout is of another cluster, or skips an epoch");
    layout_free(l);
    return err;
}
