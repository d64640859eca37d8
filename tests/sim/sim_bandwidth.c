/*
 * sim_bandwidth.c - transfers on links with a rate: they end within a small multiple of the time
 * that their bytes need, send those bytes once, and leave room for small requests.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "common/base/minmax.h"
#include "common/client/keys/propose.h"
#include "common/client/round/meter.h"
#include "tests/lib/sim/schedule.h"

#define SECOND_US UINT64_C(1000000)
#define TIMEOUT_US (5 * SECOND_US)
#define HANG_US (600 * SECOND_US)
#define MIB (UINT64_C(1) << 20)
#define FILE_LEN_MAX (48 * MIB)
#define FILES_MAX 128U
/* As a mount does it: */
#define STAGE_LEN (4 * MIB)
#define AHEAD_MAX 8U

#define RUN_UNTIL(condition)                                                                       \
    for (uint64_t end_us = sim->now_us + HANG_US; !(condition); sim_step(sim))                     \
    assert_true(sim->now_us < end_us)

struct part {
    struct file *file;
    struct extent extent;
    struct stage_args args;
};

struct file {
    struct span key;
    struct pinned *bytes, *stored;
    struct part parts[FILE_LEN_MAX / MIB];
    struct extent extents[FILE_LEN_MAX / STAGE_LEN + 1];
    struct patch patch;
    unsigned n_begun, n_running;
};

struct cost {
    uint64_t us, n_bytes; /* on the client's link, in the direction of the data */
};

static struct sim *sim;
static struct sim_client *user;
static struct value noise;
static struct file files[FILES_MAX];
static unsigned n_files, n_pending;
static uint64_t file_len;
static int failure;

/* --- fixture ---------------------------------------------------------------------------------- */

static struct sim_opts options(unsigned mbit)
{
    return (struct sim_opts){.seed = schedule_first_seed(1),
                             .n_nodes = 3,
                             .replication_factor = 3,
                             .net = {.delay_us = 200},
                             .link_mbit = mbit,
                             .clocks_apart_us = 1000,
                             .clients_probe_all = true,
                             .repair = true,
                             .may_batch = true,
                             .scrub_us = 100 * HANG_US,
                             .repair_timeout_ms = TIMEOUT_US / 1000};
}

static void start(struct sim_opts opts, unsigned n, uint64_t total_len)
{
    assert_int_equal(sim_new(&opts, &sim), 0);
    user = sim_client_start(sim, opts.message_timeout_ms > 0 ? HANG_US / 1000 : TIMEOUT_US / 1000);
    n_files = n;
    file_len = total_len / n;
    failure = 0;
    for (unsigned i = 0; i < n; i++) {
        char key[16];

        (void)snprintf(key, sizeof(key), "file-%u", i);
        sim_use_key(sim, span_str(key));
        files[i] = (struct file){.key = sim->keys[i],
                                 .bytes = pinned_of_value(value_slice(noise, i, file_len))};
        blob_unref(noise.blob); /* the slice's reference */
    }
    sim_run(sim, 3 * SECOND_US);
}

static void tear_down(void)
{
    for (unsigned i = 0; i < n_files; i++) {
        pinned_unref(files[i].bytes);
        pinned_unref(files[i].stored);
    }
    sim_free(sim);
}

static uint64_t link_us(uint64_t n_bytes, unsigned mbit)
{
    return n_bytes * 8 / mbit;
}

static uint64_t total_len(void)
{
    return n_files * file_len;
}

/* --- copying in ------------------------------------------------------------------------------- */

static void end_upload(struct file *f, int err)
{
    for (unsigned i = 0; i < f->n_begun; i++)
        pinned_unref(f->extents[i].source);
    failure = err < 0 ? err : failure;
    n_pending--;
}

static int edit(void *file, const struct record *cur, struct value cur_value, struct draft *next)
{
    (void)cur, (void)cur_value;
    next->patch = &((struct file *)file)->patch;
    return 0;
}

static void on_written(void *file, struct write_result *res)
{
    struct file *f = file;

    pinned_unref(f->stored);
    f->stored = res->err == 0 ? pinned_ref(res->pinned) : NULL;
    end_upload(f, res->err);
}

