/*
 * sim_locks.c - the lock manager under faults. Programs on several mounts lock ranges of one file;
 * whoever has its first byte exclusively reads the file and writes it. The checkers:
 *
 *   exclusion   no two programs have conflicting locks that their fences vouch for
 *   isolation   the file does not change between such a read and write
 *   progress    once the faults end, each surviving program gets locks again
 *   cleanup     in the end no register or lease is left, not even a killed mount's
 *
 * In runs without faults, programs instead lock two files in any order. Each deadlock must be
 * reported to one of its members, and nothing else may be. Or many mounts queue for one file, and
 * no waiter may need its timer. In all runs, some mounts act like those of 0.6.0.
 *
 * Fixed schedules at the end check single rules of docs/internals/lock-protocol.md.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "common/lock/internal.h"
#include "tests/lib/sim/admin.h"
#include "tests/lib/sim/chaos.h"
#include "tests/lib/sim/schedule.h"

#define N_NODES 3u
#define N_MOUNTS 3u
#define N_PROGRAMS 6u
#define LEASE_US UINT64_C(1500000)
#define FILE_ID UINT64_C(0x123456789abcdef0)
#define N_FILES 5u /* of the runs with deadlocks, from FILE_ID on */
#define FILE_KEY span_str("file")

enum planted { PLANT_NOTHING, PLANT_FAST_CLOCK, PLANT_NO_FENCE };

struct mount {
    struct sim_client *process;
    struct lock_manager *manager;
    struct fence fence;
    struct timer wake, feed;
    struct ballot reported[N_FILES][N_NODES + SIM_ADDED_NODES_MAX];
    uint64_t feed_us; /* how often it looks at the disks */
    bool is_old;
    bool stopped;
};

struct program {
    struct run *run;
    struct mount *mount;
    enum { IDLE, LOCKING, LOCKED, HAS_READ, FINISHED, UNLOCKING, EXITED } state;
    struct timer timer;
    struct lock_request rq;
    uint64_t seq_read;
    unsigned n_grants;
};

struct findings {
    unsigned n_grants, n_lost, n_overlaps, n_intrusions;
};

struct run {
    struct sim *sim;
    enum planted planted;
    uint64_t think_us;
    bool ending;
    struct mount mounts[N_MOUNTS];
    struct program programs[N_PROGRAMS];
    struct findings *found;
};

/* --- mounts of 0.6.0 --- */

void __real_grant_to_next(const struct lock_register *r, struct lock_table *t);
void __wrap_grant_to_next(const struct lock_register *r, struct lock_table *t);
void __real_grant_take(struct lock_register *r);
void __wrap_grant_take(struct lock_register *r);
uint64_t __real_grant_audience(const struct lock_register *r);
uint64_t __wrap_grant_audience(const struct lock_register *r);

static size_t n_taken; /* locks that their mounts got without a write */

static bool is_old(const struct lock_register *r)
{
    return ((const struct mount *)r->actor.m->opts.arg)->is_old;
}

void __wrap_grant_to_next(const struct lock_register *r, struct lock_table *t)
{
    if (!is_old(r))
        __real_grant_to_next(r, t);
}

void __wrap_grant_take(struct lock_register *r)
{
    size_t n_held = r->held.n;

    if (!is_old(r))
        __real_grant_take(r);
    n_taken += r->held.n > n_held;
}

uint64_t __wrap_grant_audience(const struct lock_register *r)
{
    return is_old(r) ? AUDIENCE_UNKNOWN : __real_grant_audience(r);
}

/* --- mounts --- */

static void schedule(struct mount *m, struct timer *t, uint64_t after_us)
{
    sim_timer_set(m->process->sim, t, m->process->sim->now_us + after_us, m->process);
}

static void on_wake(struct timer *t)
{
    lock_manager_run(container_of(t, struct mount, wake)->manager);
}

static void wake(void *arg)
{
    struct mount *m = arg;

    schedule(m, &m->wake, 10);
}

static uint64_t stored_audience(struct sim_disk *disk, struct span key)
{
    struct record_copy rec = {0};
    struct buf value = {0};
    uint64_t audience =
        sim_disk_get(disk, key, &rec, &value) ? record_audience(&rec.rec) : AUDIENCE_UNKNOWN;

    record_copy_fini(&rec);
    buf_fini(&value);
    return audience;
}

/* The simulated network has no streams, so this reports what appears on the disks. */
static void on_feed(struct timer *t)
{
    struct mount *m = container_of(t, struct mount, feed);

    for (unsigned f = 0; f < N_FILES; f++) {
        struct lock_key room;
        struct span key = lock_key_make(LOCK_TABLE_PREFIX, FILE_ID + f, &room);

        for (unsigned i = 0; i < m->process->sim->opts.n_nodes; i++) {
            struct sim_disk *disk = m->process->sim->nodes[i].disk;
            struct ballot version = sim_disk_version(disk, key);

            if (!ballot_is_none(version) && ballot_cmp(version, m->reported[f][i]) != 0)
                lock_manager_changed(m->manager, key, version,
                                     m->is_old ? AUDIENCE_UNKNOWN : stored_audience(disk, key));
            m->reported[f][i] = version;
        }
    }
    schedule(m, t, m->feed_us);
}

static void on_hello(void *arg, struct hello_result *res)
{
    (void)res;
    *(bool *)arg = true;
}

/* Like a real mount, learns the cluster's id before it serves. */
static void greet(struct sim_client *process)
{
    while (health_cluster(process->health) == 0) {
        struct hello_args args = {.self = MESSAGE_NODE_NONE, .timeout_ms = 100};
        bool done = false;

        assert_non_null(client_hello(process->client, &args, on_hello, &done));
        while (!done)
            sim_step(process->sim);
    }
}

/* m->feed_us 0: the mount has no feed, and polls. */
static void mount_start_with(struct sim *s, struct mount *m, uint64_t lease_us)
{
    struct lock_manager_opts opts = {.fence = &m->fence,
                                     .host = "host",
                                     .lease_ms = (uint32_t)(lease_us / 1000),
                                     .wake = wake,
                                     .arg = m};

    m->process = sim_client_start(s, rng_chance(&s->rng, 500) ? 300 : 5000);
    greet(m->process);
    m->wake.fire = on_wake;
    m->feed.fire = on_feed;
    opts.client = m->process->client;
    assert_int_equal(lock_manager_new(&opts, &m->manager), 0);
    if (m->feed_us != 0) {
        lock_manager_live(m->manager, true);
        schedule(m, &m->feed, 0);
    }
}

static void mount_start(struct sim *s, struct mount *m)
{
    m->is_old = rng_chance(&s->rng, 200);
    m->feed_us = rng_chance(&s->rng, 700) ? 20000 : 0;
    mount_start_with(s, m, LEASE_US);
}

