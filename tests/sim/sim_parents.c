/*
 * sim_parents.c - parent records amid faults and ring changes, and after `kvnode --upgrade`.
 *
 * Clients create files in ever new directories, make and remove their markers, and look them up.
 * Files are never deleted, so a lookup must find a directory once a file in it was acknowledged.
 * In the end the disks are checked for the invariant itself. Planted faults show that both notice.
 */
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "common/client/keys/propose.h"
#include "common/client/names/lookup.h"
#include "common/client/names/parents.h"
#include "common/client/register/write.h"
#include "common/proto/key_class.h"
#include "tests/lib/sim/admin.h"
#include "tests/lib/sim/schedule.h"

#define SECOND_US UINT64_C(1000000)
#define N_CLIENTS 3U
#define N_DIRS 12U /* each is "dI/s/" */
#define N_OPS 60U
#define TIMEOUT_MS 300U
#define NAME_LEN 24U

enum planted { NOTHING, WRITERS_SKIP_PARENTS, PASS_SKIPS_KEYS, TOMBSTONES_ARE_DROPPED };
static enum planted planted;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
typeof(write_has_parents) __real_write_has_parents, __wrap_write_has_parents;
typeof(key_parent) __real_key_parent, __wrap_key_parent;
typeof(parents_protect) __real_parents_protect, __wrap_parents_protect;

bool __wrap_write_has_parents(struct write_op *w)
{
    return planted == WRITERS_SKIP_PARENTS || __real_write_has_parents(w);
}

struct span __wrap_key_parent(struct span key) /* only the pass calls it from another file */
{
    return planted == PASS_SKIPS_KEYS ? (struct span){0} : __real_key_parent(key);
}