static void commit(struct file *f)
{
    struct write_args args = {.key = f->key, .edit = edit, .ctx = f};
    uint64_t staged = f->n_begun * STAGE_LEN;

    f->extents[f->n_begun] = (struct extent){staged, file_len - staged, f->bytes, staged};
    f->patch = (struct patch){0, file_len, f->extents, f->n_begun + (staged < file_len)};
    assert_non_null(client_write(user->client, &args, on_written, f));
}

static void on_staged(void *part, struct stage_result *res);

static void stage_ahead(struct file *f)
{
    for (; failure == 0 && f->n_running < AHEAD_MAX && f->n_begun < file_len / STAGE_LEN;
         f->n_begun++, f->n_running++) {
        struct part *p = &f->parts[f->n_begun];

        *p = (struct part){f, {0, STAGE_LEN, f->bytes, f->n_begun * STAGE_LEN}, {.key = f->key}};
        p->args.patch = (struct patch){0, STAGE_LEN, &p->extent, 1};
        assert_non_null(client_stage(user->client, &p->args, on_staged, p));
    }
    if (f->n_running == 0 && failure == 0)
        commit(f);
    else if (f->n_running == 0)
        end_upload(f, failure);
}

static void on_staged(void *part, struct stage_result *res)
{
    struct part *p = part;
    struct file *f = p->file;

    failure = res->err < 0 ? res->err : failure;
    f->extents[p - f->parts] = (struct extent){p->extent.source_offset, STAGE_LEN, res->pinned, 0};
    res->pinned = NULL;
    f->n_running--;
    stage_ahead(f);
}

/* --- copying out ------------------------------------------------------------------------------ */

static void on_fetched(void *part, struct fetch_result *res);

/* Read-ahead is a window over the file, so one late part holds up the others. */
static void fetch_ahead(struct file *f)
{
    while (f->n_begun * MIB < file_len &&
           (f->n_begun < AHEAD_MAX || f->parts[f->n_begun - AHEAD_MAX].file == NULL)) {
        struct fetch_args args = {.from = f->stored, .offset = f->n_begun * MIB, .length = MIB};

        f->parts[f->n_begun].file = f;
        f->n_running++;
        assert_non_null(client_fetch(user->client, &args, on_fetched, &f->parts[f->n_begun++]));
    }
    n_pending -= f->n_running == 0;
}

static void on_fetched(void *part, struct fetch_result *res)
{
    struct part *p = part;
    struct file *f = p->file;
    uint64_t offset = (uint64_t)(p - f->parts) * MIB;
    struct span wanted = {noise.data + (f - files) + offset, min_u64(MIB, file_len - offset)};

    failure = res->err < 0 ? res->err : failure;
    assert_true(res->err < 0 || span_eq(value_span(res->value), wanted));
    p->file = NULL;
    f->n_running--;
    fetch_ahead(f);
}

/* --- running copies --------------------------------------------------------------------------- */

static int edit_lease(void *ctx, const struct record *cur, struct value value, struct draft *next)
{
    (void)ctx, (void)cur, (void)value;
    return value_copy(span_str("renewed"), &next->value);
}

static void on_renewed(void *is_done, struct write_result *res)
{
    assert_int_equal(res->err, 0);
    *(bool *)is_done = true;
}

static void assert_small_write_is_prompt(void)
{
    struct write_args args = {.key = span_str("lease"), .edit = edit_lease};
    uint64_t began_us = sim->now_us;
    bool is_done = false;

    assert_non_null(client_write(user->client, &args, on_renewed, &is_done));
    while (!is_done)
        sim_step(sim);
    assert_in_range(sim->now_us - began_us, 0, TIMEOUT_US / 4);
}

static void begin_copies(void (*copy)(struct file *))
{
    n_pending = n_files;
    for (unsigned i = 0; i < n_files; i++) {
        files[i].n_begun = 0;
        copy(&files[i]);
    }
}

/* Copies all files. midway, if any, is called when half of the bytes have crossed the link. */
static struct cost run_copies(void (*copy)(struct file *), void (*midway)(void))
{
    const struct sim_direction *d = copy == stage_ahead ? &user->wire.up : &user->wire.down;
    struct cost before = {sim->now_us, d->n_bytes};

