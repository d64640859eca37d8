/* test_replica_blocks.c - trees on one replica: closure, reads, leases, collection and damage. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <string.h>

#include "common/proto/session_tag.h"
#include "node/replica/cuts.h"
#include "node/replica/tables/retained.h"
#include "node/replica/tables/walk_cost.h"
#include "tests/lib/unit/replica_rig.h"
#include "tests/lib/unit/replica_shortcuts.h"

#define LEASE_US (BLOCK_LEASE_MS * UINT64_C(1000))
#define CYCLE_STEPS 24u /* more than a cycle over a few blocks takes */
#define FAR (4u << 20)  /* where the second data block of a tree is */
#define TREE_SIZE (FAR + 3)

/* --- fixture ---------------------------------------------------------------------------------- */

/* "near", a hole, and "far". */
enum { NEAR_DATA, FAR_DATA, NEAR_INDEX, FAR_INDEX, ROOT, N_BLOCKS };
struct tree {
    struct block blocks[N_BLOCKS];
    struct block_ref root, top[3];
};

static struct block_series series;
static uint64_t counter;
static struct got got;
static struct store_ops real_ops, hooked_ops;
static struct rig *rig;
static bool is_backing_up;

typeof(cuts_hold_blocks) __real_cuts_hold_blocks, __wrap_cuts_hold_blocks;

bool __wrap_cuts_hold_blocks(const struct cuts *c)
{
    return is_backing_up || __real_cuts_hold_blocks(c);
}

static int setup(void **state)
{
    rig_setup(state);
    rig = *state;
    assert_int_equal(replica_join(rig->r, 1), 0);
    series = block_series_of(1, 2);
    real_ops = hooked_ops = *rig->store->ops;
    rig->store->ops = &hooked_ops;
    return 0;
}

static int teardown(void **state)
{
    got_fini(&got);
    return rig_teardown(state);
}

static struct block make_block(unsigned level, const void *bytes, size_t len)
{
    return (struct block){.ref = block_name(&series, level, span_of(bytes, len)),
                          .bytes = span_of(bytes, len)};
}

static void make_tree(struct tree *t)
{
    struct block *b = t->blocks;

    b[NEAR_DATA] = make_block(0, "near", 4);
    b[FAR_DATA] = make_block(0, "far", 3);
    b[NEAR_INDEX] = make_block(1, &b[NEAR_DATA].ref, sizeof(struct block_ref));
    b[FAR_INDEX] = make_block(1, &b[FAR_DATA].ref, sizeof(struct block_ref));
    t->top[0] = b[NEAR_INDEX].ref;
    t->top[1] = BLOCK_HOLE;
    t->top[2] = b[FAR_INDEX].ref;
    b[ROOT] = make_block(2, t->top, sizeof(t->top));
    t->root = b[ROOT].ref;
}

/* --- helpers ---------------------------------------------------------------------------------- */

static uint64_t next_counter(void)
{
    return counter += 1000; /* above the floor after a restart */
}

static enum answer_kind send_blocks(struct message m, const struct block *blocks, unsigned n)
{
    struct buf list = {0};

    if (n > 0)
        block_list_encode(&list, blocks, n);
    m.length = list.len;
    rig_send_in_pieces(rig, &m, buf_span(&list), 13, &got);
    buf_fini(&list);
    return got.a.kind;
}

static enum answer_kind stage(const struct block *blocks, unsigned n)
{
    return send_blocks(rig_message(rig, MSG_STAGE, "k"), blocks, n);
}

static enum answer_kind accept_root(const char *key, struct block_ref root,
                                    const struct block *blocks, unsigned n)
{
    struct message m = rig_message(rig, MSG_ACCEPT, key);

    m.record = (struct record){.version = rig_ballot(next_counter()),
                               .flags = RECORD_TREE,
                               .size = TREE_SIZE,
                               .generation = 1,
                               .root = root};
    return send_blocks(m, blocks, n);
}

static void write_tree(const char *key, struct tree *t)
{
    make_tree(t);
    assert_int_equal(accept_root(key, t->root, t->blocks, N_BLOCKS), ANS_ACCEPTED);
}

static void delete_key(const char *key)
{
    assert_int_equal(rig_accept_tombstone(rig, key, next_counter(), &got), ANS_ACCEPTED);
}

static const uint8_t *ask_about(enum message_kind kind, const struct block_ref *refs, unsigned n)
{
    struct message m = rig_message(rig, kind, "k");

    m.refs = span_of(refs, n * sizeof(*refs));
    rig_send(rig, &m, (struct span){0}, &got);
    assert_int_equal(got.a.states.len, n);
    return got.a.states.data;
}

