/*
 * test_client_layouts.c - the client during a change of the ring. Of six real replicas, the three
 * that have the key leave. The test advances the phases, and migrates nothing unless it says so.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

#include "common/client/keys/propose.h"
#include "common/client/register/reservations.h"
#include "common/ring/layout_change.h"
#include "tests/lib/unit/layouts.h"
#include "tests/lib/sim/sim.h"

#define N_NODES 6U
#define LARGE_LEN (CHUNK_SIZE / 2) /* too large for the client to cache */
#define SECOND_US UINT64_C(1000000)

struct fixture {
    struct sim *sim;
    struct client *admin; /* of the sim */
    char name[16];
    struct span key;
    struct membership *membership; /* of the user, which learns of layouts only from nodes */
    struct health *health;
    struct reservations *reservations;
    struct client *user;
    struct value bytes;
    /* of the last operation: */
    bool done;
    int err;
    struct ballot version;
    struct value value;
    struct pinned *pinned; /* of the last read or staging */
};

static bool is_old(const struct fixture *f, unsigned node)
{
    return ring_is_replica(f->sim->first->ring, LAYOUT_KEY, node);
}

/* Finds a key with the replicas of LAYOUT_KEY. */
static void choose_key(struct fixture *f)
{
    for (unsigned i = 0, n_same = 0; n_same < 3; i++) {
        (void)snprintf(f->name, sizeof(f->name), "k%u", i);
        f->key = span_str(f->name);
        n_same = 0;
        for (unsigned place = 0; place < 3; place++)
            n_same += is_old(f, ring_replicas(f->sim->first->ring, f->key)[place]);
    }
}

static int setup(void **state)
{
    static uint8_t bytes[LARGE_LEN];
    struct fixture *f = test_calloc(1, sizeof(*f));
    struct client_opts opts = {.seed = 2, .proposer = BALLOT_STEP_MAX + 1, .timeout_ms = 1000};

    f->sim = sim_new_steady(N_NODES);
    f->admin = f->sim->clients[0]->client;
    choose_key(f);
    for (unsigned i = 0; i < LARGE_LEN; i++)
        bytes[i] = (uint8_t)(i % 251);
    assert_int_equal(value_copy(span_of(bytes, LARGE_LEN), &f->bytes), 0);
    assert_int_equal(membership_new(f->sim->first, &f->membership), 0);
    assert_int_equal(health_new(f->membership, &f->health), 0);
    health_pin_cluster(f->health, health_cluster(f->sim->clients[0]->health));
    opts.transport = &f->sim->clients[0]->transport;
    opts.health = f->health;
    opts.reservations = f->reservations = reservations_new(0);
    assert_int_equal(client_new(&opts, &f->user), 0);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    pinned_unref(f->pinned);
    value_fini(&f->value);
    value_fini(&f->bytes);
    client_stop_background(f->user);
    sim_run(f->sim, 20 * SECOND_US);
    client_free(f->user);
    reservations_free(f->reservations);
    health_free(f->health);
    membership_free(f->membership);
    sim_free(f->sim);
    test_free(f);
    return 0;
}

/* --- operations ------------------------------------------------------------------------------- */

static struct fixture *ended(struct fixture *f, int err)
{
    f->done = true;
    f->err = err;
    value_fini(&f->value);
    return f;
}

static void on_asked(void *arg, struct ask_result *res)
{
    ended(arg, res->err);
}

static void on_layout(void *arg, int err, const struct err *why)
{
    (void)why;
    ended(arg, err);
}

static void on_written(void *arg, struct write_result *res)
{
    ended(arg, res->err)->version = res->rec.rec.version;
}

static void on_mended(void *arg, struct mend_result *res)
{
    ended(arg, res->err)->version = res->version;
}

static void on_staged(void *arg, struct stage_result *res)
{
    ended(arg, res->err)->pinned = pinned_ref(res->pinned);
}

static void on_fetched(void *arg, struct fetch_result *res)
{
    struct fixture *f = ended(arg, res->err);

    f->value = value_ref(res->value);
}

static void on_read(void *arg, struct read_result *res)
{
    struct fixture *f = ended(arg, res->err);

    f->version = res->rec.rec.version;
    f->value = value_ref(res->value);
    pinned_unref(f->pinned);
    f->pinned = pinned_ref(res->pinned);
}

static int await(struct fixture *f, const struct op *op)
{
    assert_non_null(op);
    for (f->done = false; !f->done;)
        sim_step(f->sim);
    sim_run(f->sim, 0);
    return f->err;
}

static int apply(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    (void)cur, (void)cur_value;
    next->patch = ctx;
    return 0;
}

/* Keeps `keep` bytes of the value, and takes the rest of `size` from source, or from f->bytes. */
static int put(struct fixture *f, uint64_t keep, uint64_t size, struct pinned *source)
{
    struct pinned *local = pinned_of_value(f->bytes);
    struct extent rest = {keep, size - keep, source != NULL ? source : local, keep};
    struct patch patch = {keep, size, &rest, size > keep};
    struct write_args args = {.key = f->key, .edit = apply, .ctx = &patch, .reserve = true};
    int err = await(f, client_write(f->user, &args, on_written, f));

    pinned_unref(local);
    return err;
}