    begin_copies(copy);
    RUN_UNTIL(n_pending == 0 || d->n_bytes - before.n_bytes >= total_len() / 2);
    if (midway != NULL)
        midway();
    while (n_pending > 0) {
        uint64_t next_us = sim->now_us + SECOND_US;

        assert_small_write_is_prompt();
        RUN_UNTIL(n_pending == 0 || sim->now_us >= next_us);
        assert_true(sim->now_us < before.us + HANG_US);
    }
    assert_int_equal(failure, 0);
    return (struct cost){sim->now_us - before.us, d->n_bytes - before.n_bytes};
}

/* percent: of the files' bytes. */
static void assert_cost(struct cost c, uint64_t us_max, unsigned percent_max)
{
    unsigned percent = (unsigned)(100 * c.n_bytes / total_len());

    if (c.us > us_max || percent > percent_max)
        fail_msg("%u files at %u Mbit/s: %.2f s (limit %.2f), %u %% of their bytes (limit %u)",
                 n_files, sim->opts.link_mbit, (double)c.us / 1e6, (double)us_max / 1e6, percent,
                 percent_max);
}

static bool all_replicas_have_the_files(void)
{
    for (unsigned k = 0; k < n_files; k++)
        for (unsigned i = 0; i < sim->opts.n_nodes; i++)
            if (layout_is_replica(sim->layout, files[k].key, i) &&
                ballot_is_none(sim_disk_version(sim->nodes[i].disk, files[k].key)))
                return false;
    return true;
}

static void assert_replicated_within(uint64_t us)
{
    uint64_t end_us = sim->now_us + us;
    struct err why;

    for (; !all_replicas_have_the_files(); sim_run(sim, SECOND_US / 10))
        assert_true(sim->now_us < end_us);
    for (unsigned i = 0; i < sim->opts.n_nodes; i++)
        if (!sim_disk_closed(sim->nodes[i].disk, &why))
            fail_msg("%s", why.msg);
}

/* --- the matrix ------------------------------------------------------------------------------- */

enum condition { PLAIN, HARD, DISTANT, LOSSY, RATE_DROPS, N_CONDITIONS };

static void drop_rate(void)
{
    user->wire.mbit = (user->wire.mbit + 9) / 10;
}

static void check_both_directions(unsigned mbit, unsigned n, enum condition condition)
{
    struct sim_opts opts = options(mbit);
    uint64_t len = min_u64(9 * MIB + mbit * MIB / 4, FILE_LEN_MAX), us = link_us(len, mbit);
    void (*midway)(void) = condition == RATE_DROPS ? drop_rate : NULL;

    opts.seed += n + condition;
    opts.message_timeout_ms = condition == HARD ? TIMEOUT_US / 1000 : 0;
    opts.net.delay_us = condition == DISTANT ? 30000 : opts.net.delay_us;
    opts.net.linger = condition == LOSSY ? 30 : 0; /* to TCP, a loss is a delay */
    opts.net.linger_us = 400000;
    if (condition == RATE_DROPS)
        us = us / 2 + link_us(len / 2, (mbit + 9) / 10);
    us += us / 2 + (condition == DISTANT || condition == LOSSY ? 2 * SECOND_US : SECOND_US / 4);
    start(opts, n, len);
    assert_cost(run_copies(stage_ahead, midway), us, 115);
    assert_replicated_within(us);
    user->wire.mbit = mbit;
    assert_cost(run_copies(fetch_ahead, midway), us, 115);
    tear_down();
}

static void copies_fill_any_link_and_cross_it_once(void **state)
{
    static const unsigned rates[] = {5, 20, 100, 1000};

    (void)state;
    for (unsigned i = 0; i < sizeof(rates) / sizeof(rates[0]); i++) {
        for (enum condition c = PLAIN; c < N_CONDITIONS; c++) {
            check_both_directions(rates[i], 1, c);
            check_both_directions(rates[i], 8, c);
        }
    }
}

static void any_number_of_replicas_costs_one_upload(void **state)
{
    (void)state;
    for (unsigned factor = 1; factor <= 5; factor++) {
        struct sim_opts opts = options(100);

        opts.n_nodes = 6;
        opts.replication_factor = factor;
        start(opts, 2, 24 * MIB);
        assert_cost(run_copies(stage_ahead, NULL), 2 * link_us(total_len(), 100), 105);
        assert_replicated_within(2 * SECOND_US);
        tear_down();
    }
}