static bool hold(struct block_ref ref)
{
    return ask_about(MSG_HOLD, &ref, 1)[0] == BLOCK_PRESENT;
}

static bool is_stored(struct block_ref ref)
{
    bool has;

    assert_int_equal(real_ops.blocks_has(rig->store, &ref, 1, &has), 0);
    return has;
}

static unsigned n_stored(const struct tree *t)
{
    unsigned n = 0;

    for (unsigned i = 0; i < N_BLOCKS; i++)
        n += is_stored(t->blocks[i].ref);
    return n;
}

static void corrupt(struct block_ref ref)
{
    struct block bad = {.ref = ref, .bytes = span_str("rotten")};

    assert_int_equal(real_ops.blocks_put(rig->store, &bad, 1, true), 0);
}

static void step(unsigned n)
{
    while (n-- > 0)
        (void)replica_collect(rig->r, &(struct bg_step){0});
}

static void collect_after(uint64_t us)
{
    rig->now_us += us;
    step(CYCLE_STEPS);
}

/* Stages a tree and lets its lease run out. */
static void make_garbage(struct tree *t)
{
    make_tree(t);
    assert_int_equal(stage(t->blocks, N_BLOCKS), ANS_ACCEPTED);
    rig->now_us += LEASE_US;
}

static void assert_response_has(const struct block *blocks, unsigned n)
{
    struct buf list = {0};

    block_list_encode(&list, blocks, n);
    assert_true(span_eq(got.value, buf_span(&list)));
    buf_fini(&list);
}

/* --- requests --------------------------------------------------------------------------------- */

static void nothing_is_stored_before_its_children(void **state)
{
    struct tree t;
    struct block *b = t.blocks;

    (void)state;
    make_tree(&t);
    assert_int_equal(accept_root("k", t.root, NULL, 0), ANS_NEED_VALUE);
    assert_int_equal(accept_root("k", t.root, b + 1, N_BLOCKS - 1), ANS_NEED_VALUE);
    assert_int_equal(stage((struct block[]){b[FAR_INDEX], b[FAR_DATA]}, 2), ANS_NEED_VALUE);
    b[ROOT].origin = t.root; /* an origin that is not here proves nothing */
    assert_int_equal(stage(&b[ROOT], 1), ANS_NEED_VALUE);
    assert_int_equal(n_stored(&t), 0);

    assert_int_equal(stage(b, 1), ANS_ACCEPTED);
    assert_int_equal(accept_root("k", t.root, b + 1, N_BLOCKS - 1), ANS_ACCEPTED);
    assert_int_equal(n_stored(&t), N_BLOCKS);
}

static void a_block_damaged_in_transit_is_refused(void **state)
{
    struct block b = make_block(0, "good", 4);

    (void)state;
    b.bytes = span_str("evil");
    stage(&b, 1);
    assert_int_equal(got.status, 400);
    assert_false(is_stored(b.ref));
}

static void a_refused_accept_leaves_its_blocks_for_the_next(void **state)
{
    struct tree t;

    make_tree(&t);
    assert_int_equal(rig_prepare(*state, "k", counter + 1500, &got), ANS_PROMISE);
    assert_int_equal(accept_root("k", t.root, t.blocks, N_BLOCKS), ANS_REFUSE);
    assert_int_equal(accept_root("k", t.root, NULL, 0), ANS_ACCEPTED);
}

static void a_failed_upload_keeps_its_blocks_until_its_lease_ends(void **state)
{
    struct tree t, garbage;

    (void)state;
    make_garbage(&garbage);
    make_tree(&t);
    assert_int_equal(stage(t.blocks, N_BLOCKS), ANS_ACCEPTED);
    collect_after(LEASE_US - 1);
    assert_int_equal(n_stored(&garbage), 0);
    assert_int_equal(n_stored(&t), N_BLOCKS);
    collect_after(LEASE_US);
    assert_int_equal(n_stored(&t), 0);
}

static void read_and_prepare_bring_the_blocks_of_one_chunk(void **state)
{
    struct tree t;
    const struct block *b = t.blocks;

    write_tree("k", &t);
    rig_read_range(*state, "k", FAR + 1, 1, &got);
    assert_int_equal(got.a.value_offset, FAR);
    assert_response_has((struct block[]){b[ROOT], b[FAR_INDEX], b[FAR_DATA]}, 3);
    rig_read_range(rig, "k", FAR / 2, UINT64_MAX, &got);
    assert_response_has(&b[ROOT], 1);
    assert_int_equal(rig_prepare(rig, "k", next_counter(), &got), ANS_PROMISE);
    assert_response_has((struct block[]){b[ROOT], b[NEAR_INDEX], b[NEAR_DATA]}, 3);
}

