/* test_links.c - the stored form of hard links, and their limits. sim_links.c has the protocol. */
#include "common/proto/links.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "common/proto/key_class.h"
#include "common/proto/rename_note.h"
#include "common/proto/scope.h"
#include "tests/lib/sim/outcome.h"
#include "tests/lib/sim/sim.h"
#include "tests/lib/unit/edits.h"

#define KEY span_str("team/a")
#define GROUP UINT64_C(0x3132333435363738)

static const struct record plain = {
    .version = {1, 2, 3}, .mode = S_IFREG | 0644, .rdev = 0x41, .ctime_ns = 5, .generation = 6};

static struct alias alias_to(const char *home)
{
    return (struct alias){plain.rdev, GROUP, 0x51, span_str(home)};
}

static struct record home_with(struct span ids)
{
    struct record r = plain;

    r.links = (struct links){.role = LINK_HOME, .group = GROUP, .ids = ids};
    return r;
}

/* --- formats ---------------------------------------------------------------------------------- */

/* If this fails, the format has changed. It then needs a new sample beside the old one. */
static void assert_golden(const char *name, const struct buf *bytes)
{
    uint8_t golden[512];
    char path[64];
    FILE *f;

    snprintf(path, sizeof(path), "tests/golden/%s.bin", name);
    f = fopen(path, "rb");
    assert_non_null(f);
    assert_int_equal(fread(golden, 1, sizeof(golden), f), bytes->len);
    assert_memory_equal(golden, bytes->data, bytes->len);
    fclose(f);
}

/* Returns the decoded record, which borrows from *bytes. */
static struct record round_trip(const char *golden, struct record r, struct buf *bytes)
{
    buf_clear(bytes);
    record_encode(bytes, KEY, &r);
    assert_golden(golden, bytes);
    assert_int_equal(record_decode(buf_span(bytes), KEY, &r), 0);
    return r;
}

static void records_of_format_3_are_still_written_and_read(void **state)
{
    struct effect effect = {.kind = EFFECT_ALIAS, .alias = alias_to("team/b")};
    struct record claimed = plain, r;
    struct buf bytes = {0}, notes = {0};
    struct record_copy copy;

    (void)state;
    r = round_trip("record_v3_home", home_with(span_str("Q\1\1\1\1\1\1\1other id")), &bytes);
    assert_int_equal(record_n_links(&r), 3);
    assert_true(record_has_link(&r, GROUP, 0x0101010101010151));
    assert_false(record_has_link(&r, GROUP + 1, 0x0101010101010151));
    r = round_trip("record_v3_alias", record_as_alias(&plain, &effect.alias), &bytes);
    assert_true(record_is_alias_of(&r, &effect.alias) && span_eq(r.links.home, effect.alias.home));
    notes_add_intent(&notes, (struct rename_ref){{7, 8, 0}, KEY, effect.alias.home}, &effect);
    claimed.notes = buf_span(&notes);
    r = round_trip("record_v3_intent", claimed, &bytes);
    assert_int_equal(record_copy(&r, &copy), 0);
    assert_int_equal(record_resolve(&copy, true), 0);
    assert_true(record_is_alias_of(&copy.rec, &effect.alias));
    record_copy_fini(&copy);
    buf_fini(&notes);
    buf_fini(&bytes);
}

static void entries_of_format_3_are_still_written_and_read(void **state)
{
    struct record home = home_with(span_str("a linkid"));
    struct buf bytes = {0};
    struct cursor c;
    struct entry e;

    (void)state;
    entry_of_record(&e, KEY, &home);
    e.home = span_str("team/b");
    entry_encode(&bytes, &e);
    assert_golden("entry_v3", &bytes);
    c = cursor_of(buf_span(&bytes));
    assert_int_equal(entry_next(&c, &e), 1);
    assert_true(e.flags == 0 && e.group == GROUP && e.n_links == 2);
    assert_true(span_eq(e.home, span_str("team/b")));
    buf_fini(&bytes);
}

static void an_expiry_follows_the_links_in_records_and_entries(void **state)
{
    struct record r = plain, home = home_with(span_str("a linkid"));
    struct alias alias = alias_to("team/b");
    struct buf bytes = {0};
    struct cursor c;
    struct entry e;

    (void)state;
    r.expires_ns = home.expires_ns = 0x6162636465666768;
    assert_int_equal(round_trip("record_v3_expiry", r, &bytes).expires_ns, r.expires_ns);
    assert_int_equal(record_as_alias(&r, &alias).expires_ns, 0);
    buf_clear(&bytes);
    entry_of_record(&e, KEY, &home);
    e.home = span_str("team/b");
    entry_encode(&bytes, &e);
    assert_golden("entry_v3_expiry", &bytes);
    c = cursor_of(buf_span(&bytes));
    assert_int_equal(entry_next(&c, &e), 1);
    assert_true(e.group == GROUP && e.expires_ns == r.expires_ns);
    buf_fini(&bytes);
}

