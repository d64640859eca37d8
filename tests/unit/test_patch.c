/* test_patch.c - what patches cost, and how replicas that are slow or behind get them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/client/round/op.h"
#include "common/io/spool.h"
#include "tests/lib/rng.h"
#include "tests/lib/sim/sim.h"
#include "tests/lib/stores/flat_writer.h"
#include "tests/lib/sim/sim_trees.h"

#define MIB (1ull << 20)
#define SIZE (8 * MIB)
#define SECOND_US 1000000ull
#define PATCH_BYTES_MAX (40ull << 10) /* a data block and its path */

struct fixture {
    struct sim *sim;
    struct client *client; /* of the sim */
    struct value bytes;    /* SIZE random ones */
    struct pinned *source; /* of them */
    const char *key;
    struct patch patch;
    unsigned n_rivals; /* tries to spoil by a higher ballot */
    /* of the last operation: */
    bool done;
    int err;
    struct record rec; /* without its lists */
    struct pinned *pinned;
};

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    struct blob *b = blob_new(SIZE);

    for (uint64_t i = 0; i < SIZE; i += 8)
        memcpy(b->data + i, &(uint64_t){rng_mix(i + 1)}, 8);
    f->bytes = (struct value){b, b->data, SIZE};
    f->source = pinned_of_value(f->bytes);
    f->key = "k";
    f->sim = sim_new_steady(3);
    f->client = f->sim->clients[0]->client;
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    sim_free(f->sim);
    pinned_unref(f->pinned); /* it outlives its client */
    pinned_unref(f->source);
    value_fini(&f->bytes);
    free(f);
    return 0;
}

/* --- operations ------------------------------------------------------------------------------- */

static int await(struct fixture *f, const struct op *op)
{
    assert_non_null(op);
    for (f->done = false; !f->done;)
        sim_step(f->sim);
    return f->err;
}

static void ended(struct fixture *f, int err, struct pinned *pinned)
{
    f->done = true;
    f->err = err;
    pinned_unref(f->pinned);
    f->pinned = pinned_ref(pinned);
}

static void ignore_answer(void *arg, struct ask_result *res)
{
    (void)arg, (void)res;
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct fixture *f = ctx;
    struct message m = {.kind = MSG_PREPARE, .key = span_str(f->key)};

    (void)cur, (void)cur_value;
    next->patch = &f->patch;
    next->replaces = f->patch.keep == 0;
    if (f->n_rivals > 0) {
        f->n_rivals--;
        m.ballot = client_ballot(f->client, 0);
        for (unsigned i = 0; i < 3; i++)
            client_ask(f->client, &(struct ask_args){.node = i, .m = &m}, ignore_answer, NULL);
    }
    return 0;
}

static void on_written(void *arg, struct write_result *res)
{
    ((struct fixture *)arg)->rec = res->rec.rec;
    ended(arg, res->err, res->pinned);
}

static int write_extent(struct fixture *f, uint64_t keep, uint64_t size, struct extent e)
{
    struct write_args args = {.key = span_str(f->key), .edit = edit, .ctx = f, .patches = true};
    int err;

    f->patch = (struct patch){keep, size, &e, 1};
    err = await(f, client_write(f->client, &args, on_written, f));
    f->patch = (struct patch){0};
    return err;
}

static void put(struct fixture *f, uint64_t size)
{
    assert_int_equal(write_extent(f, 0, size, (struct extent){0, size, f->source, 0}), 0);
    sim_run(f->sim, SECOND_US);
    sim_reset_counts(f->sim);
}

static void append(struct fixture *f, uint64_t n)
{
    uint64_t at = f->rec.size;

    assert_int_equal(write_extent(f, at, at + n, (struct extent){at, n, f->source, at}), 0);
}

/* Writes one byte again, in another block for each i. */
static void rewrite(struct fixture *f, uint64_t i)
{
    uint64_t size = f->rec.size, at = i * 37 * BLOCK_LEN_MAX % size;

    assert_int_equal(write_extent(f, size, size, (struct extent){at, 1, f->source, at}), 0);
}

