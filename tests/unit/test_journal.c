/* test_journal.c - batches on a simulated cluster: commits, replays and conflicts, one by one. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "common/client/blocks/blocks.h"
#include "common/client/cut/cut.h"
#include "common/client/journal/codec.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "common/proto/rename_note.h"
#include "common/proto/scope.h"
#include "node/replica/tables/quotas.h"
#include "node/store/lending.h"
#include "tests/lib/sim/outcome.h"
#include "tests/lib/sim/sim.h"

#define EDITS_MAX 600U
#define LARGE_LEN 300000U
#define TIMEOUT_MS 2000U

struct edit {
    char key[KEY_LEN_MAX + 1];
    struct record_copy before;
    struct record after;
    struct extent extent;
};

struct rig {
    struct sim_tap tap;
    struct sim *sim;
    struct sim_client *writer, *other;
    struct outcome last;
    uint64_t n_ids;
    struct journal_batch batch;
    struct mutation mutations[EDITS_MAX];
    struct edit edits[EDITS_MAX];
    enum sim_fate fate; /* of the writer's messages about users' keys */
    bool holds_commits, commits_on_one_node;
    unsigned n_journal_messages, n_usage_messages;
};

static enum sim_fate route(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                           const struct message *m, bool is_answer)
{
    struct rig *r = container_of(tap, struct rig, tap);

    r->n_journal_messages += key_class_of(m->key) == KEY_JOURNAL;
    if (r->commits_on_one_node && node != 0 && m->kind == MSG_ACCEPT)
        return SIM_RESET;
    if (r->holds_commits && from == r->writer && m->kind == MSG_ACCEPT && !is_answer)
        return SIM_HOLD;
    r->n_usage_messages += m->kind == MSG_USAGE;
    return from == r->writer && m->kind != MSG_USAGE && !is_answer && m->key.len > 0 &&
                   !key_is_internal(m->key)
               ? r->fate
               : SIM_DELIVER;
}

static int await(struct rig *r, const struct op *op)
{
    return outcome_await(&r->last, r->sim, op);
}

static const struct record *look_at(struct rig *r, struct span key)
{
    struct read_args args = {.key = key, .want_value = true, .length = READ_ALL};

    assert_int_equal(await(r, client_read(r->other->client, &args, note_read, &r->last)), 0);
    return &r->last.read.rec.rec;
}

static const struct record *look(struct rig *r, const char *key)
{
    return look_at(r, span_str(key));
}

static void assert_value(struct rig *r, struct span key, struct span value)
{
    assert_true(record_is_live(look_at(r, key)));
    assert_true(span_eq(value_span(r->last.read.value), value));
}

static void assert_text(struct rig *r, const char *key, const char *text)
{
    assert_value(r, span_str(key), span_str(text));
}

#define JOURNAL span_of("\0journal/t/batch", 16)

/* --- batches ---------------------------------------------------------------------------------- */

static void begin(struct rig *r)
{
    for (size_t i = 0; i < r->batch.n; i++) {
        mutation_fini(&r->mutations[i]);
        record_copy_fini(&r->edits[i].before);
        pinned_unref(r->edits[i].extent.source);
    }
    r->batch =
        (struct journal_batch){.tree = span_str("t/"), .id = ++r->n_ids, .mutations = r->mutations};
}

/* Adds a mutation that keeps all of the key's present record. */
static struct edit *change(struct rig *r, const char *key)
{
    struct edit *e = &r->edits[r->batch.n];

    *e = (struct edit){0};
    snprintf(e->key, sizeof(e->key), "%s", key);
    assert_int_equal(record_copy(look(r, key), &e->before), 0);
    e->after = e->before.rec;
    if (!record_is_live(&e->after))
        e->after = (struct record){.mode = key_is_marker(span_str(key)) ? S_IFDIR | 0755 : S_IFREG,
                                   .rdev = ++r->n_ids,
                                   .generation = r->n_ids};
    e->after.ctime_ns = (int64_t)++r->n_ids;
    r->mutations[r->batch.n++] = (struct mutation){.key = span_str(e->key),
                                                   .before = &e->before.rec,
                                                   .after = &e->after,
                                                   .patch = {e->after.size, .size = e->after.size}};
    return e;
}