static void on_stopped(void *arg)
{
    ((struct mount *)arg)->stopped = true;
}

static void mount_stop(struct sim *s, struct mount *m)
{
    if (m->stopped)
        return;
    lock_manager_stop(m->manager, on_stopped, m);
    while (!m->stopped)
        sim_step(s);
    sim_timer_clear(s, &m->wake);
    sim_timer_clear(s, &m->feed);
}

/* --- programs --- */

static void think(struct program *p)
{
    schedule(p->mount, &p->timer, rng_below(&p->run->sim->rng, p->run->think_us));
}

static int check_fence(struct program *p)
{
    return fence_check(&p->mount->fence, p->rq.term,
                       transport_now_us(&p->mount->process->transport));
}

static bool holds(struct program *p)
{
    return p->state >= LOCKED && p->state <= FINISHED && check_fence(p) == 0;
}

static void check_exclusion(struct program *p)
{
    for (struct program *q = p->run->programs; q < p->run->programs + N_PROGRAMS; q++) {
        const struct lock *a = &p->rq.lock, *b = &q->rq.lock;

        if (q != p && holds(p) && holds(q) && a->start <= b->end && b->start <= a->end &&
            (a->type == LOCK_EXCLUSIVE || b->type == LOCK_EXCLUSIVE))
            p->run->found->n_overlaps++;
    }
}

static void on_decided(struct lock_request *rq, int err)
{
    struct program *p = container_of(rq, struct program, rq);

    if (p->state == LOCKING && err == 0) {
        p->state = rq->lock.start == 0 && rq->lock.type == LOCK_EXCLUSIVE ? LOCKED : FINISHED;
        p->n_grants++;
        p->run->found->n_grants++;
        check_exclusion(p);
    } else {
        p->state = IDLE;
    }
    think(p);
}

static void submit(struct program *p)
{
    int err = lock_submit(p->mount->manager, &p->rq);

    if (err != -EINPROGRESS)
        on_decided(&p->rq, err);
}

static void start_lock(struct program *p)
{
    struct rng *rng = &p->run->sim->rng;

    p->rq = (struct lock_request){.file = FILE_ID, .key = FILE_KEY, .done = on_decided};
    p->rq.op = rng_chance(rng, 700) ? LOCK_OP_WAIT : LOCK_OP_TRY;
    p->rq.lock.owner = (uint64_t)(p - p->run->programs) / N_MOUNTS;
    p->rq.lock.type = rng_chance(rng, 700) ? LOCK_EXCLUSIVE : LOCK_SHARED;
    p->rq.lock.start = rng_below(rng, 2);
    p->rq.lock.end = rng_between(rng, p->rq.lock.start, 1);
    p->state = LOCKING;
    if (rng_chance(rng, 150))
        think(p); /* until a signal comes */
    submit(p);
}

static void on_read(void *arg, struct read_result *res)
{
    struct program *p = arg;

    p->seq_read = res->rec.rec.seq;
    p->state = res->err == 0 ? HAS_READ : FINISHED;
    think(p);
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct program *p = ctx;
    int err = p->run->planted == PLANT_NO_FENCE ? 0 : check_fence(p);

    (void)cur_value;
    (void)next;
    p->run->found->n_intrusions += err == 0 && cur->seq != p->seq_read;
    return err;
}

static void on_written(void *arg, struct write_result *res)
{
    struct program *p = arg;

    p->rq.unsettled = res->err < 0 && !res->certain;
    p->state = FINISHED;
    think(p);
}

static void on_step(struct timer *t)
{
    struct program *p = container_of(t, struct program, timer);
    struct client *client = p->mount->process->client;

    check_exclusion(p);
    if (p->state == LOCKING) {
        lock_cancel(p->mount->manager, &p->rq);
    } else if (p->mount->process->killed || (p->state == IDLE && p->run->ending)) {
        p->state = EXITED;
    } else if (p->state == IDLE) {
        start_lock(p);
    } else if (p->state == LOCKED) {
        assert_non_null(client_read(client, &(struct read_args){.key = FILE_KEY}, on_read, p));
    } else if (p->state == HAS_READ) {
        struct write_args args = {.key = FILE_KEY, .edit = edit, .ctx = p};

        assert_non_null(client_write(client, &args, on_written, p));
    } else {
        p->run->found->n_lost += check_fence(p) == -ENOLCK;
        p->state = UNLOCKING;
        p->rq.lock.type = LOCK_NONE;
        submit(p);
    }
}

/* --- a run --- */

static void on_kill(struct chaos *c, struct sim_client *cl)
{
    (void)c;
    (void)cl; /* its programs exit at their next step */
}

static void on_listed(void *arg, struct list_result *res)
{
    assert_int_equal(res->err, 0);
    *(int *)arg = (int)res->n;
}

static int count_internal_keys(struct sim *s)
{
    struct list_args args = {.prefix = span_of("", 1), .limit = LIST_LIMIT_DEFAULT};
    int n = -1;

    assert_non_null(client_list(sim_client_start(s, 5000)->client, &args, on_listed, &n));
    while (n < 0)
        sim_step(s);
    return n;
}

static void check_recovery(struct run *r, unsigned long long seed)
{
    for (unsigned i = 0; i < N_PROGRAMS; i++) {
        r->programs[i].n_grants = 0;
        if (r->programs[i].mount->process->killed)
            mount_stop(r->sim, r->programs[i].mount);
    }
    r->think_us = LEASE_US / 3;
    sim_run(r->sim, 20 * LEASE_US);
    r->ending = true;
    sim_run(r->sim, 20 * LEASE_US);
    for (struct program *p = r->programs; p < r->programs + N_PROGRAMS; p++) {
        if (p->state != EXITED || (p->n_grants == 0 && !p->mount->stopped))
            fail_msg("seed %llu: a program is stuck in state %d", seed, p->state);
    }
    if (count_internal_keys(r->sim) > (r->sim->layout->epoch > 0)) /* the layout stays */
        fail_msg("seed %llu: internal keys are left", seed);
}