static void on_staged(void *arg, struct stage_result *res)
{
    ended(arg, res->err, res->pinned);
}

static void stage(struct fixture *f, uint64_t size)
{
    struct extent e = {0, size, f->source, 0};
    struct stage_args args = {.key = span_str(f->key), .patch = {0, size, &e, 1}};

    assert_int_equal(await(f, client_stage(f->client, &args, on_staged, f)), 0);
}

static void on_read(void *arg, struct read_result *res)
{
    struct fixture *f = arg;

    assert_int_equal(res->err, 0);
    assert_true(span_eq(value_span(res->value), span_of(f->bytes.data, f->rec.size)));
    ended(f, 0, res->pinned);
}

static void assert_value(struct fixture *f)
{
    struct read_args args = {.key = span_str(f->key), .want_value = true, .length = READ_ALL};

    await(f, client_read(f->client, &args, on_read, f));
}

static uint64_t writes_behind(struct fixture *f, unsigned node)
{
    struct store *store = sim_disk_inside(f->sim->nodes[node].disk);
    struct store_item item = {0};
    struct record rec;

    assert_int_equal(store->ops->get(store, span_str(f->key), false, &item), 0);
    assert_int_equal(record_decode(buf_span(&item.record), span_str(f->key), &rec), 0);
    store_item_fini(&item);
    return f->rec.seq - rec.seq;
}

static unsigned n_calls(const struct fixture *f)
{
    unsigned n = 0;

    for (unsigned i = 0; i < f->sim->opts.n_nodes; i++)
        for (unsigned kind = 0; kind <= MSG_HOLD; kind++)
            n += f->sim->nodes[i].n_calls[kind];
    return n;
}

static void revive(struct fixture *f, unsigned node)
{
    struct ask_args probe = {.node = node,
                             .m = &(struct message){.kind = MSG_READ, .key = span_str(f->key)}};

    f->sim->nodes[node].refuses = false;
    client_ask(f->client, &probe, ignore_answer, NULL);
    sim_run(f->sim, SECOND_US);
    sim_reset_counts(f->sim);
}

static void collect_for(struct fixture *f, unsigned seconds)
{
    for (unsigned i = 0; i < 30 * seconds; i++) {
        sim_run(f->sim, SECOND_US / 30);
        (void)replica_collect(f->sim->nodes[i % 3].replica, &(struct bg_step){0});
    }
}

/* --- costs ------------------------------------------------------------------------------------ */

static void appends_take_two_rounds_and_keep_the_generation(void **state)
{
    static const uint64_t sizes[] = {1, INLINE_VALUE_MAX - 500, 2 * MIB - 500, 7 * MIB + 1};
    struct fixture *f = *state;
    uint64_t generation = 0;

    for (unsigned k = 0; k < 4; k++) {
        put(f, sizes[k]);
        assert_int_not_equal(f->rec.generation, generation);
        generation = f->rec.generation;
        for (unsigned i = 0; i < 10; i++) {
            append(f, 100);
            sim_run(f->sim, 2ull * CALL_SPARE_US); /* so that none are merged */
        }
        sim_run(f->sim, SECOND_US);
        assert_int_equal(n_calls(f), 10 * 2 * 3);
        assert_int_equal(f->rec.generation, generation);
        assert_int_equal(record_is_tree(&f->rec), k > 0);
        assert_value(f);
    }
    f->rec.size = 1000;
    append(f, 1);
    assert_false(record_is_tree(&f->rec));
    assert_value(f);
}

static void a_chunk_is_read_in_one_round(void **state)
{
    struct fixture *f = *state;

    put(f, MIB);
    assert_value(f);
    assert_int_equal(n_calls(f), 3); /* a majority, and read repair's check of the third */
}

static void on_read_unchecked(void *arg, struct read_result *res)
{
    ended(arg, res->err, NULL);
}