/* Keeps what is before the offset. */
static struct edit *write_at(struct rig *r, const char *key, uint64_t offset, struct span bytes)
{
    struct edit *e = change(r, key);
    struct value value;

    assert_int_equal(value_copy(bytes, &value), 0);
    e->extent = (struct extent){offset, bytes.len, pinned_of_value(value), 0};
    value_fini(&value);
    r->mutations[r->batch.n - 1].patch = (struct patch){offset, offset + bytes.len, &e->extent, 1};
    return e;
}

static struct edit *put(struct rig *r, const char *key, const char *text)
{
    return write_at(r, key, 0, span_str(text));
}

static void erase(struct rig *r, const char *key)
{
    change(r, key)->after = (struct record){.flags = RECORD_TOMBSTONE};
}

static int store(struct rig *r)
{
    return await(r, journal_store(r->writer->client, &r->batch, note_done, &r->last));
}

static void store_and_begin(struct rig *r)
{
    assert_int_equal(store(r), 0);
    for (size_t i = 0; i < r->batch.n; i++)
        assert_int_equal(r->mutations[i].outcome, MUTATION_STORED);
    begin(r);
}

static void commit_only(struct rig *r)
{
    r->fate = SIM_RESET;
    assert_int_equal(store(r), -EHOSTDOWN);
    assert_int_equal(r->batch.phase, JOURNAL_COMMITTED);
    r->fate = SIM_DELIVER;
    sim_run(r->sim, 3000000);
}

static void recover(struct rig *r, const char *tree)
{
    assert_int_equal(
        await(r, journal_recover(r->other->client, span_str(tree), note_done, &r->last)), 0);
}

/* As a node does when a delegation expires, and the successor of an exclusive mount. */
static void settle(struct rig *r)
{
    assert_int_equal(await(r, journal_settle(r->other->client, JOURNAL, note_done, &r->last)), 0);
}

static struct span large(void)
{
    static uint8_t bytes[LARGE_LEN];

    for (size_t i = 0; i < sizeof(bytes); i++)
        bytes[i] = (uint8_t)(i % 251 + 1);
    return span_of(bytes, sizeof(bytes));
}

/* --- a rival ---------------------------------------------------------------------------------- */

struct foreign {
    struct span value; /* data NULL: a deletion */
    const struct patch *patch;
};

static int foreign_edit(void *ctx, const struct record *cur, struct value cur_value,
                        struct draft *next)
{
    const struct foreign *f = ctx;

    (void)cur, (void)cur_value;
    next->rec.mtime_ns++;
    next->rec.flags = f->value.data == NULL && f->patch == NULL ? RECORD_TOMBSTONE : 0;
    next->replaces = true;
    next->patch = f->patch;
    if (f->patch != NULL)
        next->rec.rdev = 1;
    return f->value.data != NULL ? value_copy(f->value, &next->value) : 0;
}

/* With an id, its own next write does not take it out of the key's history. */
static void write_foreign(struct rig *r, struct span key, struct foreign f)
{
    struct write_args args = {.key = key, .edit = foreign_edit, .ctx = &f, .id = ++r->n_ids};

    assert_int_equal(await(r, write_begin(r->other->client, &args, note_written, &r->last)), 0);
}

static void rival(struct rig *r, const char *key, const char *text)
{
    write_foreign(r, span_str(key),
                  (struct foreign){.value = text != NULL ? span_str(text) : (struct span){0}});
}

/* --- tests ------------------------------------------------------------------------------------ */

static void a_batch_stores_its_records_as_they_are(void **state)
{
    struct rig *r = *state;
    char key[32];

    change(r, "t/d/");
    write_at(r, "t/large", 0, large());
    for (unsigned i = 0; i < 500; i++) {
        snprintf(key, sizeof(key), "t/d/%u", i);
        put(r, key, key);
    }
    assert_int_equal(store(r), 0);
    for (size_t i = 0; i < r->batch.n; i++) {
        const struct record *rec = look_at(r, r->mutations[i].key);

        assert_int_equal(r->mutations[i].outcome, MUTATION_STORED);
        assert_int_equal(record_state_id(rec), record_state_id(&r->mutations[i].result.rec));
        assert_int_equal(rec->generation, r->edits[i].after.generation);
        assert_int_equal(rec->rdev, r->edits[i].after.rdev);
    }
    assert_text(r, "t/d/499", "t/d/499");
    assert_value(r, span_str("t/large"), large());
    assert_false(record_is_live(look_at(r, JOURNAL)));
    assert_int_equal(r->last.read.rec.rec.seq, 2);
}

