/* gathering.c - asks one node after the other for what is still missing, with hedging. */
#include "node/replica/gather/gathering.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "common/client/round/job.h"

#define TIMEOUT_MS 3000U /* without progress */

struct gathering {
    unsigned self;
    struct span key;
    enum { GATHERING_DUE, GATHERING_PARTIAL, GATHERING_COMPLETE } state;
    unsigned n;
    struct wanted {
        struct block_ref ref;
        struct value copy;
    } blocks[];
};

struct gather_job {
    struct job job;
    struct gathering *g;
    struct lineup to;
    bool has_silent;
};

struct gathering *gathering_new(unsigned self, struct span key, struct span refs)
{
    unsigned n = block_n_refs(refs);
    struct gathering *g = calloc(1, sizeof(*g) + n * sizeof(g->blocks[0]));

    assert(n <= BLOCK_FETCH_MAX);
    if (g == nullptr)
        return nullptr;
    *g = (struct gathering){self, key, GATHERING_DUE, n};
    for (unsigned i = 0; i < n; i++)
        g->blocks[i].ref = block_ref_at(refs, i);
    return g;
}

void gathering_free(struct gathering *g)
{
    for (unsigned i = 0; g != nullptr && i < g->n; i++)
        value_fini(&g->blocks[i].copy);
    free(g);
}

void gathering_skip(struct gathering *g)
{
    g->state = GATHERING_PARTIAL;
}

bool gathering_has_run(const struct gathering *g)
{
    return g->state != GATHERING_DUE;
}

int gathering_get(const struct gathering *g, unsigned i, struct span *out)
{
    assert(i < g->n && gathering_has_run(g));
    *out = value_span(g->blocks[i].copy);
    return out->len > 0 ? 0 : g->state == GATHERING_COMPLETE ? -EBADMSG : -EAGAIN;
}

/* --- the job ---------------------------------------------------------------------------------- */

static unsigned list_missing(const struct gathering *g, struct block_ref *out)
{
    unsigned n = 0;

    for (unsigned i = 0; i < g->n; i++)
        if (g->blocks[i].copy.len == 0)
            out[n++] = g->blocks[i].ref;
    return n;
}

/* The list keeps the request's order. 0 or -EBADMSG. */
static int take_list(struct gathering *g, struct value encoded)
{
    struct block_list list;
    struct block b;
    int err = block_list_open(value_span(encoded), &list);

    while (err == 0 && block_list_next(&list, &b)) {
        struct wanted *w = g->blocks;

        while (w < g->blocks + g->n && (w->copy.len > 0 || !block_ref_eq(b.ref, w->ref)))
            w++;
        if (w < g->blocks + g->n && b.bytes.len > 0)
            w->copy = value_ref((struct value){encoded.blob, b.bytes.data, b.bytes.len});
    }
    return err;
}

static void go_on(struct gather_job *j, struct round *r)
{
    struct block_ref missing[BLOCK_FETCH_MAX];
    unsigned n = list_missing(j->g, missing);
    struct message m = {.kind = MSG_SHARDS, .refs = span_of(missing, n * sizeof(missing[0]))};

    if (n == 0 || (round_next(r) == r->n && round_pending(r) == 0)) {
        if (!j->has_silent && !op_is_outdated(&j->job.op))
            j->g->state = GATHERING_COMPLETE;
        job_finish(&j->job, 0);
    } else if (round_next(r) < r->n && !round_is_coming(r)) {
        round_send(r, round_next(r), &m);
        op_wake_at(&j->job.op, round_hedge_us(r));
    } else {
        op_wake_at(&j->job.op, transport_now_us(r->c->opts.transport) + HEALTH_HEDGE_MAX_US);
    }
}

/* A node of a later epoch may know members that have not been asked. */
static void on_answer(struct round *r, struct leg *leg)
{
    struct gather_job *j = container_of(r->op, struct gather_job, job.op);

    if (leg->err < 0 || take_list(j->g, leg->value) < 0 || leg->ans.epoch > r->layout->epoch)
        j->has_silent = true;
    go_on(j, r);
}

/*
 * Each node begins with the next replica, so a client that tries all three tries all pairs. Other
 * members follow, since a renamed file's third shard may still be on one of them. Those that are
 * down come last.
 */
static int line_up(struct gather_job *j)
{
    const struct layout *l = j->job.op.layout;
    const struct health *health = client_health(j->job.op.c);
    struct span key = j->g->key.len > 0 ? j->g->key : LAYOUT_KEY;
    struct lineup *to = &j->to;
    int err = lineup_replicas(to, l, key, health);

    if (err < 0)
        return err;
    for (unsigned i = 0; i + 1 < to->n_fit; i++) {
        if (to->nodes[i] == j->g->self) {
            lineup_prefer(to, l, key, l->nodes[to->nodes[i + 1]].id);
            break;
        }
    }
    lineup_add_others(to, l, layout_is_member);
    lineup_remove(to, j->g->self);
    for (unsigned i = 0, n_up = 0; i < to->n; i++) {
        unsigned node = to->nodes[i];

        if (health_up(health, node)) {
            to->nodes[i] = to->nodes[n_up];
            to->nodes[n_up++] = node;
        }
    }
    return 0;
}

static int begin_round(struct gather_job *j)
{
    int err = line_up(j);

    if (err == 0 && j->to.n == 0) {
        j->g->state = GATHERING_COMPLETE;
        return -EBADMSG;
    }
    if (err == 0 &&
        round_new(&j->job.op, j->g->key, j->to.nodes, j->to.n, j->to.n, 1, on_answer) == nullptr)
        err = -ENOMEM;
    return err;
}

static void gather_step(struct job *job)
{
    struct gather_job *j = container_of(job, struct gather_job, job);
    int err = job->op.round == nullptr ? begin_round(j) : 0;

    if (err < 0)
        job_finish(job, err);
    else
        go_on(j, job->op.round);
}

static void gather_finish(struct job *job, int)
{
    lineup_fini(&container_of(job, struct gather_job, job)->to);
}

struct op *gathering_start(struct client *c, void *gathering, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct gather_job), OP_OF_NODE, gather_step,
                                         gather_finish};
    struct gather_job *j = job_new(&type, c, LAYOUT_KEY, TIMEOUT_MS);

    gathering_skip(gathering);
    if (j == nullptr)
        return nullptr;
    j->g = gathering;
    j->job.done = done;
    j->job.arg = arg;
    j->job.op.on_restart = nullptr; /* SHARDS is served in any epoch */
    return &j->job.op;
}
