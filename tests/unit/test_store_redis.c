/*
 * test_store_redis.c - what only the store in a Redis can meet: connections that break; a Redis
 * that dies, is full, or has lost data; a second process; people at its prompt. (What it has in
 * common with other stores is in test_store.c.) Each test has a real redis-server of its own.
 */
/* Needs real time: calls to Redis time out, and leases expire. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/limits.h"
#include "node/store/redis/redis_scripts.h"
#include "node/store/redis/redis_values.h"
#include "node/store/redis/store_redis.h"
#include "tests/lib/stores/exec_self.h"
#include "tests/lib/stores/redis_server.h"
#include "tests/lib/stores/stores.h"

#define SOON_MS 20000u
#define LARGE (600u << 10) /* several pieces */

/* --- fixture -------------------------------------------------------------------------------- */

static int try_open(struct redis_fixture *f, const char *dir, const char *id, struct store **out,
                    struct err *err)
{
    struct store_redis_opts opts = {.url = &f->url,
                                    .dir = dir,
                                    .node_id = id,
                                    .mode = f->mode,
                                    .shows_ms = 1500,
                                    .may_wait = redis_wait_if_loading};

    err->msg[0] = '\0';
    return store_redis_open(&opts, out, &f->fresh, &f->distrusted, err);
}

static void open_store(struct redis_fixture *f)
{
    struct err err;

    if (try_open(f, f->data, "node-1", &f->s, &err) < 0)
        fail_msg("%s", err.msg);
}

/* Most tests do without syncs, which may be slow. */
static int setup(void **state)
{
    static const char *const no_sync[] = {"--appendfsync", "no", NULL};

    redis_setup(state, no_sync, STORE_FSYNC_NEVER);
    open_store(*state);
    return 0;
}

static int setup_closed(void **state)
{
    return redis_setup(state, NULL, STORE_FSYNC_ALWAYS);
}

static int setup_synced(void **state)
{
    setup_closed(state);
    open_store(*state);
    return 0;
}

static const char *const everysec[] = {"--appendfsync", "everysec", NULL};

static int setup_everysec(void **state)
{
    redis_setup(state, everysec, STORE_FSYNC_EVERYSEC);
    open_store(*state);
    return 0;
}

/* --- helpers -------------------------------------------------------------------------------- */

static int put(struct store *s, const char *key, const char *record, const char *value)
{
    return s->ops->put(s, span_str(key), span_str(record), span_str(value), NULL, false);
}

static int put_large(struct store *s, const char *key, const char *record, uint64_t seed,
                     size_t len)
{
    struct span value = bytes_of(seed, len);
    int err = put_file(s, span_str(key), span_str(record), value);

    span_free(value);
    return err;
}

/* Returns the record, "" if there is none, or "-ERRNO". */
static const char *record_of(struct store *s, const char *key)
{
    static char text[64];
    struct store_item item = STORE_ITEM_NONE;
    int err = s->ops->get(s, span_str(key), true, &item);

    if (err < 0)
        (void)snprintf(text, sizeof(text), "%d", err);
    else
        (void)snprintf(text, sizeof(text), "%.*s", (int)item.record.len,
                       item.record.len > 0 ? (char *)item.record.data : "");
    store_item_fini(&item);
    return text;
}

static bool holds_large(struct store *s, const char *key, uint64_t seed, size_t len)
{
    struct span value = bytes_of(seed, len);
    struct store_item item = STORE_ITEM_NONE;
    uint8_t *got = malloc(len);
    bool same = got != NULL && s->ops->get(s, span_str(key), true, &item) == 0 &&
                item.large != NULL && item.large->size == len &&
                item.large->ops->read(item.large, got, len, 0) == 0 &&
                memcmp(got, value.data, len) == 0;

    store_item_fini(&item);
    free(got);
    span_free(value);
    return same;
}

static bool works_soon(struct store *s)
{
    uint64_t end = now_ms() + SOON_MS;

    while (s->ops->probe(s) != 0) {
        if (now_ms() > end)
            return false;
        (void)poll(NULL, 0, 20);
    }
    return true;
}

static bool damaged_soon(struct store *s, struct err *why)
{
    uint64_t end = now_ms() + SOON_MS;

    while (s->ops->damage(s, why) == 0) {
        if (now_ms() > end)
            return false;
        (void)s->ops->probe(s);
        (void)poll(NULL, 0, 20);
    }
    return true;
}

static int64_t n_pieces(struct redis_fixture *f)
{
    struct redis_reply *r = redis_server_ask(&f->redis, "KEYS", "kvfs:f:*", NULL);
    int64_t n = (int64_t)redis_reply_len(r);

    redis_reply_free(r);
    return n;
}

static bool pieces_soon(struct redis_fixture *f, int64_t want)
{
    uint64_t end = now_ms() + SOON_MS;

    while (n_pieces(f) != want) {
        if (now_ms() > end)
            return false;
        (void)f->s->ops->probe(f->s);
        (void)poll(NULL, 0, 20);
    }
    return true;
}

/* Returns how often Redis has read from its connections so far. */
static uint64_t n_reads(struct redis_fixture *f)
{
    struct redis_reply *r = redis_server_ask(&f->redis, "INFO", "stats", NULL);
    const char *at = strstr((const char *)redis_reply_bytes(r).data, "total_reads_processed:");
    uint64_t n;

    assert_non_null(at);
    n = strtoull(strchr(at, ':') + 1, NULL, 10);
    redis_reply_free(r);
    return n;
}