static void a_prepare_that_is_left_to_a_worker_does_not_refuse_itself(void **state)
{
    struct message m = rig_message(*state, MSG_PREPARE, "k");
    struct replica_request *rq;
    struct buf bytes = {0};
    struct reply reply;
    struct tree t;
    size_t head_len;

    write_tree("k", &t);
    m.flags = MSG_WANT_VALUE;
    m.ballot = rig_ballot(next_counter());
    message_encode(&bytes, &m);
    assert_int_equal(replica_begin(rig->r, bytes.len, &rq), 0);
    assert_int_equal(replica_feed(rq, buf_span(&bytes)), 0);
    assert_false(replica_ask(rq, &reply));
    assert_int_equal(replica_memory_needed(rq), CHUNK_SIZE);
    replica_end(rq, &reply);
    buf_clear(&bytes);
    rig_read_reply(&reply, &bytes);
    assert_int_equal(answer_decode(buf_span(&bytes), m.key, &got.a, &head_len), 0);
    assert_int_equal(got.a.kind, ANS_PROMISE);
    reply_fini(&reply);
    buf_fini(&bytes);
}

static void the_local_copy_reads_as_bytes_with_zeros_for_holes(void **state)
{
    static uint8_t expected[TREE_SIZE];
    struct record_copy rec;
    struct buf bytes = {0};
    struct reply reply;
    struct tree t;

    (void)state;
    write_tree("k", &t);
    memcpy(expected, t.blocks[NEAR_DATA].bytes.data, 4);
    memcpy(expected + FAR, t.blocks[FAR_DATA].bytes.data, 3);
    assert_int_equal(replica_peek(rig->r, span_str("k"), &rec, &reply), 0);
    rig_read_reply(&reply, &bytes);
    assert_true(span_eq(buf_span(&bytes), span_of(expected, sizeof(expected))));
    reply_fini(&reply);
    record_copy_fini(&rec);
    buf_fini(&bytes);
}

/* --- leases ----------------------------------------------------------------------------------- */

static void a_replaced_tree_stays_while_held_and_then_only_what_is_shared(void **state)
{
    struct block patched;
    struct tree t, garbage;

    (void)state;
    write_tree("k", &t);
    make_garbage(&garbage);
    patched = make_block(2, t.top, sizeof(t.top[0]));
    patched.origin = t.root;
    assert_int_equal(accept_root("k", patched.ref, &patched, 1), ANS_ACCEPTED);
    collect_after(LEASE_US - 1);
    assert_int_equal(n_stored(&garbage), 0);
    assert_true(hold(t.root));
    collect_after(LEASE_US - 1);
    assert_int_equal(n_stored(&t), N_BLOCKS);
    collect_after(LEASE_US);
    assert_int_equal(n_stored(&t), 2);
    assert_true(is_stored(t.blocks[NEAR_DATA].ref));
    assert_false(hold(t.root));
}

static void a_restart_leaves_time_to_renew_leases(void **state)
{
    struct tree t;

    make_garbage(&t);
    rig_restart(*state);
    collect_after(LEASE_US - 1);
    assert_int_equal(n_stored(&t), N_BLOCKS);
    collect_after(1);
    assert_int_equal(n_stored(&t), 0);
}

static uint64_t a_day_ahead_us(struct clock *c)
{
    return c->mono_us(c) + UINT64_C(86400000000);
}

static void a_jump_of_the_wall_clock_shortens_no_lease(void **state)
{
    struct tree t;

    (void)state;
    collect_after(LEASE_US);
    write_tree("k", &t);
    delete_key("k");
    rig->clock.wall_us = a_day_ahead_us;
    collect_after(LEASE_US - 1);
    assert_int_equal(n_stored(&t), N_BLOCKS);
    collect_after(LEASE_US);
    assert_int_equal(n_stored(&t), 0);
}

static void no_cycle_runs_without_garbage(void **state)
{
    struct tree t;

    (void)state;
    collect_after(LEASE_US);
    write_tree("k", &t);
    assert_true(hold(t.root));
    collect_after(10 * LEASE_US);
    assert_int_equal(replica_block_stats(rig->r)->n_cycles, 1);
}

static int put_if_room(struct store *s, const struct block *blocks, unsigned n, bool sync)
{
    struct block_ref refs[2 * N_BLOCKS];

    if (real_ops.blocks_list(s, BLOCK_HOLE, refs, 2 * N_BLOCKS) == 2 * N_BLOCKS)
        return -ENOSPC;
    return real_ops.blocks_put(s, blocks, n, sync);
}

