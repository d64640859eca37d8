/*
 * test_redis_pool.c - answers of a Redis that come after the session that asked has ended, and
 * connections that break. A proxy between the store and a real redis-server delays and cuts them.
 */
/* Needs real time: the proxy delays answers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <arpa/inet.h>
#include <cmocka.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/limits.h"
#include "node/store/redis/redis_pool.h"
#include "node/store/redis/store_redis.h"
#include "tests/lib/stores/redis_server.h"
#include "tests/lib/stores/stores.h"

#define TRIES 1000       /* of 20 ms */
#define WAITS_US 100000u /* a call that does not have to wait has returned by then */

/* --- the proxy ------------------------------------------------------------------------------ */

#define PAIRS_MAX 40u

struct pair {
    int client, server; /* -1: none */
    bool held;
};

struct proxy {
    int listener;
    unsigned port, to;
    struct pair pairs[PAIRS_MAX]; /* used by its thread only */
    unsigned n;
    atomic_bool stop;
    atomic_bool hold_next; /* holds back the answers to the next client that asks, until: */
    atomic_bool release;
    atomic_bool cut_next;    /* cuts off the next client that asks, unheard by Redis */
    atomic_bool cut_scripts; /* cuts off the next that loads the scripts, after one answer */
    atomic_bool refuse;      /* accepts no new connection */
    _Atomic unsigned n_refused;
    _Atomic int late_ms; /* delays each request */
    pthread_t thread;
};