static void run(uint64_t seed, enum planted planted, bool changes, struct findings *found)
{
    struct admin admin = {.n_left = 3, .gap_us = 4 * LEASE_US};
    struct sim_opts opts = {
        .seed = seed,
        .n_nodes = N_NODES,
        .replication_factor = N_NODES,
        .least_factor = changes,
        .clients_probe_all = changes,
        .repair = changes,
        .scrub_us = 10 * LEASE_US,
        .repair_timeout_ms = 1000,
        .slow_nodes = seed % 2, /* then only ballots stop late writes */
        .net = {.delay_us = 1000,
                .lose = seed % 3 * 10,
                .duplicate = 50,
                .linger = 10,
                .linger_us = 2 * LEASE_US,
                .straggle = seed % 7 * 10},
    };
    struct chaos chaos = {.faults = CHAOS_WITHOUT_LOSS,
                          .gap_us = LEASE_US,
                          .length_us = 2 * LEASE_US,
                          .only_node = CHAOS_ANY_NODE,
                          .n_kills = 1,
                          .on_kill = on_kill};
    struct run r = {.planted = planted, .think_us = 20000u << seed % 5 * 2, .found = found};

    assert_int_equal(sim_new(&opts, &r.sim), 0);
    for (unsigned i = 0; i < N_MOUNTS; i++)
        mount_start(r.sim, &r.mounts[i]);
    for (unsigned i = 0; i < N_PROGRAMS; i++) {
        r.programs[i] =
            (struct program){.run = &r, .mount = &r.mounts[i % N_MOUNTS], .timer.fire = on_step};
        think(&r.programs[i]);
    }
    chaos.sim = admin.sim = r.sim;
    admin_start(&admin);
    chaos_start(&chaos);
    for (unsigned i = 0; i < 15; i++) {
        sim_run(r.sim, LEASE_US);
        if (planted == PLANT_FAST_CLOCK)
            r.mounts[0].process->clock.mono_base += LEASE_US;
    }
    chaos_end(&chaos);
    admin_assert_finished(&admin, seed);
    check_recovery(&r, seed);
    for (unsigned i = 0; i < N_MOUNTS; i++) {
        mount_stop(r.sim, &r.mounts[i]);
        lock_manager_free(r.mounts[i].manager);
    }
    sim_free(r.sim);
}

static void run_batch(unsigned usual, bool changes)
{
    struct findings found = {0};
    unsigned long long first = schedule_first_seed(1);

    for (unsigned long long seed = first; seed < first + schedule_count(usual); seed++) {
        run(seed, PLANT_NOTHING, changes, &found);
        if (found.n_overlaps + found.n_intrusions > 0)
            fail_msg("seed %llu: %u overlaps, %u intrusions", seed, found.n_overlaps,
                     found.n_intrusions);
    }
    print_message("%u locks granted, %u lost\n", found.n_grants, found.n_lost);
}

static void locks_exclude_and_fence_under_faults(void **state)
{
    (void)state;
    run_batch(200, false);
}

static void locks_exclude_and_fence_during_changes(void **state)
{
    (void)state;
    run_batch(20, true);
}

static void a_waiter_with_a_fast_clock_is_caught(void **state)
{
    struct findings found = {0};

    (void)state;
    for (uint64_t seed = 1; seed <= 300 && found.n_overlaps == 0; seed++)
        run(seed, PLANT_FAST_CLOCK, false, &found);
    assert_true(found.n_overlaps > 0);
}

static void a_write_that_ignores_the_fence_is_caught(void **state)
{
    struct findings found = {0};

    (void)state;
    for (uint64_t seed = 1; seed <= 300 && found.n_intrusions == 0; seed++)
        run(seed, PLANT_NO_FENCE, false, &found);
    assert_true(found.n_intrusions > 0);
}

/* --- deadlocks --- */

#define N_ROUNDS 8u

/* A program that takes two locks, and releases both. */
struct diner {
    struct table *table;
    struct mount *mount;
    struct timer timer;
    struct lock_request rq;
    unsigned files[2];
    enum { TAKES_FIRST, TAKES_SECOND, DROPS_SECOND, DROPS_FIRST } step;
    bool waits;
    unsigned n_rounds;
};

struct table {
    struct sim *sim;
    struct diner diners[N_PROGRAMS];
    const struct diner *holders[N_FILES];
    unsigned first_length; /* of the cycle that the first round forms */
    unsigned n_busy, n_by_length[N_PROGRAMS + 1];
};

/* Returns the length of the cycle that the diner's second lock closes; 0: there is none. */
static unsigned cycle_length(const struct diner *d)
{
    const struct diner *at = d;

    for (unsigned n = 1; n <= N_PROGRAMS && at != NULL && at->waits; n++) {
        at = d->table->holders[at->files[at->step]];
        if (at == d)
            return n;
    }
    return 0;
}

static void on_diner_decided(struct lock_request *rq, int err)
{
    struct diner *d = container_of(rq, struct diner, rq);
    struct table *t = d->table;

    if (err == -EDEADLK) {
        t->n_by_length[cycle_length(d)]++;
        d->step = DROPS_FIRST;
    } else {
        assert_int_equal(err, 0);
        if (d->waits)
            t->holders[d->files[d->step]] = d;
        d->n_rounds += d->step == DROPS_FIRST;
        d->step = (d->step + 1) % (DROPS_FIRST + 1);
    }
    d->waits = false;
    if (d->n_rounds < N_ROUNDS) /* some hold their locks for longer than a search takes */
        schedule(d->mount, &d->timer, rng_below(&t->sim->rng, LEASE_US / 5));
    else
        t->n_busy--;
}

/* Random choices seldom form a long cycle, so the first round is arranged as one. */
static void choose_files(struct diner *d)
{
    struct table *t = d->table;
    unsigned seat = (unsigned)(d - t->diners);

    if (d->n_rounds == 0 && seat < t->first_length) {
        d->files[0] = seat;
        d->files[1] = (seat + 1) % t->first_length;
    } else {
        d->files[0] = (unsigned)rng_below(&t->sim->rng, N_FILES);
        d->files[1] = (d->files[0] + 1 + (unsigned)rng_below(&t->sim->rng, 2)) % N_FILES;
    }
}

static void on_diner_step(struct timer *timer)
{
    struct diner *d = container_of(timer, struct diner, timer);
    unsigned file;
    int err;

    if (d->step == TAKES_FIRST)
        choose_files(d);
    file = d->files[d->step == TAKES_SECOND || d->step == DROPS_SECOND];
    d->waits = d->step <= TAKES_SECOND;
    if (!d->waits)
        d->table->holders[file] = NULL;
    d->rq = (struct lock_request){.op = LOCK_OP_WAIT,
                                  .file = FILE_ID + file,
                                  .key = FILE_KEY,
                                  .lock.owner = (uint64_t)(d - d->table->diners) / N_MOUNTS,
                                  .lock.type = d->waits ? LOCK_EXCLUSIVE : LOCK_NONE,
                                  .done = on_diner_decided};
    err = lock_submit(d->mount->manager, &d->rq);
    if (err != -EINPROGRESS)
        on_diner_decided(&d->rq, err);
}