static void a_full_disk_gives_up_deleted_values_at_once_but_not_staged_ones(void **state)
{
    struct tree deleted, staged, next;

    (void)state;
    hooked_ops.blocks_put = put_if_room;
    write_tree("k", &deleted);
    make_tree(&staged);
    make_tree(&next);
    assert_int_equal(stage(staged.blocks, N_BLOCKS), ANS_ACCEPTED);
    stage(next.blocks, N_BLOCKS);
    assert_int_equal(got.status, 507);
    delete_key("k");
    assert_true(hold(deleted.root) && hold(staged.root));
    assert_int_equal(stage(next.blocks, N_BLOCKS), ANS_ACCEPTED);
    assert_int_equal(n_stored(&staged), N_BLOCKS);
}

static void a_full_disk_gives_up_the_pieces_of_a_deleted_value(void **state)
{
    struct tree piece, pending, next;
    struct block root;

    (void)state;
    make_tree(&piece);
    series = block_series_of(3, 4);
    make_tree(&pending);
    series = block_series_of(5, 6);
    root = make_block(2, piece.top, sizeof(piece.top));
    assert_int_equal(stage(piece.blocks, N_BLOCKS), ANS_ACCEPTED);
    assert_int_equal(stage(pending.blocks, N_BLOCKS), ANS_ACCEPTED);
    assert_int_equal(accept_root("k", root.ref, &root, 1), ANS_ACCEPTED);
    delete_key("k");
    hooked_ops.blocks_put = put_if_room;
    make_tree(&next);
    assert_int_equal(stage(next.blocks, N_BLOCKS), ANS_ACCEPTED);
    assert_int_equal(n_stored(&piece), 0);
    assert_int_equal(n_stored(&pending), N_BLOCKS);
}

static uint64_t large_room;

static int large(struct store *s, struct store_stats *out)
{
    (void)s;
    *out = (struct store_stats){large_room, 1ull << 40, 1, large_room, 16ull << 30, 0, 0};
    return 0;
}

static void delete_in_large_store(struct tree *t)
{
    large_room = 1ull << 39;
    write_tree("k", t);
    delete_key("k");
    for (unsigned i = 0; i < 3; i++)
        collect_after(2 * LEASE_US);
    assert_int_equal(n_stored(t), N_BLOCKS);
}

/* Stages and abandons 256 MiB, as far as the replica's counters can tell. */
static void make_much_garbage(void)
{
    static const uint8_t bytes[BLOCK_LEN_MAX] = {1};
    struct block b = make_block(0, bytes, sizeof(bytes));
    struct message m = rig_message(rig, MSG_STAGE, "k");
    struct buf list = {0};

    block_list_encode(&list, &b, 1);
    m.length = list.len;
    for (unsigned i = 0; i < (256u << 20) / BLOCK_LEN_MAX; i++)
        rig_send_in_pieces(rig, &m, buf_span(&list), list.len, &got);
    buf_fini(&list);
}

static void a_large_store_is_walked_daily_or_for_space_or_for_much_garbage(void **state)
{
    struct tree t;

    (void)state;
    hooked_ops.stats = large;
    collect_after(LEASE_US);
    delete_in_large_store(&t);
    collect_after(WALK_REST_MAX_US);
    assert_int_equal(n_stored(&t), 0);

    delete_in_large_store(&t);
    large_room = 300u << 20;
    collect_after(0);
    assert_int_equal(n_stored(&t), 0);

    delete_in_large_store(&t);
    make_much_garbage();
    collect_after(0);
    collect_after(2 * LEASE_US);
    assert_int_equal(n_stored(&t), 0);
    delete_in_large_store(&t);
}

static int nearly_full(struct store *s, struct store_stats *out)
{
    (void)s;
    *out = (struct store_stats){.disk_free = 1 << 20, .disk_total = 1 << 30};
    return 0;
}

static void low_space_gives_up_only_deleted_values_that_nobody_holds(void **state)
{
    struct tree held, unheld;

    hooked_ops.stats = nearly_full;
    ((struct rig *)*state)->now_us += LEASE_US;
    write_tree("k", &held);
    assert_true(hold(held.root));
    write_tree("k", &unheld);
    delete_key("k");
    collect_after(0);
    assert_int_equal(n_stored(&held), N_BLOCKS);
    assert_int_equal(n_stored(&unheld), 0);
}

