/* test_deletion_log.c - the deletion log, the merging of such logs, and the traffic table. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "common/activity/merged_log.h"
#include "node/activity/deletion_log.h"
#include "node/activity/traffic.h"
#include "tests/lib/unit/layouts.h"

static struct layout *layout;
static char dir[] = "/tmp/kvfs-deletions-XXXXXX";
static int dir_fd;
static _Atomic bool is_full;

ssize_t __real_pwrite64(int fd, const void *data, size_t len, off_t offset);
ssize_t __wrap_pwrite64(int fd, const void *data, size_t len, off_t offset);
ssize_t __wrap_pwrite64(int fd, const void *data, size_t len, off_t offset)
{
    errno = ENOSPC;
    return is_full ? -1 : __real_pwrite64(fd, data, len, offset);
}

static struct deletion_log *open_log(const char *at, uint64_t len_max)
{
    struct deletion_log *log;

    assert_int_equal(deletion_log_open(at, len_max, &log), 0);
    return log;
}

static struct deletion_log *open_empty(const char *at, uint64_t len_max)
{
    deletion_log_close(open_log(at, 0));
    return open_log(at, len_max);
}

static void add(struct deletion_log *log, unsigned from, unsigned to)
{
    for (unsigned i = from; i < to; i++) {
        char key[32];

        (void)snprintf(key, sizeof(key), "dir/%08u", i);
        deletion_log_add(log, (struct deletion_entry){.kind = DELETION_DELETED,
                                                      .id = i,
                                                      .actor = *actor_self(),
                                                      .key = span_str(key)});
    }
}

static struct merged_log read_all(struct deletion_log *log, struct log_query q)
{
    struct merged_log all = {0};
    struct log_page page;

    do {
        struct buf bytes = {0};

        assert_int_equal(deletion_log_read(log, &q, &bytes), 0);
        assert_int_equal(merged_log_add(&all, 0, buf_span(&bytes), &page), 0);
        buf_fini(&bytes);
    } while ((q.cursor = page.next) != 0);
    assert_int_equal(merged_log_finish(&all, layout, 0), 0);
    return all;
}

static void expect(struct deletion_log *log, const char *path, size_t n_events, uint64_t n_lost)
{
    struct merged_log all = read_all(log, (struct log_query){.path = span_str(path)});

    assert_int_equal(all.n_events, n_events);
    assert_int_equal(all.n_lost, n_lost);
    merged_log_fini(&all);
}

static void pages_have_each_entry_of_a_path_once(void **state)
{
    struct deletion_log *log = open_empty(dir, 4 << 20);
    struct merged_log recent;

    (void)state;
    add(log, 0, 50000); /* several pages, in both files */
    expect(log, "dir", 50000, 0);
    assert_int_equal(faccessat(dir_fd, "deletions.log.1", F_OK, 0), 0);
    expect(log, "di", 0, 0);
    expect(log, "dir/00000007", 1, 0);
    recent = read_all(log, (struct log_query){.is_recent = true});
    assert_in_range(recent.n_events, 10000, 30000);
    assert_int_equal(recent.n_lost, 0);
    merged_log_fini(&recent);
    deletion_log_close(log);
}

static void the_oldest_entries_make_room(void **state)
{
    (void)state;
    for (unsigned in_memory = 0; in_memory < 2; in_memory++) {
        struct deletion_log *log = open_empty(in_memory ? NULL : dir, DELETION_LOG_LEN_MIN);
        struct merged_log all;

        add(log, 0, 10000);
        all = read_all(log, (struct log_query){0});
        assert_in_range(all.n_events, DELETION_LOG_LEN_MIN / 2 / 70, DELETION_LOG_LEN_MIN / 50);
        assert_int_equal(all.begins_us, all.events[0].time_us);
        expect(log, "dir/00009999", 1, 0);
        merged_log_fini(&all);
        deletion_log_close(log);
    }
}

static void a_torn_line_is_counted_and_spoils_no_other(void **state)
{
    struct deletion_log *log = open_empty(dir, 1 << 20);
    struct stat st;
    int fd;

    (void)state;
    add(log, 0, 3);
    deletion_log_close(log);
    fd = openat(dir_fd, "deletions.log", O_WRONLY | O_CLOEXEC);
    assert_int_equal(fstat(fd, &st), 0);
    assert_int_equal(ftruncate(fd, st.st_size - 5), 0);
    close(fd);
    log = open_log(dir, 1 << 20);
    add(log, 3, 5);
    expect(log, "", 4, 1);
    deletion_log_close(log);
}

static void what_cannot_be_written_is_counted(void **state)
{
    struct deletion_log *log = open_empty(dir, 1 << 20);

    (void)state;
    is_full = true;
    add(log, 0, 3);
    expect(log, "", 0, 3);
    is_full = false;
    add(log, 3, 4);
    expect(log, "", 1, 3);
    deletion_log_close(log);
    log = open_log(dir, 1 << 20);
    expect(log, "", 1, 3);
    deletion_log_close(log);
}

static void log_entry(struct merged_log *m, unsigned node, const char *token,
                      struct deletion_entry e)
{
    struct log_page page = {.begins_us = 1};
    struct buf bytes = {0};

