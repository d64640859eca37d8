/*
 * block_load.c - fetches blocks from whichever replicas have them.
 *
 * It asks one replica at a time, for what is still missing: the next one when that lacks a block,
 * fails or is slow. A pass tries the replicas of each donor. Another pass follows, after a pause,
 * while a replica that did not respond may change the outcome.
 *
 * The migration leaves behind trees that no record names. So once the ring has changed, a pass ends
 * with the other nodes.
 */
#include "common/client/blocks/blocks_impl.h"
#include "common/proto/key_class.h"

/* Time for the bytes of a response is added to a node's usual latency at this rate. */
#define HEDGE_BYTES_PER_US 16u

struct load {
    struct job job;
    struct block_pool *pool;
    struct span donors;
    unsigned lacking;
    uint64_t turn;
    struct lineup to;
    unsigned n_passes;
    /* of this pass: */
    struct cursor donors_left;
    bool elsewhere;   /* it has come to the other nodes */
    bool node_ahead;  /* some node has a newer layout, which a probe will bring */
    bool damaged;     /* some copy is damaged */
    bool silent;      /* some replica did not respond */
    bool no_majority; /* so many did not that the blocks may well exist */
};

/* Keys that are placed alike, such as the 10,000 parts of an S3 upload, are one donor. */
void donors_add(struct buf *donors, struct span key)
{
    struct cursor c = cursor_of(buf_span(donors));

    while (cursor_left(&c) > 0)
        if (span_eq(key_placed_as(cursor_bytes16(&c)), key_placed_as(key)))
            return;
    buf_bytes16(donors, key);
}

int donors_of_overlay(struct buf *donors, const struct overlay *l, struct span key)
{
    for (size_t i = 0; i < l->n; i++)
        if (l->extents[i].source->kind == PINNED_TREE)
            donors_add(donors, buf_span(&l->extents[i].source->key));
    donors_add(donors, key);
    return donors->err;
}

static struct span missing_refs(const struct load *l)
{
    return span_of(l->pool->missing, l->pool->n_missing * sizeof(struct block_ref));
}

static void ask_next(struct load *l, struct round *r)
{
    struct message m = {.kind = MSG_FETCH, .refs = missing_refs(l)};

    round_send(r, round_next(r), &m);
    op_wake_at(&l->job.op, round_hedge_us(r) + block_refs_len_max(m.refs) / HEDGE_BYTES_PER_US);
}

static void end_pass(struct load *l)
{
    struct op *op = &l->job.op;
    struct err *why = &l->job.why;
    bool final = !op_is_outdated(op) && !l->node_ahead;

    if (final && l->damaged && !l->silent) {
        job_finish(&l->job, err_set(why, -EBADMSG, "every copy of a block is damaged"));
    } else if (final && !l->damaged && !l->no_majority) {
        job_finish(&l->job, err_set(why, -ESTALE, "the replicas no longer have this value"));
    } else {
        op->layout = client_layout(op->c);
        l->donors_left = cursor_of(l->donors);
        l->node_ahead = l->elsewhere = l->damaged = l->silent = l->no_majority = false;
        op_wake_at(op, transport_now_us(op->c->opts.transport) + op_backoff_us(op, l->n_passes++));
    }
}

static bool has_responded(const struct leg *leg)
{
    return leg->ended && (leg->err == 0 || is_damage(leg->err));
}

/* True if a quorum of the donor's replicas have told what they have, or need not. */
static bool has_heard_quorum(const struct load *l, const struct round *r)
{
    struct headcount heard = placement_weight(r->layout, buf_span(&r->key), l->lacking);

    for (unsigned i = 0; i < r->n; i++)
        if (has_responded(&r->legs[i]))
            headcount_add(&heard, round_weight(r, i));
    return l->elsewhere || headcount_meets(heard, placement_quorum(r->layout, buf_span(&r->key)));
}

