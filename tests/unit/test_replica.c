/*
 * test_replica.c - the answers of one replica over the store in memory: each rule of
 * docs/internals/registers.md, "What a replica answers".
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/list.h"
#include "common/proto/release.h"
#include "node/replica/durable/promises.h"
#include "node/replica/era.h"
#include "tests/lib/unit/replica_rig.h"

/* --- promises ------------------------------------------------------------------------ */

static void a_key_never_written_is_promised_with_version_none(void **state)
{
    struct rig *f = *state;
    struct got g = {0};

    assert_int_equal(rig_prepare(f, "k", 10, &g), ANS_PROMISE);
    assert_true(ballot_is_none(g.a.record.version));
    assert_false(g.a.has_value);
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    assert_true(ballot_is_none(g.a.record.version));
    assert_false(g.a.has_value);
    got_fini(&g);
}

static void a_lower_or_equal_ballot_is_refused_naming_the_highest(void **state)
{
    struct rig *f = *state;
    struct got g = {0};

    assert_int_equal(rig_prepare(f, "k", 10, &g), ANS_PROMISE);
    assert_int_equal(rig_prepare(f, "k", 10, &g), ANS_REFUSE);
    assert_int_equal(ballot_cmp(g.a.ballot, rig_ballot(10)), 0);
    assert_int_equal(rig_prepare(f, "k", 9, &g), ANS_REFUSE);
    assert_int_equal(ballot_cmp(g.a.ballot, rig_ballot(10)), 0);
    assert_int_equal(rig_accept_value(f, "k", 9, "old", &g), ANS_REFUSE);
    assert_int_equal(ballot_cmp(g.a.ballot, rig_ballot(10)), 0);
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    assert_true(ballot_is_none(g.a.record.version));
    got_fini(&g);
}

static void what_was_accepted_is_promised_and_read_with_its_value(void **state)
{
    struct rig *f = *state;
    struct got g = {0};

    assert_int_equal(rig_accept_value(f, "k", 10, "hello", &g), ANS_ACCEPTED);
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    assert_int_equal(ballot_cmp(g.a.record.version, rig_ballot(10)), 0);
    assert_int_equal(g.a.record.mode, 0100644);
    rig_assert_value(&g, "hello");
    assert_int_equal(rig_prepare(f, "k", 11, &g), ANS_PROMISE);
    assert_int_equal(ballot_cmp(g.a.record.version, rig_ballot(10)), 0);
    rig_assert_value(&g, "hello");
    got_fini(&g);
}

static void an_accept_raises_the_promise(void **state)
{
    struct rig *f = *state;
    struct got g = {0};

    assert_int_equal(rig_accept_value(f, "k", 10, "x", &g), ANS_ACCEPTED);
    assert_int_equal(rig_prepare(f, "k", 10, &g), ANS_REFUSE);
    assert_int_equal(rig_accept_value(f, "k", 9, "stale", &g), ANS_REFUSE);
    assert_int_equal(ballot_cmp(g.a.ballot, rig_ballot(10)), 0);
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    rig_assert_value(&g, "x");
    got_fini(&g);
}

static void a_read_with_promise_prepares_its_ballot(void **state)
{
    struct rig *f = *state;
    struct message m = rig_message(f, MSG_READ, "k");
    struct got g = {0};

    m.flags = MSG_PROMISE;
    m.ballot = rig_ballot(20);
    rig_send(f, &m, (struct span){0}, &g);
    assert_int_equal(rig_prepare(f, "k", 19, &g), ANS_REFUSE);
    assert_int_equal(rig_prepare(f, "k", 21, &g), ANS_PROMISE);
    got_fini(&g);
}

static void the_promised_ballot_itself_is_accepted(void **state)
{
    struct rig *f = *state;
    struct got g = {0};

    assert_int_equal(rig_prepare(f, "k", 10, &g), ANS_PROMISE);
    assert_int_equal(rig_accept_value(f, "k", 10, "x", &g), ANS_ACCEPTED);
    got_fini(&g);
}

static void an_accept_that_comes_twice_is_accepted_twice_and_stored_once(void **state)
{
    struct rig *f = *state;
    struct got g = {0};

    assert_int_equal(rig_accept_value(f, "k", 10, "x", &g), ANS_ACCEPTED);
    /* Even if a higher ballot was promised since. */
    assert_int_equal(rig_prepare(f, "k", 20, &g), ANS_PROMISE);
    assert_int_equal(rig_accept_value(f, "k", 10, "y", &g), ANS_ACCEPTED);
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    rig_assert_value(&g, "x");
    got_fini(&g);
}

static void after_a_restart_all_below_the_floor_is_refused(void **state)
{
    struct rig *f = *state;
    struct got g = {0};
    struct ballot top;

    assert_int_equal(rig_prepare(f, "k", 1000, &g), ANS_PROMISE);
    rig_restart(f);
    assert_int_equal(rig_accept_value(f, "k", 999, "x", &g), ANS_REFUSE);
    assert_int_equal(rig_prepare(f, "other", 1000, &g), ANS_REFUSE);
    top = g.a.ballot;
    assert_true(top.counter >= 1000);
    assert_true(top.counter <= 1100); /* floor_ahead_us */
    assert_true(top.proposer == BALLOT_PROPOSER_MAX);
    assert_int_equal(rig_prepare(f, "k", top.counter + 1, &g), ANS_PROMISE);
    got_fini(&g);
}

/* The promise may be right, and the clocks behind. */
static void no_era_begins_while_the_time_is_provisional(void **state)
{
    struct rig *f = *state;
    struct got g = {0};
    struct time_reading time = {
        .basis = TIME_MAJORITY, .now_us = 1000, .latest_us = 1000, .is_provisional = true};

    assert_int_equal(rig_prepare(f, "k", 2 * BALLOT_LEAD_MAX_US, &g), ANS_PROMISE);
    got_fini(&g);
    era_follow_time(f->r, time);
    assert_int_equal(era_current(f->r), 0);
    time.is_provisional = false;
    era_follow_time(f->r, time);
    assert_int_equal(era_current(f->r), BALLOT_ERA_LEN);
}

static void the_floor_is_above_all_promises_and_accepts_and_grows_seldom(void **state)
{
    struct rig *f = *state;
    struct message hello = rig_message(f, MSG_HELLO, "");
    struct got g = {0};
    uint64_t floor = 0;
    unsigned n_changes = 0;

    for (uint64_t c = 1; c <= 1000; c++) {
        if (c % 2)
            assert_int_equal(rig_prepare(f, "k", c, &g), ANS_PROMISE);
        else
            assert_int_equal(rig_accept_value(f, "k", c, "", &g), ANS_ACCEPTED);
        rig_send(f, &hello, (struct span){0}, &g);
        assert_int_equal(g.a.kind, ANS_HELLO);
        assert_true(g.a.floor >= c);
        n_changes += g.a.floor != floor;
        floor = g.a.floor;
    }
    /* 1000 counters; 100 are reserved ahead, and more once half of them are used up. */
    assert_in_range(n_changes, 10, 25);
    got_fini(&g);
}