/* --- round trips ---------------------------------------------------------------------------- */

static void a_get_and_a_put_are_one_round_trip_each(void **state)
{
    struct redis_fixture *f = *state;
    uint64_t before, own;

    assert_int_equal(put(f->s, "k", "r", "v"), 0); /* opens a connection */
    before = n_reads(f);
    own = n_reads(f) - before; /* n_reads() itself */
    before = n_reads(f);
    for (unsigned i = 0; i < 100; i++)
        assert_int_equal(put(f->s, "k", "r", "v"), 0);
    assert_int_equal(n_reads(f) - before - own, 100);
    before = n_reads(f);
    for (unsigned i = 0; i < 100; i++)
        assert_string_equal(record_of(f->s, "k"), "r");
    assert_int_equal(n_reads(f) - before - own, 100);
}

/* The old value is removed later, so that others who need the key do not have to wait for that. */
static void a_put_over_a_large_value_is_one_round_trip_as_well(void **state)
{
    struct redis_fixture *f = *state;
    uint64_t before, own;

    assert_int_equal(put_large(f->s, "a", "r", 1, LARGE), 0);
    assert_int_equal(put_large(f->s, "b", "r", 1, LARGE), 0);
    before = n_reads(f);
    own = n_reads(f) - before;
    before = n_reads(f);
    assert_int_equal(put(f->s, "a", "r", "v"), 0);
    assert_int_equal(f->s->ops->drop(f->s, span_str("b")), 0);
    assert_int_equal(n_reads(f) - before - own, 2);
    assert_true(pieces_soon(f, 0));
}

/* --- connections ---------------------------------------------------------------------------- */

static void connections_that_redis_closes_are_no_failure(void **state)
{
    struct redis_fixture *f = *state;

    for (unsigned i = 0; i < 5; i++) {
        assert_int_equal(put(f->s, "k", "r", "v"), 0);
        redis_do(f, "CLIENT", "KILL", "SKIPME", "yes");
        assert_string_equal(record_of(f->s, "k"), "r");
    }
}

static void forgotten_scripts_are_loaded_again(void **state)
{
    struct redis_fixture *f = *state;

    assert_int_equal(put(f->s, "k", "r1", "v"), 0);
    redis_do(f, "SCRIPT", "FLUSH", "SYNC", NULL);
    assert_int_equal(put(f->s, "k", "r2", "v"), 0);
    assert_string_equal(record_of(f->s, "k"), "r2");
}

static void calls_to_a_frozen_redis_fail_in_time_and_then_at_once(void **state)
{
    struct redis_fixture *f = *state;
    struct err why = {""};

    assert_int_equal(put(f->s, "k", "r1", "v"), 0);
    redis_server_freeze(&f->redis);
    assert_int_equal(put(f->s, "k", "r2", "v"), -EHOSTDOWN);
    assert_int_equal(put(f->s, "k", "r3", "v"), -EHOSTDOWN);
    /* If each call waited for its own timeout, these would take ten minutes. */
    for (uint64_t i = 0, limit = now_ms() + 60000; i < 100; i++) {
        assert_int_equal(put(f->s, "k", "r4", "v"), -EHOSTDOWN);
        assert_string_equal(record_of(f->s, "k"), "-112"); /* EHOSTDOWN */
        assert_true(now_ms() < limit);
    }
    f->s->ops->explain(f->s, &why);
    assert_non_null(strstr(why.msg, f->url.shown));
    redis_server_thaw(&f->redis);
    assert_true(works_soon(f->s));
    /* Nobody knows whether r2 was stored, but it must not replace r5 any more. */
    assert_int_equal(put(f->s, "k", "r5", "v"), 0);
    for (unsigned i = 0; i < 20; i++)
        assert_string_equal(record_of(f->s, "k"), "r5");
    f->s->ops->explain(f->s, &why);
    assert_string_equal(why.msg, "");
}

static void what_was_sent_in_an_earlier_session_is_refused(void **state)
{
    struct redis_fixture *f = *state;
    struct redis_reply *old = redis_server_ask(&f->redis, "GET", "kvfs:session", NULL), *r;
    char session[64];

    (void)snprintf(session, sizeof(session), "%s", (const char *)redis_reply_bytes(old).data);
    redis_reply_free(old);
    assert_int_equal(put(f->s, "k", "r1", "v"), 0);
    redis_server_freeze(&f->redis);
    assert_int_equal(put(f->s, "k", "r2", "v"), -EHOSTDOWN);
    redis_server_thaw(&f->redis);
    assert_true(works_soon(f->s));
    assert_int_equal(put(f->s, "k", "r3", "v"), 0);
    /* The same command, as if it had been late in some buffer: */
    r = redis_server_ask(&f->redis, "EVAL", redis_script_text(REDIS_PUT), "0", session, "0", "k",
                         "\1", "r2", "value", "v", "0", NULL);
    assert_true(redis_reply_is_error(r, "KVFSSESSION"));
    redis_reply_free(r);
    assert_string_equal(record_of(f->s, "k"), "r3");
}