static void one_mutation_needs_no_journal(void **state)
{
    struct rig *r = *state;

    put(r, "t/a", "1");
    store_and_begin(r);
    assert_int_equal(r->n_journal_messages, 0);
}

static void large_runs_travel_once(void **state)
{
    struct rig *r = *state;
    uint64_t n_bytes = 0;

    put(r, "t/a", "odd");
    write_at(r, "t/b", 0, large());
    write_at(r, "t/c", 70001, large());
    store_and_begin(r);
    for (unsigned i = 0; i < 3; i++)
        n_bytes += r->sim->nodes[i].n_bytes_received;
    assert_in_range(n_bytes, 3 * 2 * LARGE_LEN, 3 * 3 * LARGE_LEN);
}

static void a_replay_completes_the_batch_and_its_writer_learns_that(void **state)
{
    static const char *const trees[] = {"t/", "", "t/below/"};
    struct rig *r = *state;

    for (unsigned i = 0; i < 3; i++) {
        put(r, "t/a", trees[i][0] != '\0' ? trees[i] : "root");
        write_at(r, "t/large", 0, large());
        commit_only(r);
        recover(r, "u/");
        assert_true(record_is_live(look_at(r, JOURNAL)));
        recover(r, trees[i]);
        assert_false(record_is_live(look_at(r, JOURNAL)));
        assert_value(r, span_str("t/large"), large());
        store_and_begin(r);
        assert_int_equal(look(r, "t/a")->seq, i + 1);
    }
}

static void a_slow_writer_renews_the_journal_until_it_is_stuck(void **state)
{
    struct rig *r = *state;
    uint64_t seq;

    put(r, "t/a", "1");
    write_at(r, "t/large", 0, large());
    r->fate = SIM_HOLD;
    assert_int_equal(store(r), -EHOSTDOWN);
    seq = look_at(r, JOURNAL)->seq;
    assert_true(seq > 3);
    assert_int_equal(store(r), -EHOSTDOWN);
    assert_int_equal(look_at(r, JOURNAL)->seq, seq);
    recover(r, "t/");
    assert_value(r, span_str("t/large"), large());
}

static void a_predecessors_batch_comes_first(void **state)
{
    struct rig *r = *state;

    put(r, "t/a", "1");
    put(r, "t/b", "2");
    commit_only(r);
    begin(r);
    put(r, "t/c", "3");
    put(r, "t/d", "4");
    store_and_begin(r);
    assert_text(r, "t/b", "2");
}

static void a_rename_leaves_a_forward(void **state)
{
    struct rig *r = *state;
    struct span to;
    uint64_t file = put(r, "t/a", "1")->after.rdev;

    store_and_begin(r);
    erase(r, "t/a");
    put(r, "t/b", "1")->after.rdev = file;
    store_and_begin(r);
    assert_true(record_forward(look(r, "t/a"), file, &to));
    assert_true(span_eq(to, span_str("t/b")));
    erase(r, "t/b");
    put(r, "t/a", "1")->after.rdev = file;
    store_and_begin(r);
    erase(r, "t/a");
    store_and_begin(r);
    assert_false(record_forward(look(r, "t/a"), file, &to)); /* or two would form a circle */
}

static void an_alias_leads_to_its_home(void **state)
{
    struct rig *r = *state;
    struct edit *home = put(r, "t/home", "1"), *alias = change(r, "t/alias");

    home->after.links = (struct links){LINK_HOME, 9, .ids = span_of("\7\0\0\0\0\0\0", 8)};
    alias->after =
        record_as_alias(&home->after, &(struct alias){home->after.rdev, 9, 7, span_str("t/home")});
    store_and_begin(r);
    assert_text(r, "t/alias", "1");
    assert_int_equal(record_n_links(&r->last.read.rec.rec), 2);
}