static void counters_that_no_clock_makes_are_refused_and_leave_no_trace(void **state)
{
    struct rig *f = *state;
    struct message m = rig_message(f, MSG_PREPARE, "k");
    struct got g = {0};

    m.ballot = (struct ballot){BALLOT_COUNTER_MAX + 1, 1, 0};
    rig_send(f, &m, (struct span){0}, &g);
    assert_int_equal(g.status, 400);
    m.ballot = (struct ballot){UINT64_MAX, 1, 0};
    rig_send(f, &m, (struct span){0}, &g);
    assert_int_equal(g.status, 400);
    m.ballot = (struct ballot){5, BALLOT_PROPOSER_MAX, 0};
    rig_send(f, &m, (struct span){0}, &g);
    assert_int_equal(g.status, 400);
    assert_int_equal(rig_accept_value(f, "k", UINT64_MAX, "x", &g), ANS_ERROR);
    assert_int_equal(g.status, 400);
    rig_restart(f);
    assert_int_equal(rig_prepare(f, "k", 1, &g), ANS_PROMISE);
    /* The highest possible counter does not overflow the floor. */
    assert_int_equal(rig_prepare(f, "k", BALLOT_COUNTER_MAX, &g), ANS_PROMISE);
    assert_int_equal(rig_prepare(f, "k", BALLOT_COUNTER_MAX, &g), ANS_REFUSE);
    got_fini(&g);
}

#define N_RIVALS 4
#define N_ROUNDS 40

/* One of several threads that store different versions of one key at the same time. */
struct rival {
    struct rig *f;
    uint64_t number;
    pthread_t thread;
    pthread_barrier_t *start; /* lets all begin each round at once */
    uint64_t accepted;        /* the last counter that was */
};

static const struct store_ops *plain_ops;
static atomic_uint n_backwards;

/*
 * Lets the other threads run between the replica's look at the key and its put. Counts puts that do
 * not raise the version.
 */
static int slow_put(struct store *s, struct span key, struct span record, struct span value,
                    struct store_file *file, bool keep)
{
    struct store_item item = STORE_ITEM_NONE;
    struct record now, then;

    (void)poll(NULL, 0, 1); /* any speed: it only widens the race */
    if (plain_ops->get(s, key, false, &item) == 0 &&
        record_decode(buf_span(&item.record), key, &then) == 0 &&
        record_decode(record, key, &now) == 0 && ballot_cmp(now.version, then.version) <= 0)
        atomic_fetch_add(&n_backwards, 1);
    store_item_fini(&item);
    return plain_ops->put(s, key, record, value, file, keep);
}

/* Returns the kind of the answer. Asserts nothing, since only the main thread may. */
static int ask(struct rig *f, const struct message *m)
{
    struct buf bytes = {0};
    struct replica_request *rq;
    struct reply reply;
    struct answer a = {0};
    size_t head_len;

    message_encode(&bytes, m);
    if (replica_begin(f->r, bytes.len, &rq) == 0) {
        (void)replica_feed(rq, buf_span(&bytes));
        replica_end(rq, &reply);
        (void)answer_decode(buf_span(&reply.head), m->key, &a, &head_len);
        reply_fini(&reply);
    }
    buf_fini(&bytes);
    return a.kind;
}

static void *rival_main(void *arg)
{
    struct rival *rival = arg;

    for (uint64_t round = 1; round <= N_ROUNDS; round++) {
        struct message m = rig_message(rival->f, MSG_ACCEPT, "k");
        uint64_t counter = round * N_RIVALS + (rival->number + round) % N_RIVALS;

        m.record = (struct record){.version = rig_ballot(counter), .flags = RECORD_TOMBSTONE};
        (void)pthread_barrier_wait(rival->start);
        if (ask(rival->f, &m) == ANS_ACCEPTED)
            rival->accepted = counter;
    }
    return NULL;
}

static void versions_only_grow_however_many_store_at_once(void **state)
{
    struct rig *f = *state;
    struct rival rivals[N_RIVALS] = {0};
    struct store_ops slow_ops = *f->store->ops;
    pthread_barrier_t start;
    struct got g = {0};
    uint64_t highest = 0;

    assert_int_equal(pthread_barrier_init(&start, NULL, N_RIVALS), 0);
    plain_ops = f->store->ops;
    slow_ops.put = slow_put;
    f->store->ops = &slow_ops;
    for (unsigned i = 0; i < N_RIVALS; i++) {
        rivals[i] = (struct rival){.f = f, .number = i, .start = &start};
        assert_int_equal(pthread_create(&rivals[i].thread, NULL, rival_main, &rivals[i]), 0);
    }
    for (unsigned i = 0; i < N_RIVALS; i++) {
        pthread_join(rivals[i].thread, NULL);
        if (rivals[i].accepted > highest)
            highest = rivals[i].accepted;
    }
    f->store->ops = plain_ops;
    pthread_barrier_destroy(&start);
    assert_int_equal(atomic_load(&n_backwards), 0);
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    assert_int_equal(g.a.record.version.counter, highest);
    got_fini(&g);
}

/* Otherwise it could promise with the old record, and have the new one after a restart. */
static void after_a_failed_put_nothing_is_promised_until_the_store_can_write_again(void **state)
{
    struct rig *f = *state;
    const struct store_ops *good_ops = f->store->ops;
    struct store_ops bad_ops = *good_ops;
    struct got g = {0};

    assert_int_equal(rig_accept_value(f, "k", 10, "old", &g), ANS_ACCEPTED);
    bad_ops.put = failing_put;
    bad_ops.probe = failing_probe;
    f->store->ops = &bad_ops;
    assert_int_equal(rig_accept_value(f, "k", 20, "new", &g), ANS_ERROR);
    assert_int_equal(g.status, 503); /* 500 would tell the client that the key is damaged */
    assert_int_equal(rig_prepare(f, "k", 30, &g), ANS_ERROR);
    assert_int_equal(g.status, 503);
    assert_int_equal(rig_prepare(f, "other", 30, &g), ANS_ERROR);
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE); /* a record that is here may be read */
    f->store->ops = good_ops;
    assert_int_equal(rig_prepare(f, "k", 30, &g), ANS_PROMISE);
    rig_assert_value(&g, "old");
    got_fini(&g);
}

/*
 * The failed write may appear after a restart. If the key were called absent until then, the others
 * could drop its tombstone, and the key would come back.
 */
static void
after_a_failed_put_nothing_is_called_absent_until_the_store_can_write_again(void **state)
{
    struct rig *f = *state;
    const struct store_ops *good_ops = f->store->ops;
    struct store_ops bad_ops = *good_ops;
    struct got g = {0};

    bad_ops.put = failing_put;
    bad_ops.probe = failing_probe;
    f->store->ops = &bad_ops;
    assert_int_equal(rig_accept_value(f, "k", 10, "perhaps", &g), ANS_ERROR);
    assert_int_equal(rig_read_value(f, "k", &g), ANS_ERROR);
    assert_int_equal(g.status, 503);
    f->store->ops = good_ops;
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    got_fini(&g);
}