bool __wrap_parents_protect(enum parents parents, struct span key)
{
    return planted != TOMBSTONES_ARE_DROPPED && __real_parents_protect(parents, key);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

struct totals {
    unsigned n_failed;    /* schedules */
    unsigned n_relied;    /* lookups by parent records that had to find a directory */
    unsigned n_turned_on; /* schedules that began without parent records, and ended with them */
    uint64_t n_dropped;
};

struct dir {
    bool touched; /* some write may have taken effect */
    bool has_file;
};

struct run {
    struct sim *sim;
    struct dir dirs[N_DIRS];
    unsigned n_pending;
    struct totals *totals;
    struct err wrong;
};

struct call_of {
    struct run *run;
    unsigned dir;
    bool is_file, deletes; /* of a write */
    bool must_find;        /* of a lookup */
};

static struct span name_of(char name[NAME_LEN], unsigned dir, const char *rest)
{
    return span_of(name, (size_t)snprintf(name, NAME_LEN, "d%u%s", dir, rest));
}

static struct call_of *call_new(struct run *r, unsigned dir)
{
    struct call_of *c = sim_alloc(sizeof(*c));

    *c = (struct call_of){.run = r, .dir = dir};
    r->n_pending++;
    return c;
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    (void)cur, (void)cur_value;
    if (((const struct call_of *)ctx)->deletes)
        next->rec = (struct record){.flags = RECORD_TOMBSTONE};
    return 0;
}

static void on_written(void *arg, struct write_result *res)
{
    struct call_of *c = arg;

    c->run->dirs[c->dir].has_file |= c->is_file && res->err == 0;
    c->run->n_pending--;
    free(c);
}

static void begin_write(struct run *r, struct client *client, unsigned dir, const char *rest,
                        bool deletes)
{
    struct call_of *c = call_new(r, dir);
    char name[NAME_LEN];
    struct write_args args = {.key = name_of(name, dir, rest), .edit = edit, .ctx = c};

    c->is_file = args.key.data[args.key.len - 1] != '/';
    c->deletes = deletes;
    r->dirs[dir].touched = true;
    assert_non_null(client_write(client, &args, on_written, c));
}

static void on_looked_up(void *arg, struct read_result *res)
{
    struct call_of *c = arg;

    if (res->err == 0 && (res->has_child ? !c->run->dirs[c->dir].touched : c->must_find))
        err_set(&c->run->wrong, 0, "a lookup in d%u is wrong", c->dir);
    c->run->n_pending--;
    free(c);
}

static void begin_lookup(struct run *r, struct client *client, unsigned dir, const char *rest)
{
    struct call_of *c = call_new(r, dir);
    char name[NAME_LEN];
    struct read_args args = {.key = name_of(name, dir, rest), .peek = true};

    c->must_find = r->dirs[dir].has_file;
    r->totals->n_relied += c->must_find && lookup_is_in_use(client_health(client));
    assert_non_null(client_read(client, &args, on_looked_up, c));
}

static void begin_op(struct run *r, struct rng *rng, unsigned newest)
{
    struct client *client = r->sim->clients[rng_below(rng, N_CLIENTS)]->client;
    unsigned any = (unsigned)rng_below(rng, newest + 1), what = (unsigned)rng_below(rng, 10);

    if (what < 3)
        begin_write(r, client, newest, "/s/file", false);
    else if (what < 5)
        begin_write(r, client, any, rng_chance(rng, 500) ? "/" : "/s/", rng_chance(rng, 600));
    else
        begin_lookup(r, client, any, rng_chance(rng, 500) ? "" : "/s");
}

static void drain(struct run *r)
{
    while (r->n_pending > 0)
        sim_step(r->sim);
}

static unsigned count_copies(struct sim *s, struct span key)
{
    unsigned n = 0;

    for (unsigned i = 0; i < ring_n_replicas(s->ring); i++)
        n += !ballot_is_none(sim_disk_version(s->nodes[ring_replicas(s->ring, key)[i]].disk, key));
    return n;
}

static void check_disks(struct run *r)
{
    char name[NAME_LEN];

    for (unsigned i = 0; i < N_DIRS; i++)
        for (struct span key = name_of(name, i, "/s/file"); r->dirs[i].has_file && key.len > 0;
             key = __real_key_parent(key))
            if (count_copies(r->sim, key) < ring_majority(r->sim->ring))
                err_set(&r->wrong, 0, "%.*s has no record", (int)key.len, name);
}

static void settle(struct run *r, struct admin *admin)
{
    struct sim *s = r->sim;
    struct err why;

    for (unsigned i = 0; i < 60; i++) {
        sim_run(s, SECOND_US);
        if (!admin_finish(admin, &r->wrong))
            return;
        if (i > 1 && sim_converged(s, &why) && !layout_lacks_parents(s->layout))
            return;
    }
    err_set(&r->wrong, 0, "the cluster does not come to rest");
}

static struct sim_opts draw_sim(struct rng *rng)
{
    struct sim_opts o = {.seed = rng_next(rng),
                         .replication_factor = 3,
                         .virtual_nodes = 4,
                         .least_factor = 2,
                         .net = {.delay_us = 1000, .duplicate = 100, .linger_us = 100000},
                         .may_batch = true,
                         .repair = true,
                         .scrub_us = SECOND_US / 4,
                         .repair_timeout_ms = TIMEOUT_MS,
                         .tombstone_age_us = 3 * SECOND_US / 2};

    o.n_nodes = (unsigned)rng_between(rng, 3, 5);
    o.net.lose = o.net.linger = rng_chance(rng, 500) ? 50 : 0;
    return o;
}

static void on_proposed(void *arg, int err, const struct err *why)
{
    (void)why;
    assert_int_equal(err, 0);
    if (arg != NULL)
        *(bool *)arg = true;
}

/* Gives the empty cluster the layout of kvnode --upgrade, which promises no parent records. */
static void convert(struct sim *s)
{
    struct sim_net net = s->net;
    struct layout *next;
    bool is_chosen = false;

    s->net.lose = s->net.linger = 0; /* the real conversion needs no network */
    assert_int_equal(layout_leave_first_epoch(s->layout, SIM_CLUSTER_ID, &next, NULL), 0);
    assert_non_null(client_propose(s->clients[0]->client, next, on_proposed, &is_chosen));
    while (!is_chosen)
        sim_step(s);
    layout_free(next);
    s->net = net;
}

static void run_schedule(uint64_t seed, struct totals *t)
{
    struct rng rng = {seed};
    struct sim_opts opts = draw_sim(&rng);
    bool is_converted = opts.n_nodes > 3 && rng_chance(&rng, 500);
    struct run r = {.totals = t};
    struct chaos chaos = {.faults = CHAOS_ALL & ~(CHAOS_KILL_CLIENT | CHAOS_DAMAGE),
                          .gap_us = SECOND_US / 2,
                          .length_us = 200000,
                          .only_node = CHAOS_ANY_NODE,
                          .loss = 200};
    struct admin admin = {.n_left = (unsigned)rng_between(&rng, 1, 3), .gap_us = 2 * SECOND_US};
    struct repair_progress repaired = {0};
    struct sim *s;

    assert_int_equal(sim_new(&opts, &s), 0);
    r.sim = chaos.sim = admin.sim = s;
    for (unsigned i = 0; i < N_CLIENTS; i++)
        (void)sim_client_start(s, TIMEOUT_MS);
    if (is_converted)
        convert(s);
    chaos_start(&chaos);
    admin_start(&admin);
    for (unsigned i = 0; i < N_OPS; i++) {
        begin_op(&r, &rng, i * N_DIRS / N_OPS);
        sim_run(s, rng_below(&rng, SECOND_US / 4));
    }
    chaos_end(&chaos);
    drain(&r);
    settle(&r, &admin);
    for (unsigned i = 0; i < 2 * N_DIRS; i++, drain(&r))
        begin_lookup(&r, s->clients[0]->client, i / 2, i % 2 ? "" : "/s");
    if (lookup_is_in_use(s->clients[0]->health)) {
        check_disks(&r);
        t->n_turned_on += is_converted || opts.n_nodes == 3;
    }
    sim_repaired(s, &repaired);
    t->n_dropped += repaired.n_dropped;
    t->n_failed += r.wrong.msg[0] != '\0';
    if (r.wrong.msg[0] != '\0')
        print_message("seed %" PRIu64 ": %s\n", seed, r.wrong.msg);
    sim_free(s);
}

static void lookups_find_every_directory(void **state)
{
    unsigned count = schedule_count(300);
    struct totals t = {0};

    (void)state;
    planted = NOTHING;
    for (unsigned i = 0; i < count; i++)
        run_schedule(schedule_first_seed(1) + i, &t);
    print_message("%u schedules, %u turned parent records on; %u lookups relied on them; %" PRIu64
                  " other tombstones dropped\n",
                  count, t.n_turned_on, t.n_relied, t.n_dropped);
    assert_int_equal(t.n_failed, 0);
    assert_true(count < 20 || (t.n_turned_on > 0 && t.n_relied > 0));
}

/* Three nodes have stored no parent records, so lookups cannot trust them while a fourth joins. */
static void lookups_trust_parent_records_only_after_cleanup(void **state)
{
    struct sim_opts opts = draw_sim(&(struct rng){1});
    struct run r = {.totals = &(struct totals){0}};
    struct sim_change change = {0};
    struct client *client;
    struct layout *next;

    (void)state;
    planted = NOTHING;
    opts.n_nodes = 3;
    opts.net.lose = opts.net.linger = 0;
    assert_int_equal(sim_new(&opts, &r.sim), 0);
    client = sim_client_start(r.sim, TIMEOUT_MS)->client;
    sim_run(r.sim, SECOND_US);
    begin_write(&r, client, 0, "/s/file", false);
    drain(&r);
    assert_true(r.dirs[0].has_file);
    sim_change_node(&change, NODE_ADD, 3);
    next = sim_change_apply(r.sim, &change);
    assert_non_null(client_propose(client, next, on_proposed, NULL));
    layout_free(next);
    for (uint64_t end_us = r.sim->now_us + 30 * SECOND_US; r.totals->n_relied < 100; drain(&r)) {
        assert_true(r.sim->now_us < end_us);
        begin_lookup(&r, client, 0, "");
    }
    assert_string_equal(r.wrong.msg, "");
    sim_free(r.sim);
}

/* Returns a directory whose file has no replica in common with its parent record. */
static unsigned find_scattered_dir(const struct ring *ring)
{
    char parent[NAME_LEN], file[NAME_LEN];

    for (unsigned dir = 0; dir < N_DIRS; dir++) {
        const unsigned *nodes = ring_replicas(ring, name_of(parent, dir, "/"));
        bool shares = false;

        for (unsigned i = 0; i < ring_n_replicas(ring); i++)
            shares |= ring_is_replica(ring, name_of(file, dir, "/s/file"), nodes[i]);
        if (!shares)
            return dir;
    }
    fail();
    return 0;
}

/* When the nodes that keep their disks restart. */
enum restart { RESTART_NEVER, RESTART_WITH_LOSS, RESTART_AMID_PASS };

/* Fails the writes of one parent record while `blocked` is set, and counts the reads of it. */
struct parent_watch {
    struct sim_tap tap;
    struct span key;
    bool blocked;
    unsigned n_reads;
};

static enum sim_fate watch_parent(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                                  const struct message *m, bool is_answer)
{
    struct parent_watch *w = container_of(tap, struct parent_watch, tap);

    (void)from, (void)node;
    if (is_answer || !span_eq(m->key, w->key))
        return SIM_DELIVER;
    w->n_reads += m->kind == MSG_READ;
    return w->blocked && m->kind == MSG_ACCEPT ? SIM_RESET : SIM_DELIVER;
}

static void restart_other_nodes(struct sim *s, struct span parent)
{
    for (unsigned i = 0; i < s->opts.n_nodes; i++) {
        if (!ring_is_replica(s->ring, parent, i))
            sim_node_crash(&s->nodes[i], SECOND_US);
    }
}

static void lose_parent_record(enum restart restart)
{
    struct sim_opts opts = draw_sim(&(struct rng){1});
    struct run r = {.totals = &(struct totals){0}};
    struct parent_watch watch = {.tap.route = watch_parent};
    char name[NAME_LEN];
    struct client *client;
    struct span parent;
    unsigned dir;

    planted = NOTHING;
    opts.n_nodes = 8;
    opts.net.lose = opts.net.linger = 0;
    assert_int_equal(sim_new(&opts, &r.sim), 0);
    client = sim_client_start(r.sim, TIMEOUT_MS)->client;
    dir = find_scattered_dir(r.sim->ring);
    parent = name_of(name, dir, "/");
    sim_run(r.sim, SECOND_US);
    begin_write(&r, client, dir, "/s/file", false);
    drain(&r);
    assert_true(r.dirs[dir].has_file);
    for (unsigned i = 0; i < ring_n_replicas(r.sim->ring); i++) {
        struct sim_node *n = &r.sim->nodes[ring_replicas(r.sim->ring, parent)[i]];

        sim_node_crash(n, SECOND_US);
        sim_node_wipe(n);
        n->accept_data_loss = true;
    }
    watch.key = parent;
    r.sim->tap = &watch.tap;
    if (restart == RESTART_AMID_PASS) {
        watch.blocked = true;
        sim_run(r.sim, 120 * SECOND_US);
        assert_true(watch.n_reads > 0);
    }
    if (restart != RESTART_NEVER)
        restart_other_nodes(r.sim, parent);
    watch.blocked = false;
    assert_int_equal(count_copies(r.sim, parent), 0);
    sim_run(r.sim, 120 * SECOND_US);
    check_disks(&r);
    begin_lookup(&r, client, dir, "");
    drain(&r);
    assert_string_equal(r.wrong.msg, "");
    assert_int_equal(r.totals->n_relied, 1);

    watch.n_reads = 0; /* a pass that has ended is not repeated at each start */
    restart_other_nodes(r.sim, parent);
    sim_run(r.sim, 120 * SECOND_US);
    assert_int_equal(watch.n_reads, 0);
    sim_free(r.sim);
}

static void a_lost_parent_record_is_stored_again(void **state)
{
    (void)state;
    lose_parent_record(RESTART_NEVER);
}

static void a_node_that_was_down_stores_a_lost_parent_record(void **state)
{
    (void)state;
    lose_parent_record(RESTART_WITH_LOSS);
}

static void a_restart_does_not_end_the_pass_for_lost_parent_records(void **state)
{
    (void)state;
    lose_parent_record(RESTART_AMID_PASS);
}

static void a_planted_fault_is_caught(void **state)
{
    struct totals t = {0};

    planted = *(const enum planted *)*state;
    for (uint64_t seed = 1; seed <= 40 && t.n_failed == 0; seed++)
        run_schedule(seed, &t);
    assert_int_equal(t.n_failed, 1);
}

int main(void)
{
    enum planted faults[] = {WRITERS_SKIP_PARENTS, PASS_SKIPS_KEYS, TOMBSTONES_ARE_DROPPED};
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lookups_find_every_directory),
        cmocka_unit_test(lookups_trust_parent_records_only_after_cleanup),
        cmocka_unit_test(a_lost_parent_record_is_stored_again),
        cmocka_unit_test(a_node_that_was_down_stores_a_lost_parent_record),
        cmocka_unit_test(a_restart_does_not_end_the_pass_for_lost_parent_records),
        {"writers_that_skip_parents_are_caught", a_planted_fault_is_caught, NULL, NULL, &faults[0]},
        {"a_pass_that_skips_keys_is_caught", a_planted_fault_is_caught, NULL, NULL, &faults[1]},
        {"dropped_parents_are_caught", a_planted_fault_is_caught, NULL, NULL, &faults[2]},
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