static void assert_reads(struct fixture *f, size_t size)
{
    struct read_args args = {.key = f->key, .want_value = true, .length = READ_ALL};

    assert_int_equal(await(f, client_read(f->user, &args, on_read, f)), 0);
    assert_true(span_eq(value_span(f->value), span_of(f->bytes.data, size)));
}

static void assert_pinned_is_intact(struct fixture *f)
{
    struct fetch_args args = {.from = f->pinned, .length = LARGE_LEN};

    assert_int_equal(await(f, client_fetch(f->user, &args, on_fetched, f)), 0);
    assert_true(span_eq(value_span(f->value), value_span(f->bytes)));
}

static int hello(struct fixture *f, struct client *c, unsigned node, const struct layout *pin)
{
    struct message m = {.kind = MSG_HELLO, .node = MESSAGE_NODE_NONE};
    struct ask_args args = {.node = node, .m = &m, .layout = pin};
    struct buf bytes = {0};
    int err;

    if (client_layout(c)->epoch > 0)
        layout_encode(&bytes, client_layout(c));
    m.layout = buf_span(&bytes);
    err = await(f, client_ask(c, &args, on_asked, f));
    buf_fini(&bytes);
    return err;
}

/* --- the change ------------------------------------------------------------------------------- */

static int propose(struct fixture *f, struct client *c, struct layout *next)
{
    struct op *op = client_propose(c, next, on_layout, f);

    layout_free(next);
    return await(f, op);
}

static struct layout *removal(const struct fixture *f, bool of_old)
{
    struct node_change nodes[N_NODES];
    struct layout_change change = {.cluster = health_cluster(f->health), .nodes = nodes};
    struct layout *next;

    for (unsigned i = 0; i < N_NODES; i++)
        if (is_old(f, i) == of_old)
            nodes[change.n_nodes++] =
                (struct node_change){.action = NODE_REMOVE, .id = f->sim->first->nodes[i].id};
    assert_int_equal(layout_begin(f->sim->first, &change, &next, NULL), 0);
    return next;
}

static void spread(struct fixture *f)
{
    for (unsigned i = 0; i < N_NODES; i++)
        assert_int_equal(hello(f, f->admin, i, NULL), 0);
}

static void advance_to(struct fixture *f, enum layout_phase phase)
{
    while (client_layout(f->admin)->phase != phase) {
        struct layout *next;

        if (layout_advance(client_layout(f->admin), &next, NULL) == -EALREADY)
            next = removal(f, true);
        assert_int_equal(propose(f, f->admin, next), 0);
        spread(f);
    }
    sim_reset_counts(f->sim);
}

static void set_dead(struct fixture *f, bool old)
{
    for (unsigned i = 0; i < N_NODES; i++)
        f->sim->nodes[i].refuses = is_old(f, i) == old;
}

/* Ends the change, lets the user notice as a probe would, and switches the old nodes off. */
static void retire_old_nodes(struct fixture *f)
{
    advance_to(f, LAYOUT_CLEANUP);
    assert_int_equal(hello(f, f->user, 0, NULL), 0);
    sim_run(f->sim, SECOND_US);
    set_dead(f, true);
}

static unsigned n_accepts(const struct fixture *f)
{
    unsigned n = 0;

    for (unsigned i = 0; i < N_NODES; i++)
        n += f->sim->nodes[i].n_calls[MSG_ACCEPT];
    return n;
}

/* --- tests ------------------------------------------------------------------------------------ */

static void a_stale_reader_follows_at_once_and_copies_nothing(void **state)
{
    struct fixture *f = *state;
    uint64_t start_us;

    assert_int_equal(put(f, 0, 10, NULL), 0);
    advance_to(f, LAYOUT_MOVING);
    start_us = f->sim->now_us;
    assert_reads(f, 10);
    assert_int_equal(f->sim->now_us - start_us, 2 * f->sim->nodes[0].delay_us);
    sim_run(f->sim, SECOND_US);
    assert_int_equal(n_accepts(f), 0);
}

static void nodes_that_are_behind_are_asked_again_and_stay_healthy(void **state)
{
    struct fixture *f = *state;
    struct message m = {.kind = MSG_READ, .key = f->key};
    struct ask_args args = {.node = ring_replicas(f->sim->first->ring, f->key)[0], .m = &m};
    struct op *op;

    assert_int_equal(propose(f, f->admin, removal(f, true)), 0);
    f->done = false;
    op = client_ask(f->admin, &args, on_asked, f);
    sim_run(f->sim, 10000);
    assert_false(f->done);
    assert_false(health_get(f->sim->clients[0]->health, args.node).doubtful);
    spread(f);
    assert_int_equal(await(f, op), 0);
}

static void a_pinned_request_fails_in_a_newer_layout(void **state)
{
    struct fixture *f = *state;

    advance_to(f, LAYOUT_JOINING);
    assert_int_equal(hello(f, f->user, 0, f->sim->first), -ECHRNG);
    assert_int_equal(client_layout(f->user)->epoch, 1);
}