static bool reads_pinned(uint64_t version, struct span expected)
{
    struct message m = rig_message(rig, MSG_READ, "k");

    m.flags = MSG_WANT_VALUE;
    m.pin = rig_ballot(version);
    rig_send(rig, &m, (struct span){0}, &got);
    return ballot_cmp(got.a.record.version, m.pin) == 0 && span_eq(got.value, expected);
}

static void a_replaced_flat_value_stays_while_it_is_read(void **state)
{
    struct span value = rig_pattern(INLINE_VALUE_MAX + 1);

    rig_accept_in_pieces(*state, "k", 1, value, value.len, &got);
    rig_accept_tombstone(rig, "k", 2, &got);
    collect_after(LEASE_US - 1);
    assert_true(reads_pinned(1, value));
    for (unsigned i = 0; i <= RETAINED_MAX; i++, rig->now_us++)
        rig_accept_in_pieces(rig, "k", 3 + i, value, value.len, &got);
    assert_false(reads_pinned(3, value)); /* evicted */
    collect_after(LEASE_US / 2);
    assert_true(reads_pinned(1, value));
    collect_after(LEASE_US);
    assert_false(reads_pinned(1, value));
    rig_span_free(value);
}

/* --- mounts that sleep ------------------------------------------------------------------------ */

#define MOUNT UINT64_C(0x100)
#define PROBE_US UINT64_C(2000000)
#define HOUR_US UINT64_C(3600000000)

static uint64_t mount_us; /* its monotonic clock, which stands still while it is suspended */

static void stay_awake(uint64_t us)
{
    for (uint64_t i = 0; i < us / PROBE_US; i++) {
        mount_us += PROBE_US;
        collect_after(PROBE_US);
        rig_hello(rig, MESSAGE_NODE_NONE, session_tag(MOUNT, mount_us), &got);
    }
}

/* The mount stages one tree and reads another, which is deleted once it is asleep. */
static void fall_asleep(struct tree *staged, struct tree *read)
{
    write_tree("k", read);
    stay_awake(2 * LEASE_US);
    rig_read_value(rig, "k", &got);
    stay_awake(2 * LEASE_US / LEASE_TICKS - PROBE_US); /* just before its first renewal */
    make_tree(staged);
    assert_int_equal(stage(staged->blocks, N_BLOCKS), ANS_ACCEPTED);
    collect_after(LEASE_US / 2);
    delete_key("k");
    collect_after(12 * HOUR_US);
    assert_int_equal(n_stored(staged) + n_stored(read), 2 * N_BLOCKS);
}

static void a_mount_that_wakes_keeps_what_it_renews_and_frees_the_rest(void **state)
{
    struct tree staged, read;

    (void)state;
    fall_asleep(&staged, &read);
    for (unsigned i = 0; i < 2 * LEASE_TICKS; i++) { /* too briefly to renew anything */
        stay_awake(PROBE_US);
        collect_after(HOUR_US);
    }
    stay_awake(LEASE_US / LEASE_TICKS);
    for (unsigned i = 0; i < 2 * LEASE_TICKS; i++) {
        assert_true(hold(staged.root));
        stay_awake(LEASE_US / LEASE_TICKS);
    }
    assert_int_equal(n_stored(&read), 0);
    stay_awake(LEASE_US);
    assert_int_equal(n_stored(&staged), 0);
}

static void a_sleeping_mount_keeps_nothing_from_long_before_or_after(void **state)
{
    struct tree early, late, staged, read;

    (void)state;
    stay_awake(PROBE_US);
    write_tree("early", &early);
    fall_asleep(&staged, &read);
    write_tree("late", &late);
    delete_key("early");
    delete_key("late");
    collect_after(LEASE_US);
    assert_int_equal(n_stored(&early) + n_stored(&late), 0);
    assert_int_equal(n_stored(&staged) + n_stored(&read), 2 * N_BLOCKS);
}

static void a_sleep_ends_with_its_limit_or_low_space(void **state)
{
    struct tree staged, read;

    (void)state;
    fall_asleep(&staged, &read);
    collect_after(SLEEP_MAX_S * UINT64_C(1000000));
    assert_int_equal(n_stored(&staged) + n_stored(&read), 0);
    fall_asleep(&staged, &read);
    hooked_ops.stats = nearly_full;
    collect_after(LEASE_US);
    assert_int_equal(n_stored(&staged) + n_stored(&read), 0);
}