static void a_conflict_keeps_both_versions(void **state)
{
    struct rig *r = *state;
    const struct mutation *m = r->mutations;

    write_at(r, "t/patched", 0, large());
    put(r, "t/deleted", "old");
    put(r, "t/gone", "old");
    put(r, "t/touched", "old");
    store_and_begin(r);
    put(r, "t/new", "ours");
    write_at(r, "t/patched", LARGE_LEN - 1, span_of(large().data + LARGE_LEN - 1, 1));
    erase(r, "t/deleted");
    erase(r, "t/gone");
    change(r, "t/touched");
    for (unsigned i = 0; i < 5; i++)
        rival(r, r->edits[i].key, i != 3 ? "theirs" : NULL);
    assert_int_equal(store(r), 0);
    assert_int_equal(m[0].outcome, MUTATION_COPIED);
    assert_value(r, buf_span(&m[0].copy_key), span_str("ours"));
    assert_int_not_equal(r->last.read.rec.rec.rdev, r->edits[0].after.rdev);
    assert_int_equal(m[0].theirs.rec.size, 6);
    assert_value(r, buf_span(&m[1].copy_key), large());
    assert_int_equal(m[2].outcome, MUTATION_SKIPPED);
    assert_int_equal(m[3].outcome, MUTATION_SUPERSEDED);
    assert_int_equal(m[4].outcome, MUTATION_SKIPPED);
    for (unsigned i = 0; i < 3; i++)
        assert_text(r, r->edits[i].key, "theirs");
}

static void a_copy_without_its_base_has_only_the_appended_bytes(void **state)
{
    struct rig *r = *state;

    write_at(r, "t/a", 0, large());
    store_and_begin(r);
    write_at(r, "t/a", LARGE_LEN, span_str("x"));
    rival(r, "t/a", "theirs");
    outcome_fini(&r->last);
    sim_run(r->sim, 200000000);
    assert_int_equal(store(r), 0);
    assert_int_equal(r->mutations[0].outcome, MUTATION_COPIED_IN_PART);
    assert_value(r, buf_span(&r->mutations[0].copy_key), span_str("x"));
}

static void the_names_of_copies_are_within_the_limits(void **state)
{
    static const size_t lengths[] = {2 + FILE_NAME_LEN_MAX, KEY_LEN_MAX};
    struct rig *r = *state;

    for (unsigned i = 0; i < 2; i++) {
        char key[KEY_LEN_MAX + 1] = "t/";

        memset(key + 2, 'n', lengths[i] - 2);
        for (size_t at = 200; i == 1 && at < KEY_LEN_MAX; at += 200)
            key[at] = '/';
        put(r, key, "ours");
        rival(r, key, "theirs");
        assert_int_equal(store(r), 0);
        assert_int_equal(r->mutations[0].copy_key.len, lengths[i]);
        assert_value(r, buf_span(&r->mutations[0].copy_key), span_str("ours"));
        begin(r);
    }
}

static void a_directory_stays_for_a_rivals_key(void **state)
{
    static const char *const dirs[] = {"t/a/", "t/a/b/", "t/a/c/", "t/d/"};
    struct rig *r = *state;

    for (unsigned i = 0; i < 4; i++)
        change(r, dirs[i]);
    store_and_begin(r);
    for (unsigned i = 0; i < 4; i++)
        erase(r, dirs[i]);
    rival(r, "t/a/b/file", "theirs");
    rival(r, "t/d/", ""); /* only its times change */
    assert_int_equal(store(r), 0);
    for (unsigned i = 0; i < 4; i++) {
        assert_int_equal(r->mutations[i].outcome, i < 2 ? MUTATION_SKIPPED : MUTATION_STORED);
        assert_int_equal(record_is_live(look(r, dirs[i])), i < 2);
    }
}

static void only_the_rights_of_a_marker_conflict(void **state)
{
    struct rig *r = *state;

    change(r, "t/touched/");
    change(r, "t/chmod/");
    store_and_begin(r);
    change(r, "t/touched/");
    change(r, "t/chmod/")->after.mode = S_IFDIR | 0700;
    change(r, "t/both/");
    rival(r, "t/touched/", NULL);
    rival(r, "t/chmod/", NULL);
    rival(r, "t/both/", "");
    assert_int_equal(store(r), 0);
    assert_int_equal(r->mutations[0].outcome, MUTATION_SUPERSEDED);
    assert_int_equal(r->mutations[1].outcome, MUTATION_SKIPPED);
    assert_int_equal(r->mutations[2].outcome, MUTATION_SUPERSEDED);
    assert_false(record_is_live(look(r, "t/chmod/")));
}