static void on_read(void *file, struct read_result *res)
{
    const struct file *f = file;

    failure = res->err < 0 ? res->err : failure;
    assert_true(res->err < 0 ||
                span_eq(value_span(res->value), span_of(noise.data + (f - files), file_len)));
    n_pending--;
}

/* As an open or a GET does it, before the size is known. */
static void read_first_chunk(struct file *f)
{
    struct read_args args = {.key = f->key, .want_value = true, .length = CHUNK_SIZE};

    assert_non_null(client_read(user->client, &args, on_read, f));
}

static uint64_t n_scheduled(void)
{
    return scheduler_n_done(health_scheduler(user->health));
}

static void large_reads_go_through_the_scheduler_unless_the_link_has_room(void **state)
{
    uint64_t before;

    (void)state;
    start(options(1000), 8, 8 * MIB);
    (void)run_copies(stage_ahead, NULL);
    assert_replicated_within(SECOND_US);
    user->wire.mbit = 5;
    before = n_scheduled();
    assert_cost(run_copies(read_first_chunk, NULL), link_us(total_len(), 5) * 5 / 4, 110);
    assert_in_range(n_scheduled() - before, total_len(), total_len() * 11 / 10);

    user->wire.mbit = 1000;
    sim_run(sim, METER_EXPIRY_US);
    (void)run_copies(read_first_chunk, NULL); /* measures the link */
    before = n_scheduled();
    (void)run_copies(read_first_chunk, NULL);
    assert_int_equal(n_scheduled(), before);
    tear_down();
}

static void many_small_values_queue_instead_of_expiring_together(void **state)
{
    (void)state;
    for (uint64_t len = 60000; len <= 120000; len *= 2) { /* flat, and trees */
        start(options(5), FILES_MAX / 2, FILES_MAX / 2 * len);
        assert_cost(run_copies(stage_ahead, NULL), 4 * link_us(total_len(), 5), 380);
        tear_down();
    }
}

/* --- unequal and failing nodes ---------------------------------------------------------------- */

static void a_slow_replica_slows_nobody_and_catches_up(void **state)
{
    (void)state;
    for (unsigned slow = 0; slow < 3; slow++) {
        start(options(100), 1, FILE_LEN_MAX);
        sim->nodes[slow].wire.mbit = 20;
        assert_cost(run_copies(stage_ahead, NULL), link_us(total_len(), 70), 115);
        assert_true(health_up(user->health, slow));
        assert_replicated_within(2 * link_us(total_len(), 20));
        assert_in_range(user->wire.up.n_bytes + user->wire.down.n_bytes, 0, total_len() * 6 / 5);
        assert_cost(run_copies(fetch_ahead, NULL), link_us(total_len(), 70), 115);
        tear_down();
    }
}

static void a_node_behind_a_slow_link_catches_up_or_recovers(void **state)
{
    (void)state;
    for (unsigned wipes = 0; wipes <= 1; wipes++) {
        struct sim_node *node;

        start(options(1000), 8, 32 * MIB);
        node = &sim->nodes[2];
        sim_node_crash(node, HANG_US);
        (void)run_copies(stage_ahead, NULL);
        if (wipes)
            sim_node_wipe(node);
        node->wire.mbit = 5;
        sim_node_start(node);
        assert_replicated_within(link_us(total_len(), 5) * 3 / 2);
        assert_in_range(node->wire.down.n_bytes, total_len(), total_len() * 115 / 100);
        tear_down();
    }
}

/* Real nodes cannot show this: a source that stalls for a moment makes them ask the other too. */
static void a_recovery_on_a_fast_link_gets_each_byte_from_one_source(void **state)
{
    (void)state;
    for (uint64_t len = 60 << 10; len < 8 * MIB; len *= 50) {
        struct sim_node *node;

        start(options(1000), 8, 8 * len);
        node = &sim->nodes[2];
        sim_node_crash(node, HANG_US);
        (void)run_copies(stage_ahead, NULL);
        sim_node_wipe(node);
        node->wire = (struct sim_link){.mbit = 1000};
        sim_node_start(node);
        assert_replicated_within(HANG_US);
        sim_run(sim, 10 * SECOND_US);
        assert_in_range(node->wire.down.n_bytes, total_len(), total_len() * 125 / 100);
        tear_down();
    }
}