static void a_mount_that_has_said_farewell_is_not_asleep(void **state)
{
    struct tree t;

    (void)state;
    stay_awake(PROBE_US);
    write_tree("k", &t);
    delete_key("k");
    rig_hello(rig, MESSAGE_NODE_NONE, MOUNT | SESSION_ENDED, &got);
    stay_awake(PROBE_US); /* a probe that it overtook */
    collect_after(LEASE_US - PROBE_US);
    assert_int_equal(n_stored(&t), 0);
}

static void a_flat_value_outlasts_the_sleep_of_its_reader(void **state)
{
    struct span value = rig_pattern(INLINE_VALUE_MAX + 1);

    rig_accept_in_pieces(*state, "k", 1, value, value.len, &got);
    stay_awake(PROBE_US);
    rig_read_value(rig, "k", &got);
    rig_accept_tombstone(rig, "k", 2, &got);
    collect_after(HOUR_US);
    assert_true(reads_pinned(1, value));
    rig_span_free(value);
}

/* --- collection against requests and crashes -------------------------------------------------- */

static bool revive_by_hold(const struct tree *t)
{
    return hold(t->top[0]);
}

static bool revive_by_accept(const struct tree *t)
{
    return accept_root("k", t->root, NULL, 0) == ANS_ACCEPTED;
}

static bool revive_by_new_parent(const struct tree *t)
{
    struct block parent = make_block(2, t->top, sizeof(t->top));

    parent.origin = t->root;
    return stage(&parent, 1) == ANS_ACCEPTED;
}

/* Runs a whole cycle between the closure check and the write. */
static int slow_blocks_put(struct store *s, const struct block *blocks, unsigned n, bool sync)
{
    step(CYCLE_STEPS);
    return real_ops.blocks_put(s, blocks, n, sync);
}

static int slow_put(struct store *s, struct span key, struct span record, struct span value,
                    struct store_file *file, bool keep)
{
    step(CYCLE_STEPS);
    return real_ops.put(s, key, record, value, file, keep);
}

static void garbage_named_at_any_step_of_a_cycle_stays_whole_or_is_refused(void **state)
{
    bool (*const ways[])(const struct tree *) = {revive_by_hold, revive_by_accept,
                                                 revive_by_new_parent};

    (void)state;
    hooked_ops.blocks_put = slow_blocks_put;
    hooked_ops.put = slow_put;
    for (size_t way = 0; way < sizeof(ways) / sizeof(ways[0]); way++) {
        unsigned n_revived = 0;

        for (unsigned n = 0; n < CYCLE_STEPS; n++) {
            struct tree t;
            bool revived;

            make_garbage(&t);
            step(n);
            revived = ways[way](&t);
            step(CYCLE_STEPS);
            if (!revived)
                collect_after(LEASE_US);
            assert_int_equal(is_stored(t.blocks[NEAR_INDEX].ref), revived);
            assert_int_equal(is_stored(t.blocks[NEAR_DATA].ref), revived);
            n_revived += revived;
        }
        assert_in_range(n_revived, 2, CYCLE_STEPS - 1);
    }
}

static void a_rename_behind_the_marking_keeps_its_blocks(void **state)
{
    struct buf key = {0};

    (void)state;
    for (unsigned i = 0; i < 1500; i++) { /* marking takes two steps */
        buf_clear(&key);
        buf_addf(&key, "m%u%c", i, '\0');
        delete_key((const char *)key.data);
    }
    for (unsigned n = 0; n < CYCLE_STEPS; n++) {
        struct tree t, garbage;

        write_tree("z", &t);
        make_garbage(&garbage);
        step(n);
        assert_int_equal(accept_root("a", t.root, NULL, 0), ANS_ACCEPTED);
        delete_key("z");
        collect_after(LEASE_US);
        step(CYCLE_STEPS);
        assert_int_equal(n_stored(&t), N_BLOCKS);
        assert_int_equal(n_stored(&garbage), 0);
    }
    buf_fini(&key);
}

static unsigned drops_left;

static int drop_until_crash(struct store *s, const struct block_ref *refs, unsigned n)
{
    unsigned n_done = n < drops_left ? n : drops_left;

    drops_left -= n_done;
    assert_int_equal(real_ops.blocks_drop(s, refs, n_done), 0);
    return n_done < n ? -EIO : 0;
}

static void a_crash_after_any_drop_leaves_every_parent_its_children(void **state)
{
    hooked_ops.blocks_drop = drop_until_crash;
    for (unsigned n = 0; n < N_BLOCKS; n++) {
        struct tree t;

        make_garbage(&t);
        drops_left = n;
        step(CYCLE_STEPS);
        rig_restart(*state);
        assert_int_equal(n_stored(&t), N_BLOCKS - n);
        assert_int_equal(is_stored(t.root), n == 0);
        assert_true(!is_stored(t.top[0]) || is_stored(t.blocks[NEAR_DATA].ref));
        assert_true(!is_stored(t.top[2]) || is_stored(t.blocks[FAR_DATA].ref));
        drops_left = N_BLOCKS;
        collect_after(LEASE_US);
        assert_int_equal(n_stored(&t), 0);
    }
}