static void a_long_read_fetches_from_every_replica(void **state)
{
    struct fixture *f = *state;
    struct read_args args = {.key = span_str(f->key), .want_value = true, .length = READ_ALL};

    put(f, SIZE);
    assert_int_equal(
        write_extent(f, SIZE, 2 * SIZE - 1, (struct extent){SIZE, SIZE - 1, f->source, 1}), 0);
    sim_run(f->sim, SECOND_US);
    sim_reset_counts(f->sim);
    assert_int_equal(await(f, client_read(f->client, &args, on_read_unchecked, f)), 0);
    for (unsigned i = 0; i < 3; i++)
        assert_true(f->sim->nodes[i].n_calls[MSG_FETCH] > 0);
}

static void only_a_value_over_64_kib_is_a_tree(void **state)
{
    struct fixture *f = *state;

    put(f, 65536);
    assert_false(record_is_tree(&f->rec));
    put(f, 65537);
    assert_true(record_is_tree(&f->rec));
}

static void on_fetched(void *arg, struct fetch_result *res)
{
    struct fixture *f = arg;

    f->done = true;
    f->err = res->err;
}

/* Damages a node's copy of the last data block of the value. */
static void damage_block(struct fixture *f, unsigned node)
{
    struct store *store = sim_disk_inside(f->sim->nodes[node].disk);
    struct block bad = {.bytes = span_str("rotten")};
    struct buf refs = {0};

    assert_true(sim_tree_collect(store, f->rec.root, &refs));
    for (size_t at = 0; at < refs.len; at += sizeof(bad.ref))
        if (((const struct block_ref *)(refs.data + at))->level == 0)
            memcpy(&bad.ref, refs.data + at, sizeof(bad.ref));
    buf_fini(&refs);
    assert_int_equal(store->ops->blocks_put(store, &bad, 1, true), 0);
}

static void a_read_tells_damaged_blocks_from_those_that_are_gone(void **state)
{
    struct fixture *f = *state;
    struct fetch_args args = {.length = MIB};

    put(f, MIB);
    sim_run(f->sim, SECOND_US);
    args.from = f->pinned;
    for (unsigned i = 0; i < 3; i++)
        damage_block(f, i);
    assert_int_equal(await(f, client_fetch(f->client, &args, on_fetched, f)), -EBADMSG);

    stage(f, MIB);
    args.from = f->pinned;
    client_stop_background(f->client);
    collect_for(f, 200);
    assert_int_equal(await(f, client_fetch(f->client, &args, on_fetched, f)), -ESTALE);
}

/* Reads a replaced value. The first nodes still have it, damaged, and the others have freed it. */
static int fetch_leftovers(struct fixture *f, unsigned n_nodes, unsigned n_leftovers)
{
    struct fetch_args args = {.length = MIB};
    int err;

    sim_free(f->sim);
    f->sim = sim_new_steady(n_nodes);
    f->client = f->sim->clients[0]->client;
    put(f, MIB);
    sim_run(f->sim, SECOND_US);
    args.from = pinned_ref(f->pinned);
    for (unsigned i = 0; i < n_leftovers; i++)
        damage_block(f, i);
    put(f, 1);
    sim_run(f->sim, SECOND_US);
    client_stop_background(f->client);
    for (unsigned step = 0; step < 2000; step++) {
        sim_run(f->sim, SECOND_US / 10);
        for (unsigned i = n_leftovers; i < n_nodes; i++)
            (void)replica_collect(f->sim->nodes[i].replica, &(struct bg_step){0});
    }
    err = await(f, client_fetch(f->client, &args, on_fetched, f));
    pinned_unref(args.from);
    return err;
}

static void a_value_that_only_a_minority_has_is_gone_even_if_that_is_damaged(void **state)
{
    assert_int_equal(fetch_leftovers(*state, 3, 1), -ESTALE);
    assert_int_equal(fetch_leftovers(*state, 2, 1), -ESTALE);
    assert_int_equal(fetch_leftovers(*state, 3, 2), -EBADMSG); /* these may be a current value's */
}