/* --- rings, deadlines and limits ----------------------------------------------------- */

static void another_ring_is_refused_and_told_of_ours(void **state)
{
    struct rig *f = *state;
    struct message m = rig_message(f, MSG_PREPARE, "k");
    struct got g = {0};
    struct buf mine = {0};

    config_ring_json(f->cfg, &mine);
    m.ballot = rig_ballot(5);
    m.ring = 0xabcdef;
    rig_send(f, &m, (struct span){0}, &g);
    assert_int_equal(g.status, 409);
    assert_int_equal(span_cmp(g.a.text, buf_span(&mine)), 0);
    buf_fini(&mine);
    assert_int_equal(rig_prepare(f, "k", 5, &g), ANS_PROMISE);
    got_fini(&g);
}

static void a_store_that_another_ring_has_placed_serves_no_key(void **state)
{
    struct rig *f = *state;
    struct replica_opts opts = {.store = f->store,
                                .layout = f->cfg->layout,
                                .clock = &f->clock,
                                .placed_by = span_str(rig_no_copies)};
    struct got g = {0};

    replica_close(f->r);
    assert_int_equal(replica_open(&opts, &f->r, NULL), 0);
    (void)rig_read_value(f, "k", &g);
    assert_int_equal(g.status, 409);
    rig_restart(f);
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    got_fini(&g);
}

static void a_token_that_may_write_a_key_may_not_restore_it(void **state)
{
    struct message m = rig_message(*state, MSG_ACCEPT, "k");
    const struct scope writer = {.role = ROLE_READ_WRITE}, admin = {.role = ROLE_ADMIN};

    assert_true(scope_allows_message(&writer, &m));
    m.flags = MSG_RESTORE;
    assert_false(scope_allows_message(&writer, &m));
    assert_true(scope_allows_message(&admin, &m));
}

/* So its holder cannot bring a replaced value to new nodes. */
static void a_read_only_token_may_hold_blocks_but_not_stage_them(void **state)
{
    struct message hold = rig_message(*state, MSG_HOLD, "k");
    struct message stage = rig_message(*state, MSG_STAGE, "k");
    const struct scope reader = {.role = ROLE_READ_ONLY}, writer = {.role = ROLE_READ_WRITE};

    assert_true(scope_allows_message(&reader, &hold));
    assert_false(scope_allows_message(&reader, &stage));
    assert_true(scope_allows_message(&writer, &stage));
}

static void a_key_of_other_nodes_is_answered_with_its_replicas(void **state)
{
    struct rig *f = *state;
    struct got g = {0};
    struct buf owners = {0};
    char key[16];
    unsigned owner, i = 0;

    replica_close(f->r);
    config_free(f->cfg);
    rig_open_cluster(f, rig_no_copies);
    do {
        snprintf(key, sizeof(key), "key-%u", i++);
        owner = ring_replicas(f->cfg->ring, span_str(key))[0];
    } while (owner == 0);
    assert_int_equal(rig_accept_value(f, key, 10, "x", &g), ANS_ERROR);
    assert_int_equal(g.status, 421);
    buf_addf(&owners, "{\"key\":\"%s\",\"replicas\":[{\"id\":\"n%u\",\"addr\":\"h%u:1\"}]}\n", key,
             owner, owner);
    assert_true(span_eq(g.a.text, buf_span(&owners)));
    assert_int_equal(rig_read_value(f, key, &g), ANS_ERROR);
    assert_int_equal(rig_prepare(f, key, 10, &g), ANS_ERROR);
    buf_fini(&owners);
    got_fini(&g);
}

static bool is_named_dead(void *arg, struct span key)
{
    (void)arg;
    return span_eq(key, span_str("dead"));
}

static void an_accept_for_a_deleted_snapshot_is_acknowledged_but_not_stored(void **state)
{
    struct rig *f = *state;
    struct replica_opts opts = {.store = f->store,
                                .layout = f->cfg->layout,
                                .clock = &f->clock,
                                .is_dead_key = is_named_dead};
    struct got g = {0};

    replica_close(f->r);
    assert_int_equal(replica_open(&opts, &f->r, NULL), 0);
    assert_int_equal(rig_accept_value(f, "dead", 1000, "x", &g), ANS_ACCEPTED);
    assert_int_equal(rig_read_value(f, "dead", &g), ANS_STATE);
    assert_true(ballot_is_none(g.a.record.version));
    assert_int_equal(rig_accept_value(f, "other", 1000, "x", &g), ANS_ACCEPTED);
    assert_int_equal(rig_read_value(f, "other", &g), ANS_STATE);
    rig_assert_value(&g, "x");
    got_fini(&g);
}

static const struct store_ops *roomy_ops;

static int put_on_full_disk(struct store *s, struct span key, struct span record, struct span value,
                            struct store_file *file, bool keep)
{
    (void)s, (void)key, (void)record, (void)value, (void)file, (void)keep;
    return -ENOSPC;
}

static void put_into_reserve(struct store *s, struct store_put *p)
{
    p->err = roomy_ops->put(s, p->key, p->record, p->value, p->file, p->keep);
}

static void a_full_disk_lends_its_reserve_to_a_read_but_not_to_repair(void **state)
{
    struct rig *f = *state;
    static struct store_ops full; /* the teardown uses it after a failure */
    struct message m = rig_message(f, MSG_ACCEPT, "k");
    struct got g = {0};

    roomy_ops = f->store->ops;
    full = *roomy_ops;
    full.put = put_on_full_disk;
    full.put_essential = put_into_reserve;
    full.reserve_lends = NULL;
    f->store->ops = &full;
    m.record.version = rig_ballot(10);
    for (unsigned restores = 0; restores <= 1; restores++) {
        m.flags = restores ? MSG_RESTORE : 0;
        rig_send(f, &m, (struct span){0}, &g);
        assert_int_equal(g.status, 507);
    }
    m.flags = MSG_FOR_ACCESS;
    rig_send(f, &m, (struct span){0}, &g);
    f->store->ops = roomy_ops;
    assert_int_equal(g.a.kind, ANS_ACCEPTED);
    got_fini(&g);
}

static void what_comes_after_its_deadline_has_no_effect(void **state)
{
    struct rig *f = *state;
    struct message m = rig_message(f, MSG_PREPARE, "k");
    struct got g = {0};

    m.ballot = rig_ballot(10);
    m.deadline_ms = f->now_us / 1000 - 1;
    rig_send(f, &m, (struct span){0}, &g);
    assert_int_equal(g.status, 504);
    assert_non_null(memmem(g.a.text.data, g.a.text.len, "too late", 8));
    m.deadline_ms = f->now_us / 1000;
    rig_send(f, &m, (struct span){0}, &g);
    assert_int_equal(g.a.kind, ANS_PROMISE); /* so the late one promised nothing */
    got_fini(&g);
}