/* With a mount for each program, a cycle can lead through a waiter that is far back in a queue. */
static void dine(struct table *t, unsigned long long seed)
{
    struct sim_opts opts = {.seed = seed,
                            .n_nodes = N_NODES,
                            .replication_factor = N_NODES,
                            .clocks_apart_us = seed % 2 * 1000000,
                            .net.delay_us = 1000};
    struct mount mounts[N_PROGRAMS] = {0};
    unsigned n_mounts = seed % 4 < 2 ? N_MOUNTS : N_PROGRAMS;

    assert_int_equal(sim_new(&opts, &t->sim), 0);
    t->first_length = 3 + seed % 3;
    for (unsigned i = 0; i < n_mounts; i++)
        mount_start(t->sim, &mounts[i]);
    for (t->n_busy = 0; t->n_busy < N_PROGRAMS; t->n_busy++) {
        struct diner *d = &t->diners[t->n_busy];

        *d = (struct diner){
            .table = t, .mount = &mounts[t->n_busy % n_mounts], .timer.fire = on_diner_step};
        schedule(d->mount, &d->timer, 0);
    }
    for (unsigned i = 0; t->n_busy > 0; i++) {
        if (i == 100)
            fail_msg("seed %llu: a deadlock went unreported", seed);
        sim_run(t->sim, LEASE_US);
    }
    if (t->n_by_length[0] > 0)
        fail_msg("seed %llu: a request that was in no cycle failed", seed);
    for (unsigned i = 0; i < n_mounts; i++) {
        mount_stop(t->sim, &mounts[i]);
        lock_manager_free(mounts[i].manager);
    }
    sim_free(t->sim);
}

static void each_deadlock_fails_one_of_its_requests(void **state)
{
    unsigned long long first = schedule_first_seed(1);
    struct table t = {0};

    (void)state;
    for (unsigned long long seed = first; seed < first + schedule_count(60); seed++)
        dine(&t, seed);
    print_message("deadlocks of 3, 4, 5 programs: %u, %u, %u\n", t.n_by_length[3], t.n_by_length[4],
                  t.n_by_length[5]);
    assert_true(t.n_by_length[3] > 0 && t.n_by_length[4] > 0 && t.n_by_length[5] > 0);
}

/* --- long queues --- */

#define N_WAITERS 10u
#define QUEUE_LEASE_US UINT64_C(15000000) /* so waiters read by their timer after 5 s */
#define QUEUE_ROUNDS 4u

enum queue_kind { ALIKE, MIXED_LOCKS, MIXED_MOUNTS, DYING_GRANTEE, N_QUEUE_KINDS };

struct waiter_run {
    struct sim *sim;
    enum queue_kind kind;
    unsigned n_busy;
    uint64_t granted_us, longest_gap_us; /* between two grants */
};

struct contender {
    struct waiter_run *run;
    struct mount mount;
    struct timer timer;
    struct lock_request rq;
    unsigned n_calls; /* even: the next one locks */
};

static void on_contender_decided(struct lock_request *rq, int err)
{
    struct contender *c = container_of(rq, struct contender, rq);
    struct waiter_run *r = c->run;

    if (err == -EINTR) { /* its mount has died */
        r->n_busy--;
        return;
    }
    assert_int_equal(err, 0);
    if (rq->lock.type != LOCK_NONE) {
        r->longest_gap_us =
            max_u64(r->longest_gap_us, r->granted_us != 0 ? r->sim->now_us - r->granted_us : 0);
        r->granted_us = r->sim->now_us;
    }
    if (++c->n_calls < 2 * QUEUE_ROUNDS)
        schedule(&c->mount, &c->timer, rng_below(&r->sim->rng, 30000));
    else
        r->n_busy--;
}

static void on_contender_step(struct timer *timer)
{
    struct contender *c = container_of(timer, struct contender, timer);
    struct rng *rng = &c->run->sim->rng;
    struct lock l = {.type = c->n_calls % 2 == 0 ? LOCK_EXCLUSIVE : LOCK_NONE, .end = 1};
    int err;

    if (l.type != LOCK_NONE && c->run->kind == MIXED_LOCKS) {
        l.type = rng_chance(rng, 300) ? LOCK_SHARED : LOCK_EXCLUSIVE;
        l.start = rng_below(rng, 2);
        l.end = rng_between(rng, l.start, 1);
    }
    c->rq = (struct lock_request){.op = LOCK_OP_WAIT,
                                  .file = FILE_ID,
                                  .key = FILE_KEY,
                                  .lock = l,
                                  .done = on_contender_decided};
    err = lock_submit(c->mount.manager, &c->rq);
    if (err != -EINPROGRESS)
        on_contender_decided(&c->rq, err);
}

static struct sim *healthy_cluster(unsigned long long seed)
{
    struct sim_opts opts = {
        .seed = seed, .n_nodes = N_NODES, .replication_factor = N_NODES, .net.delay_us = 1000};
    struct sim *s;

    assert_int_equal(sim_new(&opts, &s), 0);
    return s;
}

/* Returns the longest time in which nobody got the lock. */
static uint64_t queue_up(enum queue_kind kind, unsigned long long seed)
{
    struct waiter_run r = {.kind = kind, .n_busy = N_WAITERS};
    struct contender all[N_WAITERS];

    r.sim = healthy_cluster(seed);
    for (unsigned i = 0; i < N_WAITERS; i++) {
        all[i] = (struct contender){&r, .timer.fire = on_contender_step};
        all[i].mount.is_old = kind == MIXED_MOUNTS && i % 2 == 0;
        all[i].mount.feed_us = kind == DYING_GRANTEE ? 20000 : 2000;
        mount_start_with(r.sim, &all[i].mount, QUEUE_LEASE_US);
    }
    for (unsigned i = 0; i < N_WAITERS; i++)
        schedule(&all[i].mount, &all[i].timer, i * UINT64_C(5000));
    for (uint64_t until_us = r.sim->now_us + 4 * QUEUE_LEASE_US; r.n_busy > 0; sim_step(r.sim)) {
        if (kind == DYING_GRANTEE && all[0].n_calls >= 2 && all[0].rq.state == REQUEST_BLOCKED)
            mount_stop(r.sim, &all[0].mount);
        assert_true(r.sim->now_us < until_us);
    }
    for (unsigned i = 0; i < N_WAITERS; i++) {
        mount_stop(r.sim, &all[i].mount);
        lock_manager_free(all[i].mount.manager);
    }
    sim_free(r.sim);
    return r.longest_gap_us;
}

static void a_queue_moves_on_without_timers(void **state)
{
    unsigned long long first = schedule_first_seed(1);

    (void)state;
    for (unsigned long long seed = first; seed < first + schedule_count(32); seed++) {
        enum queue_kind kind = (enum queue_kind)(seed % N_QUEUE_KINDS);
        size_t n_before = n_taken;
        uint64_t gap_us = queue_up(kind, seed);

        if (gap_us > 1000000 + (kind == DYING_GRANTEE ? QUEUE_LEASE_US : 0))
            fail_msg("seed %llu: nobody got the lock for %.1f s", seed, (double)gap_us / 1e6);
        if (kind == ALIKE && n_taken - n_before < N_WAITERS * QUEUE_ROUNDS / 2)
            fail_msg("seed %llu: only %zu locks were handed over", seed, n_taken - n_before);
    }
}