/* Either way, no replica has to ask for a block, which would take a second ACCEPT. */
static void blocks_travel_with_the_accept_or_are_staged_ahead(void **state)
{
    struct fixture *f = *state;

    append(f, SIZE);
    sim_run(f->sim, SECOND_US);
    for (unsigned i = 0; i < 3; i++) {
        assert_true(f->sim->nodes[i].n_calls[MSG_STAGE] > 0);
        assert_int_equal(f->sim->nodes[i].n_calls[MSG_ACCEPT], 1);
    }
    sim_reset_counts(f->sim);
    rewrite(f, 1);
    sim_run(f->sim, SECOND_US);
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(f->sim->nodes[i].n_calls[MSG_STAGE], 0);
        assert_int_equal(f->sim->nodes[i].n_calls[MSG_ACCEPT], 1);
    }
    assert_value(f);
}

static void a_refused_try_is_not_staged_again(void **state)
{
    struct fixture *f = *state;

    f->n_rivals = 2;
    append(f, SIZE);
    assert_int_equal(f->sim->nodes[0].n_calls[MSG_ACCEPT], 3);
    assert_in_range(f->sim->nodes[0].n_value_bytes, SIZE, SIZE + PATCH_BYTES_MAX);
    assert_value(f);
}

static void a_copy_sends_blocks_only_to_other_replicas(void **state)
{
    struct fixture *f = *state;
    static char key[16] = "k";
    unsigned n_shared = 3;

    sim_free(f->sim);
    f->sim = sim_new_steady(6);
    f->client = f->sim->clients[0]->client;
    put(f, SIZE);
    for (unsigned i = 0; n_shared != 1; i++) {
        (void)snprintf(key, sizeof(key), "copy%u", i);
        n_shared = 0;
        for (unsigned k = 0; k < 3; k++)
            n_shared += ring_is_replica(f->sim->ring, span_str("k"),
                                        ring_replicas(f->sim->ring, span_str(key))[k]);
    }
    f->key = key;
    assert_int_equal(write_extent(f, 0, SIZE, (struct extent){0, SIZE, f->pinned, 0}), 0);
    sim_run(f->sim, SECOND_US);
    for (unsigned k = 0; k < 3; k++) {
        unsigned node = ring_replicas(f->sim->ring, span_str(key))[k];
        uint64_t lacked = ring_is_replica(f->sim->ring, span_str("k"), node) ? 0 : SIZE;

        assert_in_range(f->sim->nodes[node].n_value_bytes, lacked, lacked + PATCH_BYTES_MAX);
        assert_int_equal(writes_behind(f, node), 0);
    }
    assert_value(f);
}

/* --- the third replica ------------------------------------------------------------------------ */

/* Among equally quick replicas, the last of a key responds last. */
static struct sim_node *replica_at(struct fixture *f, unsigned place)
{
    return &f->sim->nodes[ring_replicas(f->sim->ring, span_str(f->key))[place]];
}

static void a_slower_replica_gets_each_block_once(void **state)
{
    struct fixture *f = *state;
    struct sim_node *slow = replica_at(f, 2);

    put(f, SIZE);
    slow->blocks_us = 350;
    for (unsigned i = 0; i < 200; i++)
        rewrite(f, i);
    sim_run(f->sim, SECOND_US);
    assert_in_range(slow->n_value_bytes, 200 * BLOCK_LEN_MAX, replica_at(f, 0)->n_value_bytes);
    assert_int_equal(slow->n_calls[MSG_HOLD], 0);
    assert_int_equal(writes_behind(f, slow->index), 0);
}

/* Returns the node that has received the fewest bytes. */
static unsigned spare_node(const struct fixture *f)
{
    unsigned least = 0;

    for (unsigned i = 1; i < 3; i++)
        if (f->sim->nodes[i].n_value_bytes < f->sim->nodes[least].n_value_bytes)
            least = i;
    return least;
}

static void a_series_of_patches_merges_beyond_the_quorum(void **state)
{
    struct fixture *f = *state;
    unsigned spare;

    f->client->opts.thrifty = true;
    put(f, SIZE);
    for (unsigned i = 0; i < 200; i++)
        rewrite(f, i % 3);
    sim_run(f->sim, 2ull * CALL_SPARE_US);
    spare = spare_node(f);
    assert_in_range(f->sim->nodes[spare].n_calls[MSG_ACCEPT], 2, 20);
    assert_true(f->sim->nodes[spare].n_value_bytes < 60 * PATCH_BYTES_MAX);
    assert_int_equal(f->sim->nodes[spare].n_calls[MSG_HOLD], 0); /* it never lacked a block */
    assert_int_equal(writes_behind(f, spare), 0);
    f->sim->nodes[(spare + 1) % 3].refuses = true;
    assert_value(f);
}