static void a_request_that_took_too_long_to_arrive_has_no_effect(void **state)
{
    struct rig *f = *state;
    struct got g = {0};

    /* More time passes between arrival and effect than the second that the message allows. */
    f->tick = 600 * 1000;
    assert_int_equal(rig_accept_value(f, "k", 10, "x", &g), ANS_ERROR);
    assert_int_equal(g.status, 504);
    f->tick = 0;
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    assert_true(ballot_is_none(g.a.record.version));
    got_fini(&g);
}

/* --- values -------------------------------------------------------------------------- */

static void values_come_back_whole_whatever_their_size_and_the_pieces_they_came_in(void **state)
{
    static const size_t sizes[] = {0,
                                   1,
                                   INLINE_VALUE_MAX - 1,
                                   INLINE_VALUE_MAX,
                                   INLINE_VALUE_MAX + 1,
                                   CHUNK_SIZE,
                                   CHUNK_SIZE + 1,
                                   3 * CHUNK_SIZE + 12345};
    static const size_t pieces[] = {1, 7, 4096, 65536, SIZE_MAX / 2};
    struct rig *f = *state;
    struct got g = {0};
    uint64_t counter = 1;

    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        struct span value = rig_pattern(sizes[i]);

        for (size_t k = 0; k < sizeof(pieces) / sizeof(pieces[0]); k++) {
            if (pieces[k] < 4096 && sizes[i] > CHUNK_SIZE + 1)
                continue;
            assert_int_equal(rig_accept_in_pieces(f, "k", ++counter, value, pieces[k], &g),
                             ANS_ACCEPTED);
            assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
            assert_int_equal(ballot_cmp(g.a.record.version, rig_ballot(counter)), 0);
            assert_true(g.a.has_value);
            assert_true(span_eq(g.value, value));
        }
        rig_span_free(value);
    }
    got_fini(&g);
}

static void ranges_are_widened_to_chunks_and_cut_at_the_size(void **state)
{
    static const struct {
        uint64_t offset, length, from, to;
    } cases[] = {
        {0, 1, 0, CHUNK_SIZE},
        {CHUNK_SIZE - 1, 2, 0, 2 * CHUNK_SIZE},
        {CHUNK_SIZE, CHUNK_SIZE, CHUNK_SIZE, 2 * CHUNK_SIZE},
        {2 * CHUNK_SIZE + 5, 1, 2 * CHUNK_SIZE, 2 * CHUNK_SIZE + 100},
        {2 * CHUNK_SIZE + 99, UINT64_MAX, 2 * CHUNK_SIZE, 2 * CHUNK_SIZE + 100},
        {1, UINT64_MAX, 0, 2 * CHUNK_SIZE + 100},
        {5, 0, 0, 0},
        {2 * CHUNK_SIZE + 100, 10, 2 * CHUNK_SIZE, 2 * CHUNK_SIZE},
        {UINT64_MAX, UINT64_MAX, 2 * CHUNK_SIZE, 2 * CHUNK_SIZE},
    };
    struct rig *f = *state;
    struct span value = rig_pattern(2 * CHUNK_SIZE + 100);
    struct got g = {0};

    assert_int_equal(rig_accept_in_pieces(f, "k", 1, value, SIZE_MAX / 2, &g), ANS_ACCEPTED);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        assert_int_equal(rig_read_range(f, "k", cases[i].offset, cases[i].length, &g), ANS_STATE);
        assert_true(g.a.has_value);
        assert_int_equal(g.a.value_offset, cases[i].from);
        assert_true(
            span_eq(g.value, span_of(value.data + cases[i].from, cases[i].to - cases[i].from)));
    }
    assert_int_equal(rig_accept_value(f, "small", 1, "hello", &g), ANS_ACCEPTED);
    assert_int_equal(rig_read_range(f, "small", 2, 1, &g), ANS_STATE);
    rig_assert_value(&g, "hello");
    rig_span_free(value);
    got_fini(&g);
}

static void a_read_pinned_to_another_version_brings_no_value(void **state)
{
    struct rig *f = *state;
    struct message m = rig_message(f, MSG_READ, "k");
    struct got g = {0};

    assert_int_equal(rig_accept_value(f, "k", 10, "x", &g), ANS_ACCEPTED);
    m.flags = MSG_WANT_VALUE;
    m.pin = rig_ballot(9);
    rig_send(f, &m, (struct span){0}, &g);
    assert_int_equal(ballot_cmp(g.a.record.version, rig_ballot(10)), 0);
    assert_false(g.a.has_value);
    m.pin = rig_ballot(10);
    rig_send(f, &m, (struct span){0}, &g);
    rig_assert_value(&g, "x");
    got_fini(&g);
}

static void a_tombstone_has_no_value_and_is_not_absence(void **state)
{
    struct rig *f = *state;
    struct got g = {0};

    assert_int_equal(rig_accept_value(f, "k", 10, "x", &g), ANS_ACCEPTED);
    assert_int_equal(rig_accept_tombstone(f, "k", 11, &g), ANS_ACCEPTED);
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    assert_int_equal(ballot_cmp(g.a.record.version, rig_ballot(11)), 0);
    assert_int_equal(g.a.record.flags, RECORD_TOMBSTONE);
    assert_false(g.a.has_value);
    got_fini(&g);
}

static enum answer_kind accept_same(struct rig *f, const char *key, uint64_t counter, uint64_t pin,
                                    struct span value, struct got *g)
{
    struct message m = rig_message(f, MSG_ACCEPT, key);
    struct buf sums = {0};

    m.flags = MSG_SAME_VALUE;
    m.pin = rig_ballot(pin);
    m.record = rig_record_for(counter, value, &sums);
    m.record.mode = 0100600;
    rig_send(f, &m, (struct span){0}, g);
    buf_fini(&sums);
    return g->a.kind;
}

static void attributes_change_without_the_value_where_it_is_the_same(void **state)
{
    struct rig *f = *state;
    struct span large = rig_pattern(INLINE_VALUE_MAX + 1),
                other = rig_pattern(INLINE_VALUE_MAX + 1);
    struct got g = {0};

    ((uint8_t *)(uintptr_t)other.data)[5]++;
    assert_int_equal(rig_accept_value(f, "k", 10, "hello", &g), ANS_ACCEPTED);
    assert_int_equal(accept_same(f, "k", 11, 10, span_str("hello"), &g), ANS_ACCEPTED);
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    assert_int_equal(g.a.record.mode, 0100600);
    rig_assert_value(&g, "hello");

    assert_int_equal(rig_accept_in_pieces(f, "l", 10, large, SIZE_MAX / 2, &g), ANS_ACCEPTED);
    assert_int_equal(accept_same(f, "l", 11, 10, other, &g), ANS_NEED_VALUE);
    assert_int_equal(accept_same(f, "l", 11, 10, large, &g), ANS_ACCEPTED);
    assert_int_equal(rig_read_value(f, "l", &g), ANS_STATE);
    assert_int_equal(ballot_cmp(g.a.record.version, rig_ballot(11)), 0);
    assert_true(span_eq(g.value, large));
    rig_span_free(large);
    rig_span_free(other);
    got_fini(&g);
}