static void a_redis_killed_and_started_again_has_all_that_was_acknowledged(void **state)
{
    struct redis_fixture *f = *state;
    struct store_stats stats;

    for (unsigned round = 0; round < 3; round++) {
        char record[16];

        (void)snprintf(record, sizeof(record), "r%u", round);
        assert_int_equal(put(f->s, "k", record, "v"), 0);
        assert_int_equal(put_large(f->s, "large", record, round, LARGE), 0);
        redis_server_kill(&f->redis, SIGKILL);
        assert_int_equal(put(f->s, "lost", "r", "v"), -EHOSTDOWN);
        assert_int_equal(f->s->ops->probe(f->s), -EHOSTDOWN);
        assert_int_equal(f->s->ops->stats(f->s, &stats), 0); /* the last known ones */
        assert_int_equal(stats.n_keys, 2);
        redis_server_again(&f->redis, NULL);
        assert_true(works_soon(f->s));
        assert_string_equal(record_of(f->s, "k"), record);
        assert_true(holds_large(f->s, "large", round, LARGE));
        assert_string_equal(record_of(f->s, "lost"), "");
        assert_int_equal(f->s->ops->damage(f->s, NULL), 0);
    }
    assert_true(pieces_soon(f, 3));
}

/* --- who uses it ---------------------------------------------------------------------------- */

#define OPEN_AND_DIE "--open-and-die"

/* This program as a child: opens the store, and ends without telling Redis. */
static int open_and_die(char **args)
{
    struct redis_url url;
    struct store_redis_opts opts = {.url = &url,
                                    .dir = args[1],
                                    .node_id = "node-1",
                                    .mode = (enum store_fsync)(args[2][0] - '0'),
                                    .shows_ms = 500};
    struct store *s;
    struct err err;
    bool fresh, distrusted;

    if (redis_url_parse(args[0], &url, &err) < 0 ||
        store_redis_open(&opts, &s, &fresh, &distrusted, &err) < 0)
        return 1;
    if (put(s, "k", "by the dead", "v") < 0 || put_large(s, "big", "r", 1, LARGE) < 0)
        return 2;
    _exit(0); /* nothing is closed */
}

static void let_one_die(struct redis_fixture *f, const char *dir)
{
    char mode[4];
    int status;
    pid_t pid;

    (void)snprintf(mode, sizeof(mode), "%d", (int)f->mode);
    pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        EXEC_SELF(OPEN_AND_DIE, f->url.shown, dir, mode);
        _exit(127);
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), 0);
}

struct prober {
    struct store *s;
    atomic_bool stop;
};

static void *probe_on(void *arg)
{
    struct prober *p = arg;

    while (!atomic_load(&p->stop)) {
        (void)p->s->ops->probe(p->s);
        (void)poll(NULL, 0, 100);
    }
    return NULL;
}

static void a_second_process_and_another_node_are_refused(void **state)
{
    struct redis_fixture *f = *state;
    char other[100];
    struct prober p = {.s = f->s};
    pthread_t thread;
    struct store *s;
    struct err err;

    (void)snprintf(other, sizeof(other), "%s/other", f->dir);
    assert_int_equal(try_open(f, f->data, "node-1", &s, &err), -EBUSY); /* directory in use */
    assert_int_equal(pthread_create(&thread, NULL, probe_on, &p), 0);
    assert_int_equal(try_open(f, other, "node-1", &s, &err), -EBUSY);
    assert_non_null(strstr(err.msg, "another kvnode"));
    assert_non_null(strstr(err.msg, f->url.shown));
    atomic_store(&p.stop, true);
    pthread_join(thread, NULL);
    (void)snprintf(other, sizeof(other), "%s/third", f->dir);
    assert_int_equal(try_open(f, other, "node-2", &s, &err), -EINVAL);
    assert_non_null(strstr(err.msg, "node-1"));
    assert_non_null(strstr(err.msg, "node-2"));
    assert_int_equal(put(f->s, "k", "r", "v"), 0);
}

static void after_a_crash_the_same_directory_may_use_the_data_at_once(void **state)
{
    struct redis_fixture *f = *state;
    /* Waiting for a sign of the previous owner would hang the test. */
    struct store_redis_opts opts = {.url = &f->url,
                                    .dir = f->data,
                                    .node_id = "node-1",
                                    .mode = f->mode,
                                    .shows_ms = 3600 * 1000};

    let_one_die(f, f->data);
    assert_int_equal(store_redis_open(&opts, &f->s, &f->fresh, &f->distrusted, &f->why), 0);
    assert_false(f->fresh);
    assert_false(f->distrusted);
    assert_string_equal(record_of(f->s, "k"), "by the dead");
    assert_true(holds_large(f->s, "big", 1, LARGE));
}

static void the_data_of_a_silent_process_is_taken_over_and_it_learns_that(void **state)
{
    struct redis_fixture *f = *state;
    struct store *old = f->s;
    char other[100];
    struct err why = {""};

    assert_int_equal(put(old, "k", "r1", "v"), 0);
    (void)snprintf(other, sizeof(other), "%s/other", f->dir);
    if (try_open(f, other, "node-1", &f->s, &why) < 0) /* nobody probes: it looks dead */
        fail_msg("%s", why.msg);
    assert_false(f->fresh);
    assert_true(put(old, "k", "r2", "v") < 0);
    assert_true(damaged_soon(old, &why));
    assert_non_null(strstr(why.msg, "taken over"));
    assert_int_equal(store_redis_condemn(f->data, old, &why), -EBUSY);
    assert_string_equal(record_of(f->s, "k"), "r1");
    old->ops->close(old);
    assert_string_equal(record_of(f->s, "k"), "r1");
}