static void a_lone_patch_is_not_held_back(void **state)
{
    struct fixture *f = *state;

    put(f, SIZE);
    rewrite(f, 0);
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(f->sim->nodes[i].n_calls[MSG_ACCEPT], 1);
}

static void a_client_that_stops_sends_what_it_held_back(void **state)
{
    struct fixture *f = *state;

    put(f, SIZE);
    for (unsigned i = 0; i < 5; i++)
        rewrite(f, i);
    assert_int_equal(writes_behind(f, spare_node(f)), 4);
    client_stop_background(f->client);
    sim_run(f->sim, CALL_SPARE_US / 2);
    assert_int_equal(writes_behind(f, spare_node(f)), 0);
}

static void a_patch_does_not_send_the_zeros_at_the_end_of_its_block(void **state)
{
    static const uint8_t page[8192] = {1};
    struct fixture *f = *state;
    struct pinned *source;
    struct value bytes;

    assert_int_equal(value_copy(span_of(page, sizeof(page)), &bytes), 0);
    source = pinned_of_value(bytes);
    assert_int_equal(write_extent(f, 0, SIZE, (struct extent){0, sizeof(page), source, 0}), 0);
    assert_in_range(f->sim->nodes[0].n_value_bytes, 512, 2048);
    pinned_unref(source);
    value_fini(&bytes);
}

static void a_far_slower_replica_skips_versions(void **state)
{
    struct fixture *f = *state;
    struct sim_node *slow = replica_at(f, 2);

    put(f, SIZE);
    slow->blocks_us = 20000;
    for (unsigned i = 0; i < 500; i++) {
        rewrite(f, i % 8);
        assert_true(f->client->n_rounds < 140);
    }
    sim_run(f->sim, 5 * SECOND_US);
    assert_true(slow->n_value_bytes < replica_at(f, 0)->n_value_bytes / 2);
    assert_int_equal(writes_behind(f, slow->index), 0);
}

static void a_replica_catches_up_while_the_file_keeps_changing(void **state)
{
    struct fixture *f = *state;

    f->sim->nodes[2].refuses = true;
    put(f, SIZE);
    revive(f, 2);
    f->client->opts.thrifty = true; /* as in the programs */
    for (unsigned i = 0; i < 100; i++) {
        rewrite(f, i);
        sim_run(f->sim, CALL_SPARE_US / 2);
    }
    assert_in_range(writes_behind(f, 2), 0, 1);
    assert_true(f->sim->nodes[2].n_value_bytes < SIZE + 100 * PATCH_BYTES_MAX);
}

static void a_quorum_waits_beyond_its_timeout_for_a_transfer_that_progresses(void **state)
{
    struct fixture *f = *state;

    f->sim->nodes[2].refuses = true;
    put(f, SIZE);
    revive(f, 2);
    f->sim->nodes[0].refuses = true;
    f->sim->nodes[2].blocks_us = SECOND_US / 4;
    rewrite(f, 0);
    assert_int_equal(writes_behind(f, 2), 0);
    revive(f, 0);
    f->sim->nodes[1].refuses = true;
    assert_value(f); /* a read completes the record that node 0 has missed */
    assert_in_range(f->sim->nodes[0].n_value_bytes, 1, PATCH_BYTES_MAX);
}

static void staging_leaves_a_frozen_replica_behind(void **state)
{
    struct fixture *f = *state;
    uint64_t began_us = f->sim->now_us;

    f->sim->nodes[2].delay_us = 100 * SECOND_US;
    for (unsigned i = 0; i < 7; i++)
        stage(f, SIZE);
    assert_true(f->sim->nodes[2].n_value_bytes < 40 * MIB);
    assert_true(f->sim->now_us - began_us < SECOND_US / 3); /* simulated time: one pause */
}