struct attempt {
    struct mount mount;
    struct lock_request rq;
    int err;
};

static void on_attempt_decided(struct lock_request *rq, int err)
{
    container_of(rq, struct attempt, rq)->err = err;
}

static void attempt(struct attempt *a, enum lock_op op, enum lock_type type)
{
    a->rq = (struct lock_request){.op = op,
                                  .file = FILE_ID,
                                  .key = FILE_KEY,
                                  .lock = {.type = type, .end = 1},
                                  .done = on_attempt_decided};
    a->err = lock_submit(a->mount.manager, &a->rq);
}

static void pass_time(struct sim *s, uint64_t us)
{
    for (uint64_t until_us = s->now_us + us; s->now_us < until_us;)
        sim_step(s);
}

/* F_SETLK joins the queue once delegates have overtaken it several times. */
static void a_queued_try_keeps_its_grant(void **state)
{
    struct attempt all[3] = {0}, *delegate = &all[0], *trying = &all[1], *waiting = &all[2];
    size_t n_before = n_taken;
    struct sim *s = healthy_cluster(1);

    (void)state;
    for (unsigned i = 0; i < 3; i++) {
        all[i].mount.feed_us = &all[i] == delegate ? 250000 : 2000;
        mount_start_with(s, &all[i].mount, QUEUE_LEASE_US);
    }
    attempt(delegate, LOCK_OP_WAIT, LOCK_EXCLUSIVE);
    pass_time(s, 50000);
    assert_int_equal(delegate->err, 0);
    attempt(delegate, LOCK_OP_TRY, LOCK_NONE);
    attempt(trying, LOCK_OP_TRY, LOCK_EXCLUSIVE);
    trying->rq.n_recalls = 100;
    pass_time(s, 50000);
    attempt(waiting, LOCK_OP_WAIT, LOCK_EXCLUSIVE);
    pass_time(s, 1000000);
    assert_int_equal(trying->err, 0);
    assert_int_equal(n_taken, n_before + 1);
    assert_int_equal(waiting->err, -EINPROGRESS);
    for (unsigned i = 0; i < 3; i++) {
        mount_stop(s, &all[i].mount);
        lock_manager_free(all[i].mount.manager);
    }
    sim_free(s);
}

/* The watch takes a step while a sweep is reading the dead holder's register again. */
static void an_unread_register_ends_no_watch(void **state)
{
    struct attempt holder = {0};
    struct mount watcher = {0};
    struct sim *s = healthy_cluster(1);
    uint64_t lease;

    (void)state;
    mount_start_with(s, &holder.mount, LEASE_US);
    mount_start_with(s, &watcher, LEASE_US);
    attempt(&holder, LOCK_OP_WAIT, LOCK_EXCLUSIVE);
    pass_time(s, 50000);
    assert_int_equal(holder.err, 0);
    lease = own_lease_id(holder.mount.manager);
    mount_stop(s, &holder.mount);
    peers_watch(watcher.manager, lease, FILE_ID, false);
    pass_time(s, 5 * LEASE_US / 3); /* ends between two reads of the lease */
    assert_null(register_find(watcher.manager, FILE_ID));
    assert_int_equal(peers_revocation(watcher.manager, lease), 0);

    register_get(watcher.manager, FILE_ID)->stale = true;
    peers_watch(watcher.manager, lease, FILE_ID, true);
    pass_time(s, LEASE_US / 5);
    assert_int_not_equal(peers_revocation(watcher.manager, lease), 0);
    mount_stop(s, &watcher);
    lock_manager_free(watcher.manager);
    lock_manager_free(holder.mount.manager);
    sim_free(s);
}

/* A mount of 0.6.0 hands over a lease that it has drawn without regard to slots. */
static void the_slot_follows_an_adopted_lease(void **state)
{
    struct mount m = {0};
    struct sim *s = healthy_cluster(1);
    uint64_t lease = 1;

    (void)state;
    mount_start_with(s, &m, LEASE_US);
    while (audience_slot_of(lease) == lock_manager_slot(m.manager))
        lease += 2;
    lock_manager_adopt_lease(m.manager, lease);
    assert_int_equal(lock_manager_slot(m.manager), audience_slot_of(lease));
    mount_stop(s, &m);
    lock_manager_free(m.manager);
    sim_free(s);
}

/* --- single rules --- */

#define N_ACTORS 4U
#define SECOND_US UINT64_C(1000000)
#define STEP_US 50000U /* enough for a few rounds and a report of the feed */

/* Four mounts, usually with the default lease, and a client without locks. */
struct scene {
    struct sim_tap tap;
    struct sim *sim;
    struct attempt all[N_ACTORS];
    struct sim_client *observer;
    const struct sim_client *delayed; /* its ACCEPTs for this key are held */
    struct span delayed_key;
    struct lock_key lease_key;
    bool delays_responses;
    int call_err;
    bool is_live; /* the key that the observer has read */
};

static enum sim_fate delay_accepts(struct sim_tap *tap, const struct sim_client *from,
                                   unsigned node, const struct message *m, bool is_answer)
{
    const struct scene *sc = container_of(tap, struct scene, tap);

    (void)node;
    return from == sc->delayed && m->kind == MSG_ACCEPT && is_answer == sc->delays_responses &&
                   span_eq(m->key, sc->delayed_key)
               ? SIM_HOLD
               : SIM_DELIVER;
}

static void end_delay(struct scene *sc)
{
    const struct sim_client *delayed = sc->delayed;

    sc->delayed = NULL;
    for (unsigned node = 0; node < N_NODES; node++)
        sim_client_release(delayed, node, SIM_DELIVER);
    pass_time(sc->sim, STEP_US);
}

static struct scene *scene_new(bool has_slow_nodes, uint64_t lease_us)
{
    struct sim_opts opts = {.seed = 1,
                            .n_nodes = N_NODES,
                            .replication_factor = N_NODES,
                            .clocks_apart_us = 1,
                            .slow_nodes = has_slow_nodes,
                            .net.delay_us = 1000};
    struct scene *sc = sim_alloc(sizeof(*sc));

    assert_int_equal(sim_new(&opts, &sc->sim), 0);
    sc->tap.route = delay_accepts;
    sc->sim->tap = &sc->tap;
    sc->observer = sim_client_start(sc->sim, 60000);
    for (unsigned i = 0; i < N_ACTORS; i++) {
        sc->all[i].mount.feed_us = 2000;
        mount_start_with(sc->sim, &sc->all[i].mount, lease_us);
    }
    return sc;
}