/* --- lost data ------------------------------------------------------------------------------ */

static void a_flushed_redis_is_a_lost_disk_and_no_empty_one(void **state)
{
    struct redis_fixture *f = *state;
    struct err why = {""};
    struct buf out = {0};

    assert_int_equal(put(f->s, "k", "r1", "v"), 0);
    assert_int_equal(f->s->ops->state_put(f->s, "floor", span_str("9")), 0);
    redis_do(f, "FLUSHALL", NULL, NULL, NULL);
    assert_string_equal(record_of(f->s, "k"), "-5"); /* EIO */
    assert_true(f->s->ops->state_get(f->s, "floor", &out) != -ENOENT);
    assert_true(put(f->s, "k", "r2", "v") < 0);
    assert_true(damaged_soon(f->s, &why));
    assert_non_null(strstr(why.msg, "lost"));
    assert_int_equal(store_redis_condemn(f->data, f->s, &why), 0);
    close_store(&f->s);
    open_store(f);
    assert_true(f->fresh);
}

/* "save": copies the log of Redis. Otherwise puts that copy back in its place. */
static void set_back(struct redis_fixture *f, const char *how)
{
    char command[300];

    (void)snprintf(command, sizeof(command), "cd %s && rm -rf %s && cp -a %s %s", f->redis.dir,
                   strcmp(how, "save") == 0 ? "saved" : "appendonlydir",
                   strcmp(how, "save") == 0 ? "appendonlydir" : "saved",
                   strcmp(how, "save") == 0 ? "saved" : "appendonlydir");
    assert_int_equal(system(command), 0);
}

static void a_redis_that_was_set_back_is_noticed_at_once_and_at_the_next_start(void **state)
{
    struct redis_fixture *f = *state;
    struct err why = {""};

    assert_int_equal(put(f->s, "k", "r1", "v"), 0);
    set_back(f, "save");
    assert_int_equal(put(f->s, "k", "r2", "v"), 0);
    redis_server_kill(&f->redis, SIGKILL);
    set_back(f, "restore");
    redis_server_again(&f->redis, NULL);
    assert_true(damaged_soon(f->s, &why));
    assert_non_null(strstr(why.msg, "the last 1 changes"));
    assert_string_equal(record_of(f->s, "k"), "-5");
    close_store(&f->s);
    for (unsigned i = 0; i < 2; i++) { /* until the store is trusted */
        open_store(f);
        assert_false(f->fresh);
        assert_true(f->distrusted);
        assert_string_equal(record_of(f->s, "k"), "r1");
        if (i == 1)
            assert_int_equal(store_redis_trust(f->s), 0);
        close_store(&f->s);
    }
    open_store(f);
    assert_false(f->distrusted);
}

static void a_loss_that_the_directory_could_not_note_is_known_to_redis(void **state)
{
    struct redis_fixture *f = *state;
    struct err why = {""};
    char path[120];

    (void)snprintf(path, sizeof(path), "%s/redis.new", f->data);
    set_back(f, "save");
    assert_int_equal(put(f->s, "k", "r2", "v"), 0);
    assert_int_equal(mkdir(path, 0700), 0); /* the note cannot be written, as on a full disk */
    redis_server_kill(&f->redis, SIGKILL);
    set_back(f, "restore");
    redis_server_again(&f->redis, NULL);
    assert_true(damaged_soon(f->s, &why));
    assert_true(store_redis_condemn(f->data, f->s, &why) < 0);
    close_store(&f->s);
    assert_int_equal(rmdir(path), 0);
    for (unsigned i = 0; i < 2; i++) { /* until the store is trusted */
        open_store(f);
        assert_true(f->distrusted);
        if (i == 1)
            assert_int_equal(store_redis_trust(f->s), 0);
        close_store(&f->s);
    }
    open_store(f);
    assert_false(f->distrusted);
}

static void a_redis_that_was_set_back_while_the_node_was_away_is_noticed(void **state)
{
    struct redis_fixture *f = *state;

    assert_int_equal(put(f->s, "k", "r1", "v"), 0);
    set_back(f, "save");
    close_store(&f->s);
    open_store(f);
    assert_int_equal(put(f->s, "k", "r2", "v"), 0);
    close_store(&f->s);
    redis_server_kill(&f->redis, SIGKILL);
    set_back(f, "restore");
    redis_server_again(&f->redis, NULL);
    open_store(f);
    assert_true(f->distrusted);
}