/* --- leases and flat values ----------------------------------------------------------------- */

static void staged_blocks_last_while_their_lease_is_renewed(void **state)
{
    struct fixture *f = *state;

    stage(f, MIB);
    collect_for(f, 10);
    assert_int_equal(f->sim->nodes[0].n_calls[MSG_HOLD], 0);
    collect_for(f, 200);
    assert_int_equal(write_extent(f, 0, MIB, (struct extent){0, MIB, f->pinned, 0}), 0);
    stage(f, MIB);
    client_stop_background(f->client);
    collect_for(f, 200);
    assert_int_equal(write_extent(f, 0, MIB, (struct extent){0, MIB, f->pinned, 0}), -ESTALE);
}

static void on_record(void *arg, struct read_result *res)
{
    assert_int_equal(res->value.len, 0);
    ended(arg, res->err, res->pinned);
}

static void a_small_pinned_value_always_has_its_bytes(void **state)
{
    struct fixture *f = *state;
    struct read_args args = {.key = span_str(f->key), .want_value = true, .length = 0};
    struct value bytes;

    put(f, 100);
    assert_int_equal(await(f, client_read(f->client, &args, on_record, f)), 0);
    assert_true(pinned_bytes(f->pinned, &bytes));
    assert_true(span_eq(value_span(bytes), span_of(f->bytes.data, 100)));
}

static void a_patch_turns_a_large_flat_value_into_a_tree(void **state)
{
    struct fixture *f = *state;

    writes_flat_values = true;
    stage(f, 5 * MIB);
    assert_int_equal(write_extent(f, 0, 5 * MIB, (struct extent){0, 5 * MIB, f->pinned, 0}), 0);
    assert_false(record_is_tree(&f->rec));
    assert_true(pinned_is_retained(f->pinned));
    assert_value(f);
    writes_flat_values = false;
    append(f, 100);
    assert_true(record_is_tree(&f->rec));
    assert_value(f);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(appends_take_two_rounds_and_keep_the_generation, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_chunk_is_read_in_one_round, setup, teardown),
        cmocka_unit_test_setup_teardown(a_long_read_fetches_from_every_replica, setup, teardown),
        cmocka_unit_test_setup_teardown(only_a_value_over_64_kib_is_a_tree, setup, teardown),
        cmocka_unit_test_setup_teardown(a_read_tells_damaged_blocks_from_those_that_are_gone, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            a_value_that_only_a_minority_has_is_gone_even_if_that_is_damaged, setup, teardown),
        cmocka_unit_test_setup_teardown(blocks_travel_with_the_accept_or_are_staged_ahead, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_refused_try_is_not_staged_again, setup, teardown),
        cmocka_unit_test_setup_teardown(a_copy_sends_blocks_only_to_other_replicas, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_slower_replica_gets_each_block_once, setup, teardown),
        cmocka_unit_test_setup_teardown(a_series_of_patches_merges_beyond_the_quorum, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_lone_patch_is_not_held_back, setup, teardown),
        cmocka_unit_test_setup_teardown(a_client_that_stops_sends_what_it_held_back, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_patch_does_not_send_the_zeros_at_the_end_of_its_block,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_far_slower_replica_skips_versions, setup, teardown),
        cmocka_unit_test_setup_teardown(a_replica_catches_up_while_the_file_keeps_changing, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            a_quorum_waits_beyond_its_timeout_for_a_transfer_that_progresses, setup, teardown),
        cmocka_unit_test_setup_teardown(staging_leaves_a_frozen_replica_behind, setup, teardown),
        cmocka_unit_test_setup_teardown(staged_blocks_last_while_their_lease_is_renewed, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_small_pinned_value_always_has_its_bytes, setup, teardown),
        cmocka_unit_test_setup_teardown(a_patch_turns_a_large_flat_value_into_a_tree, setup,
                                        teardown),
    };

    return cmocka_run_group_tests_name("patch", tests, NULL, NULL);
}