static void a_recovery_beside_clients_takes_a_share_of_any_link(void **state)
{
    (void)state;
    for (unsigned mbit = 20; mbit <= 1000; mbit *= 50) {
        uint64_t began_us = 0, alone_us;
        struct sim_node *node;

        start(options(1000), 4, 2 * FILE_LEN_MAX);
        (void)run_copies(stage_ahead, NULL);
        node = &sim->nodes[2];
        sim_node_crash(node, 3 * SECOND_US);
        sim_node_wipe(node);
        node->wire = (struct sim_link){.mbit = mbit};
        alone_us = link_us(total_len(), mbit);
        while (!all_replicas_have_the_files() && sim->now_us < HANG_US) {
            assert_small_write_is_prompt();
            sim_run(sim, 10000);
            began_us = node->wire.down.n_bytes < MIB ? sim->now_us : began_us;
        }
        assert_in_range(sim->now_us - began_us, 3 * alone_us / 2, 4 * alone_us);
        tear_down();
    }
}

static void separate_nodes(void)
{
    for (unsigned i = 0; i < 3; i++)
        for (unsigned k = 0; k < 3; k++)
            sim->nodes[i].agent->cut_to[k] = i != k ? UINT64_MAX : 0;
}

static void nodes_that_cannot_reach_each_other_get_uploads(void **state)
{
    (void)state;
    start(options(20), 1, 16 * MIB);
    assert_cost(run_copies(stage_ahead, separate_nodes), 3 * link_us(total_len(), 20), 260);
    assert_replicated_within(4 * TIMEOUT_US);
    tear_down();
}

static void slow_down_nodes(void)
{
    for (unsigned i = 0; i < 3; i++)
        sim->nodes[i].wire.mbit /= 10;
}

static void a_copy_survives_when_the_nodes_links_slow_down(void **state)
{
    (void)state;
    start(options(50), 1, 24 * MIB);
    assert_cost(run_copies(stage_ahead, slow_down_nodes), link_us(total_len(), 5), 250);
    tear_down();
}

static unsigned n_stages_left;
static struct sim_node *victim;

static enum sim_fate pick_source(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                                 const struct message *m, bool is_answer)
{
    (void)tap, (void)from, (void)is_answer;
    if ((m->kind == MSG_STAGE || m->kind == MSG_FETCH) && victim == NULL && n_stages_left-- == 0)
        victim = &sim->nodes[m->flags & MSG_FROM ? m->node : node];
    return SIM_DELIVER;
}

static void the_source_may_die_or_freeze_after_any_message(void **state)
{
    unsigned n = 0;

    (void)state;
    do {
        start(options(100), 1, 700000);
        sim->tap = &(struct sim_tap){.route = pick_source};
        victim = NULL;
        n_stages_left = n / 2;
        begin_copies(stage_ahead);
        RUN_UNTIL(victim != NULL || n_pending == 0);
        sim->tap = NULL;
        if (victim != NULL && n % 2 == 0)
            sim_node_kill(victim);
        else if (victim != NULL)
            sim_node_freeze(victim, sim->now_us + 4 * TIMEOUT_US);
        RUN_UNTIL(n_pending == 0);
        assert_int_equal(failure, 0);
        (void)run_copies(fetch_ahead, NULL);
        sim_run(sim, 4 * TIMEOUT_US);
        tear_down();
    } while (++n, victim != NULL);
    assert_true(n > 40);
}

static void a_download_leaves_a_frozen_replica_within_a_short_timeout(void **state)
{
    (void)state;
    for (unsigned frozen = 0; frozen < 3; frozen++) {
        start(options(100), 3, 3 * MIB);
        (void)run_copies(stage_ahead, NULL);
        user = sim_client_start(sim, 1000);
        sim_run(sim, TIMEOUT_US);
        sim_node_freeze(&sim->nodes[frozen], sim->now_us + TIMEOUT_US);
        (void)run_copies(fetch_ahead, NULL);
        sim_run(sim, TIMEOUT_US);
        tear_down();
    }
}