static void without_fsync_a_crash_of_both_is_distrusted_and_of_one_is_not(void **state)
{
    struct redis_fixture *f = *state;

    close_store(&f->s);
    let_one_die(f, f->data);
    open_store(f); /* Redis did not crash */
    assert_false(f->distrusted);
    close_store(&f->s);
    redis_server_kill(&f->redis, SIGTERM);
    redis_server_again(&f->redis, everysec);
    open_store(f); /* both were stopped properly */
    assert_false(f->distrusted);
    redis_server_kill(&f->redis, SIGTERM);
    redis_server_again(&f->redis, everysec);
    assert_true(works_soon(f->s)); /* only Redis was restarted, and has everything */
    assert_int_equal(f->s->ops->damage(f->s, NULL), 0);
    close_store(&f->s);
    let_one_die(f, f->data);
    redis_server_kill(&f->redis, SIGKILL);
    redis_server_again(&f->redis, everysec);
    open_store(f);
    assert_true(f->distrusted);
}

/* --- people at its prompt ------------------------------------------------------------------- */

static void what_people_removed_is_damage_and_not_absence(void **state)
{
    struct redis_fixture *f = *state;
    struct store_item item = STORE_ITEM_NONE;
    struct store_iter *it;

    assert_int_equal(put(f->s, "k", "r", "v"), 0);
    redis_do(f, "DEL", "kvfs:r:k", NULL, NULL);
    assert_string_equal(record_of(f->s, "k"), "-74"); /* EBADMSG */
    assert_int_equal(f->s->ops->iter_new(f->s, &it), 0);
    f->s->ops->iter_seek(it, (struct span){0});
    assert_true(f->s->ops->iter_valid(it));
    assert_int_equal(f->s->ops->iter_record(it).len, 0);
    f->s->ops->iter_free(it);
    assert_int_equal(put(f->s, "k", "r", "v"), 0); /* heals it */
    assert_string_equal(record_of(f->s, "k"), "r");
    redis_do(f, "ZREM", "kvfs:keys", "k", NULL);
    assert_string_equal(record_of(f->s, "k"), "-74");
    assert_int_equal(put(f->s, "k", "r", "v"), 0);
    assert_string_equal(record_of(f->s, "k"), "r");
    redis_do(f, "DEL", "kvfs:v:k", NULL, NULL);
    assert_string_equal(record_of(f->s, "k"), "-74");
    assert_int_equal(f->s->ops->get(f->s, span_str("k"), false, &item), 0);
    store_item_fini(&item);
}

static void a_lost_piece_is_damage(void **state)
{
    struct redis_fixture *f = *state;
    struct redis_reply *r;
    char name[100];

    assert_int_equal(put_large(f->s, "k", "r", 1, LARGE), 0);
    assert_true(holds_large(f->s, "k", 1, LARGE));
    r = redis_server_ask(&f->redis, "KEYS", "kvfs:f:*:1", NULL);
    assert_int_equal(redis_reply_len(r), 1);
    (void)snprintf(name, sizeof(name), "%s",
                   (const char *)redis_reply_bytes(redis_reply_at(r, 0)).data);
    redis_reply_free(r);
    redis_do(f, "DEL", name, NULL, NULL);
    assert_false(holds_large(f->s, "k", 1, LARGE));
    assert_int_equal(put_large(f->s, "k", "r", 1, LARGE), 0);
    assert_true(holds_large(f->s, "k", 1, LARGE));
}

static void a_value_of_the_node_that_was_changed_is_damaged(void **state)
{
    struct redis_fixture *f = *state;
    struct buf out = {0};

    assert_int_equal(f->s->ops->state_put(f->s, "floor", span_str("one")), 0);
    redis_do(f, "HSET", "kvfs:state", "floor", "another value");
    assert_int_equal(f->s->ops->state_get(f->s, "floor", &out), -EBADMSG);
    buf_fini(&out);
}

/* --- large values --------------------------------------------------------------------------- */

static void large_values_that_no_record_names_are_removed(void **state)
{
    struct redis_fixture *f = *state;
    struct store_file *file;
    struct span bytes = bytes_of(1, LARGE);

    assert_int_equal(put_large(f->s, "a", "r1", 1, LARGE), 0);
    assert_int_equal(n_pieces(f), 3);
    assert_int_equal(put_large(f->s, "a", "r2", 2, LARGE), 0);
    assert_true(pieces_soon(f, 3));
    assert_int_equal(put(f->s, "a", "r3", "small"), 0);
    assert_true(pieces_soon(f, 0));
    assert_int_equal(f->s->ops->file_begin(f->s, LARGE, &file), 0);
    assert_int_equal(f->s->ops->file_write(file, span_of(bytes.data, LARGE - 1)), 0);
    assert_int_equal(n_pieces(f), 2);
    f->s->ops->file_abort(file);
    assert_true(pieces_soon(f, 0));
    assert_int_equal(put_large(f->s, "b", "r", 1, LARGE), 0);
    assert_int_equal(f->s->ops->drop(f->s, span_str("b")), 0);
    assert_true(pieces_soon(f, 0));
    /* What a process leaves that ended while it wrote a value: */
    assert_int_equal(put_large(f->s, "c", "r", 3, LARGE), 0);
    redis_do(f, "SET", "kvfs:f:0123456789abcdef0123456789abcdef:0", "left", NULL);
    redis_do(f, "SADD", "kvfs:loose", "0123456789abcdef0123456789abcdef0000000000000004", NULL);
    close_store(&f->s);
    open_store(f);
    assert_true(pieces_soon(f, 3));
    assert_true(holds_large(f->s, "c", 3, LARGE));
    span_free(bytes);
}