static void end_round(struct load *l, struct round *r)
{
    int err = round_verdict(r);

    if (l->elsewhere) {
        (void)op_restart(&l->job.op);
        return;
    }
    for (unsigned i = 0; i < r->n; i++)
        l->silent |= !has_responded(&r->legs[i]);
    l->no_majority |= !has_heard_quorum(l, r);
    round_explain(r, &l->job.why);
    round_drop(&l->job.op);
    if (err == -EHOSTDOWN || err == -EBADMSG)
        job_yield(&l->job);
    else
        job_finish(&l->job, err);
}

/* True if a majority has responded, and the others are down or too slow to wait for. */
static bool is_decided(const struct load *l, const struct round *r)
{
    return !round_awaits(r) &&
           ((has_heard_quorum(l, r) && !l->damaged) || tally_count(&r->tally, VOTE_FAILED) > 0);
}

static void continue_round(struct load *l, struct round *r)
{
    if (round_next(r) < r->n && !round_is_coming(r))
        ask_next(l, r);
    else if (round_next(r) == r->n && (round_pending(r) == 0 || is_decided(l, r)))
        end_round(l, r);
    else
        op_wake_at(&l->job.op, transport_now_us(r->c->opts.transport) + HEALTH_HEDGE_MAX_US);
}

static void on_blocks(struct round *r, struct leg *leg)
{
    struct load *l = container_of(r->op, struct load, job.op);
    int err = leg->err < 0 ? leg->err : block_pool_add_list(l->pool, leg->value);

    l->node_ahead |= leg->ans.epoch > r->layout->epoch;
    l->damaged |= is_damage(err);
    for (size_t i = 0; i < leg->ans.states.len; i++)
        l->damaged |= leg->ans.states.data[i] == BLOCK_DAMAGED;
    if (l->pool->n_missing == 0)
        job_finish(&l->job, 0);
    else if (err == -ENOMEM)
        job_finish(&l->job, err);
    else
        continue_round(l, r);
}

static void begin_round(struct load *l, struct span key)
{
    struct op *op = &l->job.op;
    unsigned n = 0;

    if (lineup_replicas(&l->to, op->layout, key, op->c->opts.health) < 0) {
        job_finish(&l->job, -ENOMEM);
        return;
    }
    lineup_take_turn(&l->to, op->layout, key, l->turn);
    if (l->elsewhere)
        lineup_add_others(&l->to, op->layout, layout_is_member);
    for (unsigned i = l->elsewhere ? l->to.n_replicas : 0; i < l->to.n; i++)
        if (l->to.nodes[i] != l->lacking)
            l->to.nodes[n++] = l->to.nodes[i];
    if (n == 0)
        job_yield(&l->job);
    else if (round_new(op, key, l->to.nodes, n, n, 1, on_blocks) != NULL)
        ask_next(l, op->round);
    else
        job_finish(&l->job, -ENOMEM);
}

static void look_elsewhere(struct load *l)
{
    struct cursor donors = cursor_of(l->donors);

    l->elsewhere = true;
    begin_round(l, cursor_bytes16(&donors));
}

static void load_step(struct job *job)
{
    struct load *l = container_of(job, struct load, job);

    if (job->op.round != NULL)
        continue_round(l, job->op.round);
    else if (cursor_left(&l->donors_left) > 0)
        begin_round(l, cursor_bytes16(&l->donors_left));
    else if (!l->elsewhere && job->op.layout->epoch > 0)
        look_elsewhere(l);
    else
        end_pass(l);
}

static void load_finish(struct job *job, int err)
{
    (void)err;
    lineup_fini(&container_of(job, struct load, job)->to);
}

struct op *block_load(struct job *parent, struct span donors, unsigned lacking, uint64_t turn,
                      struct block_pool *pool)
{
    static const struct job_type type = {sizeof(struct load), OP_OF_NODE, load_step, load_finish};
    struct load *l = job_new_child(&type, &parent->op, job_resume, parent);

    if (l == NULL)
        return NULL;
    l->pool = pool;
    l->donors = donors;
    l->donors_left = cursor_of(donors);
    l->lacking = lacking;
    l->turn = turn;
    l->job.op.on_outdated = NULL; /* FETCH is served in any epoch */
    op_progress(&l->job.op, (uint64_t)pool->n_missing * BLOCK_LEN_MAX);
    return &l->job.op;
}