static void a_lost_majority_fails_a_transfer_within_the_timeout(void **state)
{
    (void)state;
    for (unsigned freezes = 0; freezes <= 1; freezes++) {
        uint64_t lost_us;

        start(options(5), 2, 32 * MIB);
        begin_copies(stage_ahead);
        sim_run(sim, 3 * TIMEOUT_US);
        assert_int_equal(failure, 0);
        lost_us = sim->now_us;
        for (unsigned i = 0; i < 2; i++) {
            if (freezes)
                sim_node_freeze(&sim->nodes[i], lost_us + 4 * TIMEOUT_US);
            else
                sim_node_kill(&sim->nodes[i]);
        }
        RUN_UNTIL(n_pending == 0);
        assert_int_equal(failure, -EHOSTDOWN);
        assert_in_range(sim->now_us - lost_us, 0, TIMEOUT_US + HEALTH_PROBE_US);
        sim_run(sim, 4 * TIMEOUT_US);
        tear_down();
    }
}

static void on_proposed(void *arg, int err, const struct err *why)
{
    (void)arg, (void)why;
    assert_int_equal(err, 0);
    n_pending--;
}

static struct layout *next_layout;

static void replace_a_node(void)
{
    struct sim_change change = {0};

    (void)sim_change_node(&change, NODE_ADD, 3);
    (void)sim_change_node(&change, NODE_REMOVE, 0);
    next_layout = sim_change_apply(sim, &change);
    n_pending++;
    assert_non_null(client_propose(user->client, next_layout, on_proposed, NULL));
}

static void the_ring_may_change_during_a_copy(void **state)
{
    struct sim_opts opts = options(20);

    (void)state;
    opts.least_factor = 3;
    start(opts, 2, 32 * MIB);
    assert_cost(run_copies(stage_ahead, replace_a_node), 3 * link_us(total_len(), 20), 150);
    assert_true(layout_is_member(sim->layout, 3));
    assert_replicated_within(3 * link_us(total_len(), 20));
    (void)run_copies(fetch_ahead, NULL);
    layout_free(next_layout);
    tear_down();
}

/* --- the deadline of an ACCEPT ---------------------------------------------------------------- */

static uint64_t prepared_us;
static unsigned n_accepts_with_blocks, n_bare_accepts;

static enum sim_fate check_deadline(struct sim_tap *tap, const struct sim_client *from,
                                    unsigned node, const struct message *m, bool is_answer)
{
    (void)tap, (void)node;
    if (is_answer || from != user || !span_eq(m->key, files[0].key))
        return SIM_DELIVER;
    if (m->kind == MSG_PREPARE)
        prepared_us = sim->now_us;
    if (m->kind == MSG_ACCEPT) {
        assert_in_range(sim->now_us + m->budget_ms * UINT64_C(1000), 0,
                        prepared_us + TIMEOUT_US + 1000);
        ++*(m->length > 0 ? &n_accepts_with_blocks : &n_bare_accepts);
    }
    return SIM_DELIVER;
}

static void an_accept_keeps_its_deadline_and_is_retried_with_staged_blocks(void **state)
{
    struct sim_opts opts = options(1000);
    struct sim_tap tap = {.route = check_deadline};

    (void)state;
    opts.may_batch = false;
    start(opts, 1, MIB);
    for (unsigned i = 0; i < 3; i++) /* the client learns that the link is fast */
        (void)run_copies(stage_ahead, NULL);
    sim_run(sim, SECOND_US);
    sim->tap = &tap;
    user->wire.mbit = 1;
    assert_cost(run_copies(stage_ahead, NULL), TIMEOUT_US + 2 * link_us(MIB, 1), 250);
    assert_int_equal(n_accepts_with_blocks, 3);
    assert_int_equal(n_bare_accepts, 3);
    tear_down();
}

static uint64_t extended_us[3]; /* by node: when the append last extended its turn there */
static bool has_turn;

static void assert_turn_is_fresh(void)
{
    assert_true(has_turn);
    for (unsigned i = 0; i < 3; i++)
        assert_in_range(sim->now_us - extended_us[i], 0, TURN_LENGTH_MS_MAX * 1000);
}