static void left_over_values_are_looked_for_until_that_succeeds(void **state)
{
    struct redis_fixture *f = *state;

    redis_do(f, "SET", "kvfs:f:0123456789abcdef0123456789abcdef:0", "left", NULL);
    redis_do(f, "SADD", "kvfs:loose", "0123456789abcdef0123456789abcdef0000000000000004", NULL);
    redis_do(f, "ACL", "SETUSER", "default", "-smembers");
    assert_int_equal(f->s->ops->probe(f->s), 0);
    assert_int_equal(n_pieces(f), 1);
    redis_do(f, "ACL", "SETUSER", "default", "+smembers");
    assert_true(pieces_soon(f, 0));
}

/* The probe alone might be too slow for that. */
static void those_who_replace_large_values_remove_the_old_ones(void **state)
{
    struct redis_fixture *f = *state;

    for (unsigned i = 0; i < 20; i++)
        assert_int_equal(put_large(f->s, "k", "r", i, LARGE), 0);
    assert_true(n_pieces(f) <= 2 * 3);
}

static void a_value_that_is_read_stays_until_it_is_closed(void **state)
{
    struct redis_fixture *f = *state;
    struct store_item item = STORE_ITEM_NONE;
    struct span value = bytes_of(1, LARGE);
    uint8_t *got = malloc(LARGE);

    assert_int_equal(put_large(f->s, "k", "r1", 1, LARGE), 0);
    assert_int_equal(f->s->ops->get(f->s, span_str("k"), true, &item), 0);
    assert_int_equal(put(f->s, "k", "r2", "small"), 0);
    assert_int_equal(f->s->ops->probe(f->s), 0);
    assert_int_equal(item.large->ops->read(item.large, got, 1000, LARGE - 1000), 0);
    assert_memory_equal(got, value.data + LARGE - 1000, 1000);
    assert_int_equal(item.large->ops->read(item.large, got, 1000, LARGE - 999), -EBADMSG);
    store_item_fini(&item);
    assert_true(pieces_soon(f, 0));
    free(got);
    span_free(value);
}

/* Begins a session without asking whose the data is. */
static int begin_alone(void *arg, struct redis_link *l, uint64_t number, uint64_t *seq,
                       char session[REDIS_SESSION_LEN], struct err *err)
{
    struct redis_reply *r;

    (void)arg;
    (void)snprintf(session, REDIS_SESSION_LEN, "alone:%u", (unsigned)number);
    assert_int_equal(redis_link_add_text(l, "SET", "kvfs:session", session, NULL), 0);
    assert_int_equal(redis_link_next(l, &r, err), 0);
    redis_reply_free(r);
    *seq = 0;
    return 0;
}

/*
 * A sweep takes a value for left over just before a record names it. Somebody reads that record,
 * and then another one replaces it. The value must not be removed before the reader has opened it.
 */
static void a_value_that_is_forgotten_twice_waits_for_a_reader_in_between(void **state)
{
    struct redis_fixture *f = *state;
    struct redis_pool_opts opts = {.url = &f->url, .name = "test", .begin = begin_alone};
    struct span bytes = bytes_of(1, LARGE);
    struct redis_look early, between;
    struct redis_values *vs;
    struct redis_pool *pool;
    struct store_file *file;
    char name[REDIS_VALUE_NAME_LEN + 1] = "";
    struct err err;

    close_store(&f->s);
    assert_int_equal(redis_pool_open(&opts, &pool, &err), 0);
    assert_int_equal(redis_values_new(pool, 1, &vs), 0);
    assert_int_equal(redis_values_begin(vs, LARGE, &file), 0);
    assert_int_equal(redis_file_write(file, bytes), 0);
    memcpy(name, redis_file_name(file).data, REDIS_VALUE_NAME_LEN);
    redis_values_look(vs, &early);
    redis_do(f, "SREM", "kvfs:loose", name, NULL); /* a record names it */
    redis_file_keep(file);
    redis_values_forget(vs, span_str(name));
    redis_values_look(vs, &between);
    redis_do(f, "SADD", "kvfs:loose", name, NULL); /* none names it any more */
    redis_values_forget(vs, span_str(name));
    redis_values_looked(vs, &early);
    redis_values_tidy(vs, 1);
    assert_int_equal(n_pieces(f), 3);
    redis_values_looked(vs, &between);
    redis_values_tidy(vs, 1);
    assert_int_equal(n_pieces(f), 0);
    redis_values_free(vs);
    redis_pool_close(pool);
    span_free(bytes);
}

/* --- memory --------------------------------------------------------------------------------- */

static void a_full_redis_refuses_values_but_not_deletes(void **state)
{
    struct redis_fixture *f = *state;
    char *value = calloc(1, 50001);
    struct err why = {""};
    unsigned n = 0;
    int err = 0;

    memset(value, 'x', 50000);
    redis_do(f, "CONFIG", "SET", "maxmemory", "6mb");
    for (; err == 0 && n < 1000; n += err == 0) {
        char key[16];

        (void)snprintf(key, sizeof(key), "k%u", n);
        err = put(f->s, key, "r", value);
    }
    assert_int_equal(err, -ENOSPC);
    f->s->ops->explain(f->s, &why);
    assert_non_null(strstr(why.msg, "maxmemory"));
    assert_int_equal(put_large(f->s, "large", "r", 1, LARGE), -ENOSPC);
    assert_string_equal(record_of(f->s, "k0"), "r");
    assert_int_equal(f->s->ops->state_put(f->s, "floor", span_str("9")), 0);
    assert_int_equal(f->s->ops->probe(f->s), 0);
    for (unsigned i = 0; i < n; i++) {
        char key[16];

        (void)snprintf(key, sizeof(key), "k%u", i);
        assert_int_equal(put(f->s, key, "gone", ""), 0);
    }
    assert_int_equal(put(f->s, "k0", "r2", value), 0);
    assert_string_equal(record_of(f->s, "k1"), "gone");
    free(value);
}