static void the_second_proposal_loses_and_adopts_the_first(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(propose(f, f->admin, removal(f, true)), 0);
    assert_int_equal(propose(f, f->user, removal(f, false)), -EBUSY);
    assert_int_equal(ring_fingerprint(client_layout(f->user)->target),
                     ring_fingerprint(client_layout(f->admin)->target));
}

static void a_write_needs_both_rings_and_an_abort_only_the_old_one(void **state)
{
    struct fixture *f = *state;
    struct layout *aborted;

    advance_to(f, LAYOUT_MOVING);
    set_dead(f, true);
    assert_int_equal(put(f, 0, 10, NULL), -EHOSTDOWN);
    set_dead(f, false);
    assert_int_equal(put(f, 0, 10, NULL), -EHOSTDOWN);
    assert_int_equal(layout_abort(client_layout(f->admin), &aborted, NULL), 0);
    assert_int_equal(propose(f, f->admin, aborted), 0);
    assert_int_equal(await(f, client_refresh_layout(f->user, on_layout, f)), 0);
    assert_true(client_layout(f->user)->aborted);
}

static void a_reservation_ends_with_its_epoch(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(put(f, 0, 10, NULL), 0);
    advance_to(f, LAYOUT_JOINING);
    assert_reads(f, 10);
    assert_int_equal(put(f, 0, 20, NULL), 0);
    assert_int_equal(f->version.epoch, 1);
    assert_int_equal(f->version.proposer, ballot_owner(f->version));
    assert_int_equal(n_accepts(f), 3);
}

static void repair_keeps_the_version_and_counters_rise_across_epochs(void **state)
{
    struct fixture *f = *state;
    struct settle_args fast_clock = {.key = f->key, .above = 1000 * SECOND_US};
    struct mend_args mend = {.key = f->key};
    struct ballot before;

    assert_int_equal(put(f, 0, LARGE_LEN, NULL), 0);
    assert_int_equal(await(f, client_settle(f->admin, &fast_clock, on_written, f)), 0);
    before = f->version;
    advance_to(f, LAYOUT_MOVING);
    assert_int_equal(await(f, client_mend(f->admin, &mend, on_mended, f)), 0);
    assert_int_equal(ballot_cmp(f->version, before), 0);
    retire_old_nodes(f);
    assert_int_equal(put(f, LARGE_LEN, LARGE_LEN, NULL), 0);
    assert_true(f->version.counter > before.counter);
    assert_reads(f, LARGE_LEN);
}

static void check_unmigrated_patch(struct fixture *f, size_t keep, size_t size)
{
    assert_int_equal(put(f, 0, keep, NULL), 0);
    sim_run(f->sim, SECOND_US);
    advance_to(f, LAYOUT_MOVING);
    assert_int_equal(put(f, keep, size, NULL), 0);
    advance_to(f, LAYOUT_CLEANUP);
    assert_int_equal(hello(f, f->user, 0, NULL), 0);
    set_dead(f, true);
    assert_reads(f, size);
}

static void a_change_of_attributes_moves_an_unmigrated_value(void **state)
{
    check_unmigrated_patch(*state, 100, 100);
}

static void an_append_moves_an_unmigrated_tree(void **state)
{
    check_unmigrated_patch(*state, LARGE_LEN - 5, LARGE_LEN);
}

static void a_replaced_value_stays_readable_throughout(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(put(f, 0, LARGE_LEN, NULL), 0);
    assert_reads(f, LARGE_LEN);
    assert_int_equal(put(f, 0, 10, NULL), 0);
    advance_to(f, LAYOUT_CLEANUP);
    assert_int_equal(hello(f, f->user, 0, NULL), 0);
    assert_pinned_is_intact(f);
    retire_old_nodes(f);
    assert_pinned_is_intact(f);
}

static void a_staged_upload_outlives_its_nodes(void **state)
{
    struct fixture *f = *state;
    struct extent all = {.length = LARGE_LEN, .source = pinned_of_value(f->bytes)};
    struct stage_args args = {.key = f->key, .patch = {0, LARGE_LEN, &all, 1}};

    assert_int_equal(await(f, client_stage(f->user, &args, on_staged, f)), 0);
    pinned_unref(all.source);
    retire_old_nodes(f);
    assert_int_equal(put(f, 0, LARGE_LEN, f->pinned), 0);
    assert_reads(f, LARGE_LEN);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_stale_reader_follows_at_once_and_copies_nothing),
        TEST(nodes_that_are_behind_are_asked_again_and_stay_healthy),
        TEST(a_pinned_request_fails_in_a_newer_layout),
        TEST(the_second_proposal_loses_and_adopts_the_first),
        TEST(a_write_needs_both_rings_and_an_abort_only_the_old_one),
        TEST(a_reservation_ends_with_its_epoch),
        TEST(repair_keeps_the_version_and_counters_rise_across_epochs),
        TEST(a_change_of_attributes_moves_an_unmigrated_value),
        TEST(an_append_moves_an_unmigrated_tree),
        TEST(a_replaced_value_stays_readable_throughout),
        TEST(a_staged_upload_outlives_its_nodes),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