static void impossible_links_are_refused(void **state)
{
    struct alias to_tokens = {1, 1, 1, span_of("\0tokens", 7)}, good = alias_to("b");
    struct record bad[] = {home_with(span_str("")),         home_with(span_str("7 bytes")),
                           home_with(span_str("a linkid")), home_with(span_str("a linkid")),
                           record_as_alias(&plain, &good),  record_as_alias(&plain, &to_tokens)};

    (void)state;
    bad[2].flags = RECORD_TOMBSTONE;
    bad[3].links.role = LINK_ALIAS + 1;
    assert_true(links_are_well_formed(&bad[4]));
    bad[4].size = 1;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        assert_false(links_are_well_formed(&bad[i]));
}

static void a_token_cannot_have_others_make_its_alias(void **state)
{
    struct message m = {.kind = MSG_ACCEPT, .key = KEY, .record = plain};
    struct scope team;

    (void)state;
    assert_int_equal(scope_init(&team, ROLE_READ_WRITE, span_str("team/")), 0);
    for (int inside = 0; inside < 2; inside++) {
        struct effect effect = {.kind = EFFECT_ALIAS, .alias = alias_to(inside ? "team/c" : "c")};
        struct buf notes = {0};

        notes_add_intent(&notes, (struct rename_ref){{7, 8, 0}, KEY, span_str("team/b")}, &effect);
        m.record.notes = buf_span(&notes);
        assert_int_equal(scope_allows_message(&team, &m), inside);
        buf_fini(&notes);
    }
}

static void a_concealed_alias_names_no_key_and_stays_beyond_the_scope(void **state)
{
    struct alias secret = alias_to("secret");

    (void)state;
    for (const char *prefix = "t?!"; *prefix != '\0'; prefix++) {
        struct record shown = record_as_alias(&plain, &secret);
        struct scope s;

        shown.notes = span_str("secret");
        assert_int_equal(scope_init(&s, ROLE_READ_ONLY, span_of(prefix, 1)), 0);
        shown = scope_conceal_alias(&s, shown);
        assert_true(shown.links.home.len == 1 && shown.notes.len == 0);
        assert_true(links_are_well_formed(&shown) && !scope_allows_record(&s, &shown));
    }
}

/* --- the client ------------------------------------------------------------------------------- */

static int store_edit(void *ctx, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    (void)cur, (void)cur_value;
    next->rec = *(const struct record *)ctx;
    return 0;
}

static void store(struct sim *s, struct span key, struct record r)
{
    struct write_args args = {.key = key, .edit = store_edit, .ctx = &r, .raw = true};
    struct outcome call = {0};

    assert_int_equal(
        outcome_await(&call, s, client_write(s->clients[0]->client, &args, note_written, &call)),
        0);
    outcome_fini(&call);
}

static int make_link(struct sim *s, struct link_args args, struct outcome *call)
{
    return outcome_await(call, s, client_link(s->clients[0]->client, &args, note_written, call));
}

static void finish(struct sim *s, struct outcome *call)
{
    outcome_fini(call);
    sim_run(s, 1000000);
    sim_free(s);
}

static void a_file_has_at_most_so_many_names(void **state)
{
    struct buf ids = {0};
    struct outcome call = {0};
    struct sim *s;

    (void)state;
    s = sim_new_steady(3);
    for (uint64_t id = 1; id <= LINKS_MAX - 2; id++)
        buf_u64(&ids, id);
    store(s, KEY, home_with(buf_span(&ids)));
    assert_int_equal(make_link(s, (struct link_args){KEY, .to = span_str("b")}, &call), 0);
    assert_int_equal(record_n_links(&call.write.rec.rec), LINKS_MAX);
    assert_true(span_eq(buf_span(&call.write.home), KEY));
    assert_true(call.write.rec.rec.ctime_ns != plain.ctime_ns);
    assert_int_equal(make_link(s, (struct link_args){KEY, .to = span_str("c")}, &call), -EMLINK);
    assert_true(call.write.certain);
    buf_fini(&ids);
    finish(s, &call);
}