static void a_replica_without_that_version_asks_for_the_value(void **state)
{
    struct rig *f = *state;
    struct got g = {0};

    assert_int_equal(accept_same(f, "k", 11, 10, span_str("hello"), &g), ANS_NEED_VALUE);
    assert_int_equal(rig_accept_value(f, "k", 9, "hello", &g), ANS_ACCEPTED);
    assert_int_equal(accept_same(f, "k", 11, 10, span_str("hello"), &g), ANS_NEED_VALUE);
    assert_int_equal(accept_same(f, "k", 11, 9, span_str("hellx"), &g), ANS_NEED_VALUE);
    assert_int_equal(accept_same(f, "k", 11, 9, span_str("hell"), &g), ANS_NEED_VALUE);
    assert_int_equal(accept_same(f, "k", 8, 9, span_str("hello"), &g), ANS_REFUSE);
    /* NEED_VALUE came without a promise. */
    assert_int_equal(rig_accept_value(f, "k", 11, "hello", &g), ANS_ACCEPTED);
    assert_int_equal(accept_same(f, "k", 11, 9, span_str("hello"), &g), ANS_ACCEPTED);
    got_fini(&g);
}

static void a_large_value_is_refused_or_accepted_like_a_small_one(void **state)
{
    struct rig *f = *state;
    struct span value = rig_pattern(INLINE_VALUE_MAX + 1),
                refused = rig_pattern(INLINE_VALUE_MAX + 2);
    struct got g = {0};

    assert_int_equal(rig_prepare(f, "k", 20, &g), ANS_PROMISE);
    assert_int_equal(rig_accept_in_pieces(f, "k", 10, refused, 1000, &g), ANS_REFUSE);
    assert_int_equal(ballot_cmp(g.a.ballot, rig_ballot(20)), 0);
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    assert_true(ballot_is_none(g.a.record.version));
    assert_int_equal(rig_accept_in_pieces(f, "k", 20, value, 1000, &g), ANS_ACCEPTED);
    assert_int_equal(rig_accept_in_pieces(f, "k", 20, value, 1000, &g), ANS_ACCEPTED);
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    assert_true(span_eq(g.value, value));
    rig_span_free(value);
    rig_span_free(refused);
    got_fini(&g);
}

/* --- damage -------------------------------------------------------------------------- */

/* Flips a bit of each byte of a small ACCEPT in turn: none of these is stored. */
static void a_byte_flipped_on_the_way_is_refused(void **state)
{
    struct rig *f = *state;
    struct message m = rig_message(f, MSG_ACCEPT, "k");
    struct buf sums = {0}, bytes = {0};
    struct got g = {0};

    m.record = rig_record_for(10, span_str("hello"), &sums);
    message_encode(&bytes, &m);
    buf_add_str(&bytes, "hello");
    for (size_t i = 0; i < bytes.len; i++) {
        bytes.data[i] ^= 0x10;
        rig_send_bytes(f, buf_span(&bytes), SIZE_MAX / 2, span_str("k"), &g);
        assert_int_equal(g.a.kind, ANS_ERROR);
        assert_true(g.status >= 400 && g.status < 500 ? true : g.status == 501);
        bytes.data[i] ^= 0x10;
    }
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    assert_true(ballot_is_none(g.a.record.version));
    rig_send_bytes(f, buf_span(&bytes), SIZE_MAX / 2, span_str("k"), &g);
    assert_int_equal(g.a.kind, ANS_ACCEPTED);
    buf_fini(&bytes);
    buf_fini(&sums);
    got_fini(&g);
}

static void a_large_value_damaged_on_the_way_is_refused(void **state)
{
    struct rig *f = *state;
    struct span value = rig_pattern(2 * CHUNK_SIZE + 10);
    size_t at[] = {0, CHUNK_SIZE - 1, CHUNK_SIZE, 2 * CHUNK_SIZE + 9};
    struct message m = rig_message(f, MSG_ACCEPT, "k");
    struct buf sums = {0};
    struct got g = {0};

    m.record = rig_record_for(10, value, &sums);
    for (size_t i = 0; i < sizeof(at) / sizeof(at[0]); i++) {
        uint8_t *byte = (uint8_t *)(uintptr_t)&value.data[at[i]];

        *byte ^= 1;
        rig_send_in_pieces(f, &m, value, 65536, &g);
        assert_int_equal(g.status, 400);
        *byte ^= 1;
    }
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    assert_true(ballot_is_none(g.a.record.version));
    buf_fini(&sums);
    rig_span_free(value);
    got_fini(&g);
}

static void a_request_cut_short_is_refused(void **state)
{
    struct rig *f = *state;
    struct message m = rig_message(f, MSG_ACCEPT, "k");
    struct buf sums = {0}, bytes = {0};
    struct got g = {0};

    m.record = rig_record_for(10, span_str("hello"), &sums);
    message_encode(&bytes, &m);
    buf_add_str(&bytes, "hello");
    for (size_t len = 0; len < bytes.len; len++) {
        rig_send_bytes(f, span_of(bytes.data, len), 50, span_str("k"), &g);
        assert_int_equal(g.status, 400);
    }
    buf_add_str(&bytes, "!");
    rig_send_bytes(f, buf_span(&bytes), 50, span_str("k"), &g);
    assert_int_equal(g.status, 400);
    buf_fini(&bytes);
    buf_fini(&sums);
    got_fini(&g);
}

static void a_sender_that_goes_away_leaves_the_old_value(void **state)
{
    struct rig *f = *state;
    struct message m = rig_message(f, MSG_ACCEPT, "k");
    struct span value = rig_pattern(CHUNK_SIZE);
    struct buf sums = {0}, bytes = {0};
    struct replica_request *rq;
    struct got g = {0};

    assert_int_equal(rig_accept_value(f, "k", 9, "old", &g), ANS_ACCEPTED);
    m.record = rig_record_for(10, value, &sums);
    message_encode(&bytes, &m);
    assert_int_equal(replica_begin(f->r, bytes.len + value.len, &rq), 0);
    assert_int_equal(replica_feed(rq, buf_span(&bytes)), 0);
    assert_int_equal(replica_feed(rq, span_of(value.data, 70000)), 0);
    replica_abort(rq);
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    rig_assert_value(&g, "old");
    buf_fini(&bytes);
    buf_fini(&sums);
    rig_span_free(value);
    got_fini(&g);
}

static void a_damaged_record_is_an_error_and_never_absence(void **state)
{
    struct rig *f = *state;
    struct got g = {0};

    rig_damage(f, "k");
    assert_int_equal(rig_read_value(f, "k", &g), ANS_ERROR);
    assert_int_equal(g.status, 500);
    assert_int_equal(rig_prepare(f, "k", 10, &g), ANS_ERROR);
    assert_int_equal(g.status, 500);
    got_fini(&g);
}