/* --- damage ----------------------------------------------------------------------------------- */

static void nothing_is_collected_below_what_cannot_be_read(void **state)
{
    enum { BAD_INDEX, LOST_INDEX, BAD_RECORD };

    for (unsigned fault = BAD_INDEX; fault <= BAD_RECORD; fault++) {
        struct tree t, garbage;

        write_tree("k", &t);
        make_garbage(&garbage);
        if (fault == BAD_INDEX)
            corrupt(t.top[0]);
        else if (fault == LOST_INDEX)
            assert_int_equal(real_ops.blocks_drop(rig->store, t.top, 1), 0);
        else
            rig_damage(*state, "k");
        collect_after(LEASE_US);
        collect_after(LEASE_US);
        assert_true(is_stored(t.blocks[NEAR_DATA].ref));
        assert_true(replica_tree_is_damaged(rig->r, span_str("k")));

        assert_int_equal(accept_root("k", t.root, &t.blocks[NEAR_INDEX], 1), ANS_ACCEPTED);
        collect_after(LEASE_US);
        assert_int_equal(n_stored(&t), N_BLOCKS);
        assert_int_equal(n_stored(&garbage), 0);
        replica_tree_repaired(rig->r, span_str("k"));
    }
}

static void a_bad_block_is_reported_and_the_others_are_served(void **state)
{
    const uint8_t states[] = {BLOCK_DAMAGED, BLOCK_ABSENT, BLOCK_PRESENT};
    struct block_ref refs[3];
    struct tree t;

    write_tree("k", &t);
    refs[0] = t.blocks[NEAR_DATA].ref;
    refs[1] = make_block(0, "x", 1).ref;
    refs[2] = t.blocks[FAR_DATA].ref;
    corrupt(refs[0]);
    assert_memory_equal(ask_about(MSG_FETCH, refs, 3), states, 3);
    assert_response_has(&t.blocks[FAR_DATA], 1);
    assert_int_equal(rig->n_damage_told, 1);
    assert_int_equal(rig_read_value(*state, "k", &got), ANS_STATE);
    assert_false(got.a.has_value);
    rig_read_range(rig, "k", FAR, 1, &got);
    assert_true(got.a.has_value);
}

static void a_collection_that_backups_hold_up_counts_as_unfinished(void **state)
{
    struct bg_step last = {0};
    struct tree t;

    (void)state;
    is_backing_up = true;
    make_garbage(&t);
    for (unsigned i = 0; i < CYCLE_STEPS; i++) {
        assert_int_equal(replica_collect(rig->r, &last), BG_WORKING);
        assert_false(last.has_finished);
    }
    is_backing_up = false;
    for (unsigned i = 0; !last.has_finished; i++) {
        assert_true(i < CYCLE_STEPS);
        (void)replica_collect(rig->r, &last);
    }
    assert_int_equal(n_stored(&t), 0);
}

static void the_scrub_resumes_within_a_tree_and_skips_its_holes(void **state)
{
    struct scrub_result res = {0};
    struct scrub_pass pass = {0};
    unsigned n_steps = 0;
    struct tree t;

    (void)state;
    write_tree("k", &t);
    corrupt(t.blocks[FAR_DATA].ref);
    for (; !res.done && n_steps < 10; n_steps++) {
        assert_int_equal(rig->n_damage_told, 0);
        assert_int_equal(replica_scrub(rig->r, &pass, 1, 0, NULL, NULL, NULL, &res), 0);
    }
    assert_int_equal(n_steps, 4); /* five chunks, of which two are one hole */
    assert_int_equal(res.n_damaged, 1);
    assert_int_equal(rig->n_damage_told, 1);
    scrub_pass_fini(&pass);
}

/* --- pulls ------------------------------------------------------------------------------------ */

