/* patch_load.c - actors that patch, stage and fetch, and compare the results with the model. */
#include "tests/lib/sim/patch_load.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#define N_SLOTS 2u
#define LONG_PAUSE_US (2500ull * BLOCK_LEASE_MS)

struct revision {
    struct sparse value;
    struct history_seen seen;
};

struct actor {
    struct patch_load *load;
    struct sim_client *cl;
    struct timer next;
    unsigned n_left;
    struct sparse_source slots[N_SLOTS]; /* the pinned values that it holds */
    uint64_t pinned_since_us[N_SLOTS];   /* when the operation began that filled each slot */
    /* The operation in progress. */
    bool busy;
    uint64_t began_us;
    struct sparse_source *slot;
    struct history_op *op;
    uint64_t patch_seed; /* tries on the same revision draw the same patch */
    unsigned n_tries;
    const struct revision *base;
    struct sparse_patch patch;
    struct fetch_args fetch;
    uint64_t found;
};

struct patch_load {
    struct patch_load_opts opts;
    struct workload *w;
    struct rng *rng;
    struct patch_load_counts *counts;
    struct actor *actors;
    struct revision **revisions; /* the first is that of an absent key */
    unsigned n_revisions;
};

/* --- revisions ------------------------------------------------------------------------------- */

static struct revision *revision_add(struct patch_load *l, struct sparse value)
{
    struct revision **all = realloc(l->revisions, (l->n_revisions + 1) * sizeof(struct revision *));
    struct revision *r = sim_alloc(sizeof *r);

    assert(all != NULL);
    *r = (struct revision){value, {.mark_known = true, .list_known = true}};
    all[l->n_revisions++] = r;
    l->revisions = all;
    return r;
}

static const struct revision *revision_of(struct patch_load *l, const struct record *rec)
{
    unsigned i = record_is_live(rec) ? rec->uid : 0;

    assert(i < l->n_revisions);
    if (rec->size != l->revisions[i]->value.size)
        workload_complain(l->w, "wrong contents: revision %u has %" PRIu64 " bytes", i, rec->size);
    return l->revisions[i];
}

/* --- the end of an operation ----------------------------------------------------------------- */

static void hold(struct sparse_source *slot, struct pinned *pinned, const struct sparse *model)
{
    pinned_unref(slot->pinned);
    *slot = (struct sparse_source){pinned_ref(pinned), pinned != NULL ? model : NULL};
}

/* Keeps the result of the operation in progress in its slot. */
static void hold_result(struct actor *a, struct pinned *pinned, const struct sparse *model)
{
    hold(a->slot, pinned, model);
    a->pinned_since_us[a->slot - a->slots] = a->began_us;
}

/* A full disk revokes the leases that exist at that time, but none that is granted later. */
static bool may_have_lost_lease(const struct actor *a)
{
    uint64_t since_us =
        a->slot->pinned != NULL ? a->pinned_since_us[a->slot - a->slots] : a->began_us;

    return a->load->opts.may_expire || since_us < a->load->w->sim->full_until_us;
}

static void end_op(struct actor *a, const char *what, int err, const struct err *why)
{
    struct patch_load *l = a->load;
    struct sim *s = l->w->sim;
    uint64_t pause_us = rng_below(l->rng, l->opts.think_us + 1);

    if (err == -ESTALE) {
        l->counts->n_stale++;
        if (!may_have_lost_lease(a))
            workload_complain(l->w, "lost lease: %s: %s", what, why->msg);
        hold(a->slot, NULL, NULL);
    } else if (err < 0 && !l->opts.may_fail) {
        workload_complain(l->w, "%s failed: %s: %s", what, strerror(-err), why->msg);
    }
    sparse_patch_fini(&a->patch);
    a->busy = false;
    if (l->opts.long_pause && a->n_left == l->opts.n_ops / 3)
        pause_us = LONG_PAUSE_US;
    if (a->next.fire != NULL)
        sim_timer_set(s, &a->next, s->now_us + pause_us, a->cl);
}

static void begin_op(struct actor *a, const struct op *op)
{
    assert(op != NULL);
    a->busy = true;
    a->began_us = a->load->w->sim->now_us;
}

static void begin_history(struct actor *a, unsigned key, enum history_kind kind)
{
    struct workload *w = a->load->w;

    a->op = history_add(&w->histories[key], kind, a->cl->index,
                        kind == HISTORY_READ ? 0 : ++w->last_id, w->sim->now_us);
    assert(a->op != NULL);
}

/* --- reading --------------------------------------------------------------------------------- */

