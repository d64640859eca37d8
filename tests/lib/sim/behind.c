/* behind.c - what common/cluster/ does for a key cache, in a simulated cluster. */
#include "tests/lib/sim/behind.h"

#include <assert.h>
#include <stdlib.h>

#include "common/proto/key_class.h"
#include "tests/lib/unit/warming.h"

#define HOLD_POLL_US 2000U

static void on_wake(struct timer *t)
{
    keycache_run(container_of(t, struct behind, wake)->cache);
}

static void wake(void *arg)
{
    struct behind *b = arg;

    assert(b->wake.slot == 0); /* posting a queued job again would corrupt a real loop */
    sim_timer_set(b->process->sim, &b->wake, b->process->sim->now_us, b->process);
}

/* There is no kernel to tell. */
static void on_changed(void *arg, struct span key, struct ballot version, enum feed_kind kind)
{
    (void)arg, (void)key, (void)version, (void)kind;
}

static void on_diverged(void *arg)
{
    (void)arg;
}

static void report(struct behind *b, const struct change *c)
{
    if (c->cause == CAUSE_RECALL)
        keycache_note_recall(b->cache, c->group, c->key);
    else if (c->key.len > 0 && key_rules(key_class_of(c->key))->feed == KEY_FEED_BATCHED &&
             !span_eq(c->key, b->unreported))
        (void)keycache_note_change(b->cache, c->key, c->version);
}

static void follow(struct behind *b, const struct sim_node *n)
{
    uint64_t *position = &b->positions[n->index];
    struct buf lines = {0};
    struct change c;
    int err = changes_read(n->changes, *position, SIZE_MAX, &lines, position);

    assert(err == 0);
    for (struct cursor left = cursor_of(buf_span(&lines)); changes_next(&left, &c);)
        report(b, &c);
    buf_fini(&lines);
    health_follow(b->process->health, n->index, 1);
    health_note_feed(b->process->health, n->index,
                     change_stamp(changes_life(n->changes), *position));
}

static void on_feed(struct timer *t)
{
    struct behind *b = container_of(t, struct behind, feed);
    struct sim *s = b->process->sim;

    for (unsigned i = 0; i < client_layout(b->storer)->n_nodes; i++)
        if (s->nodes[i].changes != NULL)
            follow(b, &s->nodes[i]);
    sim_timer_set(s, t, s->now_us + rng_between(&s->rng, 1, BEHIND_FEED_DELAY_MAX_US), b->process);
}

static struct client *add_client(struct sim_client *process, enum stance stance)
{
    struct client_opts opts = *client_options(process->client);
    struct client *c;
    int err;

    opts.seed = rng_next(&process->sim->rng);
    opts.proposer = (rng_next(&process->sim->rng) & ~BALLOT_STEP_MAX) | (BALLOT_STEP_MAX + 1);
    opts.reservations = NULL;
    opts.stance = stance;
    err = client_new(&opts, &c);
    assert(err == 0);
    return c;
}

void behind_start(struct behind *b, struct sim_client *process, struct keycache_opts opts)
{
    int err;

    *b = (struct behind){.process = process, .wake.fire = on_wake, .feed.fire = on_feed};
    b->positions = sim_alloc(process->sim->n_nodes_max * sizeof(*b->positions));
    client_act_for(process->client, BEHIND_HOLDER);
    opts.client = b->storer = add_client(process, STANCE_FLUSHING);
    opts.loader = b->loader = add_client(process, STANCE_THOROUGH);
    opts.defers_changes = true;
    opts.changed = on_changed;
    opts.diverged = on_diverged;
    opts.wake = wake;
    opts.wake_arg = b;
    err = keycache_new(&opts, &b->cache);
    assert(err == 0);
    on_feed(&b->feed);
    keycache_note_live(b->cache, true);
}

bool behind_hold(struct behind *b, struct span dir, uint64_t for_us)
{
    struct sim *s = b->process->sim;

    for (uint64_t until_us = s->now_us + for_us; !keycache_warm(b->cache, dir);) {
        if (s->now_us >= until_us)
            return false;
        sim_run(s, HOLD_POLL_US);
    }
    return true;
}

void behind_kill(struct behind *b)
{
    b->process->killed = true;
    keycache_stop(b->cache);
    client_stop_background(b->process->client);
    client_stop_background(b->storer);
    client_stop_background(b->loader);
    sim_client_hang_up(b->process);
    sim_timer_clear(b->process->sim, &b->wake);
    sim_timer_clear(b->process->sim, &b->feed);
    keycache_free(b->cache);
    b->cache = NULL;
    client_free(b->storer);
    client_free(b->loader);
    free(b->positions);
}
