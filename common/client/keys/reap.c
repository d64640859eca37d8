/* reap.c - a window of READs for the receipts, and then one of REAPs, node by node. */
#include "common/client/keys/reap.h"

#include <stdlib.h>

#include "common/client/round/ask.h"
#include "common/client/round/job.h"

#define N_SLOTS 32u
#define N_REAPS 4u /* of them at a time: each may take a sync */

enum phase { PHASE_RECEIPTS, PHASE_ASK };

struct slot {
    struct reaping *r;
    struct op *op; /* NULL: the slot is free */
    unsigned n;
    struct reap_item *items[REAP_TOMBSTONES_MAX];
};

struct reaping {
    struct job job; /* has no deadline: each request has one */
    struct reap_args *args;
    const unsigned **replicas; /* by item; NULL: it is not asked about */
    enum phase phase;
    unsigned node; /* with the next: where the following request begins */
    size_t at;
    unsigned n_running;
    struct slot slots[N_SLOTS];
};

static void judge(struct reap_item *item, enum reap_verdict verdict)
{
    if (verdict > item->verdict)
        item->verdict = verdict;
}

static void end_slot(struct slot *slot)
{
    slot->op = NULL;
    slot->r->n_running--;
    if (!slot->r->job.ending)
        job_yield(&slot->r->job);
}

/* --- receipts --------------------------------------------------------------------------------- */

static void on_resolved(void *arg, struct read_result *res)
{
    struct slot *slot = arg;

    if (res->err < 0 || ballot_cmp(res->rec.rec.version, slot->items[0]->version) != 0)
        judge(slot->items[0], REAP_UNKNOWN);
    end_slot(slot);
}

/* These two return false if nothing is left to start. Otherwise slot->op NULL is out of memory. */
static bool start_resolving(struct reaping *r, struct slot *slot)
{
    for (; r->args->drops && r->at < r->args->n; r->at++) {
        struct reap_item *item = &r->args->items[r->at];
        struct read_args read = {item->key, .resolve = true, .timeout_ms = r->args->timeout_ms};

        if (item->verdict == REAP_HELD && item->has_receipts) {
            slot->items[0] = &r->args->items[r->at++];
            slot->op = client_read(r->job.op.c, &read, on_resolved, slot);
            return true;
        }
    }
    return false;
}

/* --- asking ----------------------------------------------------------------------------------- */

static void on_reaped(void *arg, struct ask_result *res)
{
    struct slot *slot = arg;
    bool told = res->err == 0 && res->answer->states.len == slot->n;

    for (unsigned i = 0; i < slot->n; i++) {
        if (!told) /* -EINVAL is what an older node makes of the message */
            judge(slot->items[i], res->err == -EINVAL ? REAP_ALONE : REAP_UNKNOWN);
        else if (res->answer->states.data[i] != TOMBSTONE_HELD &&
                 !(slot->r->args->drops && res->answer->states.data[i] == TOMBSTONE_ABSENT))
            judge(slot->items[i], REAP_ALONE);
    }
    end_slot(slot);
}

static bool is_asked_about(const struct reaping *r, size_t item)
{
    for (unsigned i = 0; r->replicas[item] != NULL && i < ring_n_replicas(r->args->layout->ring);
         i++)
        if (r->replicas[item][i] == r->node)
            return r->args->drops || r->node != r->args->self;
    return false;
}

/* Fills the slot and the list with the next tombstones of r->node. */
static void gather(struct reaping *r, struct slot *slot, struct buf *list)
{
    bool is_fit = health_fit(r->job.op.c->opts.health, r->node);

    for (; r->at < r->args->n && slot->n < REAP_TOMBSTONES_MAX && list->len < REAP_LIST_LEN;
         r->at++) {
        struct reap_item *item = &r->args->items[r->at];

        if (!is_asked_about(r, r->at))
            continue;
        if (is_fit) {
            tombstone_list_add(list, item->key, item->version);
            slot->items[slot->n++] = item;
        } else {
            judge(item, REAP_UNKNOWN);
        }
    }
}

static bool start_asking(struct reaping *r, struct slot *slot)
{
    struct message m = {.kind = MSG_REAP, .flags = r->args->drops ? MSG_DROPS : 0};
    struct ask_args ask = {.m = &m, .layout = r->args->layout, .timeout_ms = r->args->timeout_ms};
    struct buf list = {0};

    for (slot->n = 0; slot->n == 0 && r->node < r->args->layout->n_nodes;) {
        ask.node = r->node;
        gather(r, slot, &list);
        if (r->at == r->args->n) {
            r->at = 0;
            r->node++;
        }
    }
    m.tombstones = buf_span(&list);
    if (slot->n > 0 && list.err == 0)
        slot->op = client_ask(r->job.op.c, &ask, on_reaped, slot);
    buf_fini(&list);
    return slot->n > 0;
}

/* --- the job ---------------------------------------------------------------------------------- */

static void begin_asking(struct reaping *r)
{
    const struct reap_item *items = r->args->items;

    r->phase = PHASE_ASK;
    r->at = 0;
    for (size_t i = 0; i < r->args->n; i++)
        if (items[i].verdict == REAP_HELD)
            r->replicas[i] = ring_replicas(r->args->layout->ring, items[i].key);
}

static void reaping_step(struct job *job)
{
    struct reaping *r = (struct reaping *)job;
    bool asks = r->phase == PHASE_ASK;

    for (struct slot *slot = r->slots; slot < r->slots + (asks ? N_REAPS : N_SLOTS); slot++) {
        slot->r = r;
        if (slot->op != NULL || !(asks ? start_asking : start_resolving)(r, slot))
            continue;
        if (slot->op == NULL) {
            job_finish(job, -ENOMEM);
            return;
        }
        r->n_running++;
    }
    if (r->n_running == 0 && asks) {
        job_finish(job, 0);
    } else if (r->n_running == 0) {
        begin_asking(r);
        job_yield(job);
    }
}

static void reaping_finish(struct job *job, int err)
{
    struct reaping *r = (struct reaping *)job;

    (void)err;
    job->ending = true;
    for (struct slot *slot = r->slots; slot < r->slots + N_SLOTS; slot++)
        if (slot->op != NULL)
            op_end_now(slot->op);
    free(r->replicas);
}

struct op *client_reap(struct client *c, struct reap_args *args, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct reaping), OP_OF_NODE, reaping_step,
                                         reaping_finish};
    struct reaping *r = job_new_untimed(&type, c, done, arg);

    if (r == NULL)
        return NULL;
    r->args = args;
    r->replicas = calloc(args->n + 1, sizeof(*r->replicas));
    if (r->replicas == NULL)
        op_fail_soon(&r->job.op, -ENOMEM);
    return &r->job.op;
}