static void a_damaged_value_is_never_served(void **state)
{
    struct rig *f = *state;
    struct message m = rig_message(f, MSG_READ, "k");
    struct buf bytes = {0}, body = {0};
    struct replica_request *rq;
    struct reply reply;

    rig_damage_value(f, "k", 10, 2 * CHUNK_SIZE, CHUNK_SIZE + 77); /* in the second chunk */
    m.flags = MSG_WANT_VALUE;
    message_encode(&bytes, &m);
    assert_int_equal(replica_begin(f->r, bytes.len, &rq), 0);
    assert_int_equal(replica_feed(rq, buf_span(&bytes)), 0);
    replica_end(rq, &reply);
    assert_int_equal(rig_read_reply(&reply, &body), -EBADMSG);
    assert_true(body.len <= reply.head.len + CHUNK_SIZE); /* cut before the damaged chunk */
    reply_fini(&reply);
    buf_fini(&body);
    buf_fini(&bytes);
}

/* An error is better than a connection that is cut, which looks like a node that is down. */
static void damage_at_the_beginning_of_what_is_read_is_reported(void **state)
{
    struct rig *f = *state;
    struct got g = {0};

    rig_damage_value(f, "k", 10, 2 * CHUNK_SIZE, 77);
    assert_int_equal(rig_read_range(f, "k", 0, 1, &g), ANS_ERROR);
    assert_int_equal(g.status, 500);
    assert_int_equal(rig_prepare(f, "k", 11, &g), ANS_ERROR);
    assert_int_equal(g.status, 500);
    /* From now on the whole key is refused, also its undamaged part. */
    assert_int_equal(rig_read_range(f, "k", CHUNK_SIZE, 1, &g), ANS_ERROR);
    assert_int_equal(g.status, 500);
    got_fini(&g);
}

/* --- incarnations -------------------------------------------------------------------- */

static void a_store_made_later_has_a_higher_incarnation(void **state)
{
    struct rig *f = *state;
    uint64_t before = replica_incarnation(f->r);

    replica_close(f->r);
    rig_open_replica(f);
    assert_int_equal(replica_incarnation(f->r), before);
    replica_close(f->r);
    f->store->ops->close(f->store);
    f->now_us++;
    assert_int_equal(store_memory_open(&f->store), 0);
    rig_open_replica(f);
    assert_true(replica_incarnation(f->r) > before);
}

static void every_answer_names_the_incarnations_of_the_others(void **state)
{
    struct rig *f = *state;
    struct got g = {0};
    struct answer peer = {.kind = ANS_HELLO, .incarnation = 9};
    uint64_t own = replica_incarnation(f->r), incarnation;
    uint32_t node;

    rig_hello(f, MESSAGE_NODE_NONE, 0, &g);
    assert_int_equal(g.a.kind, ANS_HELLO);
    assert_int_equal(g.a.n_known, 4); /* its extensions, since the request has no list */
    assert_int_equal(release_of_hello(&g.a), RELEASE_THIS);
    assert_true(extension_is_set(&g.a.ext, EXT_READ_TIME));
    assert_true(extension_is_set(&g.a.ext, EXT_DISK_ROOM));
    rig_hello(f, 2, 500, &g);
    rig_hello(f, 2, 400, &g);         /* older: ignored */
    assert_int_equal(g.a.n_known, 7); /* also the newest, the newest whole one, and its mark */
    rig_restart(f);
    assert_true(replica_incarnation(f->r) == own);
    assert_int_equal(rig_prepare(f, "k", 1000, &g), ANS_PROMISE);
    assert_true(g.a.incarnation == own);
    assert_int_equal(g.a.n_known, 1);
    answer_known(&g.a, 0, &node, &incarnation);
    assert_int_equal(node, 2);
    assert_int_equal(incarnation, 500);
    rig_hello(f, 3, 1, &g);
    assert_int_equal(g.status, 400);
    assert_int_equal(replica_learn(f->r, 1, &peer), 0);
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    assert_int_equal(g.a.n_known, 2);
    got_fini(&g);
}

/* --- listing ------------------------------------------------------------------------- */

/*
 * Compares a page with a line of text. An entry is "key", or "witness>prefix" for a group, with '-'
 * in front if it is a tombstone. '+' at the end: there is more.
 */
static void assert_list(struct rig *f, const char *prefix, const char *after, uint32_t limit,
                        bool delimiter, const char *expected)
{
    struct message m = rig_message(f, MSG_LIST, prefix);
    struct buf line = {0};
    struct got g = {0};
    struct cursor c;
    struct entry e;
    int ret;

    m.start_after = span_str(after);
    m.limit = limit;
    m.flags = delimiter ? MSG_DELIMITER : 0;
    rig_send(f, &m, (struct span){0}, &g);
    assert_int_equal(g.a.kind, ANS_LIST);
    c = cursor_of(g.value);
    while ((ret = entry_next(&c, &e)) > 0) {
        if (line.len > 0)
            buf_u8(&line, ' ');
        if (e.flags & RECORD_TOMBSTONE)
            buf_u8(&line, '-');
        buf_add_span(&line, e.key);
        if (e.prefix_len > 0) {
            buf_u8(&line, '>');
            buf_add(&line, e.key.data, e.prefix_len);
        }
    }
    assert_int_equal(ret, 0);
    if (g.a.more)
        buf_add_str(&line, " +");
    buf_u8(&line, 0);
    assert_string_equal((const char *)line.data, expected);
    buf_fini(&line);
    got_fini(&g);
}

static void fill(struct rig *f)
{
    static const char *const live[] = {"a", "a/", "a/x", "a/y/z", "a0", "b/2", "b/3", "c"};
    static const char *const dead[] = {"a/w", "b/1", "bb", "d/1", "d/2"};
    struct got g = {0};

    for (size_t i = 0; i < sizeof(live) / sizeof(live[0]); i++)
        assert_int_equal(rig_accept_value(f, live[i], 10, "v", &g), ANS_ACCEPTED);
    for (size_t i = 0; i < sizeof(dead) / sizeof(dead[0]); i++)
        assert_int_equal(rig_accept_tombstone(f, dead[i], 10, &g), ANS_ACCEPTED);
    got_fini(&g);
}

static void a_listing_without_delimiter_names_every_key_and_tombstone(void **state)
{
    struct rig *f = *state;

    fill(f);
    assert_list(f, "", "", 100, false, "a a/ -a/w a/x a/y/z a0 -b/1 b/2 b/3 -bb c -d/1 -d/2");
    assert_list(f, "a/", "", 100, false, "a/ -a/w a/x a/y/z");
    assert_list(f, "", "a/x", 3, false, "a/y/z a0 -b/1 +");
    assert_list(f, "b", "a", 100, false, "-b/1 b/2 b/3 -bb");
    assert_list(f, "b", "z", 100, false, "");
    assert_list(f, "x", "", 100, false, "");
}

