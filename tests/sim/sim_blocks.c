/*
 * sim_blocks.c - patches, staging, snapshots and block collection on a simulated cluster.
 *
 * Checks that contents are linearizable, that a held snapshot keeps its bytes, that no replica has
 * a parent without its children, that replicas end up equal and without garbage, and that catching
 * up costs what was missed. Each check is also shown to catch a planted fault. Two thirds of the
 * seeds use deltas.
 *
 * sim_blocks [TEST] runs the tests that match a pattern. Seeds: see schedule_first_seed().
 */
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "common/client/blocks/encoding.h"
#include "node/replica/replica_impl.h"
#include "node/replica/staging.h"
#include "tests/lib/sim/admin.h"
#include "tests/lib/sim/patch_load.h"
#include "tests/lib/sim/schedule.h"
#include "tests/lib/sim/sim_trees.h"

#define SECOND_US 1000000ull
#define SETTLE_WITHIN_US (10000ull * BLOCK_LEASE_MS)
#define SHORT_LEASE_US 300000u
#define CATCH_UP_BYTES_MAX (256u << 10)
#define OUTAGES ((CHAOS_WITHOUT_LOSS & ~CHAOS_KILL_CLIENT) | CHAOS_LOSE_POWER)
#define LOSSES (OUTAGES | CHAOS_WIPE | CHAOS_DAMAGE)

enum lease_mode {
    LEASES_RENEWED, /* snapshots are held for several lease times, and must stay readable */
    LEASES_EXPIRE,  /* too short for a client to renew, so collection races with everything */
    LEASES_IGNORED, /* a planted fault: as short, but clients rely on them */
};

struct scenario {
    unsigned n_nodes, faults;
    enum lease_mode leases;
    bool begins_flat;    /* the first large values are stored in one piece, as in format 1 */
    bool one_in_trouble; /* only node 0 has faults, so no operation may fail */
    bool everysec;
    bool changes;         /* of the membership */
    bool was_full;        /* a disk was full until the actors started */
    bool never_truncates; /* a planted fault: a patch keeps bytes that it should cut off */
    struct sim_lies lies;
    const char *caught_as; /* with a planted fault: a part of the report that it must cause */
    unsigned count;
};

struct totals {
    struct patch_load_counts ops;
    unsigned n_faults, n_dropped;
};

/* --- a planted fault in the client ----------------------------------------------------------- */

static bool never_truncates;
static edit_fn *honest_edit;

static int edit_without_truncation(void *ctx, const struct record *cur, struct value cur_value,
                                   struct draft *next)
{
    int err = honest_edit(ctx, cur, cur_value, next);

    if (next->patch != NULL && next->patch->size >= cur->size) {
        static struct patch patches[64];
        static unsigned n;
        struct patch *p = &patches[n++ % 64];

        *p = *next->patch;
        p->keep = cur->size;
        next->patch = p;
    }
    return err;
}

struct op *__real_client_write(struct client *c, const struct write_args *args, write_done_fn *done,
                               void *arg);
struct op *__wrap_client_write(struct client *c, const struct write_args *args, write_done_fn *done,
                               void *arg);

struct op *__wrap_client_write(struct client *c, const struct write_args *args, write_done_fn *done,
                               void *arg)
{
    struct write_args changed = *args;

    if (never_truncates && args->patches) {
        honest_edit = args->edit;
        changed.edit = edit_without_truncation;
    }
    return __real_client_write(c, &changed, done, arg);
}

/* --- encodings ------------------------------------------------------------------------------- */

static enum delta_use delta_use;
static unsigned n_expanded, n_without_origin;

typeof(encoding_for_write) __wrap_encoding_for_write;
typeof(staging_expand) __real_staging_expand, __wrap_staging_expand;

enum delta_use __wrap_encoding_for_write(const struct health *h, struct span key, uint64_t now_us,
                                         size_t n_changes)
{
    (void)h;
    (void)key;
    (void)now_us;
    (void)n_changes;
    return delta_use;
}

int __wrap_staging_expand(struct replica_request *rq)
{
    bool has_deltas = rq->m.flags & MSG_DELTAS;

    if (__real_staging_expand(rq) < 0)
        return rq->err;
    n_expanded += has_deltas && !rq->lacks_blocks;
    n_without_origin += rq->lacks_blocks;
    return 0;
}

/* --- checks ---------------------------------------------------------------------------------- */

/* Runs one event, and checks closure on the disks that it changed. */
static void step(struct workload *w)
{
    struct err why;

    sim_step(w->sim);
    for (unsigned i = 0; i < w->sim->opts.n_nodes; i++) {
        if (!sim_disk_closed(w->sim->nodes[i].disk, &why))
            workload_complain(w, "broken closure: node %u: %s", i, why.msg);
    }
}