static enum sim_fate watch_turn(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                                const struct message *m, bool is_answer)
{
    (void)tap;
    if (from != user)
        return SIM_DELIVER;
    if (m->kind == MSG_TURN && is_answer && m->turn.action == TURN_TAKE)
        has_turn = true; /* nobody else asks for it */
    if (m->kind == MSG_TURN && !is_answer && m->turn.action == TURN_EXTEND)
        extended_us[node] = sim->now_us;
    if ((m->kind == MSG_STAGE || m->kind == MSG_ACCEPT) && !is_answer)
        assert_turn_is_fresh();
    return SIM_DELIVER;
}

/* It has no rival yet, but any append during the upload would make it send everything again. */
static void a_slow_append_holds_a_turn_while_it_uploads(void **state)
{
    struct sim_opts opts = options(2);
    struct sim_tap tap = {.route = watch_turn};
    struct file *f = &files[0];
    struct write_args args = {.edit = edit, .ctx = f, .appends = true};

    (void)state;
    opts.may_batch = false;
    start(opts, 1, MIB);
    (void)run_copies(stage_ahead, NULL);
    sim_run(sim, TIMEOUT_US);
    sim->tap = &tap;
    args.key = f->key;
    f->extents[0] = (struct extent){file_len, file_len - 1, f->bytes, 1}; /* shares no block */
    f->patch = (struct patch){file_len, 2 * file_len - 1, f->extents, 1};
    n_pending = 1;
    assert_non_null(client_write(user->client, &args, on_written, f));
    RUN_UNTIL(n_pending == 0);
    assert_int_equal(failure, 0);
    assert_true(has_turn);
    tear_down();
}

/* Appends all of the file's bytes to whatever the key holds. */
static int edit_append(void *file, const struct record *cur, struct value value, struct draft *next)
{
    struct file *f = file;

    f->extents[0].offset = cur->size;
    f->patch = (struct patch){cur->size, cur->size + f->extents[0].length, f->extents, 1};
    return edit(file, cur, value, next);
}

static void begin_append(struct sim_client *c, struct file *f, uint64_t len)
{
    struct write_args args = {.key = files[0].key, .edit = edit_append, .ctx = f, .appends = true};

    f->extents[0] = (struct extent){0, len, f->bytes, 0};
    n_pending++;
    assert_non_null(client_write(c->client, &args, on_written, f));
}

static void a_rival_waits_for_a_slow_append_even_to_an_empty_file(void **state)
{
    (void)state;
    for (uint64_t old_len = 2; old_len-- > 0;) {
        struct sim_client *rival;
        uint64_t n_bytes_before;

        start(options(1000), 2, 2 * MIB);
        user->wire.mbit = 2;
        rival = sim_client_start(sim, TIMEOUT_US / 1000);
        if (old_len > 0)
            begin_append(rival, &files[1], old_len);
        sim_run(sim, TIMEOUT_US);
        n_bytes_before = user->wire.up.n_bytes;
        begin_append(user, &files[0], MIB);
        sim_run(sim, TURN_LENGTH_MS_MAX * 1000 + SECOND_US); /* longer than an unextended turn */
        assert_int_equal(n_pending, 1);
        begin_append(rival, &files[1], 1);
        RUN_UNTIL(n_pending == 0);
        assert_int_equal(failure, 0);
        assert_in_range(user->wire.up.n_bytes - n_bytes_before, MIB, MIB * 115 / 100);
        assert_int_equal(files[1].patch.keep, old_len + MIB);
        tear_down();
    }
}

static void waiting_for_a_slow_append_counts_against_no_limit(void **state)
{
    struct sim_client *waiter;
    uint64_t began_us;

    (void)state;
    start(options(1000), 2, 20 * MIB);
    user->wire.mbit = 1;
    waiter = sim_client_start(sim, TIMEOUT_US / 1000);
    begin_append(user, &files[0], 10 * MIB);
    sim_run(sim, TIMEOUT_US);
    began_us = sim->now_us;
    begin_append(waiter, &files[1], 1);
    RUN_UNTIL(n_pending == 0);
    assert_int_equal(failure, 0);
    assert_true(sim->now_us - began_us > 12 * TIMEOUT_US);
    assert_int_equal(files[1].patch.keep, 10 * MIB);
    tear_down();
}