static void a_listing_with_delimiter_rolls_up_groups_live_or_dead(void **state)
{
    struct rig *f = *state;

    fill(f);
    assert_list(f, "", "", 100, true, "a a/>a/ a0 b/2>b/ -bb c -d/1>d/");
    assert_list(f, "a/", "", 100, true, "a/ -a/w a/x a/y/z>a/y/");
    assert_list(f, "a", "", 100, true, "a a/>a/ a0");
    assert_list(f, "d/", "", 100, true, "-d/1 -d/2");
}

/* A removed directory leaves such a group, perhaps with millions of keys. */
static void a_walk_over_a_group_of_dead_keys_ends_when_nobody_waits_for_it_any_more(void **state)
{
    struct rig *f = *state;
    struct message list = rig_message(f, MSG_LIST, ""), peek = rig_message(f, MSG_READ, "d");
    struct got g = {0};
    char key[16];

    for (unsigned i = 0; i < 10000; i++) {
        snprintf(key, sizeof(key), "d/%05u", i);
        assert_int_equal(rig_accept_tombstone(f, key, 10, &g), ANS_ACCEPTED);
    }
    list.flags = MSG_DELIMITER;
    peek.flags = MSG_PEEK;
    f->tick = 1000 * 1000 / 5; /* the walk begins in time, but takes over a second */
    rig_send(f, &list, (struct span){0}, &g);
    assert_int_equal(g.status, 504);
    rig_send(f, &peek, (struct span){0}, &g);
    assert_int_equal(g.status, 504);

    list.flags |= MSG_BOUNDED_WALK;
    peek.flags |= MSG_BOUNDED_WALK;
    rig_send(f, &list, (struct span){0}, &g);
    assert_int_equal(g.a.n_entries, 1);
    rig_send(f, &peek, (struct span){0}, &g);
    assert_true(g.a.has_peek);
    assert_int_equal(g.a.peek.flags, ENTRY_DAMAGED);

    f->tick = 0;
    rig_send(f, &peek, (struct span){0}, &g);
    assert_int_not_equal(g.a.peek.flags, ENTRY_DAMAGED);
    rig_send(f, &list, (struct span){0}, &g);
    assert_int_equal(g.a.n_entries, 1);
    got_fini(&g);
}

static void two_pages_of_a_long_listing_make_a_replica_busy(void **state)
{
    struct rig *f = *state;
    struct message m = rig_message(f, MSG_LIST, "");

    for (m.limit = LIST_LIMIT_MAX - 1; m.limit <= LIST_LIMIT_MAX; m.limit++) {
        assert_false(replica_is_busy(f->r));
        assert_int_equal(ask(f, &m), ANS_LIST);
        assert_int_equal(ask(f, &m), ANS_LIST);
    }
    assert_true(replica_is_busy(f->r));
}

static void a_pause_shows_clients_but_neither_earlier_work_nor_its_stragglers(void **state)
{
    struct rig *f = *state;
    struct message m = rig_message(f, MSG_READ, "k");
    struct load_mark paused, resumed;

    for (unsigned i = 0; i < 2 * LOAD_BUSY_REQUESTS; i++)
        assert_int_equal(ask(f, &m), ANS_STATE);
    assert_true(replica_is_busy(f->r));
    paused = replica_mark_load(f->r);
    for (unsigned i = 0; i <= LOAD_STRAGGLERS; i++) {
        assert_false(load_was_busy(paused, replica_mark_load(f->r)));
        assert_int_equal(ask(f, &m), ANS_STATE);
    }
    resumed = replica_mark_load(f->r);
    assert_true(load_was_busy(paused, resumed));
    resumed.at_us += LOAD_WINDOW_US;
    assert_false(load_was_busy(paused, resumed));
}

static void a_listing_continues_after_a_group_that_was_listed(void **state)
{
    struct rig *f = *state;

    fill(f);
    assert_list(f, "", "", 2, true, "a a/>a/ +");
    assert_list(f, "", "a", 2, true, "a/>a/ a0 +");
    assert_list(f, "", "a/", 2, true, "a0 b/2>b/ +");
    assert_list(f, "", "a/x", 2, true, "a0 b/2>b/ +");
    assert_list(f, "", "b/", 2, true, "-bb c +");
    assert_list(f, "", "c", 2, true, "-d/1>d/");
    assert_list(f, "", "d/", 2, true, "");
    assert_list(f, "a/", "a/", 2, true, "-a/w a/x +");
    assert_list(f, "a/", "a/x", 2, true, "a/y/z>a/y/");
    assert_list(f, "a/", "a/y/", 2, true, "");
}

static void a_page_ends_early_when_it_becomes_long(void **state)
{
    struct rig *f = *state;
    struct message m = rig_message(f, MSG_LIST, "");
    struct got g = {0};
    char key[KEY_LEN_MAX + 1];

    memset(key, 'k', KEY_LEN_MAX);
    key[KEY_LEN_MAX] = 0;
    for (unsigned i = 0; i < 1200; i++) {
        snprintf(key + KEY_LEN_MAX - 4, 5, "%04u", i);
        assert_int_equal(rig_accept_value(f, key, 10, "", &g), ANS_ACCEPTED);
    }
    m.limit = 1200;
    rig_send(f, &m, (struct span){0}, &g);
    assert_true(g.a.more);
    assert_true(g.value.len > (1u << 20) && g.value.len < (2u << 20));
    got_fini(&g);
}

static void peek(struct rig *f, const char *key, struct got *g)
{
    struct message m = rig_message(f, MSG_READ, key);

    m.flags = MSG_PEEK;
    rig_send(f, &m, (struct span){0}, g);
    assert_int_equal(g->a.kind, ANS_STATE);
}

static void assert_peek(struct rig *f, const char *key, const char *expected, uint32_t flags)
{
    struct got g = {0};

    peek(f, key, &g);
    assert_true(g.a.has_peek);
    assert_true(span_eq(g.a.peek.key, span_str(expected)));
    assert_int_equal(g.a.peek.flags, flags);
    got_fini(&g);
}

static void assert_nothing_below(struct rig *f, const char *key)
{
    struct got g = {0};

    peek(f, key, &g);
    assert_false(g.a.has_peek);
    got_fini(&g);
}

static void peek_finds_the_first_live_key_below_or_tells_of_the_dead(void **state)
{
    struct rig *f = *state;

    fill(f);
    assert_peek(f, "a", "a/", 0);
    assert_peek(f, "a/y", "a/y/z", 0);
    assert_peek(f, "b", "b/2", 0);
    assert_peek(f, "d", "d/1", RECORD_TOMBSTONE);
    assert_nothing_below(f, "c");
    assert_nothing_below(f, "zz");
}

static void each_deletion_in_a_dead_group_changes_its_digest(void **state)
{
    struct rig *f = *state;
    struct got g = {0};
    uint64_t seen[3];

    for (unsigned i = 0; i < 3; i++) {
        static const char *const dead[] = {"d/1", "d/2", "d/2"}; /* the last one again, newer */

        assert_int_equal(rig_accept_tombstone(f, dead[i], 10 + i, &g), ANS_ACCEPTED);
        peek(f, "d", &g);
        seen[i] = g.a.peek.rdev;
    }
    assert_true(seen[0] != seen[1] && seen[1] != seen[2] && seen[0] != seen[2]);
    got_fini(&g);
}

