/*
 * sim_writebehind_merges.c - a write-behind mount and a second client change the same files.
 *
 * A file is an array of words. Each writer has one word at the start, which it overwrites, and one
 * attribute. It also appends numbered words. In the end each file must have both writers' latest
 * word and attribute, and all appended words once and in order.
 */
#include <errno.h>
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "common/host/budgets.h"
#include "tests/lib/sim/behind.h"
#include "tests/lib/sim/outcome.h"
#include "tests/lib/sim/schedule.h"

#define N_FILES 3U
#define N_CALLS 200U
#define WORD_LEN sizeof(uint64_t)
#define TIMEOUT_MS 20000U

enum { MOUNT, OTHER, N_WRITERS };
enum action { APPEND, OVERWRITE, SET_ATTRIBUTE, REPLACE };

/* One is flat, one outgrows that form, and one is a tree. */
static const struct {
    const char *key;
    uint64_t size;
} files[N_FILES] = {{"t/a", 64}, {"t/b", INLINE_VALUE_MAX - 64}, {"t/c", 200000}};

struct writer {
    struct run *run;
    unsigned index;
    uint32_t counts[N_FILES][REPLACE + 1];
    /* The call under way: */
    struct op *op;
    unsigned file;
    enum action action;
    struct extent word;
    struct patch patch;
};

struct run {
    uint64_t seed;
    struct sim *sim;
    struct behind mount;
    struct client *other;
    struct writer writers[N_WRITERS];
    struct buf copy_keys[N_FILES];
    struct outcome last;
};

