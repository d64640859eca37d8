/*
 * sim_cut.c - cuts and snapshots are taken while files change, amid faults. Each must show one
 * instant between its start and its end (chronicle.h), or fail.
 */
#include <errno.h>
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "common/client/capture/capture.h"
#include "common/client/cut/cut_impl.h"
#include "common/proto/attrs/marker.h"
#include "node/replica/cuts.h"
#include "tests/lib/sim/admin.h"
#include "tests/lib/sim/chronicle.h"
#include "tests/lib/sim/outcome.h"
#include "tests/lib/sim/schedule.h"

#define ALL_KINDS (~0u)
#define SNAPSHOTS_MAX 8u

/* --- planted faults --------------------------------------------------------------------------- */

static enum { HONEST, NO_PAUSE, ONE_VIEW, NOTHING_FIXED, BLOCKS_NOT_HELD } planted;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
typeof(cuts_check_unpaused) __real_cuts_check_unpaused, __wrap_cuts_check_unpaused;
typeof(cuts_hold_blocks) __real_cuts_hold_blocks, __wrap_cuts_hold_blocks;
typeof(cut_is_covered) __real_cut_is_covered, __wrap_cut_is_covered;
typeof(cut_scan_unsettled) __real_cut_scan_unsettled, __wrap_cut_scan_unsettled;

int __wrap_cuts_check_unpaused(struct replica_request *rq)
{
    return planted == NO_PAUSE ? 0 : __real_cuts_check_unpaused(rq);
}

bool __wrap_cuts_hold_blocks(const struct cuts *c)
{
    return planted != BLOCKS_NOT_HELD && __real_cuts_hold_blocks(c);
}

bool __wrap_cut_is_covered(struct cut *cut, const struct round *r)
{
    return __real_cut_is_covered(cut, r) || planted == ONE_VIEW;
}

struct op *__wrap_cut_scan_unsettled(struct cut *cut, const struct cut_range *range,
                                     struct cut_page *out, op_done_fn *done, void *arg)
{
    struct cut_range empty = {.prefix = span_str("nothing")};