static int scene_setup(void **state)
{
    *state = scene_new(false, QUEUE_LEASE_US);
    return 0;
}

/* No deadline stops a late message. */
static int scene_setup_slow_nodes(void **state)
{
    *state = scene_new(true, QUEUE_LEASE_US);
    return 0;
}

static int scene_teardown(void **state)
{
    struct scene *sc = *state;

    for (unsigned i = 0; i < N_ACTORS; i++) {
        mount_stop(sc->sim, &sc->all[i].mount);
        lock_manager_free(sc->all[i].mount.manager);
    }
    sim_free(sc->sim);
    free(sc);
    return 0;
}

/* Returns the result of a blocking lock call so far. */
static int ask(struct scene *sc, struct attempt *a, uint64_t file, enum lock_type type)
{
    a->rq = (struct lock_request){.op = LOCK_OP_WAIT,
                                  .file = file,
                                  .key = FILE_KEY,
                                  .lock = {.type = type, .end = 1},
                                  .done = on_attempt_decided};
    a->err = lock_submit(a->mount.manager, &a->rq);
    pass_time(sc->sim, STEP_US);
    return a->err;
}

/* The first mount holds the lock, and the others wait in their order. */
static void form_queue(struct scene *sc, unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        assert_int_equal(ask(sc, &sc->all[i], FILE_ID, LOCK_EXCLUSIVE), i == 0 ? 0 : -EINPROGRESS);
}

static void a_repeated_shared_lock_has_a_new_epoch_if_others_may_have_shared_it(void **state)
{
    struct scene *sc = *state;
    struct attempt *a = &sc->all[0];
    uint64_t epoch;

    for (unsigned i = 0; i < 2; i++)
        assert_int_equal(ask(sc, &sc->all[i], FILE_ID, LOCK_SHARED), 0);
    assert_int_equal(ask(sc, a, FILE_ID, LOCK_SHARED), 0);
    epoch = a->rq.epoch;
    assert_int_equal(ask(sc, &sc->all[2], FILE_ID, LOCK_SHARED), 0);
    assert_int_equal(ask(sc, a, FILE_ID, LOCK_SHARED), 0);
    assert_int_not_equal(a->rq.epoch, epoch);
}

static void on_observed(void *arg, struct read_result *res)
{
    struct scene *sc = arg;

    sc->call_err = res->err;
    sc->is_live = record_is_live(&res->rec.rec);
}

static bool exists(struct scene *sc, struct span key)
{
    struct read_args args = {.key = key};

    assert_non_null(client_read(sc->observer->client, &args, on_observed, sc));
    for (sc->call_err = -EINPROGRESS; sc->call_err == -EINPROGRESS;)
        sim_step(sc->sim);
    assert_int_equal(sc->call_err, 0);
    return sc->is_live;
}

static struct span lease_key_of(struct scene *sc, const struct attempt *a)
{
    return lock_key_make(LOCK_LEASE_PREFIX, own_lease_id(a->mount.manager), &sc->lease_key);
}

static int fence_of(struct attempt *a)
{
    return fence_check(&a->mount.fence, a->rq.term, transport_now_us(&a->mount.process->transport));
}

static void await_write_of_lease(struct scene *sc, const struct mount *m)
{
    for (uint64_t last_us = m->manager->lease.sent_us; m->manager->lease.sent_us == last_us;)
        sim_step(sc->sim);
}

static void a_grant_is_not_taken_while_a_write_is_in_doubt(void **state)
{
    struct scene *sc = *state;
    struct attempt *waiter = &sc->all[1];
    struct lock_register *r;

    form_queue(sc, 2);
    r = register_find(waiter->mount.manager, FILE_ID);
    assert_int_equal(r->seen.n, 2);
    lock_table_remove(&r->seen, r->seen.locks[0].wait_id != 0);
    r->seen.locks[0].wait_id = 0; /* as a read finds it after the hand-over */
    r->dirty = true;
    grant_take(r);
    assert_int_equal(waiter->err, -EINPROGRESS);
    r->dirty = false;
    grant_take(r);
    assert_int_equal(waiter->err, 0);
}

/* The hash is that of docs/internals/formats.md. */
static void a_slot_is_a_hash_of_the_lease(void **state)
{
    struct scene *sc = *state;

    form_queue(sc, N_ACTORS);
    for (unsigned i = 0; i < N_ACTORS; i++) {
        struct lock_manager *m = sc->all[i].mount.manager;

        assert_int_equal(audience_of_slot(lock_manager_slot(m)),
                         UINT64_C(1) << hash_fmix64(own_lease_id(m)) % 64);
    }
}

static uint64_t lease_in(unsigned slot)
{
    uint64_t lease = 1;

    while (audience_slot_of(lease) != slot)
        lease++;
    return lease;
}

/* The mount in slot 2 is behind the holder, and that in slot 5 behind a waiter. */
static void the_audience_lacks_only_waiters_behind_the_same_lock(void **state)
{
    struct lock locks[] = {
        {.lease = lease_in(1), .type = LOCK_EXCLUSIVE, .end = 1},
        {.lease = lease_in(2), .type = LOCK_EXCLUSIVE, .end = 1, .wait_id = 1},
        {.lease = lease_in(3), .type = LOCK_SHARED, .end = 1, .wait_id = 2},
        {.lease = lease_in(4), .type = LOCK_EXCLUSIVE, .end = 2, .wait_id = 3},
        {.lease = lease_in(5), .type = LOCK_EXCLUSIVE, .end = 2, .wait_id = 4},
    };
    struct lock_register r = {.seen = {.locks = locks, .n = 5}};

    (void)state;
    assert_int_equal(~__real_grant_audience(&r), audience_of_slot(2) | audience_of_slot(5));
}

/* The third mount waits behind the holder and one waiter. */
static void check_delayed_read(struct scene *sc)
{
    struct attempt *last = &sc->all[2];
    struct lock_key room;
    struct span key = lock_key_make(LOCK_TABLE_PREFIX, FILE_ID, &room);

    sim_timer_clear(sc->sim, &last->mount.feed);
    assert_int_equal(ask(sc, &sc->all[0], FILE_ID, LOCK_NONE), 0);
    assert_int_equal(ask(sc, &sc->all[1], FILE_ID, LOCK_NONE), 0);
    lock_manager_changed(last->mount.manager, key, sim_disk_version(sc->sim->nodes[0].disk, key),
                         ~audience_of_slot(lock_manager_slot(last->mount.manager)));
    pass_time(sc->sim, 90000);
    assert_int_equal(last->err, -EINPROGRESS);
    pass_time(sc->sim, STEP_US);
    assert_int_equal(last->err, 0);
}

static void a_waiter_outside_the_audience_reads_after_a_delay(void **state)
{
    form_queue(*state, 3);
    check_delayed_read(*state);
}