static void read_done(void *arg, struct read_result *res)
{
    struct actor *a = arg;
    struct workload *w = a->load->w;

    if (res->err == 0) {
        const struct revision *r = revision_of(a->load, &res->rec.rec);

        a->op->seen = r->seen;
        if (pinned_size(res->pinned) != r->value.size ||
            !sparse_matches(&r->value, res->value_offset, value_span(res->value)))
            workload_complain(w, "wrong contents: read of revision %" PRIu32, res->rec.rec.uid);
        hold_result(a, res->pinned, &r->value);
    }
    history_end(a->op, res->err == 0 ? HISTORY_OK : HISTORY_NONE, w->sim->now_us);
    end_op(a, "read", res->err, &res->why);
}

static void start_read(struct actor *a, unsigned key)
{
    struct read_args args = {.key = workload_key(a->load->w, key), .want_value = true};

    if (rng_chance(a->load->rng, 300)) {
        args.offset = CHUNK_SIZE * rng_below(a->load->rng, 3);
        args.length = 1;
    }
    begin_history(a, key, HISTORY_READ);
    begin_op(a, client_read(a->cl->client, &args, read_done, a));
}

static void fetch_done(void *arg, struct fetch_result *res)
{
    struct actor *a = arg;

    if (res->err == 0 && !sparse_explains(a->slot->model, &a->fetch, res))
        workload_complain(a->load->w, "wrong contents: fetch of kind %u at %" PRIu64 "+%" PRIu64,
                          a->fetch.what, a->fetch.offset, a->fetch.length);
    a->found = res->found;
    a->load->counts->n_fetched += res->err == 0;
    end_op(a, "fetch", res->err, &res->why);
}

static void start_fetch(struct actor *a, struct fetch_args args)
{
    a->fetch = args;
    begin_op(a, client_fetch(a->cl->client, &args, fetch_done, a));
}

/* --- writing --------------------------------------------------------------------------------- */

/* The patch of a retry stays as it is if its base does, so that the client may reuse its work. */
static struct revision *draft_patch(struct actor *a, const struct revision *base)
{
    struct rng rng = {a->patch_seed};

    if (a->base != base) {
        sparse_patch_fini(&a->patch);
        sparse_patch_draw(&rng, &base->value, *a->slot, a->load->opts.size_max, &a->patch);
        a->base = base;
    }
    return revision_add(a->load, sparse_patch_apply(&a->patch, &base->value));
}

static void stage_done(void *arg, struct stage_result *res)
{
    struct actor *a = arg;

    if (res->err == 0) {
        hold_result(a, res->pinned, &draft_patch(a, a->base)->value);
        a->load->counts->n_staged++;
    }
    end_op(a, "stage", res->err, &res->why);
}

static void start_stage(struct actor *a, unsigned key)
{
    struct stage_args args = {.key = workload_key(a->load->w, key)};

    (void)draft_patch(a, a->load->revisions[0]);
    args.patch = a->patch.patch;
    begin_op(a, client_stage(a->cl->client, &args, stage_done, a));
}

/* In the history, a patch of the present value is an APPEND, and a replacement is a SET. */
static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct actor *a = ctx;
    struct patch_load *l = a->load;
    const struct revision *base = revision_of(l, cur);
    enum history_kind kind = a->op->kind;
    struct revision *made;

    (void)cur_value;
    a->n_tries++;
    a->op->seen = base->seen;
    if ((kind == HISTORY_DELETE || kind == HISTORY_TOUCH) && !record_is_live(cur))
        return -ENOENT;
    if (kind == HISTORY_DELETE) {
        next->rec = (struct record){.flags = RECORD_TOMBSTONE};
        return 0;
    }
    if (kind == HISTORY_TOUCH) {
        struct sparse_patch same = {.patch = {.keep = cur->size, .size = cur->size}};

        made = revision_add(l, sparse_patch_apply(&same, &base->value));
        made->seen = base->seen;
        next->same_value = true;
    } else {
        next->replaces = kind == HISTORY_SET;
        made = draft_patch(a, next->replaces ? l->revisions[0] : base);
        made->seen = a->base->seen;
        assert(made->seen.n < HISTORY_IDS_MAX);
        made->seen.ids[made->seen.n++] = a->op->id;
        next->patch = &a->patch.patch;
    }
    made->seen.mark = a->op->id;
    next->rec.uid = l->n_revisions - 1;
    return 0;
}

