/* sim.c - events and time: a binary heap by time, ties broken at random unless steady. */
#include "tests/lib/sim/sim.h"

#include <assert.h>
#include <limits.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/log.h"
#include "tests/lib/stores/flat_writer.h"
#include "tests/lib/unit/layouts.h"

#define DAY_US (24 * 3600 * 1000000ull)
#define EPOCH_US (20000 * DAY_US) /* some day in 2024 */
#define STEADY_START_US 1000000u  /* since its clocks show now_us, and 0 often means "never" */
#define STEADY_TIMEOUT_MS 1000u

struct sim_armed {
    uint64_t due_us, tie;
    struct timer *timer;
    struct sim_client *owner;
};

void *sim_alloc(size_t size)
{
    void *p = calloc(1, size);

    assert(p != NULL);
    return p;
}

struct blob *sim_blob_new(size_t len)
{
    struct blob *b = blob_new(len);

    assert(b != NULL);
    return b;
}

/* --- the heap -------------------------------------------------------------------------------- */

static bool sooner(const struct sim_armed *a, const struct sim_armed *b)
{
    return a->due_us != b->due_us ? a->due_us < b->due_us : a->tie < b->tie;
}

static void heap_put(struct sim *s, size_t i, struct sim_armed a)
{
    s->heap[i] = a;
    a.timer->slot = i + 1;
}

/* Places `a`: at the free place i, or further up or down. */
static void heap_place(struct sim *s, size_t i, struct sim_armed a)
{
    while (i > 0 && sooner(&a, &s->heap[(i - 1) / 2])) {
        heap_put(s, i, s->heap[(i - 1) / 2]);
        i = (i - 1) / 2;
    }
    for (size_t child = 2 * i + 1; child < s->n_armed; child = 2 * i + 1) {
        if (child + 1 < s->n_armed && sooner(&s->heap[child + 1], &s->heap[child]))
            child++;
        if (!sooner(&s->heap[child], &a))
            break;
        heap_put(s, i, s->heap[child]);
        i = child;
    }
    heap_put(s, i, a);
}

void sim_timer_clear(struct sim *s, struct timer *t)
{
    size_t i = t->slot - 1;

    if (t->slot == 0)
        return;
    t->slot = 0;
    s->n_armed--;
    if (i < s->n_armed)
        heap_place(s, i, s->heap[s->n_armed]);
}

void sim_timer_set(struct sim *s, struct timer *t, uint64_t due_us, struct sim_client *owner)
{
    uint64_t tie = s->opts.steady ? s->n_timers_set++ : rng_next(&s->rng);

    sim_timer_clear(s, t);
    if (s->n_armed == s->heap_cap) {
        s->heap_cap *= 2;
        s->heap = realloc(s->heap, s->heap_cap * sizeof *s->heap);
        assert(s->heap != NULL);
    }
    heap_place(s, s->n_armed++, (struct sim_armed){due_us, tie, t, owner});
}

void sim_step(struct sim *s)
{
    struct sim_armed a = s->heap[0];

    assert(s->n_armed > 0);
    sim_timer_clear(s, a.timer);
    if (a.due_us > s->now_us)
        s->now_us = a.due_us;
    s->trace = rng_mix(s->trace ^ s->now_us) + a.tie;
    if (a.owner != NULL && a.owner->thaw_us > s->now_us)
        sim_timer_set(s, a.timer, a.owner->thaw_us, a.owner);
    else
        a.timer->fire(a.timer);
}

static void nothing(struct timer *t)
{
    (void)t;
}

void sim_run(struct sim *s, uint64_t for_us)
{
    struct timer end = {.fire = nothing};

    sim_timer_set(s, &end, s->now_us + for_us, NULL);
    while (end.slot != 0)
        sim_step(s);
    while (s->opts.steady && s->n_armed > 0 && s->heap[0].due_us <= s->now_us)
        sim_step(s);
}

static void end_flat_values(struct timer *t)
{
    (void)t;
    writes_flat_values = false;
}

void sim_write_flat_within(struct sim *s, uint64_t within_us)
{
    writes_flat_values = true;
    s->flat_end.fire = end_flat_values;
    sim_timer_set(s, &s->flat_end, s->now_us + rng_between(&s->rng, 0, within_us), NULL);
}

void sim_drain(struct sim *s)
{
    assert(s->opts.steady);
    while (s->n_armed > 0)
        sim_step(s);
}

/* --- clocks ---------------------------------------------------------------------------------- */

static uint64_t mono_us(struct clock *clock)
{
    struct sim_clock *c = container_of(clock, struct sim_clock, clock);

    return c->mono_base + (c->sim->now_us >> c->slow);
}

static uint64_t wall_us(struct clock *clock)
{
    struct sim_clock *c = container_of(clock, struct sim_clock, clock);

    return c->wall_base + c->sim->now_us;
}

void sim_clock_jump(struct sim_clock *c)
{
    uint64_t apart_us = c->sim->opts.clocks_apart_us;

    c->wall_base = EPOCH_US + rng_below(&c->sim->rng, apart_us != 0 ? apart_us : DAY_US);
}

void sim_clock_mend(struct sim_clock *c)
{
    uint64_t behind_us = c->sim->now_us - (c->sim->now_us >> c->slow);

    if (c->mono_base > behind_us)
        c->mono_base -= behind_us; /* so that it does not jump */
    c->slow = 0;
}