    return __real_cut_scan_unsettled(cut, planted == NOTHING_FIXED ? &empty : range, out, done,
                                     arg);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* --- taking images ---------------------------------------------------------------------------- */

struct run {
    struct sim *sim;
    struct chronicle chronicle;
    struct sim_client *client;
    struct outcome last;
    struct taken {
        uint64_t number, from_us, until_us;
    } snapshots[SNAPSHOTS_MAX];
    unsigned n_snapshots, n_images, n_failed;
    const char *violation;
};

static int await(struct run *run, const struct op *op)
{
    return outcome_await(&run->last, run->sim, op);
}

static int add_row(struct run *run, struct image *im, const struct cut_row *row)
{
    struct read_args args = cut_read_args(row, READ_ALL);
    int err = 0;

    outcome_fini(&run->last); /* an empty value is not read */
    if (row->rec.rec.size > 0)
        err = await(run, client_read(run->client->client, &args, note_read, &run->last));
    if (err == 0)
        image_add(im, buf_span(&row->name), &row->rec.rec, value_span(run->last.read.value));
    return err;
}

/* Small pages, so that different nodes answer for different keys. */
static int read_cut(struct run *run, struct cut *cut, struct image *im)
{
    struct cut_page page = {0};
    int err;

    do {
        struct cut_page previous = page;
        struct cut_range range = {.start_after = buf_span(&previous.next),
                                  .limit = (uint32_t)rng_between(&run->sim->rng, 1, 6)};

        page = (struct cut_page){0};
        err = await(run, cut_list(cut, &range, &page, note_done, &run->last));
        for (size_t i = 0; err == 0 && i < page.n; i++)
            err = add_row(run, im, &page.rows[i]);
        cut_page_fini(&previous);
    } while (err == 0 && page.more);
    cut_page_fini(&page);
    return err;
}

static int take_image(struct run *run, uint64_t hold_us)
{
    uint64_t from_us = run->sim->now_us, until_us;
    struct image im = {0};
    struct cut *cut;
    int err =
        await(run, cut_open(run->client->client, (struct span){0}, &cut, note_done, &run->last));

    until_us = run->sim->now_us;
    if (err == 0) {
        sim_run(run->sim, hold_us);
        err = read_cut(run, cut, &im);
        assert_int_equal(await(run, cut_close(cut, note_done, &run->last)), 0);
    }
    if (err == 0 && run->violation == NULL)
        run->violation = chronicle_judge(&run->chronicle, &im, from_us, until_us);
    run->n_images += err == 0;
    run->n_failed += err != 0;
    return err;
}

/* --- snapshots -------------------------------------------------------------------------------- */

static void take_snapshot(struct run *run)
{
    static unsigned n_names;
    struct capture_args args = {0};
    uint64_t from_us = run->sim->now_us;
    char name[16];

    snprintf(name, sizeof(name), "s%05u", n_names++ % 100000);
    args.snap.name = span_str(name);
    if (await(run, client_capture(run->client->client, &args, note_done, &run->last)) == 0)
        run->snapshots[run->n_snapshots++] =
            (struct taken){args.snap.number, from_us, run->sim->now_us};
    else
        run->n_failed++;
}

static void check_snapshot(struct run *run, const struct taken *t)
{
    struct client *c = run->client->client;
    struct list_args list = {.limit = LIST_LIMIT_DEFAULT, .timeout_ms = 20000};
    struct buf prefix = {0};
    struct image im = {0};
    struct entry e;

    key_derive(&prefix, KEY_SNAPSHOT, t->number, (struct span){0});
    list.prefix = buf_span(&prefix);
    assert_int_equal(await(run, client_list(c, &list, note_listed, &run->last)), 0);
    for (struct cursor at = cursor_of(buf_span(&run->last.list.entries));
         entry_next(&at, &e) == 1;) {
        struct read_args read = {
            .key = e.key, .want_value = true, .length = READ_ALL, .timeout_ms = 20000};

        assert_int_equal(await(run, client_read(c, &read, note_read, &run->last)), 0);
        image_add(&im, key_placed_as(e.key), &run->last.read.rec.rec,
                  value_span(run->last.read.value));
    }
    if (run->violation == NULL)
        run->violation = chronicle_judge(&run->chronicle, &im, t->from_us, t->until_us);
    run->n_images++;
    buf_fini(&prefix);
}

static void await_recovery(struct run *run)
{
    for (unsigned i = 0, n_waits = 0; i < run->sim->opts.n_nodes; i++)
        while (layout_is_member(run->sim->layout, i) && sim_node_recovering(&run->sim->nodes[i])) {
            assert_true(n_waits++ < 600);
            sim_run(run->sim, 100000);
        }
}

/* Loses two disks in turn first, so that the snapshots are read from what recovery has copied. */
static void check_snapshots(struct run *run)
{
    chronicle_finish(&run->chronicle);
    for (unsigned i = 0; i < 2 && run->sim->opts.seed % 4 == 1; i++) {
        await_recovery(run);
        sim_run(run->sim, 3 * run->sim->opts.scrub_us); /* a damaged copy would be a second loss */
        sim_node_crash(&run->sim->nodes[i], 1000);
        sim_node_wipe(&run->sim->nodes[i]);
        sim_run(run->sim, 100000);
    }
    await_recovery(run);
    for (unsigned i = 0; i < run->n_snapshots; i++)
        check_snapshot(run, &run->snapshots[i]);
}

/* --- runs ------------------------------------------------------------------------------------- */

enum trouble { NO_TROUBLE, FAULTS, FAULTS_AND_CHANGES };

static void run_init(struct run *run, uint64_t seed, enum trouble trouble)
{
    struct sim_opts opts = {.seed = seed,
                            .n_nodes = seed % 2 ? 3 : 5,
                            .replication_factor = 3,
                            .least_factor = trouble == FAULTS_AND_CHANGES ? 3 : 0,
                            .net = {.delay_us = 1000},
                            .clocks_apart_us = 1000000,
                            .repair = true,
                            .may_batch = true,
                            .scrub_us = 2000000,
                            .repair_timeout_ms = 1000};

    *run = (struct run){.chronicle = {.kinds = ALL_KINDS, .think_us = 20000}};
    assert_int_equal(sim_new(&opts, &run->sim), 0);
    run->chronicle.sim = run->sim;
    run->client = sim_client_start(run->sim, 2000);
}

static void run_end(struct run *run)
{
    chronicle_finish(&run->chronicle);
    sim_run(run->sim, 3000000); /* for the clearing of renames */
    outcome_fini(&run->last);
    sim_free(run->sim);
}

static void run_random(struct run *run, uint64_t seed, enum trouble trouble)
{
    struct chaos chaos = {.faults = CHAOS_ALL & ~(CHAOS_SET_CLOCK | CHAOS_KILL_CLIENT),
                          .gap_us = trouble == FAULTS ? 200000 : 300000,
                          .length_us = 300000,
                          .only_node = CHAOS_ANY_NODE,
                          .loss = 100};
    struct admin admin = {.n_left = 3, .gap_us = 300000};

    run_init(run, seed, trouble);
    chaos.sim = admin.sim = run->sim;
    if (planted != HONEST || seed % 3 == 0) /* quick steps show a fault after fewer seeds */
        run->chronicle.kinds = 1u << STEP_WRITE | 1u << STEP_DELETE | 1u << STEP_RENAME;
    chronicle_start(&run->chronicle, trouble != NO_TROUBLE ? 400 : 5000);
    admin_start(&admin);
    if (trouble != NO_TROUBLE) {
        run->sim->net = (struct sim_net){.delay_us = 1000,
                                         .lose = 10,
                                         .duplicate = 50,
                                         .linger = 50,
                                         .linger_us = 100000,
                                         .straggle = 100};
        chaos_start(&chaos);
    }
    for (unsigned i = 0; i < 20 && run->chronicle.n_busy > 0; i++) {
        sim_run(run->sim, rng_between(&run->sim->rng, 0, 100000));
        if (i % 3 == 1 && planted == HONEST)
            take_snapshot(run);
        else
            (void)take_image(run, 0);
    }
    chaos_end(&chaos);
    admin_assert_finished(&admin, seed);
    if (run->n_snapshots > 0)
        check_snapshots(run);
    run_end(run);
}

static void run_batch(unsigned usual, enum trouble trouble)
{
    unsigned n_schedules = schedule_count(usual), n_images = 0, n_failed = 0;
    struct run run;

    planted = HONEST;
    for (unsigned i = 0; i < n_schedules; i++) {
        uint64_t seed = schedule_first_seed(1) + i;

        run_random(&run, seed, trouble);
        if (run.violation != NULL)
            fail_msg("KVFS_SIM_SEED=%" PRIu64 ": %s", seed, run.violation);
        n_images += run.n_images;
        n_failed += run.n_failed;
        if (trouble == NO_TROUBLE) {
            assert_int_equal(run.n_failed + run.chronicle.n_failed, 0);
            assert_in_range(run.chronicle.longest_us, 0, CUT_PAUSE_MS * 600);
        }
    }
    print_message("%u images, %u cuts failed\n", n_images, n_failed);
    assert_true(n_images >= n_schedules);
    if (n_schedules >= usual) /* in a short batch, one unlucky schedule decides the share */
        assert_true(n_images > n_failed);
}

/* --- tests ------------------------------------------------------------------------------------ */

static void cuts_neither_fail_nor_hold_up_writes(void **state)
{
    (void)state;
    run_batch(15, NO_TROUBLE);
}

static void each_cut_is_one_instant_amid_faults(void **state)
{
    (void)state;
    run_batch(30, FAULTS);
}

static void each_cut_is_one_instant_amid_changes_of_the_ring(void **state)
{
    (void)state;
    run_batch(8, FAULTS_AND_CHANGES);
}

static void the_checker_catches_planted_faults(void **state)
{
    (void)state;
    for (planted = NO_PAUSE; planted <= NOTHING_FIXED; planted++) {
        struct run run = {0};
        uint64_t seed = 1;

        while (seed < 1000 && run.violation == NULL)
            run_random(&run, seed++, FAULTS);
        assert_non_null(run.violation);
        print_message("fault %d, seed %" PRIu64 ": %s\n", planted, seed - 1, run.violation);
    }
}

static int read_after_many_leases(void)
{
    struct run run;
    int err;

    run_init(&run, 1, NO_TROUBLE);
    run.chronicle.kinds = 1u << STEP_WRITE;
    chronicle_start(&run.chronicle, 5000);
    while (run.chronicle.writers[0].at < 7) /* the last step has written a tree */
        sim_step(run.sim);
    err = take_image(&run, 3 * BLOCK_LEASE_MS * UINT64_C(1000));
    assert_null(run.violation);
    run_end(&run);
    return err;
}

static void a_cut_keeps_its_values_while_it_is_open(void **state)
{
    (void)state;
    planted = HONEST;
    assert_int_equal(read_after_many_leases(), 0);
    planted = BLOCKS_NOT_HELD;
    assert_int_not_equal(read_after_many_leases(), 0);
}

static enum sim_fate lose_resume(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                                 const struct message *m, bool is_answer)
{
    (void)tap, (void)from, (void)node, (void)is_answer;
    return m->kind == MSG_RESUME ? SIM_RESET : SIM_DELIVER;
}

static void nodes_resume_by_themselves(void **state)
{
    struct sim_tap tap = {.route = lose_resume};
    struct run run;
    struct cut *cut;
    struct op *op;

    (void)state;
    planted = HONEST;
    run_init(&run, 1, NO_TROUBLE);
    run.sim->tap = &tap;
    run.chronicle.kinds = 1u << STEP_WRITE;
    chronicle_start(&run.chronicle, 5000);
    op = cut_open(run.client->client, (struct span){0}, &cut, note_done, &run.last);
    sim_run(run.sim, 50000);
    op_cancel(op);
    assert_int_equal(await(&run, op), -EINTR);
    run_end(&run);
    assert_int_equal(run.chronicle.n_failed, 0);
    assert_in_range(run.chronicle.longest_us, CUT_PAUSE_MS * 800, CUT_PAUSE_MS * 1200);
}

static enum sim_fate hold_first_node(struct sim_tap *tap, const struct sim_client *from,
                                     unsigned node, const struct message *m, bool is_answer)
{
    (void)tap, (void)from;
    return node == 0 && m->kind == MSG_PAUSE && is_answer ? SIM_HOLD : SIM_DELIVER;
}

static void a_distant_node_is_a_spare_for_one_that_dies(void **state)
{
    struct sim_tap tap = {.route = hold_first_node};
    struct image im = {0};
    struct run run;
    struct cut *cut;
    struct op *op;

    (void)state;
    planted = HONEST;
    run_init(&run, 1, NO_TROUBLE);
    run.sim->tap = &tap;
    op = cut_open(run.client->client, (struct span){0}, &cut, note_done, &run.last);
    sim_run(run.sim, 100000);
    sim_client_release(run.client, 0, SIM_DELIVER);
    assert_int_equal(run.last.done ? run.last.err : await(&run, op), 0);
    sim_node_kill(&run.sim->nodes[1]);
    assert_int_equal(read_cut(&run, cut, &im), 0);
    cut_free(cut);
    run_end(&run);
}

static int open_from_afar(uint64_t round_trip_us, struct err *why)
{
    struct run run = {.sim = sim_new_steady(3)};
    struct cut *cut = NULL;

    planted = HONEST;
    run.client = sim_client_start(run.sim, 15000);
    for (unsigned i = 0; i < 3; i++)
        run.sim->nodes[i].delay_us = round_trip_us;
    (void)await(&run, cut_open(run.client->client, (struct span){0}, &cut, note_done, &run.last));
    *why = run.last.why;
    cut_free(cut);
    sim_drain(run.sim);
    sim_free(run.sim);
    return run.last.err;
}

static void a_client_that_is_too_distant_is_told_so(void **state)
{
    struct err why;

    (void)state;
    assert_int_equal(open_from_afar(240000, &why), 0);
    for (uint64_t round_trip_us = 260000; round_trip_us < 2000000; round_trip_us *= 2) {
        assert_int_equal(open_from_afar(round_trip_us, &why), -EHOSTDOWN);
        assert_non_null(strstr(why.msg, "a machine closer to them"));
    }
}

static int make_open(void *ctx, const struct record *cur, struct value cur_value,
                     struct draft *next)
{
    (void)cur, (void)cur_value;
    next->rec.mode = (key_is_marker(*(struct span *)ctx) ? S_IFDIR : S_IFREG) | 0755;
    return 0;
}

static void a_cut_leaves_out_a_write_that_only_a_minority_has(void **state)
{
    (void)state;
    planted = HONEST;
    for (unsigned node = 0; node < 3; node++) {
        struct run run = {.sim = sim_new_steady(3)};
        struct client *c = sim_client_start(run.sim, 2000)->client;
        struct write_args write = {.key = span_str("a"), .edit = make_open, .ctx = &write.key};
        struct message accept = {.kind = MSG_ACCEPT, .key = write.key};
        struct ask_args ask = {.node = node, .m = &accept};
        struct cut_range all = {0};
        struct cut_page page = {0};
        struct ballot chosen;
        struct cut *cut;

        assert_int_equal(await(&run, client_write(c, &write, note_written, &run.last)), 0);
        sim_drain(run.sim);
        accept.record.version = chosen = sim_disk_version(run.sim->nodes[node].disk, write.key);
        accept.record.version.counter++;
        assert_int_equal(await(&run, client_ask(c, &ask, note_asked, &run.last)), 0);
        assert_true(ballot_cmp(sim_disk_version(run.sim->nodes[node].disk, write.key), chosen) > 0);

        assert_int_equal(await(&run, cut_open(c, (struct span){0}, &cut, note_done, &run.last)), 0);
        assert_int_equal(await(&run, cut_list(cut, &all, &page, note_done, &run.last)), 0);
        assert_int_equal(page.n, 1);
        assert_int_equal(ballot_cmp(page.rows[0].rec.rec.version, chosen), 0);
        cut_page_fini(&page);
        cut_free(cut);
        outcome_fini(&run.last);
        sim_drain(run.sim);
        sim_free(run.sim);
    }
}

static void note_unreadable(void *names, struct span key, const struct err *why)
{
    (void)why;
    buf_addf(names, "%.*s ", (int)key.len, key.data);
}

static void a_snapshot_can_leave_out_records_that_most_replicas_have_lost(void **state)
{
    static const struct {
        const char *key;
        unsigned n_damaged, saved_mode;
    } files[] = {{"a", 2, 0}, {"b", 1, 0755}, {"d/", 3, 0700}, {"d/f", 0, 0755}};
    struct run run = {.sim = sim_new_steady(3)};
    struct buf text = {0};
    struct capture_args args = {.snap.name = span_str("s"), .ctx = &text};
    struct client *c = sim_client_start(run.sim, 2000)->client;

    (void)state;
    planted = HONEST;
    for (size_t i = 0; i < sizeof(files) / sizeof(*files); i++) {
        struct write_args write = {
            .key = span_str(files[i].key), .edit = make_open, .ctx = &write.key};

        assert_int_equal(await(&run, client_write(c, &write, note_written, &run.last)), 0);
        sim_drain(run.sim);
        for (unsigned node = 0; node < files[i].n_damaged; node++)
            sim_disk_damage(run.sim->nodes[node].disk, write.key);
    }
    assert_int_equal(await(&run, client_capture(c, &args, note_done, &run.last)), -EBADMSG);
    assert_non_null(strstr(run.last.why.msg, "are damaged"));
    args.on_unreadable = note_unreadable;
    assert_int_equal(await(&run, client_capture(c, &args, note_done, &run.last)), 0);
    assert_true(span_eq(buf_span(&text), span_str("a d/ ")));
    for (size_t i = 0; i < sizeof(files) / sizeof(*files); i++) {
        struct read_args read = {0};

        buf_clear(&text);
        key_derive(&text, KEY_SNAPSHOT, args.snap.number, span_str(files[i].key));
        read.key = buf_span(&text);
        assert_int_equal(await(&run, client_read(c, &read, note_read, &run.last)), 0);
        assert_int_equal(run.last.read.rec.rec.mode & ALLPERMS, files[i].saved_mode);
    }
    buf_fini(&text);
    outcome_fini(&run.last);
    sim_free(run.sim);
}

/* Counts the nodes whose catalog has the snapshot, in this state or a later one. */
static unsigned count_entries(struct sim *sim, uint64_t number, enum snap_state least)
{
    unsigned n = 0;

    for (unsigned node = 0; node < sim->opts.n_nodes; node++) {
        struct record_copy rec = {0};
        struct buf bytes = {0};
        struct catalog catalog;
        const struct snap *s;
        struct value value;

        assert_true(sim_disk_get(sim->nodes[node].disk, CATALOG_KEY, &rec, &bytes));
        assert_int_equal(value_copy(buf_span(&bytes), &value), 0);
        assert_int_equal(catalog_decode(value, &catalog), 0);
        s = catalog_find_number(&catalog, number);
        n += s != NULL && s->state >= least;
        catalog_fini(&catalog);
        value_fini(&value);
        buf_fini(&bytes);
        record_copy_fini(&rec);
    }
    return n;
}

static unsigned count_copies(struct sim *sim, uint64_t number, const char *name)
{
    struct buf key = {0};
    unsigned n = 0;

    key_derive(&key, KEY_SNAPSHOT, number, span_str(name));
    for (unsigned node = 0; node < sim->opts.n_nodes; node++)
        n += !ballot_is_none(sim_disk_version(sim->nodes[node].disk, buf_span(&key)));
    buf_fini(&key);
    return n;
}

static void a_snapshot_is_reserved_then_copied_and_only_then_complete(void **state)
{
    static const char *const names[] = {"a", "b", "c"};
    const unsigned n_names = sizeof(names) / sizeof(*names), majority = 2;
    struct run run = {.sim = sim_new_steady(3)};
    struct capture_args args = {.snap.name = span_str("s")};
    struct client *c = sim_client_start(run.sim, 2000)->client;

    (void)state;
    planted = HONEST;
    for (unsigned i = 0; i < n_names; i++) {
        struct write_args write = {.key = span_str(names[i]), .edit = make_open, .ctx = &write.key};

        assert_int_equal(await(&run, client_write(c, &write, note_written, &run.last)), 0);
    }
    assert_non_null(client_capture(c, &args, note_done, &run.last));
    for (run.last.done = false; !run.last.done;) {
        sim_step(run.sim);
        for (unsigned i = 0; i < n_names && args.snap.number != 0; i++) {
            unsigned n_copies = count_copies(run.sim, args.snap.number, names[i]);

            if (n_copies > 0)
                assert_true(count_entries(run.sim, args.snap.number, SNAP_CREATING) >= majority);
            if (n_copies < majority)
                assert_int_equal(count_entries(run.sim, args.snap.number, SNAP_COMPLETE), 0);
        }
    }
    assert_int_equal(run.last.err, 0);
    assert_true(count_entries(run.sim, args.snap.number, SNAP_COMPLETE) >= majority);
    outcome_fini(&run.last);
    sim_drain(run.sim);
    sim_free(run.sim);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(cuts_neither_fail_nor_hold_up_writes),
        cmocka_unit_test(nodes_resume_by_themselves),
        cmocka_unit_test(a_distant_node_is_a_spare_for_one_that_dies),
        cmocka_unit_test(a_client_that_is_too_distant_is_told_so),
        cmocka_unit_test(a_cut_leaves_out_a_write_that_only_a_minority_has),
        cmocka_unit_test(a_snapshot_is_reserved_then_copied_and_only_then_complete),
        cmocka_unit_test(a_snapshot_can_leave_out_records_that_most_replicas_have_lost),
        cmocka_unit_test(a_cut_keeps_its_values_while_it_is_open),
        cmocka_unit_test(each_cut_is_one_instant_amid_faults),
        cmocka_unit_test(each_cut_is_one_instant_amid_changes_of_the_ring),
        cmocka_unit_test(the_checker_catches_planted_faults),
    };

    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests_name("cut", tests, NULL, NULL);
}