static void the_trace_of_a_completed_move_is_no_conflict(void **state)
{
    struct rig *r = *state;
    struct buf attrs = {0};

    assert_int_equal(
        marker_set_origin((struct span){0},
                          (struct move_origin){.number = 5, .from = span_str("t/old/")}, &attrs),
        0);
    change(r, "t/new/")->after.attrs = buf_span(&attrs);
    store_and_begin(r);
    erase(r, "t/new/");
    r->edits[0].before.rec.attrs.len = 0; /* as the mover knows it */
    store_and_begin(r);
    buf_fini(&attrs);
}

static void a_late_writer_revives_and_copies_nothing(void **state)
{
    struct rig *r = *state;
    struct buf copy = {0};
    struct redo_set set;

    put(r, "t/a", "1");
    put(r, "t/b", "2");
    commit_only(r);
    recover(r, "t/");
    for (unsigned i = 0; i < RECENT_MAX; i++)
        rival(r, "t/a", "later");
    rival(r, "t/a", NULL);
    assert_int_equal(store(r), 0);
    assert_int_equal(r->mutations[0].outcome, MUTATION_SUPERSEDED);
    assert_false(record_is_live(look(r, "t/a")));
    assert_int_equal(redo_set_of_batch(&r->batch, &set), 0);
    assert_int_equal(redo_outcome(&set, &set.records[0], &r->last.read.rec.rec, APPLIERS_MAYBE),
                     MUTATION_COPIED);
    conflict_copy_key(set.records[0].key, redo_id(&set, &set.records[0]), COPY_WHOLE, &copy);
    assert_false(record_is_live(look_at(r, buf_span(&copy))));
    redo_set_fini(&set);
    buf_fini(&copy);
}

static void a_replay_that_later_batches_overtake_changes_nothing(void **state)
{
    struct rig *r = *state;
    struct buf copy = {0};
    struct redo_set set;
    struct op *late;

    put(r, "t/a", "0");
    store_and_begin(r);
    put(r, "t/a", "1");
    put(r, "t/b", "2");
    commit_only(r);
    r->fate = SIM_HOLD;
    late = journal_replay(r->writer->client, JOURNAL, note_done, &r->last);
    sim_run(r->sim, 10000);
    assert_true(r->writer->n_held > 0);
    recover(r, "t/");
    for (unsigned i = 0; i < RECENT_MAX; i++) {
        rival(r, "t/a", "later");
        rival(r, "t/b", "later");
    }
    rival(r, "t/b", NULL);
    r->fate = SIM_DELIVER;
    for (unsigned i = 0; i < 3; i++)
        sim_client_release(r->writer, i, SIM_DELIVER);
    assert_int_equal(await(r, late), 0);
    assert_text(r, "t/a", "later");
    assert_false(record_is_live(look(r, "t/b")));
    assert_int_equal(redo_set_of_batch(&r->batch, &set), 0);
    for (const struct redo *rd = set.records; rd < set.records + set.n; rd++) {
        buf_clear(&copy);
        conflict_copy_key(rd->key, redo_id(&set, rd), COPY_WHOLE, &copy);
        assert_false(record_is_live(look_at(r, buf_span(&copy))));
    }
    redo_set_fini(&set);
    buf_fini(&copy);
}

static void a_name_that_is_used_often_is_no_conflict(void **state)
{
    struct rig *r = *state;

    for (unsigned i = 0; i < 2 * RECENT_MAX; i++) {
        if (i % 2 == 0)
            put(r, "t/lock", "1");
        else
            erase(r, "t/lock");
        if (i % 2 == 0) { /* as from a cache that keeps no tombstones */
            r->mutations[0].last_write = r->edits[0].before.rec.recent[0];
            r->edits[0].before.rec = (struct record){0};
        }
        r->batch.born = (struct ballot){.counter = 1}; /* as if the key had been settled since */
        store_and_begin(r);
    }
}