static bool is_collected(struct sim *s, struct err *why)
{
    for (unsigned i = 0; i < s->opts.n_nodes; i++) {
        unsigned n = sim_trees_n_garbage(sim_disk_inside(s->nodes[i].disk));

        if (n > 0 && !s->nodes[i].dead) {
            err_set(why, 0, "%u blocks on node %u", n, i);
            return false;
        }
    }
    return true;
}

static void await(struct workload *w, bool (*holds)(struct sim *, struct err *), const char *what)
{
    struct sim *s = w->sim;
    uint64_t start_us = s->now_us;
    struct err why;

    while (w->complaint[0] == '\0' && !holds(s, &why)) {
        uint64_t waited_us = s->now_us - start_us, until_us = s->now_us + waited_us / 4 + SECOND_US;

        if (waited_us > SETTLE_WITHIN_US)
            workload_complain(w, "%s: %s", what, why.msg);
        while (s->now_us < until_us)
            step(w);
    }
}

/* --- random schedules ------------------------------------------------------------------------ */

static struct sim *make_cluster(const struct scenario *sc, uint64_t seed)
{
    bool renewed = sc->leases == LEASES_RENEWED;
    struct rng rng = {seed};
    struct sim_opts opts = {
        .seed = seed,
        .n_nodes = sc->n_nodes,
        .replication_factor = 3,
        .least_factor = sc->changes ? 3 : 0,
        .clients_probe_all = sc->changes,
        .net = {.delay_us = 1000, .linger_us = SECOND_US},
        .lies = sc->lies,
        .sync_us = sc->everysec ? 300000 : 0,
        .repair = true,
        .scrub_us = (renewed ? 30 : 2) * SECOND_US,
        .tombstone_age_us = 60 * SECOND_US,
        .repair_timeout_ms = 1000,
        .lease_us = renewed ? 0 : SHORT_LEASE_US,
    };
    struct sim *s;

    if (sc->faults != 0 && !sc->one_in_trouble) {
        opts.net.lose = rng_chance(&rng, 500) && !renewed ? 50 : 0;
        opts.net.duplicate = rng_chance(&rng, 500) ? 100 : 0;
        opts.net.linger = rng_chance(&rng, 500) ? 50 : 0;
        opts.net.straggle = rng_chance(&rng, 250) ? 500 : 0;
        opts.fail_put = rng_chance(&rng, 250) ? 10 : 0;
    }
    opts.may_batch = true;
    delta_use = seed % 3 == 0 ? DELTAS_NONE : DELTAS_ALL;
    assert_int_equal(sim_new(&opts, &s), 0);
    return s;
}

static struct patch_load_opts draw_load(const struct scenario *sc, struct rng *rng)
{
    static const uint64_t sizes[] = {200 << 10, 3 << 20, 1 << 30, VALUE_SIZE_LIMIT};
    struct patch_load_opts opts = {
        .n_ops = 15,
        .long_pause = sc->leases != LEASES_EXPIRE,
        .may_fail = sc->faults != 0 && !sc->one_in_trouble,
        .may_expire = sc->leases == LEASES_EXPIRE,
    };

    /* A flat value stores the zeros too. */
    opts.size_max = sizes[sc->begins_flat ? rng_chance(rng, 100) : rng_below(rng, 4)];
    opts.think_us = rng_chance(rng, 300) ? 5000 : 2 * SHORT_LEASE_US;
    return opts;
}

/* Returns false, and says why in `report`, if a check fails. */
static bool run_schedule(const struct scenario *sc, uint64_t seed, FILE *report, struct totals *t)
{
    struct workload_opts clients = {.n_clients = 3, .n_keys = 3, .timeout_ms = 3000};
    struct sim *s = make_cluster(sc, seed);
    struct patch_load_opts opts = draw_load(sc, &s->rng);
    struct chaos chaos = {
        .sim = s,
        .faults = sc->faults,
        .gap_us = opts.long_pause ? 3 * SECOND_US : 20000 + opts.think_us / 4,
        .length_us = opts.long_pause ? SECOND_US : 200000,
        .burst = 300,
        .loss = 500,
        .only_node = sc->one_in_trouble ? 0 : CHAOS_ANY_NODE,
    };
    struct admin admin = {.sim = s, .n_left = 3, .gap_us = 3 * opts.think_us + SECOND_US / 10};
    struct patch_load *load;
    struct workload w;
    unsigned n_broken;
    bool good;

    workload_start(&w, s, &clients);
    if (sc->was_full)
        s->full_until_us = s->now_us + 1;
    load = patch_load_start(&w, &opts, &t->ops);
    if (sc->begins_flat)
        sim_write_flat_within(s, opts.n_ops * opts.think_us);
    admin_start(&admin);
    chaos_start(&chaos);
    while (w.n_running > 0)
        step(&w);
    chaos_end(&chaos);
    sim_run(s, 2 * s->net.linger_us);
    admin_assert_finished(&admin, seed);
    await(&w, sim_converged, "unequal replicas");
    await(&w, is_collected, "garbage");
    patch_load_read_all(load);
    good = workload_judge(&w, report, &n_broken);
    if (n_broken > 0)
        (void)fputs("not linearizable\n", report);
    t->n_faults += chaos.n_faults;
    t->n_dropped += s->n_blocks_dropped;
    patch_load_free(load);
    workload_fini(&w);
    sim_free(s);
    return good;
}