static void write_done(void *arg, struct write_result *res)
{
    struct actor *a = arg;
    struct patch_load *l = a->load;
    enum history_outcome outcome = res->certain ? HISTORY_NONE : HISTORY_UNKNOWN;

    if (res->err == 0) {
        outcome = HISTORY_OK;
        l->counts->n_written++;
        if (a->n_tries > 1) /* it need not be the last try that took effect */
            a->op->seen = (struct history_seen){0};
        if (res->pinned != NULL && rng_chance(l->rng, 500) &&
            (l->opts.may_expire || pinned_is_retained(res->pinned)))
            hold_result(a, res->pinned, &revision_of(l, &res->rec.rec)->value);
    } else if (res->err == -ENOENT) {
        outcome = HISTORY_FAILED;
    }
    history_end(a->op, outcome, l->w->sim->now_us);
    end_op(a, "write", outcome == HISTORY_FAILED ? 0 : res->err, &res->why);
}

static void start_write(struct actor *a, unsigned key)
{
    static const enum history_kind kinds[] = {HISTORY_APPEND, HISTORY_APPEND, HISTORY_APPEND,
                                              HISTORY_APPEND, HISTORY_SET,    HISTORY_SET,
                                              HISTORY_TOUCH,  HISTORY_DELETE};
    struct write_args args = {.key = workload_key(a->load->w, key), .edit = edit, .ctx = a};

    begin_history(a, key, kinds[rng_below(a->load->rng, sizeof kinds / sizeof kinds[0])]);
    args.patches = a->op->kind == HISTORY_APPEND;
    a->n_tries = 0;
    begin_op(a, client_write(a->cl->client, &args, write_done, a));
}

/* --- actors ---------------------------------------------------------------------------------- */

static void on_next(struct timer *t)
{
    struct actor *a = container_of(t, struct actor, next);
    struct patch_load *l = a->load;
    unsigned key = (unsigned)rng_below(l->rng, l->w->opts.n_keys);

    if (a->n_left == 0) {
        for (unsigned i = 0; i < N_SLOTS; i++)
            hold(&a->slots[i], NULL, NULL);
        l->w->n_running--;
        return;
    }
    a->n_left--;
    a->slot = &a->slots[rng_below(l->rng, N_SLOTS)];
    a->patch_seed = rng_next(l->rng);
    a->base = NULL;
    if (a->slot->model != NULL && rng_chance(l->rng, 400))
        start_fetch(a, sparse_draw_fetch(l->rng, *a->slot));
    else if (rng_chance(l->rng, 600))
        start_write(a, key);
    else if (rng_chance(l->rng, 650))
        start_read(a, key);
    else
        start_stage(a, key);
}

struct patch_load *patch_load_start(struct workload *w, const struct patch_load_opts *opts,
                                    struct patch_load_counts *counts)
{
    struct patch_load *l = sim_alloc(sizeof *l);
    struct sim *s = w->sim;

    *l = (struct patch_load){.opts = *opts, .w = w, .rng = &s->rng, .counts = counts};
    (void)revision_add(l, (struct sparse){0});
    l->actors = sim_alloc(w->opts.n_clients * sizeof *l->actors);
    for (unsigned i = 0; i < w->opts.n_clients; i++) {
        struct actor *a = &l->actors[i];

        *a = (struct actor){
            .load = l, .cl = s->clients[i], .next.fire = on_next, .n_left = opts->n_ops};
        sim_timer_set(s, &a->next, s->now_us, a->cl);
        w->n_running++;
    }
    return l;
}

/* Returns false once anything was found wrong. */
static bool await(struct actor *a)
{
    while (a->busy)
        sim_step(a->load->w->sim);
    return a->load->w->complaint[0] == '\0';
}

static void fetch_all_data(struct actor *a)
{
    struct fetch_args seek = {.from = a->slot->pinned, .what = FETCH_NEXT_DATA};
    struct fetch_args bytes = {.from = seek.from, .length = 4ull * BLOCK_LEN_MAX};

    while (await(a) && seek.offset < pinned_size(seek.from)) {
        start_fetch(a, seek);
        if (!await(a))
            return;
        bytes.offset = a->found;
        seek.offset = bytes.offset + bytes.length;
        start_fetch(a, bytes);
    }
}

void patch_load_read_all(struct patch_load *l)
{
    struct actor a = {.load = l, .cl = sim_client_start(l->w->sim, 5000), .slot = a.slots};

    l->opts.may_fail = l->opts.may_expire = false;
    l->w->sim->full_until_us = 0; /* current values need no lease */
    for (unsigned key = 0; key < l->w->opts.n_keys; key++) {
        start_read(&a, key);
        if (await(&a))
            fetch_all_data(&a);
        hold(a.slot, NULL, NULL);
    }
}

void patch_load_free(struct patch_load *l)
{
    for (unsigned i = 0; i < l->n_revisions; i++) {
        sparse_fini(&l->revisions[i]->value);
        free(l->revisions[i]);
    }
    free(l->revisions);
    free(l->actors);
    free(l);
}