/* Has the replica pull `wanted`, and the source respond with n blocks. Returns the HTTP status. */
static unsigned pull(const struct scope *scope, uint32_t source, struct block_ref wanted,
                     const struct block *response, unsigned n)
{
    struct message m = rig_message(rig, MSG_STAGE, "a/k"), fetch;
    struct buf head = {0}, list = {0};
    struct replica_request *rq;
    struct reply reply;
    struct value bytes;
    unsigned status;

    m.flags = MSG_FROM;
    m.length = 0;
    m.node = source;
    m.source_key = span_str("b/k");
    m.refs = span_of(&wanted, sizeof(wanted));
    message_encode(&head, &m);
    block_list_encode(&list, response, n);
    assert_int_equal(value_copy(buf_span(&list), &bytes), 0);
    assert_int_equal(replica_begin(rig->r, head.len, &rq), 0);
    replica_restrict(rq, scope);
    (void)replica_feed(rq, buf_span(&head));
    if (replica_to_pull(rq, &fetch)) {
        assert_int_equal(replica_memory_needed(rq), BLOCK_LEN_MAX);
        assert_true(fetch.node == source && span_eq(fetch.key, m.source_key));
        replica_pulled(rq, 0, bytes);
    }
    replica_end(rq, &reply);
    status = reply.status;
    reply_fini(&reply);
    value_fini(&bytes);
    buf_fini(&head);
    buf_fini(&list);
    return status;
}

static void a_pull_stores_only_the_named_blocks_from_a_permitted_source(void **state)
{
    struct block wanted = make_block(0, "wanted", 6), other = make_block(0, "other", 5);
    struct block damaged = {.ref = wanted.ref, .bytes = other.bytes};
    struct scope only_a = {.role = ROLE_READ_WRITE, .prefix = "a/", .prefix_len = 2};

    (void)state;
    assert_int_equal(pull(NULL, 0, wanted.ref, &wanted, 1), 424); /* itself */
    assert_int_equal(pull(NULL, 3, wanted.ref, &wanted, 1), 424); /* no member */
    assert_int_equal(pull(NULL, 1, wanted.ref, &wanted, 0), 424);
    assert_int_equal(pull(NULL, 1, wanted.ref, &other, 1), 424);
    assert_int_equal(pull(NULL, 1, wanted.ref, &damaged, 1), 400);
    assert_int_equal(pull(&only_a, 1, wanted.ref, &wanted, 1), 403);
    assert_int_equal(replica_block_stats(rig->r)->n_stored, 0);
    assert_int_equal(pull(NULL, 1, wanted.ref, &wanted, 1), 200);
    assert_int_equal(replica_block_stats(rig->r)->n_stored, 1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_pull_stores_only_the_named_blocks_from_a_permitted_source),
        TEST(a_collection_that_backups_hold_up_counts_as_unfinished),
        TEST(nothing_is_stored_before_its_children),
        TEST(a_block_damaged_in_transit_is_refused),
        TEST(a_refused_accept_leaves_its_blocks_for_the_next),
        TEST(a_failed_upload_keeps_its_blocks_until_its_lease_ends),
        TEST(read_and_prepare_bring_the_blocks_of_one_chunk),
        TEST(a_prepare_that_is_left_to_a_worker_does_not_refuse_itself),
        TEST(the_local_copy_reads_as_bytes_with_zeros_for_holes),
        TEST(a_replaced_tree_stays_while_held_and_then_only_what_is_shared),
        TEST(a_restart_leaves_time_to_renew_leases),
        TEST(a_jump_of_the_wall_clock_shortens_no_lease),
        TEST(no_cycle_runs_without_garbage),
        TEST(a_full_disk_gives_up_deleted_values_at_once_but_not_staged_ones),
        TEST(a_full_disk_gives_up_the_pieces_of_a_deleted_value),
        TEST(a_large_store_is_walked_daily_or_for_space_or_for_much_garbage),
        TEST(low_space_gives_up_only_deleted_values_that_nobody_holds),
        TEST(a_replaced_flat_value_stays_while_it_is_read),
        TEST(a_mount_that_wakes_keeps_what_it_renews_and_frees_the_rest),
        TEST(a_sleeping_mount_keeps_nothing_from_long_before_or_after),
        TEST(a_sleep_ends_with_its_limit_or_low_space),
        TEST(a_mount_that_has_said_farewell_is_not_asleep),
        TEST(a_flat_value_outlasts_the_sleep_of_its_reader),
        TEST(garbage_named_at_any_step_of_a_cycle_stays_whole_or_is_refused),
        TEST(a_rename_behind_the_marking_keeps_its_blocks),
        TEST(a_crash_after_any_drop_leaves_every_parent_its_children),
        TEST(nothing_is_collected_below_what_cannot_be_read),
        TEST(a_bad_block_is_reported_and_the_others_are_served),
        TEST(the_scrub_resumes_within_a_tree_and_skips_its_holes),
    };

    return cmocka_run_group_tests_name("replica_blocks", tests, NULL, NULL);
}