static void all_checks_pass(void **state)
{
    const struct scenario *sc = *state;
    unsigned count = schedule_count(sc->count);
    uint64_t first = schedule_first_seed(1);
    struct totals t = {0};

    n_expanded = n_without_origin = 0;
    for (uint64_t seed = first; seed < first + count; seed++) {
        if (!run_schedule(sc, seed, stderr, &t))
            fail_msg("repeat with KVFS_SIM_SEED=%" PRIu64 " KVFS_SIM_COUNT=1", seed);
    }
    print_message("%u schedules, %u faults: %u written, %u staged, %u fetched, %u stale; "
                  "%u blocks collected\n",
                  count, t.n_faults, t.ops.n_written, t.ops.n_staged, t.ops.n_fetched,
                  t.ops.n_stale, t.n_dropped);
    print_message("%u delta lists expanded, %u without an origin\n", n_expanded, n_without_origin);
    if (count >= 20) {
        assert_true(n_expanded > 0);
        assert_true(n_without_origin > 0 || sc->leases != LEASES_EXPIRE);
    }
    if (count > 1) {
        assert_true(t.ops.n_written > 0 && t.ops.n_staged > 0 && t.ops.n_fetched > 0);
        assert_true(t.n_dropped > 0);
    }
}

static void a_check_fails(void **state)
{
    const struct scenario *sc = *state;
    struct totals t = {0};
    bool caught = false;

    never_truncates = sc->never_truncates;
    for (uint64_t seed = 1; seed <= 100 && !caught; seed++) {
        char *text = NULL;
        size_t len;
        FILE *report = open_memstream(&text, &len);

        assert_non_null(report);
        caught = !run_schedule(sc, seed, report, &t);
        assert_int_equal(fclose(report), 0);
        caught = caught && strstr(text, sc->caught_as) != NULL;
        free(text);
    }
    never_truncates = false;
    assert_true(caught);
}

/* --- catching up ----------------------------------------------------------------------------- */

static int edit_with(void *ctx, const struct record *cur, struct value value, struct draft *next)
{
    struct sparse_patch *p = ctx;

    (void)value;
    p->patch.keep = cur->size;
    next->patch = &p->patch;
    return 0;
}

static void written(void *arg, struct write_result *res)
{
    assert_int_equal(res->err, 0);
    *(bool *)arg = true;
}

static void write_range(struct workload *w, uint64_t offset, uint64_t length)
{
    struct sparse_patch p = {.patch.size = VALUE_SIZE_LIMIT};
    struct write_args args = {
        .key = workload_key(w, 0), .edit = edit_with, .ctx = &p, .patches = true};
    bool done = false;

    sparse_patch_write(&p, (struct sparse_run){.offset = offset, .length = length});
    assert_non_null(client_write(w->sim->clients[0]->client, &args, written, &done));
    while (!done)
        step(w);
    sparse_patch_fini(&p);
}

/* Returns the bytes that a replica receives for 4 KiB that it missed of a value with 6 MiB. */
static uint64_t catch_up_bytes(struct sim_lies lies, uint64_t seed)
{
    struct scenario sc = {.n_nodes = 3};
    struct workload_opts client = {.n_clients = 1, .n_keys = 1, .timeout_ms = 3000};
    struct sim *s = make_cluster(&sc, seed);
    struct sim_node *late = &s->nodes[seed % 3];
    struct workload w;
    uint64_t n_bytes;

    workload_start(&w, s, &client);
    write_range(&w, 0, 6 << 20);
    await(&w, sim_converged, "unequal replicas");
    sim_node_crash(late, 10 * SECOND_US);
    write_range(&w, 1 << 20, 4096);
    s->opts.lies = lies;
    late->n_bytes_received = 0;
    sim_run(s, 10 * SECOND_US);
    await(&w, sim_converged, "unequal replicas");
    assert_string_equal(w.complaint, "");
    n_bytes = late->n_bytes_received;
    workload_fini(&w);
    sim_free(s);
    return n_bytes;
}

static void catching_up_costs_what_was_missed(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 3; seed++)
        assert_in_range(catch_up_bytes((struct sim_lies){0}, seed), 4096, CATCH_UP_BYTES_MAX);
    assert_true(catch_up_bytes((struct sim_lies){.deny_blocks = true}, 1) > CATCH_UP_BYTES_MAX);
}

