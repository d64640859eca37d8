/* behind.c - what common/cluster/ does for a key cache, in a simulated cluster. */
#include "tests/lib/sim/behind.h"

#include <assert.h>
#include <stdlib.h>

#include "common/proto/key_class.h"

struct feed_report {
    struct timer timer;
    struct list link;
    struct behind *to;
    struct buf key;
    struct ballot version;
};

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

void behind_start(struct behind *b, struct sim *s, struct keycache_opts opts, uint32_t timeout_ms)
{
    behind_start_in(b, sim_client_start(s, timeout_ms), opts);
}

void behind_start_in(struct behind *b, struct sim_client *process, struct keycache_opts opts)
{
    struct sim *s = process->sim;
    struct client_opts storer;
    int err;

    *b = (struct behind){.process = process, .wake.fire = on_wake};
    list_init(&b->reports);
    storer = *client_options(b->process->client);
    storer.seed = rng_next(&s->rng);
    storer.proposer = (rng_next(&s->rng) & ~BALLOT_STEP_MAX) | (BALLOT_STEP_MAX + 1);
    storer.reservations = NULL;
    err = client_new(&storer, &b->storer);
    assert(err == 0);
    opts.defers_changes = true;
    opts.changed = on_changed;
    opts.diverged = on_diverged;
    opts.client = b->storer;
    opts.wake = wake;
    opts.wake_arg = b;
    err = keycache_new(&opts, &b->cache);
    assert(err == 0);
    behind_follow(b);
    keycache_note_live(b->cache, true);
}

void behind_follow(struct behind *b)
{
    for (unsigned i = 0; i < client_layout(b->storer)->n_nodes; i++)
        health_follow(b->process->health, i, 1);
}

static void report_free(struct feed_report *r)
{
    sim_timer_clear(r->to->process->sim, &r->timer);
    list_remove(&r->link);
    buf_fini(&r->key);
    free(r);
}

static bool is_known_absent(struct keycache *kc, struct span key)
{
    struct read_result res;
    bool is_absent;

    if (!keycache_try_read(kc, &(struct read_args){.key = key}, &res))
        return false;
    is_absent = !record_is_live(&res.rec.rec);
    read_result_fini(&res);
    return is_absent;
}

static void on_report(struct timer *t)
{
    struct feed_report *r = container_of(t, struct feed_report, timer);

    if (!r->to->ignores_new_names || !is_known_absent(r->to->cache, buf_span(&r->key)))
        (void)keycache_note_change(r->to->cache, buf_span(&r->key), r->version);
    report_free(r);
}

void behind_report(struct behind *b, struct span key, struct ballot version)
{
    struct feed_report *r;
    struct sim *s;

    if (b->cache == NULL || key_rules(key_class_of(key))->feed != KEY_FEED_BATCHED)
        return;
    s = b->process->sim;
    r = sim_alloc(sizeof(*r));
    *r = (struct feed_report){.timer.fire = on_report, .to = b, .version = version};
    buf_add_span(&r->key, key);
    list_insert(&b->reports, &r->link);
    sim_timer_set(s, &r->timer, s->now_us + rng_between(&s->rng, 1, BEHIND_FEED_DELAY_MAX_US),
                  b->process);
}

void behind_kill(struct behind *b)
{
    b->process->killed = true;
    keycache_stop(b->cache);
    client_stop_background(b->process->client);
    client_stop_background(b->storer);
    sim_client_hang_up(b->process);
    sim_timer_clear(b->process->sim, &b->wake);
    for (struct list *l = b->reports.next, *next; l != &b->reports; l = next) {
        next = l->next;
        report_free(container_of(l, struct feed_report, link));
    }
    keycache_free(b->cache);
    b->cache = NULL;
    client_free(b->storer);
}