/* The feed reports the waiter's write before the nodes' responses arrive. */
static void a_report_of_its_own_write_shortens_no_delay(void **state)
{
    struct scene *sc = *state;
    struct lock_key room;

    form_queue(sc, 2);
    sc->delayed = sc->all[2].mount.process;
    sc->delayed_key = lock_key_make(LOCK_TABLE_PREFIX, FILE_ID, &room);
    sc->delays_responses = true;
    assert_int_equal(ask(sc, &sc->all[2], FILE_ID, LOCK_EXCLUSIVE), -EINPROGRESS);
    end_delay(sc);
    check_delayed_read(sc);
}

static void without_an_audience_a_waiter_counts_versions(void **state)
{
    struct scene *sc = *state;
    struct attempt *last = &sc->all[3]; /* behind the holder and two waiters */
    struct lock_key room;
    struct span key = lock_key_make(LOCK_TABLE_PREFIX, FILE_ID, &room);
    struct ballot versions[3];

    form_queue(sc, 4);
    sim_timer_clear(sc->sim, &last->mount.feed);
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(ask(sc, &sc->all[i], FILE_ID, LOCK_NONE), 0);
        versions[i] = sim_disk_version(sc->sim->nodes[0].disk, key);
    }
    lock_manager_changed(last->mount.manager, key, versions[0], AUDIENCE_UNKNOWN);
    pass_time(sc->sim, STEP_US);
    assert_int_equal(last->err, -EINPROGRESS);
    lock_manager_changed(last->mount.manager, key, versions[1], AUDIENCE_UNKNOWN);
    pass_time(sc->sim, STEP_US);
    assert_int_equal(last->err, 0);
}

/* A call that needs no message has ended when lock_submit() returns. */
static void a_lone_mount_grants_from_memory_until_it_is_recalled(void **state)
{
    struct scene *sc = *state;
    struct attempt *first = &sc->all[0];

    assert_int_equal(ask(sc, first, FILE_ID, LOCK_EXCLUSIVE), 0);
    attempt(first, LOCK_OP_TRY, LOCK_NONE);
    assert_int_equal(first->err, 0);
    attempt(first, LOCK_OP_TRY, LOCK_EXCLUSIVE);
    assert_int_equal(first->err, 0);
    assert_int_equal(ask(sc, first, FILE_ID, LOCK_NONE), 0);
    assert_int_equal(ask(sc, &sc->all[1], FILE_ID, LOCK_EXCLUSIVE), 0);
    attempt(first, LOCK_OP_TRY, LOCK_EXCLUSIVE);
    assert_int_equal(first->err, -EINPROGRESS);
    pass_time(sc->sim, SECOND_US);
    assert_int_equal(first->err, -EAGAIN);
}

static void check_renewal(struct scene *sc, uint64_t tick_us)
{
    struct attempt *holder = &sc->all[0];
    uint64_t sent_us;

    form_queue(sc, 1);
    await_write_of_lease(sc, &holder->mount);
    sent_us = sc->sim->now_us;
    await_write_of_lease(sc, &holder->mount);
    assert_in_range(sc->sim->now_us - sent_us, 2 * tick_us, 2 * tick_us + STEP_US);

    sent_us = sc->sim->now_us;
    sc->delayed = holder->mount.process;
    sc->delayed_key = lease_key_of(sc, holder);
    sc->delays_responses = true;
    pass_time(sc->sim, 2 * STEP_US);
    end_delay(sc);
    sc->delayed = holder->mount.process; /* no later renewal ends */
    pass_time(sc->sim, sent_us + 9 * tick_us - STEP_US - sc->sim->now_us);
    assert_int_equal(fence_of(holder), 0);
    pass_time(sc->sim, STEP_US);
    assert_int_equal(fence_of(holder), -EHOSTDOWN);
}

static void a_lease_is_renewed_after_2_s_and_usable_for_9_s_from_sending(void **state)
{
    check_renewal(*state, SECOND_US);
}

static void check_revocation(struct scene *sc, uint64_t tick_us)
{
    form_queue(sc, 2);
    await_write_of_lease(sc, &sc->all[0].mount);
    pass_time(sc->sim, STEP_US);
    sc->all[0].mount.process->thaw_us = sc->sim->now_us + 16 * tick_us;
    pass_time(sc->sim, 14 * tick_us - STEP_US);
    assert_int_equal(sc->all[1].err, -EINPROGRESS);
    pass_time(sc->sim, tick_us);
    assert_int_equal(sc->all[1].err, 0);
    pass_time(sc->sim, 2 * tick_us);
    assert_int_equal(fence_of(&sc->all[0]), -ENOLCK);
}

static void a_blocking_lease_is_revoked_after_14_s_without_a_change(void **state)
{
    check_revocation(*state, SECOND_US);
}

static void the_times_of_a_lease_scale_with_its_length(void **state)
{
    static const uint64_t ticks_us[] = {SECOND_US / 2, 4 * SECOND_US};

    for (unsigned i = 0; i < 2; i++) {
        *state = scene_new(false, 15 * ticks_us[i]);
        check_renewal(*state, ticks_us[i]);
        (void)scene_teardown(state);
        *state = scene_new(false, 15 * ticks_us[i]);
        check_revocation(*state, ticks_us[i]);
        (void)scene_teardown(state);
    }
}

static void ignore_write(void *arg, struct write_result *res)
{
    (void)arg, (void)res;
}

static int edit_renew(void *ctx, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    (void)ctx, (void)cur_value;
    assert_true(record_is_live(cur));
    next->same_value = true;
    return 0;
}

/* Any write renews a lease, so the observer can send the frozen holder's late renewal. */
static void a_renewal_that_overtakes_the_revocation_keeps_the_lock(void **state)
{
    struct scene *sc = *state;
    struct attempt *holder = &sc->all[0], *waiter = &sc->all[1];
    struct write_args renewal = {.edit = edit_renew};

    form_queue(sc, 2);
    sc->delayed = waiter->mount.process;
    sc->delayed_key = renewal.key = lease_key_of(sc, holder);
    holder->mount.process->thaw_us = sc->sim->now_us + 16 * SECOND_US;
    for (; sc->delayed->n_held == 0; sim_step(sc->sim))
        assert_true(sc->sim->now_us < holder->mount.process->thaw_us);
    assert_non_null(client_write(sc->observer->client, &renewal, ignore_write, NULL));
    pass_time(sc->sim, STEP_US);
    end_delay(sc);
    pass_time(sc->sim, 5 * SECOND_US);
    assert_int_equal(fence_of(holder), 0);
    assert_int_equal(waiter->err, -EINPROGRESS);
}

static int edit_if_held(void *ctx, const struct record *cur, struct value cur_value,
                        struct draft *next)
{
    (void)cur, (void)cur_value, (void)next;
    return fence_of(ctx);
}