#define CHECK(run, condition)                                                                      \
    do {                                                                                           \
        if (!(condition))                                                                          \
            fail_msg("KVFS_SIM_SEED=%" PRIu64 ": %s", (run)->seed, #condition);                    \
    } while (0)

/* --- writing ---------------------------------------------------------------------------------- */

/* The mount follows a file to its conflict copy, as an open descriptor does. */
static struct span mount_key(const struct run *run, unsigned file)
{
    return run->copy_keys[file].len > 0 ? buf_span(&run->copy_keys[file])
                                        : span_str(files[file].key);
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct writer *w = ctx;

    (void)cur_value;
    if (w->index == MOUNT && !span_eq(next->key, mount_key(w->run, w->file)))
        return -EAGAIN;
    w->word.offset = w->action == APPEND ? cur->size : w->index * WORD_LEN;
    w->patch = (struct patch){cur->size, cur->size, &w->word, w->action <= OVERWRITE};
    next->patch = &w->patch;
    if (w->action == APPEND) {
        w->patch.size += WORD_LEN;
    } else if (w->action == SET_ATTRIBUTE) {
        *(w->index == MOUNT ? &next->rec.uid : &next->rec.gid) = w->counts[w->file][w->action] + 1;
    } else if (w->action == REPLACE) {
        w->patch = (struct patch){.size = files[w->file].size};
        next->rec = (struct record){.mode = S_IFREG};
        next->replaces = true;
    }
    return 0;
}

static void on_written(void *arg, struct write_result *res)
{
    struct writer *w = arg;

    CHECK(w->run, res->err == 0 || res->err == -EAGAIN);
    w->counts[w->file][w->action] += res->err == 0;
    if (w->index == OTHER)
        behind_report(&w->run->mount, span_str(files[w->file].key), res->rec.rec.version);
    pinned_unref(w->word.source);
    w->op = NULL;
}

static void finish_call(struct writer *w)
{
    while (w->op != NULL)
        sim_step(w->run->sim);
}

static void start_call(struct writer *w, unsigned file, enum action action)
{
    struct run *run = w->run;
    struct write_args args = {.edit = edit, .ctx = w, .patches = true};
    struct value bytes;
    uint64_t word;

    finish_call(w);
    word = (uint64_t)(w->counts[file][action] + 1) * N_WRITERS + w->index;
    assert_int_equal(value_copy(span_of(&word, WORD_LEN), &bytes), 0);
    w->word = (struct extent){.length = WORD_LEN, .source = pinned_of_value(bytes)};
    value_fini(&bytes);
    w->file = file;
    w->action = action;
    args.appends = w->index == MOUNT && action == APPEND;
    args.key = w->index == MOUNT ? mount_key(run, file) : span_str(files[file].key);
    w->op = w->index == MOUNT
                ? keycache_write(run->mount.cache, run->mount.process->client, &args, on_written, w)
                : client_write(run->other, &args, on_written, w);
}

static void make_calls(struct run *run, unsigned n_writers)
{
    struct rng *rng = &run->sim->rng;

    for (unsigned i = 0; i < N_CALLS; i++) {
        struct writer *w = &run->writers[rng_below(rng, n_writers)];
        unsigned file = (unsigned)rng_below(rng, N_FILES);

        start_call(w, file, (enum action)rng_below(rng, REPLACE));
        sim_run(run->sim, rng_below(rng, 3000));
    }
    for (unsigned i = 0; i < N_WRITERS; i++)
        finish_call(&run->writers[i]);
}

/* --- checking --------------------------------------------------------------------------------- */

static int await(struct run *run, const struct op *op)
{
    return outcome_await(&run->last, run->sim, op);
}

static int barrier(struct run *run)
{
    return await(
        run, keycache_barrier(run->mount.cache, run->mount.process->client, note_done, &run->last));
}

static uint64_t word_at(const struct run *run, uint64_t offset)
{
    uint64_t word;

    memcpy(&word, run->last.read.value.data + offset, WORD_LEN);
    return word;
}

static void check_read(struct run *run, unsigned file)
{
    const struct record *rec = &run->last.read.rec.rec;
    uint64_t n_appended[N_WRITERS] = {0};

    for (uint64_t at = files[file].size; at < rec->size; at += WORD_LEN) {
        uint64_t word = word_at(run, at), expected = ++n_appended[word % N_WRITERS];

        CHECK(run, word / N_WRITERS == expected);
    }
    for (unsigned i = 0; i < N_WRITERS; i++) {
        const uint32_t *counts = run->writers[i].counts[file];

        CHECK(run, n_appended[i] == counts[APPEND]);
        CHECK(run, word_at(run, i * WORD_LEN) / N_WRITERS == counts[OVERWRITE]);
        CHECK(run, (i == MOUNT ? rec->uid : rec->gid) == counts[SET_ATTRIBUTE]);
    }
}

/* --- runs ------------------------------------------------------------------------------------- */

static void on_setback(void *arg, const struct setback *s)
{
    struct run *run = arg;

    for (unsigned i = 0; s->kind == SETBACK_DIVERTED && i < N_FILES; i++)
        if (span_eq(s->key, span_str(files[i].key)))
            assert_int_equal(buf_set(&run->copy_keys[i], s->new_key), 0);
}

static void run_init(struct run *run, uint64_t seed, uint32_t delay_ms)
{
    struct sim_opts opts = {
        .seed = seed,
        .n_nodes = seed % 2 ? 3 : 5,
        .replication_factor = 3,
        .net = {.delay_us = 1000, .duplicate = 30, .linger = 30, .linger_us = 20000}};
    struct keycache_opts cache = {.tree = span_str("t/"),
                                  .delay_ms = delay_ms,
                                  .clean_bytes_max = memory_budget(MEMORY_KEY_CACHE),
                                  .setback = on_setback,
                                  .files_arg = run};

    *run = (struct run){.seed = seed, .writers = {{.run = run}, {.run = run, .index = OTHER}}};
    assert_int_equal(sim_new(&opts, &run->sim), 0);
    behind_start(&run->mount, run->sim, cache, TIMEOUT_MS);
    run->other = sim_client_start(run->sim, TIMEOUT_MS)->client;
    for (unsigned i = 0; i < N_FILES; i++)
        start_call(&run->writers[OTHER], i, REPLACE);
    finish_call(&run->writers[OTHER]);
    sim_run(run->sim, BEHIND_FEED_DELAY_MAX_US);
}

/* Checks the files in the cluster, and as the mount shows them. */
static void run_finish(struct run *run, uint64_t n_conflicts)
{
    struct behind *b = &run->mount;

    CHECK(run, barrier(run) == (n_conflicts > 0 ? -ESTALE : 0));
    CHECK(run, keycache_status(b->cache, NULL, NULL).n_conflicts == n_conflicts);
    sim_run(run->sim, BEHIND_FEED_DELAY_MAX_US);
    for (unsigned i = 0; i < N_FILES; i++) {
        struct read_args args = {.key = mount_key(run, i), .want_value = true, .length = READ_ALL};

        CHECK(run, await(run, client_read(run->other, &args, note_read, &run->last)) == 0);
        check_read(run, i);
        CHECK(run, await(run, keycache_read(b->cache, b->process->client, &args, note_read,
                                            &run->last)) == 0);
        check_read(run, i);
        buf_fini(&run->copy_keys[i]);
    }
    outcome_fini(&run->last);
    behind_kill(b);
    sim_free(run->sim);
}

static void appends_patches_and_attributes_merge(void **state)
{
    (void)state;
    for (unsigned i = 0; i < schedule_count(100); i++) {
        uint64_t seed = schedule_first_seed(1) + i;
        struct run run;

        run_init(&run, seed, seed % 3 == 0 ? 100 : 2);
        make_calls(&run, N_WRITERS);
        run_finish(&run, 0);
    }
}

static void a_replaced_file_goes_on_in_one_whole_copy(void **state)
{
    (void)state;
    for (unsigned i = 0; i < schedule_count(60); i++) {
        uint64_t seed = schedule_first_seed(1) + i;
        unsigned file = seed % N_FILES;
        struct run run;

        run_init(&run, seed, 200);
        make_calls(&run, 1);
        CHECK(&run, barrier(&run) == 0);
        start_call(&run.writers[MOUNT], file, APPEND);
        finish_call(&run.writers[MOUNT]);
        start_call(&run.writers[OTHER], file, REPLACE);
        make_calls(&run, 1);
        run_finish(&run, 1);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(appends_patches_and_attributes_merge),
        cmocka_unit_test(a_replaced_file_goes_on_in_one_whole_copy),
    };

    return cmocka_run_group_tests_name("writebehind_merges", tests, NULL, NULL);
}
