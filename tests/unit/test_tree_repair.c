/* test_tree_repair.c - node 0 heals and recovers a tree from two other replicas. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>

#include "node/repair/mending.h"
#include "node/repair/rescue.h"
#include "tests/lib/unit/hand.h"
#include "tests/lib/unit/replica_rig.h"
#include "tests/lib/unit/replica_shortcuts.h"

#define N_NODES 3u
#define SECOND_US 1000000u
#define KEY span_str("k")

/* The blocks, children first: data under two index blocks, then a spine up to a sparse 1 TiB. */
enum { N_DATA = 70, LEFT = N_DATA, RIGHT, ROOT = RIGHT + BLOCK_LEVEL_MAX - 1, N_BLOCKS };

struct fixture {
    struct hand h;
    struct rig *nodes[N_NODES];
    bool down[N_NODES];
    struct repair_opts opts;
    struct work work;
    struct pace pace;
    struct repair_part part;
    struct mending *mending;
    struct block blocks[N_BLOCKS];
    struct block_ref refs[N_BLOCKS];
    struct got got;
    bool rescued;
};

static void ignore(void *arg)
{
    (void)arg;
}

static void make_tree(struct fixture *f)
{
    struct block_series series = block_series_of(1, 2);
    unsigned first_child = 0;

    for (unsigned i = 0; i < N_BLOCKS; i++) {
        unsigned level = i < N_DATA ? 0 : f->refs[first_child].level + 1u;
        unsigned end = i == LEFT ? BLOCK_FANOUT : i == RIGHT ? N_DATA : i;
        struct span bytes = span_str("data");

        if (level > 0) {
            bytes = span_of(&f->refs[first_child], (end - first_child) * sizeof(f->refs[0]));
            first_child = end;
        }
        f->refs[i] = block_name(&series, level, bytes);
        f->blocks[i] = (struct block){.ref = f->refs[i], .bytes = bytes};
    }
}

static int setup(void **state)
{
    struct fixture *f;

    hand_setup(state, sizeof(*f), N_NODES, N_NODES, 1000);
    f = *state;
    for (unsigned i = 0; i < N_NODES; i++) {
        void *rig;

        rig_setup(&rig);
        f->nodes[i] = rig;
        assert_int_equal(replica_join(f->nodes[i]->r, 1), 0);
    }
    f->opts = (struct repair_opts){.client = f->h.client,
                                   .transport = &f->h.transport,
                                   .clock = &f->h.clock,
                                   .replica = f->nodes[0]->r};
    f->work.on_idle = ignore;
    f->part = (struct repair_part){
        .opts = &f->opts, .work = &f->work, .pace = &f->pace, .changed = ignore};
    assert_int_equal(mending_new(&(struct mending_opts){.part = &f->part}, &f->mending), 0);
    mending_begin(f->mending);
    make_tree(f);
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    f->work.stopped = true;
    mending_stop(f->mending);
    hand_run(&f->h);
    assert_int_equal(f->work.n, 0);
    mending_free(f->mending);
    for (unsigned i = 0; i < N_NODES; i++)
        rig_teardown(&(void *){f->nodes[i]});
    got_fini(&f->got);
    return hand_teardown(state);
}

/* --- helpers ---------------------------------------------------------------------------------- */

static void deliver(struct fixture *f, unsigned i)
{
    const struct call *call = f->h.calls[i];
    struct message m = hand_message(&f->h, i);
    struct buf body = {0};

    if (f->down[call->node]) {
        hand_fail(&f->h, i, -ECONNREFUSED);
        return;
    }
    m.deadline_ms = 0; /* the replicas' clocks stand still */
    buf_add_span(&body, value_span(call->body));
    for (size_t k = 0; k < call->blocks.n; k++)
        buf_add_span(&body, value_span(call->blocks.pieces[k]));
    rig_send(f->nodes[call->node], &m, buf_span(&body), &f->got);
    buf_fini(&body);
    hand_answer_bytes(&f->h, i, buf_span(&f->got.bytes));
}

static void run(struct fixture *f, unsigned seconds)
{
    for (unsigned tick = 0; tick < 20 * seconds; tick++) {
        for (unsigned i = 0; i < f->h.n_calls; i++)
            if (f->h.calls[i] != NULL)
                deliver(f, i);
        hand_run_until(&f->h, f->h.now_us + SECOND_US / 20);
    }
}

/* Stores the tree on the nodes from `first` to `last`, as version 2. */
static void write_tree(struct fixture *f, unsigned first, unsigned last)
{
    struct message m = rig_message(f->nodes[0], MSG_ACCEPT, "k");
    struct buf list = {0};

    block_list_encode(&list, f->blocks, N_BLOCKS);
    m.length = list.len;
    m.record = (struct record){.version = rig_ballot(2),
                               .flags = RECORD_TREE,
                               .size = VALUE_SIZE_LIMIT,
                               .generation = 1,
                               .root = f->refs[ROOT]};
    for (unsigned node = first; node <= last; node++) {
        rig_send(f->nodes[node], &m, buf_span(&list), &f->got);
        assert_int_equal(f->got.a.kind, ANS_ACCEPTED);
    }
    buf_fini(&list);
}

static void corrupt(struct fixture *f, unsigned node, unsigned block)
{
    struct block bad = {.ref = f->refs[block], .bytes = span_str("rotten")};
    struct store *s = f->nodes[node]->store;

    assert_int_equal(s->ops->blocks_put(s, &bad, 1, true), 0);
}

static void lose(struct fixture *f, unsigned node, unsigned block)
{
    struct store *s = f->nodes[node]->store;

    assert_int_equal(s->ops->blocks_drop(s, &f->refs[block], 1), 0);
}