void sim_clock_init(struct sim_clock *c, struct sim *s)
{
    c->clock = (struct clock){mono_us, wall_us};
    c->sim = s;
    if (s->opts.steady)
        return;
    c->mono_base = 1 + rng_below(&s->rng, 30 * DAY_US);
    sim_clock_jump(c);
}

/* --- a cluster ------------------------------------------------------------------------------- */

static int make_ring(struct sim *s)
{
    unsigned n = s->opts.n_nodes;
    char(*names)[16] = sim_alloc(n * sizeof *names);
    const char **ids = sim_alloc(n * sizeof *ids);

    for (unsigned i = 0; i < n; i++) {
        snprintf(names[i], sizeof names[i], "node-%0*u", n < 100 ? 2 : 4, i + 1);
        ids[i] = names[i];
    }
    s->first = test_layout(ids, n, s->opts.virtual_nodes > 0 ? s->opts.virtual_nodes : 20,
                           RING_FNV1A_MIX, s->opts.replication_factor);
    s->layout = s->first;
    s->ring = s->layout->ring;
    free(ids);
    free(names);
    return membership_new(s->first, &s->newest);
}

/* Tells each node of the others, as if they had announced that they vote. */
static void introduce(struct sim *s)
{
    unsigned n = s->opts.n_nodes;
    struct buf known = {0};

    for (unsigned i = 0; i < n; i++)
        answer_add_known(&known, i | KNOWN_WHOLE, replica_incarnation(s->nodes[i].replica));
    for (unsigned i = 0; n > 1 && i < n; i++) {
        struct answer hello = {.kind = ANS_HELLO, .n_known = n, .known = buf_span(&known)};

        hello.incarnation = replica_incarnation(s->nodes[(i + 1) % n].replica);
        if (replica_learn(s->nodes[i].replica, (i + 1) % n, &hello) < 0)
            abort();
    }
    buf_fini(&known);
}

int sim_new(const struct sim_opts *opts, struct sim **out)
{
    struct sim *s;
    int err;

    /*
     * A schedule opens dozens of nodes, each with a table of 1.5 MiB that is cheaper to map than to
     * clear. Other memory is not given back to the kernel.
     */
    mallopt(M_MMAP_THRESHOLD, 1400 << 10);
    mallopt(M_TRIM_THRESHOLD, INT_MAX);
    s = sim_alloc(sizeof *s);
    s->opts = *opts;
    s->net = opts->net;
    s->now_us = opts->steady ? STEADY_START_US : 0;
    s->heap_cap = 256;
    s->heap = sim_alloc(s->heap_cap * sizeof *s->heap);
    list_init(&s->buried);
    list_init(&s->transits);
    s->rng.state = rng_mix(opts->seed + 1);
    err = make_ring(s);
    if (err < 0) {
        free(s);
        return err;
    }
    s->n_nodes_max = opts->n_nodes + SIM_ADDED_NODES_MAX;
    s->nodes = sim_alloc(s->n_nodes_max * sizeof *s->nodes);
    for (unsigned i = 0; i < opts->n_nodes; i++) {
        sim_node_init(&s->nodes[i], s, i);
        sim_node_start(&s->nodes[i]);
    }
    if (!opts->new_cluster && !opts->steady)
        introduce(s);
    *out = s;
    return 0;
}

struct sim *sim_new_steady(unsigned n_nodes)
{
    struct sim_opts opts = {.n_nodes = n_nodes,
                            .replication_factor = 3,
                            .virtual_nodes = 8,
                            .steady = true};
    struct sim *s;

    log_open("sim", LOG_LEVEL_WARN);
    if (sim_new(&opts, &s) < 0)
        abort();
    health_pin_cluster(sim_client_start(s, STEADY_TIMEOUT_MS)->health, SIM_CLUSTER_ID);
    return s;
}

void sim_reset_counts(struct sim *s)
{
    for (unsigned i = 0; i < s->opts.n_nodes; i++) {
        memset(s->nodes[i].n_calls, 0, sizeof s->nodes[i].n_calls);
        s->nodes[i].n_value_bytes = 0;
    }
}

void sim_use_key(struct sim *s, struct span key)
{
    uint8_t *copy = sim_alloc(key.len + 1);

    memcpy(copy, key.data, key.len);
    s->keys = realloc(s->keys, (s->n_keys + 1) * sizeof *s->keys);
    assert(s->keys != NULL);
    s->keys[s->n_keys++] = span_of(copy, key.len);
}

static void free_keys(struct sim *s)
{
    for (unsigned i = 0; i < s->n_keys; i++)
        free((void *)(uintptr_t)s->keys[i].data);
    free(s->keys);
    buf_fini(&s->torn_keys);
}

void sim_free(struct sim *s)
{
    if (s == NULL)
        return;
    sim_timer_clear(s, &s->flat_end);
    writes_flat_values = false;
    for (unsigned i = 0; i < s->opts.n_nodes; i++)
        sim_node_fini(&s->nodes[i]);
    for (unsigned i = 0; i < s->n_clients; i++)
        sim_client_free(s->clients[i]);
    free(s->clients);
    free(s->nodes);
    free_keys(s);
    sim_client_free_buried(s);
    sim_lies_free(s);
    free(s->heap);
    for (unsigned i = 0; i < SIM_EPOCHS_MAX; i++)
        buf_fini(&s->chosen[i]);
    membership_free(s->newest);
    layout_free(s->first);
    free(s);
}