static void a_holder_that_stalls_loses_its_turn_within_2_s(void **state)
{
    const uint32_t timeout_ms = 60000; /* so long that it ends neither the turn nor the wait */
    struct sim_client *holder, *waiter;
    uint64_t stalled_us;

    (void)state;
    start(options(1000), 2, 2 * MIB);
    holder = sim_client_start(sim, timeout_ms);
    holder->wire.mbit = 1;
    waiter = sim_client_start(sim, timeout_ms);
    sim_run(sim, 3 * SECOND_US); /* both learn that the nodes offer turns */
    begin_append(holder, &files[0], MIB);
    sim_run(sim, 3 * SECOND_US);
    begin_append(waiter, &files[1], 1);
    sim_run(sim, 3 * SECOND_US);
    assert_int_equal(n_pending, 2);
    stalled_us = sim->now_us;
    for (unsigned i = 0; i < 3; i++)
        holder->cut_to[i] = stalled_us + 10 * SECOND_US;
    RUN_UNTIL(n_pending == 1);
    assert_in_range(sim->now_us - stalled_us, 0, 2 * SECOND_US + SECOND_US / 100); /* and a write */
    RUN_UNTIL(n_pending == 0);
    assert_int_equal(failure, 0);
    tear_down();
}

/* The waiter's timeout is shorter than the turn of the holder, which is cut off. */
static void a_writer_goes_ahead_if_the_queue_stalls(void **state)
{
    struct sim_client *waiter;

    (void)state;
    start(options(1000), 2, 2 * MIB);
    user->wire.mbit = 2;
    waiter = sim_client_start(sim, 1000);
    begin_append(user, &files[0], MIB);
    sim_run(sim, 3 * SECOND_US);
    for (unsigned i = 0; i < 3; i++)
        user->cut_to[i] = sim->now_us + 2 * SECOND_US;
    begin_append(waiter, &files[1], 1);
    RUN_UNTIL(n_pending == 1);
    assert_int_equal(failure, 0);
    assert_true(waiter->queued_us > 0);
    assert_int_equal(files[1].patch.keep, 0);
    RUN_UNTIL(n_pending == 0);
    tear_down();
}

static int make_noise(void **state)
{
    struct blob *blob = blob_new(FILE_LEN_MAX + FILES_MAX);

    (void)state;
    for (uint64_t i = 0; i < blob->len; i += sizeof(i))
        memcpy(blob->data + i, &(uint64_t){rng_mix(i)}, sizeof(i));
    noise = (struct value){blob, blob->data, blob->len};
    return 0;
}

static int free_noise(void **state)
{
    (void)state;
    value_fini(&noise);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(copies_fill_any_link_and_cross_it_once),
        cmocka_unit_test(any_number_of_replicas_costs_one_upload),
        cmocka_unit_test(many_small_values_queue_instead_of_expiring_together),
        cmocka_unit_test(a_slow_replica_slows_nobody_and_catches_up),
        cmocka_unit_test(a_node_behind_a_slow_link_catches_up_or_recovers),
        cmocka_unit_test(a_recovery_on_a_fast_link_gets_each_byte_from_one_source),
        cmocka_unit_test(a_recovery_beside_clients_takes_a_share_of_any_link),
        cmocka_unit_test(nodes_that_cannot_reach_each_other_get_uploads),
        cmocka_unit_test(a_copy_survives_when_the_nodes_links_slow_down),
        cmocka_unit_test(the_source_may_die_or_freeze_after_any_message),
        cmocka_unit_test(a_download_leaves_a_frozen_replica_within_a_short_timeout),
        cmocka_unit_test(a_lost_majority_fails_a_transfer_within_the_timeout),
        cmocka_unit_test(the_ring_may_change_during_a_copy),
        cmocka_unit_test(an_accept_keeps_its_deadline_and_is_retried_with_staged_blocks),
        cmocka_unit_test(a_slow_append_holds_a_turn_while_it_uploads),
        cmocka_unit_test(a_rival_waits_for_a_slow_append_even_to_an_empty_file),
        cmocka_unit_test(waiting_for_a_slow_append_counts_against_no_limit),
        cmocka_unit_test(a_holder_that_stalls_loses_its_turn_within_2_s),
        cmocka_unit_test(a_writer_goes_ahead_if_the_queue_stalls),
        cmocka_unit_test(large_reads_go_through_the_scheduler_unless_the_link_has_room),
    };

    return cmocka_run_group_tests(tests, make_noise, free_noise);
}