static void a_full_redis_has_the_room_of_replaced_values_at_once(void **state)
{
    struct redis_fixture *f = *state;
    struct redis_reply *r = redis_server_ask(&f->redis, "INFO", "memory", NULL);
    const char *used = strstr((const char *)redis_reply_bytes(r).data, "used_memory:");
    char max[24];

    assert_non_null(used);
    /* Enough for some values and for storing them, but not for twelve. */
    (void)snprintf(max, sizeof(max), "%llu",
                   strtoull(strchr(used, ':') + 1, NULL, 10) + 7 * LARGE / 2);
    redis_reply_free(r);
    redis_do(f, "CONFIG", "SET", "maxmemory", max);
    for (unsigned i = 0; i < 12; i++)
        assert_int_equal(put_large(f->s, "k", "r", i, LARGE), 0);
    assert_true(holds_large(f->s, "k", 11, LARGE));
}

/* --- a walk while it changes ---------------------------------------------------------------- */

#define N_WALK 2500u

struct changer {
    struct store *s;
    atomic_bool stop;
    _Atomic unsigned n;
    int err;
};

static void *change_on(void *arg)
{
    struct changer *c = arg;

    for (uint64_t i = 1; !atomic_load(&c->stop) && c->err == 0; i++) {
        uint32_t key = __builtin_bswap32((uint32_t)(hash_fmix64(i) % (2 * N_WALK)));

        if (i % 3 == 0)
            c->err = c->s->ops->drop(c->s, span_of(&key, sizeof(key)));
        else
            c->err = c->s->ops->put(c->s, span_of(&key, sizeof(key)), span_str("changed"),
                                    (struct span){0}, NULL, false);
        atomic_fetch_add(&c->n, 1);
    }
    return NULL;
}

static void a_walk_sees_its_moment_whatever_is_changed_meanwhile(void **state)
{
    struct redis_fixture *f = *state;
    const struct store_ops *ops = f->s->ops;
    struct changer c = {.s = f->s};
    struct store_iter *it;
    uint64_t end_ms;
    pthread_t thread;

    for (uint32_t i = 0; i < N_WALK; i++) { /* only even keys */
        uint32_t key = __builtin_bswap32(2 * i);

        assert_int_equal(ops->put(f->s, span_of(&key, sizeof(key)), span_str("old"),
                                  (struct span){0}, NULL, false),
                         0);
    }
    assert_int_equal(ops->iter_new(f->s, &it), 0);
    assert_int_equal(pthread_create(&thread, NULL, change_on, &c), 0);
    end_ms = now_ms() + SOON_MS;
    for (unsigned round = 0; round < 3 || (atomic_load(&c.n) < 50 && now_ms() < end_ms); round++) {
        ops->iter_seek(it, (struct span){0});
        for (uint32_t i = 0; i < N_WALK; i++) {
            uint32_t key = __builtin_bswap32(2 * i);

            assert_true(ops->iter_valid(it));
            assert_true(span_eq(ops->iter_key(it), span_of(&key, sizeof(key))));
            assert_true(span_eq(ops->iter_record(it), span_str("old")));
            ops->iter_next(it);
        }
        assert_false(ops->iter_valid(it));
        assert_int_equal(ops->iter_err(it), 0);
    }
    atomic_store(&c.stop, true);
    pthread_join(thread, NULL);
    assert_int_equal(c.err, 0);
    assert_true(atomic_load(&c.n) >= 50);
    ops->iter_free(it);
}

/* --- what is refused ------------------------------------------------------------------------ */

static void refused(struct redis_fixture *f, int want, const char *word)
{
    struct store *s;
    struct err err;
    int ret = try_open(f, f->data, "node-1", &s, &err);

    if (ret == 0)
        s->ops->close(s);
    if (ret != want || strstr(err.msg, word) == NULL || strstr(err.msg, f->url.shown) == NULL)
        fail_msg("%d, not %d: %s (%s)", ret, want, err.msg, word);
}