    e.kind = DELETION_DELETED;
    e.actor = (struct actor){.peer = actor_self()->peer, .kind = CLIENT_MOUNT};
    e.key = span_str("k");
    (void)snprintf(e.actor.token, sizeof(e.actor.token), "%s", token);
    log_page_encode(&bytes, page);
    deletion_encode(&bytes, &e);
    assert_int_equal(merged_log_add(m, node, buf_span(&bytes), &page), 0);
    buf_fini(&bytes);
}

/* All of these are one write, under several ballots. */
static void log_on(struct merged_log *m, unsigned node, const char *token, uint64_t counter,
                   enum deletion_source source)
{
    log_entry(m, node, token,
              (struct deletion_entry){.source = source, .version.counter = counter});
}

static void log_write_on(struct merged_log *m, unsigned node, const char *token, uint64_t id,
                         enum deletion_source source)
{
    log_entry(m, node, token, (struct deletion_entry){.source = source, .id = id, .time_us = id});
}

static void expect_event(struct merged_log *m, const char *token, bool is_doubtful)
{
    assert_int_equal(merged_log_finish(m, layout, 0), 0);
    assert_int_equal(m->n_events, 1);
    assert_string_equal(m->events[0].actor->token, token);
    assert_int_equal(m->events[0].is_doubtful, is_doubtful);
    merged_log_fini(m);
}

static void a_reader_is_not_blamed_for_what_it_settles(void **state)
{
    struct merged_log m = {0};

    (void)state;
    log_on(&m, 0, "reader", 9, SOURCE_REPLICA); /* as with a tombstone that is not signed */
    log_on(&m, 1, "deleter", 5, SOURCE_REPLICA);
    expect_event(&m, "deleter", false);
    log_on(&m, 1, "deleter", 5, SOURCE_REPLICA);
    expect_event(&m, "deleter", true);
    log_on(&m, 0, "reader", 9, SOURCE_PASSED_ON);
    log_on(&m, 2, "reader", 9, SOURCE_PASSED_ON);
    expect_event(&m, "reader", true);
}

static void a_claim_takes_the_place_of_readers_tombstones(void **state)
{
    struct merged_log m = {0};

    (void)state;
    log_write_on(&m, 0, "reader", 1, SOURCE_PASSED_ON);
    log_write_on(&m, 0, "deleter", 3, SOURCE_CLAIM);
    log_write_on(&m, 1, "other reader", 2, SOURCE_PASSED_ON);
    log_write_on(&m, 2, "deleter", 3, SOURCE_REPLICA); /* it still had the alias */
    expect_event(&m, "deleter", false);
}

static void a_busy_client_keeps_its_row_among_countless_others(void **state)
{
    struct traffic *t = traffic_new(clock_real());
    struct actor busy = {.peer = actor_self()->peer, .kind = CLIENT_S3, .token = "busy"};
    struct actor other = busy;
    struct span all = {0};
    struct buf text = {0};

    (void)state;
    assert_int_equal(traffic_watch(t, all, TRAFFIC_WATCH_S_MAX), 0);
    for (unsigned i = 0; i < 20000; i++) {
        (void)snprintf(other.token, sizeof(other.token), "%u", i);
        traffic_count(t, &other, span_str("x/k"), (struct traffic_counts){.n_requests = 1});
        traffic_count(t, &busy, span_str("a/b/c/k"), (struct traffic_counts){.n_requests = 1});
    }
    traffic_json(t, &all, &(struct json){.out = &text, .depth = 1});
    assert_in_range(text.len, 1, 1 << 20);
    buf_u8(&text, 0);
    assert_non_null(strstr((char *)text.data, "\"full\":true"));
    assert_non_null(strstr((char *)text.data, "\"requests\":40000,"));
    assert_non_null(
        strstr(strstr((char *)text.data, "\"prefix\":\"a/b/\""), "\"requests\":20000,"));
    buf_fini(&text);
    traffic_free(t);
}

int main(void)
{
    static const char *const ids[] = {"a", "b", "c"};
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(pages_have_each_entry_of_a_path_once),
        cmocka_unit_test(the_oldest_entries_make_room),
        cmocka_unit_test(a_torn_line_is_counted_and_spoils_no_other),
        cmocka_unit_test(what_cannot_be_written_is_counted),
        cmocka_unit_test(a_reader_is_not_blamed_for_what_it_settles),
        cmocka_unit_test(a_claim_takes_the_place_of_readers_tombstones),
        cmocka_unit_test(a_busy_client_keeps_its_row_among_countless_others),
    };
    int n_failed;

    if (mkdtemp(dir) == NULL || (dir_fd = open(dir, O_DIRECTORY | O_CLOEXEC)) < 0)
        return 1;
    layout = test_layout(ids, 3, 1, (enum ring_hash)0, 3);
    n_failed = cmocka_run_group_tests(tests, NULL, NULL);
    deletion_log_close(open_log(dir, 0));
    layout_free(layout);
    return rmdir(dir) < 0 || n_failed > 0;
}