/* Stores the batch in the journal of "t/", whatever its own tree is. */
static int replay_forged(struct rig *r)
{
    struct journal_value value;
    struct redo_set set;

    (void)redo_set_of_batch(&r->batch, &set);
    assert_int_equal(journal_encode(&set, &value), 0);
    write_foreign(r, JOURNAL, (struct foreign){.patch = &value.patch});
    journal_value_fini(&value);
    redo_set_fini(&set);
    begin(r);
    return await(r, journal_replay(r->other->client, JOURNAL, note_done, &r->last));
}

static void a_replay_stays_in_its_tree(void **state)
{
    struct rig *r = *state;
    struct edit *e;

    put(r, "t/a", "1");
    put(r, "u/a", "1");
    assert_int_equal(store(r), -EINVAL);
    assert_int_equal(replay_forged(r), -EILSEQ);
    put(r, "t/a", "1");
    e = change(r, "t/alias");
    e->after = record_as_alias(&e->after, &(struct alias){1, 9, 7, span_str("u/home")});
    assert_int_equal(replay_forged(r), -EILSEQ);
    assert_false(record_is_live(look(r, "t/a")));
    assert_false(record_is_live(look_at(r, JOURNAL)));
    put(r, "t/a", "1");
    assert_int_equal(replay_forged(r), 0);
    assert_text(r, "t/a", "1");
}

static void a_journal_needs_the_right_to_its_whole_tree(void **state)
{
    static const char *const prefixes[] = {"", "t", "t/", "t/b", "t/batch", "t/d/", "u/"};
    struct scope s;

    (void)state;
    for (unsigned i = 0; i < sizeof(prefixes) / sizeof(prefixes[0]); i++) {
        assert_int_equal(scope_init(&s, ROLE_READ_WRITE, span_str(prefixes[i])), 0);
        assert_int_equal(scope_allows_key(&s, ROLE_READ_WRITE, JOURNAL), i < 3);
        assert_int_equal(scope_allows_list(&s, span_of(JOURNAL.data, 11)), i < 3);
        assert_int_equal(scope_allows_list(&s, span_of(JOURNAL.data, 9)), i == 0);
        s.role = ROLE_READ_ONLY;
        assert_false(scope_allows_key(&s, ROLE_READ_WRITE, JOURNAL));
    }
}

static void a_dead_writers_commit_cannot_follow_a_recovery(void **state)
{
    struct rig *r = *state;
    struct op *op;

    put(r, "t/a", "1");
    put(r, "t/b", "2");
    r->holds_commits = true;
    op = journal_store(r->writer->client, &r->batch, note_done, &r->last);
    sim_run(r->sim, 10000);
    op_cancel(op);
    assert_int_equal(await(r, op), -EINTR);
    settle(r);
    for (unsigned i = 0; i < 3; i++)
        sim_client_release(r->writer, i, SIM_DELIVER);
    sim_run(r->sim, 10000);
    assert_false(record_is_live(look_at(r, JOURNAL)));
}

static void a_commit_on_one_replica_cannot_follow_a_recovery(void **state)
{
    struct rig *r = *state;

    put(r, "t/a", "1");
    put(r, "t/b", "2");
    r->commits_on_one_node = true;
    assert_int_equal(store(r), -EHOSTDOWN);
    r->commits_on_one_node = false;
    assert_false(ballot_is_none(sim_disk_version(r->sim->nodes[0].disk, JOURNAL)));
    sim_node_crash(&r->sim->nodes[0], 1000000000);
    settle(r);
    sim_node_start(&r->sim->nodes[0]);
    sim_node_kill(&r->sim->nodes[1]);
    sim_run(r->sim, 3000000);
    assert_false(record_is_live(look_at(r, JOURNAL)));
}

static void limit_to(struct rig *r, const char *prefix, struct usage limit)
{
    for (unsigned i = 0; i < 3; i++) {
        struct replica *replica = r->sim->nodes[i].replica;
        struct quotas *q = replica_quotas(replica);
        struct usage_table t = {.serial = quotas_serial(q) + 1};

        usage_table_add(&t, (struct usage_row){.prefix = span_str(prefix), .limit = limit});
        usage_table_sort(&t);
        if (quotas_install(q, &t))
            assert_int_equal(replica_index(replica, NULL), 0);
        quotas_set_use(q, (struct quota_census){&t, replica_layout(replica)->ring, true});
    }
}