static void replica_peek_reads_this_nodes_own_copy(void **state)
{
    struct rig *f = *state;
    struct span large = rig_pattern(CHUNK_SIZE + 5);
    struct record_copy rec = {0};
    struct reply value = REPLY_NONE;
    struct got g = {0};
    uint8_t *bytes = malloc(large.len);

    assert_int_equal(replica_peek(f->r, span_str("k"), &rec, &value), 0);
    assert_true(ballot_is_none(rec.rec.version));
    assert_int_equal(rig_accept_in_pieces(f, "k", 10, large, SIZE_MAX / 2, &g), ANS_ACCEPTED);
    assert_int_equal(replica_peek(f->r, span_str("k"), &rec, &value), 0);
    assert_int_equal(ballot_cmp(rec.rec.version, rig_ballot(10)), 0);
    assert_int_equal(reply_len(&value), large.len);
    assert_int_equal(reply_read(&value, 0, bytes, large.len), large.len);
    assert_true(span_eq(span_of(bytes, large.len), large));
    record_copy_fini(&rec);
    reply_fini(&value);
    free(bytes);
    assert_int_equal(replica_peek(f->r, span_str(""), &rec, &value), -EINVAL);
    rig_span_free(large);
    got_fini(&g);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, rig_setup, rig_teardown)

static void a_conditional_read_leaves_out_a_value_that_is_held_or_too_long(void **state)
{
    struct rig *f = *state;
    struct span value = rig_pattern(CHUNK_SIZE + 100);
    struct message m = rig_message(f, MSG_READ, "k");
    struct got g = {0};
    uint64_t id;

    assert_int_equal(rig_accept_in_pieces(f, "k", 10, value, CHUNK_SIZE, &g), ANS_ACCEPTED);
    assert_int_equal(rig_read_value(f, "k", &g), ANS_STATE);
    id = record_value_id(&g.a.record);

    const struct {
        uint64_t offset, length, held_value, value_len_max, sent;
    } cases[] = {
        {0, value.len, 0, value.len, value.len}, {0, value.len, id + 1, value.len, value.len},
        {0, value.len, id, value.len, 0},        {0, value.len, 0, value.len - 1, 0},
        {5, 1, 0, CHUNK_SIZE, CHUNK_SIZE},       {5, 1, 0, CHUNK_SIZE - 1, 0},
        {CHUNK_SIZE, value.len, 0, 100, 100},    {CHUNK_SIZE - 1, 2, 0, CHUNK_SIZE, 0},
    };

    m.flags = MSG_WANT_VALUE | MSG_CONDITIONAL;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        m.offset = cases[i].offset;
        m.length = cases[i].length;
        m.held_value = cases[i].held_value;
        m.value_len_max = cases[i].value_len_max;
        rig_send(f, &m, (struct span){0}, &g);
        assert_int_equal(g.a.kind, ANS_STATE);
        assert_int_equal(g.a.record.size, value.len);
        assert_int_equal(g.a.has_value, cases[i].sent > 0);
        assert_int_equal(g.value.len, cases[i].sent);
    }
    got_fini(&g);
    rig_span_free(value);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_key_never_written_is_promised_with_version_none),
        TEST(a_lower_or_equal_ballot_is_refused_naming_the_highest),
        TEST(what_was_accepted_is_promised_and_read_with_its_value),
        TEST(an_accept_raises_the_promise),
        TEST(a_read_with_promise_prepares_its_ballot),
        TEST(the_promised_ballot_itself_is_accepted),
        TEST(an_accept_that_comes_twice_is_accepted_twice_and_stored_once),
        TEST(after_a_restart_all_below_the_floor_is_refused),
        TEST(no_era_begins_while_the_time_is_provisional),
        TEST(the_floor_is_above_all_promises_and_accepts_and_grows_seldom),
        TEST(after_a_failed_put_nothing_is_promised_until_the_store_can_write_again),
        TEST(after_a_failed_put_nothing_is_called_absent_until_the_store_can_write_again),
        TEST(versions_only_grow_however_many_store_at_once),
        TEST(counters_that_no_clock_makes_are_refused_and_leave_no_trace),
        TEST(another_ring_is_refused_and_told_of_ours),
        TEST(a_store_that_another_ring_has_placed_serves_no_key),
        TEST(a_token_that_may_write_a_key_may_not_restore_it),
        TEST(a_read_only_token_may_hold_blocks_but_not_stage_them),
        TEST(a_key_of_other_nodes_is_answered_with_its_replicas),
        TEST(a_full_disk_lends_its_reserve_to_a_read_but_not_to_repair),
        TEST(what_comes_after_its_deadline_has_no_effect),
        TEST(a_request_that_took_too_long_to_arrive_has_no_effect),
        TEST(values_come_back_whole_whatever_their_size_and_the_pieces_they_came_in),
        TEST(ranges_are_widened_to_chunks_and_cut_at_the_size),
        TEST(a_read_pinned_to_another_version_brings_no_value),
        TEST(a_tombstone_has_no_value_and_is_not_absence),
        TEST(attributes_change_without_the_value_where_it_is_the_same),
        TEST(a_replica_without_that_version_asks_for_the_value),
        TEST(a_large_value_is_refused_or_accepted_like_a_small_one),
        TEST(a_byte_flipped_on_the_way_is_refused),
        TEST(a_large_value_damaged_on_the_way_is_refused),
        TEST(a_request_cut_short_is_refused),
        TEST(a_sender_that_goes_away_leaves_the_old_value),
        TEST(a_damaged_record_is_an_error_and_never_absence),
        TEST(a_damaged_value_is_never_served),
        TEST(damage_at_the_beginning_of_what_is_read_is_reported),
        TEST(a_store_made_later_has_a_higher_incarnation),
        TEST(every_answer_names_the_incarnations_of_the_others),
        TEST(a_listing_without_delimiter_names_every_key_and_tombstone),
        TEST(a_listing_with_delimiter_rolls_up_groups_live_or_dead),
        TEST(a_walk_over_a_group_of_dead_keys_ends_when_nobody_waits_for_it_any_more),
        TEST(a_listing_continues_after_a_group_that_was_listed),
        TEST(two_pages_of_a_long_listing_make_a_replica_busy),
        TEST(a_pause_shows_clients_but_neither_earlier_work_nor_its_stragglers),
        TEST(a_page_ends_early_when_it_becomes_long),
        TEST(peek_finds_the_first_live_key_below_or_tells_of_the_dead),
        TEST(each_deletion_in_a_dead_group_changes_its_digest),
        TEST(an_accept_for_a_deleted_snapshot_is_acknowledged_but_not_stored),
        TEST(replica_peek_reads_this_nodes_own_copy),
        cmocka_unit_test_setup_teardown(
            a_conditional_read_leaves_out_a_value_that_is_held_or_too_long, rig_setup,
            rig_teardown),
    };

    return cmocka_run_group_tests_name("replica", tests, NULL, NULL);
}