static unsigned n_bad_blocks(struct fixture *f)
{
    struct store *s = f->nodes[0]->store;
    uint8_t bytes[BLOCK_LEN_MAX];
    unsigned n = 0;
    int len;

    for (unsigned i = 0; i < N_BLOCKS; i++) {
        assert_int_equal(s->ops->blocks_get(s, &f->refs[i], 1, bytes, &len), 0);
        n += len < 0 || !span_eq(span_of(bytes, (size_t)len), f->blocks[i].bytes);
    }
    return n;
}

static void read_and_report(struct fixture *f)
{
    rig_read_value(f->nodes[0], "k", &f->got);
    assert_int_equal(f->nodes[0]->n_damage_told, 1);
    mending_heal(f->mending, KEY);
}

static void on_failed(void *arg, const struct rescue *r, unsigned tries, struct rescue_plan *plan)
{
    (void)arg, (void)tries, (void)plan;
    fail_msg("the rescue failed: %s", rescue_why(r));
}

static void on_rescued(void *arg, struct rescue *r)
{
    ((struct fixture *)arg)->rescued = !rescue_gave_up(r);
}

static void recover(struct fixture *f, enum rescue_way way)
{
    struct verified verified = {0};
    struct rescue_opts opts = {.part = &f->part,
                               .layout = client_layout(f->h.client),
                               .key = KEY,
                               .plan = {way, 1, rig_ballot(2), REPAIR_LARGE, true},
                               .verified = &verified,
                               .again = on_failed,
                               .done = on_rescued,
                               .arg = f};
    struct rescue *r;

    f->nodes[0]->distrusted = f->nodes[0]->lets_it_recover = true;
    rig_restart(f->nodes[0]);
    f->opts.replica = f->nodes[0]->r;
    assert_int_equal(rescue_start(&opts, &r), 0);
    run(f, 2);
    assert_true(f->rescued);
    verified_fini(&verified);
}

/* --- tests ------------------------------------------------------------------------------------ */

static void each_bad_block_comes_from_a_replica_that_has_it_without_a_ballot(void **state)
{
    struct fixture *f = *state;

    write_tree(f, 0, 2);
    corrupt(f, 0, 1);
    corrupt(f, 1, 1);
    lose(f, 0, 2);
    lose(f, 2, 2);
    corrupt(f, 0, ROOT);
    lose(f, 0, RIGHT);
    lose(f, 0, N_DATA - 1);
    read_and_report(f);
    run(f, 1);
    assert_int_equal(n_bad_blocks(f), 0);
    assert_int_equal(replica_block_stats(f->opts.replica)->n_stored, N_BLOCKS + 5);
    assert_int_equal(replica_n_damaged(f->opts.replica), 0);
    rig_read_value(f->nodes[0], "k", &f->got);
    assert_int_equal(f->got.a.record.version.counter, 2);
}

static void a_block_that_is_out_of_reach_is_retried_and_holds_up_no_other(void **state)
{
    struct fixture *f = *state;

    write_tree(f, 0, 2);
    corrupt(f, 0, 1);
    corrupt(f, 1, 1);
    corrupt(f, 0, N_DATA - 1);
    f->down[2] = true;
    read_and_report(f);
    run(f, 1);
    assert_int_equal(n_bad_blocks(f), 1);
    assert_int_equal(rig_read_value(f->nodes[0], "k", &f->got), ANS_STATE);
    f->down[2] = false;
    run(f, 2);
    assert_int_equal(n_bad_blocks(f), 0);
    assert_int_equal(mending_get(f->mending).n_healed, 1);
}

static void a_damaged_write_that_reached_no_other_replica_is_rolled_back(void **state)
{
    struct fixture *f = *state;

    for (unsigned node = 0; node < N_NODES; node++)
        rig_accept_value(f->nodes[node], "k", 1, "old", &f->got);
    write_tree(f, 0, 0);
    corrupt(f, 0, 1);
    read_and_report(f);
    run(f, 4);
    rig_read_value(f->nodes[0], "k", &f->got);
    rig_assert_value(&f->got, "old");
    assert_int_equal(replica_n_damaged(f->opts.replica), 0);
}

static void a_repair_can_be_stopped_midway(void **state)
{
    struct fixture *f = *state;

    write_tree(f, 0, 2);
    corrupt(f, 0, 1);
    read_and_report(f);
    deliver(f, 0);
    assert_int_equal(f->work.n, 1); /* the teardown stops it */
}

static void an_empty_store_recovers_a_sparse_terabyte(void **state)
{
    struct fixture *f = *state;

    write_tree(f, 1, 2);
    recover(f, RESCUE_SETTLE);
    assert_int_equal(n_bad_blocks(f), 0);
}

static void a_store_that_lost_writes_recovers_blocks_below_a_root_that_it_has(void **state)
{
    struct fixture *f = *state;

    write_tree(f, 0, 2);
    lose(f, 0, LEFT);
    corrupt(f, 0, N_DATA - 1);
    recover(f, RESCUE_PINNED);
    assert_int_equal(n_bad_blocks(f), 0);
    assert_int_equal(replica_block_stats(f->opts.replica)->n_stored, 2);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(each_bad_block_comes_from_a_replica_that_has_it_without_a_ballot),
        TEST(a_block_that_is_out_of_reach_is_retried_and_holds_up_no_other),
        TEST(a_damaged_write_that_reached_no_other_replica_is_rolled_back),
        TEST(a_repair_can_be_stopped_midway),
        TEST(an_empty_store_recovers_a_sparse_terabyte),
        TEST(a_store_that_lost_writes_recovers_blocks_below_a_root_that_it_has),
    };

    return cmocka_run_group_tests_name("tree_repair", tests, NULL, NULL);
}