static void a_write_that_passed_the_fence_cannot_follow_the_next_holder(void **state)
{
    struct scene *sc = *state;
    struct attempt *holder = &sc->all[0];
    struct write_args args = {.key = FILE_KEY, .edit = edit_if_held, .ctx = holder};

    form_queue(sc, 2);
    sc->delayed = holder->mount.process;
    sc->delayed_key = FILE_KEY;
    assert_non_null(client_write(holder->mount.process->client, &args, ignore_write, NULL));
    pass_time(sc->sim, STEP_US);
    assert_true(holder->mount.process->n_held > 0);
    holder->mount.process->thaw_us = sc->sim->now_us + 20 * SECOND_US;
    pass_time(sc->sim, 17 * SECOND_US);
    assert_int_equal(sc->all[1].err, 0);
    assert_false(exists(sc, FILE_KEY));
    end_delay(sc);
    pass_time(sc->sim, 10 * SECOND_US); /* until the write has ended */
    assert_false(exists(sc, FILE_KEY));
}

static void on_lease_read(void *value, struct read_result *res)
{
    assert_int_equal(res->err, 0);
    *(struct value *)value = value_ref(res->value);
}

/* Two mounts wait for a lock of the waiter: one since before its own request, and one after. */
static void a_lease_names_the_higher_ids_behind_its_waiter(void **state)
{
    struct scene *sc = *state;
    struct attempt *waiter = &sc->all[1], *lower = &sc->all[2], *higher = &sc->all[3];
    struct read_args args = {.want_value = true, .length = READ_ALL};
    struct value lease = {0};
    struct wait_chain chain;
    struct cursor chains;

    form_queue(sc, 1);
    assert_int_equal(ask(sc, waiter, FILE_ID + 1, LOCK_EXCLUSIVE), 0);
    assert_int_equal(ask(sc, lower, FILE_ID + 1, LOCK_EXCLUSIVE), -EINPROGRESS);
    assert_int_equal(ask(sc, waiter, FILE_ID, LOCK_EXCLUSIVE), -EINPROGRESS);
    assert_int_equal(ask(sc, higher, FILE_ID + 1, LOCK_EXCLUSIVE), -EINPROGRESS);
    pass_time(sc->sim, 5 * SECOND_US);
    assert_in_range(waiter->rq.lock.wait_id, lower->rq.lock.wait_id + 1,
                    higher->rq.lock.wait_id - 1);

    args.key = lease_key_of(sc, waiter);
    assert_non_null(client_read(sc->observer->client, &args, on_lease_read, &lease));
    pass_time(sc->sim, STEP_US);
    chains = cursor_of(lease_value_decode(value_span(lease)).chains);
    assert_true(lease_chains_next(&chains, &chain));
    assert_int_equal(chain.waiter, waiter->rq.lock.wait_id);
    assert_int_equal(chain.behind, higher->rq.lock.wait_id);
    assert_false(lease_chains_next(&chains, &chain));
    value_fini(&lease);
}

static void a_cycle_loses_its_highest_wait_id(void **state)
{
    struct scene *sc = *state;

    for (unsigned i = 0; i < N_ACTORS; i++)
        assert_int_equal(ask(sc, &sc->all[i], FILE_ID + i, LOCK_EXCLUSIVE), 0);
    for (unsigned i = 0; i < N_ACTORS; i++)
        (void)ask(sc, &sc->all[i], FILE_ID + (i + 1) % N_ACTORS, LOCK_EXCLUSIVE);
    pass_time(sc->sim, 10 * SECOND_US);
    for (unsigned i = 0; i < N_ACTORS; i++)
        assert_int_equal(sc->all[i].err, i == N_ACTORS - 1 ? -EDEADLK : -EINPROGRESS);
}

static void a_dead_mount_that_blocks_nobody_is_removed_after_20_lease_times(void **state)
{
    struct scene *sc = *state;
    struct attempt *dead = &sc->all[0];
    struct lock_key room;
    struct span table = lock_key_make(LOCK_TABLE_PREFIX, FILE_ID, &room), lease;

    form_queue(sc, 1);
    lease = lease_key_of(sc, dead);
    mount_stop(sc->sim, &dead->mount);
    assert_int_equal(ask(sc, &sc->all[1], FILE_ID + 1, LOCK_EXCLUSIVE), 0);
    pass_time(sc->sim, 18 * QUEUE_LEASE_US);
    assert_true(exists(sc, lease) && exists(sc, table));
    pass_time(sc->sim, 12 * QUEUE_LEASE_US); /* a sweep comes every four lease times */
    assert_false(exists(sc, lease) || exists(sc, table));
}

#define SCENE(f) cmocka_unit_test_setup_teardown(f, scene_setup, scene_teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(locks_exclude_and_fence_under_faults),
        cmocka_unit_test(locks_exclude_and_fence_during_changes),
        cmocka_unit_test(each_deadlock_fails_one_of_its_requests),
        cmocka_unit_test(a_queue_moves_on_without_timers),
        cmocka_unit_test(a_queued_try_keeps_its_grant),
        cmocka_unit_test(an_unread_register_ends_no_watch),
        cmocka_unit_test(the_slot_follows_an_adopted_lease),
        SCENE(a_grant_is_not_taken_while_a_write_is_in_doubt),
        SCENE(a_repeated_shared_lock_has_a_new_epoch_if_others_may_have_shared_it),
        SCENE(a_slot_is_a_hash_of_the_lease),
        cmocka_unit_test(the_audience_lacks_only_waiters_behind_the_same_lock),
        SCENE(a_waiter_outside_the_audience_reads_after_a_delay),
        SCENE(a_report_of_its_own_write_shortens_no_delay),
        SCENE(without_an_audience_a_waiter_counts_versions),
        SCENE(a_lone_mount_grants_from_memory_until_it_is_recalled),
        SCENE(a_lease_is_renewed_after_2_s_and_usable_for_9_s_from_sending),
        SCENE(a_blocking_lease_is_revoked_after_14_s_without_a_change),
        cmocka_unit_test(the_times_of_a_lease_scale_with_its_length),
        SCENE(a_renewal_that_overtakes_the_revocation_keeps_the_lock),
        cmocka_unit_test_setup_teardown(a_write_that_passed_the_fence_cannot_follow_the_next_holder,
                                        scene_setup_slow_nodes, scene_teardown),
        SCENE(a_lease_names_the_higher_ids_behind_its_waiter),
        SCENE(a_cycle_loses_its_highest_wait_id),
        SCENE(a_dead_mount_that_blocks_nobody_is_removed_after_20_lease_times),
        cmocka_unit_test(a_waiter_with_a_fast_clock_is_caught),
        cmocka_unit_test(a_write_that_ignores_the_fence_is_caught),
    };

    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