static void no_quota_refuses_a_batch(void **state)
{
    struct rig *r = *state;

    limit_to(r, "t/q/", (struct usage){1, 1});
    put(r, "t/q/a", "1234");
    write_at(r, "t/q/b", 0, large());
    store_and_begin(r);
    put(r, "t/q/alone", "5678");
    store_and_begin(r);
    assert_text(r, "t/q/alone", "5678");
    assert_int_equal(r->n_usage_messages, 0);
}

static bool has_large_reserve(struct store *s, uint64_t len, struct reserve_floor floor)
{
    (void)s, (void)len;
    return floor.sixty_fourths > 0; /* a batch must leave a part */
}

static void a_full_store_lends_to_a_committed_batch_and_no_other_write(void **state)
{
    const struct store_ops disk = {.reserve_lends = has_large_reserve}, redis = {0};
    struct store stores[] = {{.ops = &disk}, {.ops = &redis}};
    struct span keys[] = {JOURNAL, span_str("t/a")};

    (void)state;
    for (unsigned i = 0; i < 4; i++) {
        struct message m = {.kind = MSG_ACCEPT, .key = keys[i % 2]};

        assert_false(lending_allows(&stores[i / 2], &m, LARGE_LEN));
        m.flags = MSG_EXEMPT;
        assert_true(lending_allows(&stores[i / 2], &m, LARGE_LEN));
    }
}

static void on_staged(void *arg, struct stage_result *res)
{
    struct rig *r = arg;
    struct extent *e = &r->edits[r->batch.n - 1].extent;

    pinned_unref(e->source);
    e->source = pinned_ref(res->pinned);
    note_done(&r->last, res->err, &res->why);
}

/* Adds a large file whose blocks were staged, and have expired. */
static void put_expired(struct rig *r, const char *key)
{
    struct edit *e = write_at(r, key, 0, large());
    struct stage_args args = {.key = span_str(key), .patch = {0, LARGE_LEN, &e->extent, 1}};

    assert_int_equal(await(r, client_stage(r->writer->client, &args, on_staged, r)), 0);
    r->fate = SIM_RESET;
    sim_run(r->sim, 200000000);
    r->fate = SIM_DELIVER;
    sim_run(r->sim, 3000000);
}

static void rename_key(struct rig *r, const char *from, const char *to, const char *text)
{
    struct edit *target = put(r, to, text);

    erase(r, from);
    target->after = r->edits[r->batch.n - 1].before.rec;
}

static void expired_data_takes_only_deletions_with_it(void **state)
{
    struct rig *r = *state;

    put(r, "t/f", "original");
    put(r, "t/from", "renamed");
    store_and_begin(r);
    put_expired(r, "t/f.gz");
    erase(r, "t/f");
    put(r, "t/small", "small");
    rename_key(r, "t/from", "t/to", "renamed");
    assert_int_equal(store(r), 0);
    assert_int_equal(r->mutations[0].outcome, MUTATION_LOST);
    assert_int_equal(r->mutations[1].outcome, MUTATION_WITHDRAWN);
    assert_text(r, "t/small", "small");
    assert_text(r, "t/to", "renamed");
    assert_false(record_is_live(look(r, "t/from")) || record_is_live(look(r, "t/f.gz")));
    begin(r);
    put_expired(r, "t/f");
    assert_int_equal(store(r), 0);
    assert_int_equal(r->mutations[0].outcome, MUTATION_LOST);
    assert_text(r, "t/f", "original");
}

static void a_replayed_rename_that_conflicts_leaves_two_numbers(void **state)
{
    struct rig *r = *state;
    uint64_t number;

    number = put(r, "t/from", "old")->after.rdev;
    store_and_begin(r);
    rename_key(r, "t/from", "t/to", "old");
    commit_only(r);
    rival(r, "t/from", "theirs");
    recover(r, "t/");
    assert_int_equal(look(r, "t/from")->rdev, number);
    assert_text(r, "t/to", "old");
    assert_int_not_equal(r->last.read.rec.rec.rdev, number);
    assert_int_equal(store(r), 0);
    assert_int_equal(r->mutations[0].result.rec.rdev, r->last.read.rec.rec.rdev);
}

static int try_cut(struct rig *r)
{
    struct cut *cut;
    int err = await(r, cut_open(r->other->client, span_str("t/"), &cut, note_done, &r->last));

    if (err == 0)
        cut_free(cut);
    return err;
}