static int loopback(unsigned port, bool listens)
{
    struct sockaddr_in a = {.sin_family = AF_INET,
                            .sin_port = htons((uint16_t)port),
                            .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    int r = listens ? bind(fd, (struct sockaddr *)(void *)&a, sizeof(a))
                    : connect(fd, (struct sockaddr *)(void *)&a, sizeof(a));

    if (r == 0 && listens)
        r = listen(fd, 16);
    if (r < 0) {
        close(fd);
        return -1;
    }
    return fd;
}

static void end_pair(struct pair *p)
{
    close(p->client);
    close(p->server);
    p->client = p->server = -1;
}

#define SCRIPT_ANSWER "$40\r\n" /* how Redis answers SCRIPT LOAD */
#define SCRIPT_ANSWER_LEN 47

/* Passes what has come from `from` on to `to`. */
static void pass(struct proxy *x, struct pair *p, int from, int to)
{
    char bytes[16384];
    ssize_t n = read(from, bytes, sizeof(bytes));
    bool cut = n > SCRIPT_ANSWER_LEN && memcmp(bytes, SCRIPT_ANSWER, strlen(SCRIPT_ANSWER)) == 0 &&
               atomic_exchange(&x->cut_scripts, false);

    if (cut)
        n = SCRIPT_ANSWER_LEN;
    if (n <= 0 || write(to, bytes, (size_t)n) != n || cut)
        end_pair(p);
}

static void serve_pair(struct proxy *x, struct pair *p, const struct pollfd *client,
                       const struct pollfd *server)
{
    if (p->client >= 0 && client->revents != 0) {
        if (atomic_exchange(&x->cut_next, false)) {
            end_pair(p);
            return;
        }
        p->held |= atomic_exchange(&x->hold_next, false);
        (void)poll(NULL, 0, atomic_load(&x->late_ms));
        pass(x, p, p->client, p->server);
    }
    if (p->client >= 0 && server->revents != 0)
        pass(x, p, p->server, p->client);
}

static void *proxy_thread(void *arg)
{
    struct proxy *x = arg;

    while (!atomic_load(&x->stop)) {
        struct pollfd fds[2 * PAIRS_MAX + 1];
        unsigned n = x->n;

        for (unsigned i = 0; i < n; i++) {
            struct pair *p = &x->pairs[i];

            if (atomic_load(&x->release))
                p->held = false;
            fds[2 * i] = (struct pollfd){.fd = p->client, .events = POLLIN};
            fds[2 * i + 1] = (struct pollfd){.fd = p->held ? -1 : p->server, .events = POLLIN};
        }
        fds[2 * n] = (struct pollfd){.fd = x->listener, .events = POLLIN};
        if (poll(fds, 2 * n + 1, 20) <= 0)
            continue;
        for (unsigned i = 0; i < n; i++)
            serve_pair(x, &x->pairs[i], &fds[2 * i], &fds[2 * i + 1]);
        if (fds[2 * n].revents != 0 && atomic_load(&x->refuse)) {
            close(accept(x->listener, NULL, NULL));
            atomic_fetch_add(&x->n_refused, 1);
        } else if (fds[2 * n].revents != 0 && n < PAIRS_MAX) {
            int client = accept(x->listener, NULL, NULL), server = loopback(x->to, false);

            x->pairs[x->n++] = (struct pair){.client = client, .server = server};
            if (client < 0 || server < 0)
                end_pair(&x->pairs[x->n - 1]);
        }
    }
    for (unsigned i = 0; i < x->n; i++)
        if (x->pairs[i].client >= 0)
            end_pair(&x->pairs[i]);
    return NULL;
}

static void proxy_start(struct proxy *x, unsigned to)
{
    struct sockaddr_in a;
    socklen_t len = sizeof(a);

    x->to = to;
    x->listener = loopback(0, true);
    assert_true(x->listener >= 0);
    assert_int_equal(getsockname(x->listener, (struct sockaddr *)(void *)&a, &len), 0);
    x->port = ntohs(a.sin_port);
    assert_int_equal(pthread_create(&x->thread, NULL, proxy_thread, x), 0);
}

static void proxy_end(struct proxy *x)
{
    atomic_store(&x->stop, true);
    pthread_join(x->thread, NULL);
    close(x->listener);
}

/* --- fixture -------------------------------------------------------------------------------- */

struct fixture {
    char dir[64], data[80];
    struct redis_server redis;
    struct proxy proxy;
    struct redis_url url;
    struct store *s;
};

static bool wait_for_it(void *arg, int err, const char *why)
{
    (void)arg;
    (void)err;
    (void)why;
    return true;
}

static void open_store(struct fixture *f)
{
    struct store_redis_opts opts = {.url = &f->url,
                                    .dir = f->data,
                                    .node_id = "node-1",
                                    .mode = STORE_FSYNC_NEVER,
                                    .may_wait = wait_for_it};
    bool fresh, distrusted;
    struct err err;

    if (store_redis_open(&opts, &f->s, &fresh, &distrusted, &err) < 0)
        fail_msg("%s", err.msg);
}

static int setup(void **state)
{
    static const char *const no_sync[] = {"--appendfsync", "no", NULL};
    struct fixture *f = calloc(1, sizeof(*f));
    struct err err;
    char text[80];

    assert_non_null(f);
    (void)snprintf(f->dir, sizeof(f->dir), "/tmp/test-redis-XXXXXX");
    assert_non_null(mkdtemp(f->dir));
    (void)snprintf(text, sizeof(text), "%s/redis", f->dir);
    redis_server_start(&f->redis, text, no_sync);
    proxy_start(&f->proxy, f->redis.port);
    (void)snprintf(text, sizeof(text), "redis://127.0.0.1:%u/0", f->proxy.port);
    assert_int_equal(redis_url_parse(text, &f->url, &err), 0);
    (void)snprintf(f->data, sizeof(f->data), "%s/data", f->dir);
    open_store(f);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    f->s->ops->close(f->s);
    proxy_end(&f->proxy);
    redis_server_kill(&f->redis, SIGKILL);
    redis_url_fini(&f->url);
    remove_tree(f->dir);
    free(f);
    return 0;
}

/* --- claims --------------------------------------------------------------------------------- */

struct call {
    struct store *s;
    bool reads;
    int err;
};

static void *make_call(void *arg)
{
    struct call *c = arg;
    struct store_item item = STORE_ITEM_NONE;

    if (c->reads)
        c->err = c->s->ops->get(c->s, span_str("k"), true, &item);
    else
        c->err = c->s->ops->put(c->s, span_str("k"), span_str("r"), span_str("v"), NULL, false);
    store_item_fini(&item);
    return NULL;
}

/*
 * Makes a call whose answer is held back until another connection has broken and a new session has
 * begun. Returns the result of the call.
 */
static int answered_late(struct fixture *f, bool reads)
{
    struct call c = {.s = f->s, .reads = reads}, other = {.s = f->s, .reads = true};
    pthread_t thread;
    int i;

    atomic_store(&f->proxy.release, false);
    atomic_store(&f->proxy.hold_next, true);
    assert_int_equal(pthread_create(&thread, NULL, make_call, &c), 0);
    for (i = 0; atomic_load(&f->proxy.hold_next) && i < TRIES; i++)
        (void)poll(NULL, 0, 20);
    for (; !reads && redis_server_number(&f->redis, "EXISTS", "kvfs:r:k", NULL) == 0 && i < TRIES;
         i++)
        (void)poll(NULL, 0, 20);
    assert_true(i < TRIES);
    make_call(&other); /* now there is another connection, which is to break */
    assert_int_equal(other.err, 0);
    atomic_store(&f->proxy.cut_next, true);
    make_call(&other);
    for (i = 0; f->s->ops->probe(f->s) < 0 && i < TRIES; i++)
        (void)poll(NULL, 0, 20);
    assert_true(i < TRIES);
    atomic_store(&f->proxy.release, true);
    pthread_join(thread, NULL);
    return c.err;
}

/* Redis may have crashed after that answer, and lost the write. */
static void an_answer_from_an_ended_session_acknowledges_nothing(void **state)
{
    struct fixture *f = *state;
    struct call again = {.s = f->s, .reads = true};

    assert_int_equal(answered_late(f, false), -EHOSTDOWN);
    make_call(&again); /* the next call tells whether it was stored */
    assert_int_equal(again.err, 0);
}

static void a_read_from_an_ended_session_is_made_anew(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(answered_late(f, true), 0);
}

/* Say, no descriptor or memory is left, or Redis has reached its maxclients. */
static void calls_share_the_open_connections_where_no_other_can_be_opened(void **state)
{
    struct fixture *f = *state;
    struct call writes = {.s = f->s}, reads = {.s = f->s, .reads = true};
    pthread_t writer, reader;
    int i;

    atomic_store(&f->proxy.release, false);
    atomic_store(&f->proxy.hold_next, true);
    assert_int_equal(pthread_create(&writer, NULL, make_call, &writes), 0);
    for (i = 0; atomic_load(&f->proxy.hold_next) && i < TRIES; i++)
        (void)poll(NULL, 0, 20);
    atomic_store(&f->proxy.refuse, true);
    assert_int_equal(pthread_create(&reader, NULL, make_call, &reads), 0);
    for (; atomic_load(&f->proxy.n_refused) == 0 && i < TRIES; i++)
        (void)poll(NULL, 0, 20);
    assert_true(i < TRIES);
    atomic_store(&f->proxy.release, true);
    pthread_join(writer, NULL);
    pthread_join(reader, NULL);
    assert_int_equal(writes.err, 0);
    assert_int_equal(reads.err, 0);
    assert_int_equal(f->s->ops->probe(f->s), 0);
}

static void all_scripts_are_known_although_the_first_connection_broke(void **state)
{
    struct fixture *f = *state;

    f->s->ops->close(f->s);
    atomic_store(&f->proxy.cut_scripts, true);
    open_store(f);
    assert_false(atomic_load(&f->proxy.cut_scripts));
    assert_int_equal(f->s->ops->state_put(f->s, "floor", span_str("9")), 0);
    assert_int_equal(f->s->ops->probe(f->s), 0);
}

/* Begins a session without telling Redis. */
static int begin_quietly(void *arg, struct redis_link *l, uint64_t number, uint64_t *seq,
                         char session[REDIS_SESSION_LEN], struct err *err)
{
    (void)arg, (void)l, (void)number, (void)err;
    (void)snprintf(session, REDIS_SESSION_LEN, "quiet");
    *seq = 0;
    return 0;
}

struct borrower {
    struct redis_pool *pool;
    struct redis_lease lease;
    int err;
};

static void *borrow(void *arg)
{
    struct borrower *b = arg;

    b->err = redis_pool_borrow(b->pool, &b->lease);
    return NULL;
}

/* The first that waits failed to open a connection, so it can only use an existing one. */
static void a_closed_connection_makes_room_for_a_caller_that_can_open_one(void **state)
{
    struct fixture *f = *state;
    struct redis_pool_opts opts = {.url = &f->url, .name = "test", .begin = begin_quietly};
    struct redis_lease leases[REDIS_LINKS_MAX];
    struct borrower first = {0}, second = {0};
    pthread_t threads[2];
    struct timespec soon;
    struct err err;

    assert_int_equal(redis_pool_open(&opts, &first.pool, &err), 0);
    second.pool = first.pool;
    assert_int_equal(redis_pool_borrow(first.pool, &leases[0]), 0);
    atomic_store(&f->proxy.refuse, true);
    assert_int_equal(pthread_create(&threads[0], NULL, borrow, &first), 0);
    for (int i = 0; atomic_load(&f->proxy.n_refused) == 0 && i < TRIES; i++)
        (void)poll(NULL, 0, 20);
    atomic_store(&f->proxy.refuse, false);
    for (unsigned i = 1; i < REDIS_LINKS_MAX; i++)
        assert_int_equal(redis_pool_borrow(first.pool, &leases[i]), 0);
    assert_int_equal(pthread_create(&threads[1], NULL, borrow, &second), 0);
    soon = clock_after_us(WAITS_US);
    assert_int_equal(pthread_clockjoin_np(threads[1], NULL, CLOCK_MONOTONIC, &soon), ETIMEDOUT);
    redis_pool_give_back(first.pool, &leases[1], -ENOMEM, NULL);
    pthread_join(threads[1], NULL);
    assert_int_equal(second.err, 0);
    redis_pool_give_back(first.pool, &second.lease, 0, NULL);
    pthread_join(threads[0], NULL);
    assert_int_equal(first.err, 0);
    redis_pool_give_back(first.pool, &first.lease, 0, NULL);
    for (unsigned i = 0; i < REDIS_LINKS_MAX; i++)
        if (i != 1)
            redis_pool_give_back(first.pool, &leases[i], 0, NULL);
    redis_pool_close(first.pool);
}

/* A store whose probe does not return counts as one that does not work. */
static void a_probe_of_a_slow_redis_leaves_values_to_be_removed_later(void **state)
{
    enum { N = 40, LATE_MS = 100 };
    struct fixture *f = *state;
    char *value = calloc(1, INLINE_VALUE_MAX + 1), key[16];

    for (unsigned i = 0; i < N; i++) {
        struct store_file *file;

        (void)snprintf(key, sizeof(key), "%u", i);
        assert_int_equal(f->s->ops->file_begin(f->s, INLINE_VALUE_MAX + 1, &file), 0);
        assert_int_equal(f->s->ops->file_write(file, span_of(value, INLINE_VALUE_MAX + 1)), 0);
        assert_int_equal(f->s->ops->file_finish(file), 0);
        assert_int_equal(
            f->s->ops->put(f->s, span_str(key), span_str("r"), (struct span){0}, file, false), 0);
    }
    for (unsigned i = 0; i < N; i++) {
        (void)snprintf(key, sizeof(key), "%u", i);
        assert_int_equal(f->s->ops->drop(f->s, span_str(key)), 0);
    }
    atomic_store(&f->proxy.late_ms, LATE_MS);
    assert_int_equal(f->s->ops->probe(f->s), 0);
    assert_true(redis_server_number(&f->redis, "SCARD", "kvfs:loose", NULL) > N / 3);
    atomic_store(&f->proxy.late_ms, 0);
    free(value);
}

#define CLAIM(claim) cmocka_unit_test_setup_teardown(claim, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CLAIM(an_answer_from_an_ended_session_acknowledges_nothing),
        CLAIM(a_read_from_an_ended_session_is_made_anew),
        CLAIM(calls_share_the_open_connections_where_no_other_can_be_opened),
        CLAIM(all_scripts_are_known_although_the_first_connection_broke),
        CLAIM(a_closed_connection_makes_room_for_a_caller_that_can_open_one),
        CLAIM(a_probe_of_a_slow_redis_leaves_values_to_be_removed_later),
    };

    (void)signal(SIGPIPE, SIG_IGN);
    return cmocka_run_group_tests_name("redis_pool", tests, NULL, NULL);
}