static void a_link_follows_its_file_and_refuses_what_posix_does(void **state)
{
    struct link_args args = {KEY, span_str("b"), .file = plain.rdev + 1};
    struct outcome call = {0};
    struct sim *s;

    (void)state;
    s = sim_new_steady(3);
    store(s, KEY, plain);
    store(s, span_str("dir/"), plain);
    assert_int_equal(make_link(s, args, &call), -ENOENT);
    assert_int_equal(make_link(s, (struct link_args){KEY, .to = KEY}, &call), -EEXIST);
    assert_int_equal(make_link(s, (struct link_args){span_str("dir/"), .to = args.to}, &call),
                     -EPERM);
    args.file = plain.rdev;
    assert_int_equal(make_link(s, args, &call), 0);
    store(s, span_str("c"), (struct record){.flags = RECORD_TOMBSTONE});
    args.to = span_str("c");
    assert_int_equal(make_link(s, args, &call), 0);
    assert_int_equal(record_n_links(&call.write.rec.rec), 3);
    finish(s, &call);
}

static void a_file_without_a_number_gets_one(void **state)
{
    struct link_args args = {KEY, span_str("b"), .number = 77};
    struct outcome call = {0};
    struct sim *s;

    (void)state;
    s = sim_new_steady(3);
    store(s, KEY, (struct record){0});
    assert_int_equal(make_link(s, args, &call), 0);
    assert_int_equal(call.write.rec.rec.rdev, 77);
    finish(s, &call);
}

static void the_longest_key_has_an_internal_home(void **state)
{
    char text[KEY_LEN_MAX];
    struct span longest = span_of(memset(text, 'k', sizeof(text)), sizeof(text));
    struct write_args unlink = {.key = longest, .edit = store_tombstone};
    struct link_args args = {KEY, .to = longest, .no_tokens = true};
    struct outcome call = {0};
    struct sim *s;

    (void)state;
    s = sim_new_steady(5);
    store(s, KEY, plain);
    assert_int_equal(make_link(s, args, &call), 0);
    assert_int_equal(
        outcome_await(&call, s, client_write(s->clients[0]->client, &unlink, note_written, &call)),
        0);
    assert_int_equal(call.write.n_links_left, 1);
    assert_int_equal(call.write.home.len, STORED_KEY_LEN_MAX);
    assert_int_equal(make_link(s, args, &call), 0);
    assert_int_equal(key_class_of(buf_span(&call.write.home)), KEY_HOME);
    finish(s, &call);
}

static int require_version(void *ctx, const struct record *source)
{
    return ballot_cmp(source->version, *(const struct ballot *)ctx) == 0 ? 0 : -ECANCELED;
}

static int replace_by_version(void *ctx, const struct record *source, const struct record *target,
                              struct record *next)
{
    (void)target, (void)next;
    return require_version(ctx, source);
}

/* The home moves to an internal key, and is then claimed. Both give the file a new version. */
static void a_renames_own_writes_fail_no_condition_on_the_version(void **state)
{
    struct sim *s = sim_new_steady(3);
    struct ballot version, other = {0};
    struct rename_args args = {.from = span_str("b"),
                               .to = span_str("c"),
                               .check = require_version,
                               .edit = replace_by_version,
                               .ctx = &other,
                               .looks_first = true};
    struct client *c = s->clients[0]->client;
    struct outcome call = {0};

    (void)state;
    store(s, span_str("a"), plain);
    assert_int_equal(make_link(s, (struct link_args){span_str("a"), .to = args.from}, &call), 0);
    version = call.write.rec.rec.version;
    assert_int_equal(outcome_await(&call, s, client_rename(c, &args, note_written, &call)),
                     -ECANCELED);
    args.ctx = &version;
    assert_int_equal(outcome_await(&call, s, client_rename(c, &args, note_written, &call)), 0);
    finish(s, &call);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(records_of_format_3_are_still_written_and_read),
        cmocka_unit_test(entries_of_format_3_are_still_written_and_read),
        cmocka_unit_test(an_expiry_follows_the_links_in_records_and_entries),
        cmocka_unit_test(impossible_links_are_refused),
        cmocka_unit_test(a_token_cannot_have_others_make_its_alias),
        cmocka_unit_test(a_concealed_alias_names_no_key_and_stays_beyond_the_scope),
        cmocka_unit_test(a_file_has_at_most_so_many_names),
        cmocka_unit_test(a_link_follows_its_file_and_refuses_what_posix_does),
        cmocka_unit_test(a_file_without_a_number_gets_one),
        cmocka_unit_test(the_longest_key_has_an_internal_home),
        cmocka_unit_test(a_renames_own_writes_fail_no_condition_on_the_version),
    };

    return cmocka_run_group_tests_name("links", tests, NULL, NULL);
}