static void damage_data_blocks(struct store *s)
{
    struct block_ref refs[64];
    int n = s->ops->blocks_list(s, BLOCK_HOLE, refs, 64);

    for (int i = 0; i < n && refs[i].level == 0; i++) {
        struct block bad = {.ref = refs[i], .bytes = span_str("bad")};

        assert_int_equal(s->ops->blocks_put(s, &bad, 1, true), 0);
    }
}

static void a_replica_that_cannot_expand_a_delta_still_completes_the_quorum(void **state)
{
    struct scenario sc = {.n_nodes = 3};
    struct workload_opts client = {.n_clients = 1, .n_keys = 1, .timeout_ms = 3000};

    (void)state;
    n_without_origin = 0;
    for (uint64_t seed = 1; seed <= 6; seed++) {
        struct sim *s = make_cluster(&sc, seed);
        struct workload w;

        delta_use = DELTAS_ALL;
        workload_start(&w, s, &client);
        write_range(&w, 0, (uint64_t)12 * BLOCK_LEN_MAX);
        for (uint64_t i = 0; i < 12; i++) /* the client keeps their sketches, and reads no more */
            write_range(&w, i * BLOCK_LEN_MAX + 8192, 4096);
        await(&w, sim_converged, "unequal replicas");
        sim_node_crash(&s->nodes[2], 10 * SECOND_US);
        damage_data_blocks(sim_disk_inside(s->nodes[0].disk));
        for (uint64_t i = 0; i < 12; i++)
            write_range(&w, i * BLOCK_LEN_MAX + 1024, 4096);
        await(&w, sim_converged, "unequal replicas");
        assert_string_equal(w.complaint, "");
        workload_fini(&w);
        sim_free(s);
    }
    assert_true(n_without_origin > 0);
}

#define SCENARIO(title, test, ...)                                                                 \
    ((struct CMUnitTest){                                                                          \
        .name = (title), .test_func = (test), .initial_state = &(struct scenario){__VA_ARGS__}})
#define HONEST(title, ...) SCENARIO(title, all_checks_pass, __VA_ARGS__)
#define PLANTED(title, ...) SCENARIO(title, a_check_fails, __VA_ARGS__)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        HONEST("no_faults", 5, 0, LEASES_RENEWED, .count = 20),
        HONEST("one_faulty_node", 4, OUTAGES & ~CHAOS_FREEZE_CLIENT, LEASES_RENEWED,
               .one_in_trouble = true, .count = 20),
        HONEST("outages", 3, OUTAGES, LEASES_RENEWED, .count = 30),
        HONEST("expiring_leases", 3, OUTAGES, LEASES_EXPIRE, .count = 100),
        HONEST("wipes_and_damage", 3, LOSSES, LEASES_EXPIRE, .count = 100),
        HONEST("five_nodes", 5, LOSSES, LEASES_EXPIRE, .count = 50),
        HONEST("unsynced_writes", 3, LOSSES, LEASES_EXPIRE, .everysec = true, .count = 50),
        HONEST("flat_values", 4, LOSSES, LEASES_EXPIRE, .begins_flat = true, .count = 70),
        HONEST("changes", 3, 0, LEASES_RENEWED, .changes = true, .count = 10),
        HONEST("changes_and_faults", 3, LOSSES, LEASES_EXPIRE, .changes = true, .count = 20),
        PLANTED("planted_lost_record", .n_nodes = 3, .leases = LEASES_EXPIRE, .lies.skip_put = 500,
                .caught_as = "not linearizable"),
        PLANTED("planted_missing_truncation", .n_nodes = 3, .leases = LEASES_EXPIRE,
                .never_truncates = true, .caught_as = "wrong contents"),
        PLANTED("planted_early_expiry", .n_nodes = 3, .leases = LEASES_IGNORED,
                .caught_as = "lost lease"),
        PLANTED("planted_expiry_after_full_disk", .n_nodes = 3, .leases = LEASES_IGNORED,
                .was_full = true, .caught_as = "lost lease"),
        PLANTED("planted_unchecked_children", .n_nodes = 5, .leases = LEASES_EXPIRE,
                .lies.claim_blocks = true, .caught_as = "broken closure"),
        PLANTED("planted_unrepaired_block", .n_nodes = 3, .faults = CHAOS_DAMAGE,
                .leases = LEASES_EXPIRE, .lies.keep_blocks = true, .caught_as = "unequal replicas"),
        PLANTED("planted_leak", .n_nodes = 3, .leases = LEASES_EXPIRE, .lies.keep_blocks = true,
                .caught_as = "garbage"),
        cmocka_unit_test(catching_up_costs_what_was_missed),
        cmocka_unit_test(a_replica_that_cannot_expand_a_delta_still_completes_the_quorum),
    };

    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