static void no_cut_is_made_amid_a_batch(void **state)
{
    struct rig *r = *state;

    put(r, "t/a", "1");
    put(r, "t/b", "2");
    commit_only(r);
    assert_int_equal(try_cut(r), -EHOSTDOWN);
    store_and_begin(r);
    assert_int_equal(try_cut(r), 0);
}

static void ignore_result(void *arg, int err, const struct err *why)
{
    (void)arg, (void)err, (void)why;
}

/* Node 0 has the batch, so it refuses the cut. Node 1 holds the batch back for that cut. */
static void a_cut_that_waits_for_a_batch_does_not_outlast_its_timeout(void **state)
{
    struct rig *r = *state;
    struct sim_client *admin = sim_client_start(r->sim, 5 * TIMEOUT_MS);
    struct cut *cut = NULL;
    struct op *storing;

    put(r, "t/a", "1");
    put(r, "t/b", "2");
    sim_node_kill(&r->sim->nodes[2]);
    r->commits_on_one_node = true;
    storing = journal_store(r->writer->client, &r->batch, note_done, &r->last);
    sim_run(r->sim, 100000);
    assert_non_null(cut_open(admin->client, span_str("t/"), &cut, ignore_result, NULL));
    sim_run(r->sim, 100000);
    r->commits_on_one_node = false;
    assert_null(cut);
    assert_int_equal(await(r, storing), 0);
    sim_run(r->sim, 1000000);
    assert_non_null(cut);
    cut_free(cut);
}

static int setup(void **state)
{
    struct sim_opts opts = {.seed = 1,
                            .n_nodes = 3,
                            .replication_factor = 3,
                            .net = {.delay_us = 200},
                            .clocks_apart_us = 1000};
    struct rig *r = sim_alloc(sizeof(*r));

    assert_int_equal(sim_new(&opts, &r->sim), 0);
    r->writer = sim_client_start(r->sim, TIMEOUT_MS);
    r->other = sim_client_start(r->sim, TIMEOUT_MS);
    r->tap.route = route;
    r->sim->tap = &r->tap;
    begin(r);
    *state = r;
    return 0;
}

static int teardown(void **state)
{
    struct rig *r = *state;

    begin(r);
    outcome_fini(&r->last);
    sim_run(r->sim, 3000000);
    sim_free(r->sim);
    free(r);
    return 0;
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_batch_stores_its_records_as_they_are),
        TEST(one_mutation_needs_no_journal),
        TEST(large_runs_travel_once),
        TEST(a_replay_completes_the_batch_and_its_writer_learns_that),
        TEST(a_slow_writer_renews_the_journal_until_it_is_stuck),
        TEST(a_predecessors_batch_comes_first),
        TEST(a_rename_leaves_a_forward),
        TEST(an_alias_leads_to_its_home),
        TEST(a_conflict_keeps_both_versions),
        TEST(a_copy_without_its_base_has_only_the_appended_bytes),
        TEST(the_names_of_copies_are_within_the_limits),
        TEST(a_directory_stays_for_a_rivals_key),
        TEST(only_the_rights_of_a_marker_conflict),
        TEST(the_trace_of_a_completed_move_is_no_conflict),
        TEST(a_late_writer_revives_and_copies_nothing),
        TEST(a_replay_that_later_batches_overtake_changes_nothing),
        TEST(a_name_that_is_used_often_is_no_conflict),
        TEST(a_dead_writers_commit_cannot_follow_a_recovery),
        TEST(a_commit_on_one_replica_cannot_follow_a_recovery),
        TEST(no_quota_refuses_a_batch),
        TEST(expired_data_takes_only_deletions_with_it),
        TEST(a_replayed_rename_that_conflicts_leaves_two_numbers),
        TEST(no_cut_is_made_amid_a_batch),
        TEST(a_cut_that_waits_for_a_batch_does_not_outlast_its_timeout),
        TEST(a_replay_stays_in_its_tree),
        cmocka_unit_test(a_journal_needs_the_right_to_its_whole_tree),
        cmocka_unit_test(a_full_store_lends_to_a_committed_batch_and_no_other_write),
    };

    return cmocka_run_group_tests_name("journal", tests, NULL, NULL);
}