static void a_redis_that_does_not_keep_the_promise_is_refused(void **state)
{
    struct redis_fixture *f = *state;

    redis_do(f, "CONFIG", "SET", "appendfsync", "everysec");
    refused(f, -EINVAL, "appendfsync always");
    redis_do(f, "CONFIG", "SET", "appendfsync", "always");
    redis_do(f, "CONFIG", "SET", "no-appendfsync-on-rewrite", "yes");
    refused(f, -EINVAL, "no-appendfsync-on-rewrite");
    f->mode = STORE_FSYNC_EVERYSEC;
    refused(f, -EINVAL, "no-appendfsync-on-rewrite");
    redis_do(f, "CONFIG", "SET", "no-appendfsync-on-rewrite", "no");
    redis_do(f, "CONFIG", "SET", "maxmemory-policy", "allkeys-lru");
    refused(f, -EINVAL, "noeviction");
    redis_do(f, "CONFIG", "SET", "maxmemory-policy", "noeviction");
    redis_do(f, "CONFIG", "SET", "appendonly", "no");
    refused(f, -EINVAL, "appendonly yes");
    f->mode = STORE_FSYNC_EVERYSEC;
    refused(f, -EINVAL, "appendonly yes");
    f->mode = STORE_FSYNC_NEVER;
    open_store(f);
    close_store(&f->s);
    f->mode = STORE_FSYNC_ALWAYS;
    redis_do(f, "CONFIG", "SET", "appendonly", "yes");
    open_store(f);
}

static void a_replica_is_refused(void **state)
{
    struct redis_fixture *f = *state;

    redis_do(f, "REPLICAOF", "127.0.0.1", "1", NULL);
    refused(f, -EROFS, "READONLY");
}

static void passwords_are_asked_for_and_checked(void **state)
{
    struct redis_fixture *f = *state;

    redis_do(f, "CONFIG", "SET", "requirepass", "s3cret");
    refused(f, -EACCES, "NOAUTH");
    f->url.password = strdup("guess");
    refused(f, -EACCES, "WRONGPASS");
    free(f->url.password);
    f->url.password = strdup("s3cret");
    open_store(f);
    assert_int_equal(put(f->s, "k", "r", "v"), 0);
}

static void data_without_an_owner_is_refused(void **state)
{
    struct redis_fixture *f = *state;

    assert_int_equal(put(f->s, "k", "r", "v"), 0);
    close_store(&f->s);
    redis_do(f, "DEL", "kvfs:owner", NULL, NULL);
    refused(f, -EINVAL, "kvfs:owner");
    redis_do(f, "FLUSHDB", NULL, NULL, NULL);
    open_store(f);
    assert_true(f->fresh);
}

static void a_redis_that_is_not_there_is_reported_with_its_address(void **state)
{
    struct redis_fixture *f = *state;

    redis_server_kill(&f->redis, SIGKILL);
    refused(f, -EHOSTDOWN, "refused");
}

#define CLAIM(claim) cmocka_unit_test_setup_teardown(claim, setup, redis_teardown)
#define SYNCED(claim) cmocka_unit_test_setup_teardown(claim, setup_synced, redis_teardown)
#define CLOSED(claim) cmocka_unit_test_setup_teardown(claim, setup_closed, redis_teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CLAIM(a_get_and_a_put_are_one_round_trip_each),
        CLAIM(a_put_over_a_large_value_is_one_round_trip_as_well),
        CLAIM(connections_that_redis_closes_are_no_failure),
        CLAIM(forgotten_scripts_are_loaded_again),
        CLAIM(calls_to_a_frozen_redis_fail_in_time_and_then_at_once),
        CLAIM(what_was_sent_in_an_earlier_session_is_refused),
        SYNCED(a_redis_killed_and_started_again_has_all_that_was_acknowledged),
        CLAIM(a_second_process_and_another_node_are_refused),
        CLOSED(after_a_crash_the_same_directory_may_use_the_data_at_once),
        CLAIM(the_data_of_a_silent_process_is_taken_over_and_it_learns_that),
        CLAIM(a_flushed_redis_is_a_lost_disk_and_no_empty_one),
        SYNCED(a_redis_that_was_set_back_is_noticed_at_once_and_at_the_next_start),
        SYNCED(a_loss_that_the_directory_could_not_note_is_known_to_redis),
        SYNCED(a_redis_that_was_set_back_while_the_node_was_away_is_noticed),
        cmocka_unit_test_setup_teardown(
            without_fsync_a_crash_of_both_is_distrusted_and_of_one_is_not, setup_everysec,
            redis_teardown),
        CLAIM(what_people_removed_is_damage_and_not_absence),
        CLAIM(a_lost_piece_is_damage),
        CLAIM(a_value_of_the_node_that_was_changed_is_damaged),
        CLAIM(large_values_that_no_record_names_are_removed),
        CLAIM(left_over_values_are_looked_for_until_that_succeeds),
        CLAIM(those_who_replace_large_values_remove_the_old_ones),
        CLAIM(a_value_that_is_read_stays_until_it_is_closed),
        CLAIM(a_value_that_is_forgotten_twice_waits_for_a_reader_in_between),
        CLAIM(a_full_redis_refuses_values_but_not_deletes),
        CLAIM(a_full_redis_has_the_room_of_replaced_values_at_once),
        CLAIM(a_walk_sees_its_moment_whatever_is_changed_meanwhile),
        CLOSED(a_redis_that_does_not_keep_the_promise_is_refused),
        CLOSED(a_replica_is_refused),
        CLOSED(passwords_are_asked_for_and_checked),
        SYNCED(data_without_an_owner_is_refused),
        CLOSED(a_redis_that_is_not_there_is_reported_with_its_address),
    };

    if (argc == 5 && strcmp(argv[1], OPEN_AND_DIE) == 0)
        return open_and_die(argv + 2);
    return cmocka_run_group_tests_name("store_redis", tests, NULL, NULL);
}
