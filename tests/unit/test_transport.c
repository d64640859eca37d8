/*
 * test_transport.c - calls over HTTP to a small server that does what the request says, right or
 * wrong; the loop's timers and jobs.
 */
/* Needs real time: calls meet short deadlines. */
#include "common/transport/payload.h"

#include <errno.h>
#include <netdb.h>
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>

#include <cmocka.h>

#include "common/transport/transport_http.h"
#include "tests/lib/rng.h"
#include "tests/lib/unit/tiny_http.h"

#define LARGE_SIZE (5u << 20)

/* --- the server ------------------------------------------------------------------------------- */

static bool send_chunks(struct tiny_conn *c, bool endless)
{
    size_t step = 100000;

    if (!tiny_send_text(c, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"))
        return false;
    for (size_t at = 0; at < c->in.len; at += endless ? 0 : step) {
        size_t n = c->in.len - at < step ? c->in.len - at : step;
        char head[32];

        snprintf(head, sizeof(head), "%zx\r\n", n);
        if (!tiny_send_text(c, head) || !tiny_send(c, span_of(c->in.data + at, n)) ||
            !tiny_send_text(c, "\r\n"))
            return false;
    }
    return tiny_send_text(c, "0\r\n\r\n");
}

static bool is(const struct tiny_conn *c, const char *word)
{
    return span_has_prefix(buf_span(&c->in), span_str(word));
}

/* The first word of a request's body says what to do with it. */
static bool answer(void *arg, struct tiny_conn *c)
{
    struct span body = buf_span(&c->in);

    (void)arg;
    if (is(c, "echo"))
        return tiny_send_answer(c, "200 OK", body);
    if (is(c, "missing"))
        return tiny_send_answer(c, "404 Not Found", body);
    if (is(c, "redirect"))
        return tiny_send_answer(c, "301 Moved\r\nLocation: http://127.0.0.1:1/replica", body);
    if (is(c, "raw ")) /* the rest is the response */
        return tiny_send(c, span_of(body.data + 4, body.len - 4));
    if (is(c, "empty"))
        return tiny_send_answer(c, "200 OK", span_str(""));
    if (is(c, "chunked"))
        return send_chunks(c, false);
    if (is(c, "endless"))
        return send_chunks(c, true);
    if (is(c, "huge")) /* announces 2^40 bytes */
        return tiny_send_text(c, "HTTP/1.1 200 OK\r\nContent-Length: 1099511627776\r\n\r\nabc");
    if (is(c, "once") && c->n_requests == 1) /* closes at the second request */
        return tiny_send_answer(c, "200 OK", body);
    if (is(c, "cut"))
        (void)tiny_send_text(c, "HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n0123456789");
    else if (is(c, "last")) /* closes after an answer that did not announce it */
        (void)tiny_send_answer(c, "200 OK", body);
    else if (is(c, "garbage"))
        (void)tiny_send_text(c, "what do you want\r\n\r\n");
    else if (is(c, "silent"))
        tiny_await_close(c);
    return false; /* also "hangup" */
}

/* --- fixture ---------------------------------------------------------------------------------- */

enum { NODE_SERVER, NODE_REFUSING, NODE_NAMELESS, N_NODES };

struct world {
    struct clock clock;
    struct tiny_http srv;
    struct member nodes[N_NODES];
    struct layout layout;
    struct config cfg;
    struct transport *t;
    pthread_t thread;
    bool runs;
    struct buf large; /* starts with "echo " */
};

/* The loop reads its clock in every iteration, so this count shows whether it spins. */
static _Thread_local unsigned n_clock_reads;

static uint64_t counted_mono_us(struct clock *c)
{
    (void)c;
    n_clock_reads++;
    return clock_real()->mono_us(clock_real());
}

static void *run(void *arg)
{
    transport_http_run(arg);
    return NULL;
}

static void world_run(struct world *w)
{
    assert_int_equal(pthread_create(&w->thread, NULL, run, w->t), 0);
    w->runs = true;
}

static void world_halt(struct world *w)
{
    if (!w->runs)
        return;
    transport_http_stop(w->t);
    pthread_join(w->thread, NULL);
    w->runs = false;
}

int __real_getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                       struct addrinfo **out);
int __wrap_getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                       struct addrinfo **out);

/* Resolves only numeric addresses, so that no lookup leaves the process. */
int __wrap_getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                       struct addrinfo **out)
{
    struct addrinfo numeric = *hints;

    numeric.ai_flags |= AI_NUMERICHOST;
    return __real_getaddrinfo(name, service, &numeric, out);
}

static _Atomic int send_buffer_size; /* of new sockets; 0: the default */

int __real_socket(int domain, int type, int protocol);
int __wrap_socket(int domain, int type, int protocol);

int __wrap_socket(int domain, int type, int protocol)
{
    int fd = __real_socket(domain, type, protocol), size = send_buffer_size;

    if (fd >= 0 && size > 0 && setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &size, sizeof(size)) < 0)
        abort();
    return fd;
}

static int setup(void **state)
{
    struct world *w = calloc(1, sizeof(*w));
    static char loopback[] = "127.0.0.1", nameless[] = "no-such-host.invalid";
    struct rng rng;

    assert_non_null(w);
    tiny_http_start(&w->srv, 0, answer, NULL);
    w->nodes[NODE_SERVER] = (struct member){.host = loopback, .port = w->srv.port};
    w->nodes[NODE_REFUSING] = (struct member){.host = loopback, .port = tiny_refusing_port()};
    w->nodes[NODE_NAMELESS] = (struct member){.host = nameless, .port = 18149};
    w->layout = (struct layout){.n_nodes = N_NODES, .nodes = w->nodes};
    w->cfg = (struct config){.layout = &w->layout, .max_value_size = LARGE_SIZE};
    rng = (struct rng){7};
    buf_add_str(&w->large, "echo ");
    while (w->large.len < LARGE_SIZE)
        buf_u64(&w->large, rng_next(&rng));
    assert_int_equal(w->large.err, 0);
    w->clock = *clock_real();
    w->clock.mono_us = counted_mono_us;
    assert_int_equal(transport_http_new(&w->cfg, &w->clock, NULL, &w->t), 0);
    *state = w;
    return 0;
}

static int setup_running(void **state)
{
    int err = setup(state);

    world_run(*state);
    return err;
}

static int teardown(void **state)
{
    struct world *w = *state;

    world_halt(w);
    transport_http_free(w->t);
    tiny_http_stop(&w->srv);
    buf_fini(&w->large);
    free(w);
    return 0;
}

/* --- helpers ---------------------------------------------------------------------------------- */

static uint64_t now_us(void)
{
    return clock_real()->mono_us(clock_real());
}

/* A call that the test's thread makes, by a job on the loop, and waits for. */
struct request {
    struct loop_job job;
    struct call call;
    struct world *w;
    sem_t ended;
    bool sending;
    bool again; /* done() sends it once more */
    unsigned n_done, n_done_inside_send;
    int err;
    struct blob *answer;
    uint64_t began_us, took_us;
};

static void on_done(struct call *c, int err, struct blob *blob)
{
    struct request *rq = container_of(c, struct request, call);

    rq->n_done++;
    if (rq->sending)
        rq->n_done_inside_send++;
    rq->err = err;
    rq->took_us = now_us() - rq->began_us;
    if (rq->again) {
        rq->again = false;
        blob_unref(blob);
        rq->w->t->ops->send(rq->w->t, c);
        return;
    }
    rq->answer = blob;
    sem_post(&rq->ended);
}

static void send_job(struct loop_job *job)
{
    struct request *rq = container_of(job, struct request, job);

    rq->sending = true;
    rq->w->t->ops->send(rq->w->t, &rq->call);
    rq->sending = false;
}

static void begin_call(struct world *w, struct request *rq, unsigned node, struct span head,
                       struct span body, bool bulk, uint64_t timeout_us)
{
    *rq = (struct request){.w = w, .job.fn = send_job, .began_us = now_us()};
    rq->call = (struct call){
        .node = node, .head = head, .body = {.data = body.data, .len = body.len}, .done = on_done};
    rq->call.bulk = bulk;
    rq->call.deadline_us = rq->began_us + timeout_us;
    assert_int_equal(sem_init(&rq->ended, 0, 0), 0);
    transport_http_post(w->t, &rq->job);
}

static void begin(struct world *w, struct request *rq, unsigned node, struct span head,
                  struct span body, uint64_t timeout_us)
{
    begin_call(w, rq, node, head, body, false, timeout_us);
}

static void end(struct request *rq)
{
    tiny_wait(&rq->ended);
    assert_int_equal(rq->n_done, 1);
    assert_int_equal(rq->n_done_inside_send, 0);
    assert_int_equal(rq->answer == NULL, rq->err != 0);
    sem_destroy(&rq->ended);
}

/* Calls the node, and returns the error. If there is none, the answer must be `want`. */
static int call_node(struct world *w, unsigned node, struct span head, struct span body,
                     struct span want, uint64_t timeout_us)
{
    struct request rq;

    begin(w, &rq, node, head, body, timeout_us);
    end(&rq);
    if (rq.err == 0)
        assert_true(span_eq(span_of(rq.answer->data, rq.answer->len), want));
    blob_unref(rq.answer);
    return rq.err;
}

static int call_text(struct world *w, const char *text, const char *want)
{
    return call_node(w, NODE_SERVER, span_str(text), span_str(""), span_str(want), 10000000);
}

static void assert_echo(struct world *w, const char *text)
{
    assert_int_equal(call_text(w, text, text), 0);
}

/* --- displacement ----------------------------------------------------------------------------- */

static void an_isolated_transport_calls_only_its_own_node(void **state)
{
    struct world *w = *state;
    struct span echo = span_str("echo");
    unsigned self = NODE_REFUSING;
    char addr[32];

    snprintf(addr, sizeof(addr), "127.0.0.1:%u", (unsigned)w->srv.port);
    assert_int_equal(transport_http_reroute(w->t, self, addr, NULL), 0);
    transport_http_isolate(w->t);
    world_run(w);
    assert_int_equal(call_text(w, "echo", "echo"), -EHOSTDOWN);
    assert_int_equal(call_node(w, self, echo, span_str(""), echo, 10000000), 0);
}

/* --- bytes ------------------------------------------------------------------------------------ */

static struct value borrowed(const char *s)
{
    return (struct value){.data = (const uint8_t *)s, .len = strlen(s)};
}

static void a_body_is_read_in_any_pieces_and_again_from_any_offset(void **state)
{
    struct value pieces[] = {borrowed("b"), borrowed("ody")};
    struct payload x = {.head = span_str("head"),
                        .body = borrowed("and "),
                        .blocks = {.pieces = pieces, .n = 2, .len = 4}};
    char all[16];

    (void)state;
    for (size_t from = 0; from <= 12; from++) {
        for (size_t piece = 1; piece <= 13; piece++) {
            size_t got = 0, n;

            assert_int_equal(payload_seek(&x, from), 0);
            while ((n = payload_read(&x, all + got, piece)) > 0)
                got += n;
            assert_int_equal(got, 12 - from);
            assert_memory_equal(all, &"headand body"[from], got);
        }
    }
    assert_int_equal(payload_seek(&x, 13), -EINVAL);
}

static void an_announced_answer_takes_exactly_its_room(void **state)
{
    struct payload x = {.answer_len_max = 100};
    struct blob *answer;

    (void)state;
    assert_int_equal(payload_write(&x, span_str("abc"), 7), 0);
    assert_int_equal(x.answer->len, 7);
    assert_int_equal(payload_write(&x, span_str("defg"), 7), 0);
    assert_int_equal(payload_take_answer(&x, &answer), 0);
    assert_true(span_eq(span_of(answer->data, answer->len), span_str("abcdefg")));
    blob_unref(answer);
    payload_fini(&x);

    x = (struct payload){.answer_len_max = 5};
    assert_int_equal(payload_write(&x, span_str("abc"), 6), -EFBIG);
    assert_int_equal(payload_write(&x, span_str("abc"), -1), 0);
    assert_int_equal(payload_write(&x, span_str("de"), -1), 0);
    assert_int_equal(payload_write(&x, span_str("f"), -1), -EFBIG);
    payload_fini(&x);
}

/* --- answers ---------------------------------------------------------------------------------- */

static void an_answer_is_the_whole_body_whatever_its_status(void **state)
{
    struct world *w = *state;

    assert_echo(w, "echo hello");
    assert_int_equal(call_text(w, "missing", "missing"), 0);
    assert_int_equal(call_text(w, "empty", ""), 0);
    assert_int_equal(call_text(w, "redirect", "redirect"), 0);
}

static void head_and_body_arrive_as_one_at_every_size(void **state)
{
    struct world *w = *state;
    static const size_t sizes[] = {6, 100, 65534, 65535, 65536, 65537, 1000000, LARGE_SIZE};

    for (size_t i = 0; i < sizeof(sizes) / sizeof(*sizes); i++) {
        for (size_t cut = 5; cut <= sizes[i]; cut += sizes[i] - 5) {
            struct span head = span_of(w->large.data, cut),
                        body = span_of(w->large.data + cut, sizes[i] - cut);

            assert_int_equal(
                call_node(w, NODE_SERVER, head, body, span_of(w->large.data, sizes[i]), 20000000),
                0);
        }
    }
}

static void an_answer_in_chunks_is_put_together(void **state)
{
    struct world *w = *state;
    struct span all = span_of(w->large.data, w->large.len);

    memcpy(w->large.data, "chunked", 7);
    assert_int_equal(call_node(w, NODE_SERVER, span_of(all.data, 20), span_of(all.data, 0),
                               span_of(all.data, 20), 10000000),
                     0);
    assert_int_equal(call_node(w, NODE_SERVER, all, span_str(""), all, 20000000), 0);
}

static void an_answer_cut_short_is_a_reset_and_never_a_short_answer(void **state)
{
    assert_int_equal(call_text(*state, "cut", ""), -ECONNRESET);
    assert_int_equal(call_text(*state, "hangup", ""), -ECONNRESET);
}

static void an_answer_larger_than_any_value_is_refused(void **state)
{
    struct world *w = *state;

    assert_int_equal(call_text(w, "huge", ""), -EFBIG);
    memcpy(w->large.data, "endless", 7);
    assert_int_equal(
        call_node(w, NODE_SERVER, buf_span(&w->large), span_str(""), span_str(""), 20000000),
        -EFBIG);
}

static void what_is_not_http_is_a_protocol_error(void **state)
{
    assert_int_equal(call_text(*state, "garbage", ""), -EPROTO);
}

/* --- connections ------------------------------------------------------------------------------ */

static void calls_one_after_the_other_share_a_connection(void **state)
{
    struct world *w = *state;

    for (unsigned i = 0; i < 200; i++)
        assert_echo(w, "echo again");
    assert_int_equal(tiny_http_connections(&w->srv), 1);
}

static void a_kept_connection_that_the_node_closed_fails_no_call(void **state)
{
    struct world *w = *state;

    for (unsigned i = 0; i < 20; i++) {
        assert_int_equal(call_text(w, "last", "last"), 0);
        if (i % 2 == 0)
            tiny_wait(&w->srv.closed); /* otherwise the call races with the close */
        assert_echo(w, "echo again");
    }
    assert_int_equal(call_text(w, "last", "last"), 0);
    assert_int_equal(
        call_node(w, NODE_SERVER, buf_span(&w->large), span_str(""), buf_span(&w->large), 20000000),
        0);
}

static void outlast_a_second(struct loop_job *job)
{
    (void)job;
    nanosleep(&(struct timespec){.tv_sec = 1, .tv_nsec = 100000000}, NULL);
}

/* libcurl closes the dead connections that it counts as unused, at most once a second. */
static void a_transfer_does_not_close_a_channel_under_its_request(void **state)
{
    struct world *w = *state;
    struct request rqs[2];

    world_halt(w);
    begin(w, &rqs[0], NODE_SERVER, span_str("once"), span_str(""), 20000000);
    while (rqs[0].n_done == 0)
        transport_http_turn(w->t, UINT64_MAX);
    end(&rqs[0]);
    blob_unref(rqs[0].answer);
    begin(w, &rqs[0], NODE_SERVER, span_str("once"), span_str(""), 20000000);
    transport_http_post(w->t, &(struct loop_job){.fn = outlast_a_second});
    begin_call(w, &rqs[1], NODE_SERVER, span_str("last"), span_str(""), true, 20000000);
    while (rqs[0].n_done == 0 || rqs[1].n_done == 0)
        transport_http_turn(w->t, UINT64_MAX);
    for (unsigned i = 0; i < 2; i++) {
        end(&rqs[i]);
        assert_int_equal(rqs[i].err, 0);
        blob_unref(rqs[i].answer);
    }
}

static void a_call_that_meets_a_closing_connection_is_sent_again_however_often(void **state)
{
    struct world *w = *state;

    for (unsigned i = 0; i < 20; i++)
        assert_int_equal(call_text(w, "once", "once"), 0);
    memcpy(w->large.data, "once", 4);
    for (unsigned i = 0; i < 20; i++)
        assert_int_equal(call_node(w, NODE_SERVER, buf_span(&w->large), span_str(""),
                                   buf_span(&w->large), 20000000),
                         0);
}

static void a_bad_response_fails_only_its_own_call(void **state)
{
    static const struct {
        const char *request;
        int err;
    } cases[] = {
        {"raw HTTP/1.1 2000 OK\r\nContent-Length: 1\r\n\r\nx", -EPROTO},
        {"raw HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\nx", -EPROTO},
        {"raw HTTP/1.1 200 OK\r\nContent-Length : 1\r\n\r\nx", -EPROTO},
        {"raw HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nxy", -EPROTO},
        {"raw HTTP/1.1 401 Unauthorized\r\nContent-Length: 1\r\n\r\nx", -EACCES},
        {"huge", -EFBIG},
        {"cut", -ECONNRESET},
    };
    struct world *w = *state;

    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        struct request beside;

        begin(w, &beside, NODE_SERVER, span_str("echo beside"), span_str(""), 10000000);
        assert_int_equal(call_text(w, cases[i].request, ""), cases[i].err);
        end(&beside);
        assert_int_equal(beside.err, 0);
        blob_unref(beside.answer);
        assert_echo(w, "echo after");
    }
}

static void a_channel_is_closed_after_surplus_bytes_or_on_request(void **state)
{
    static const char *const requests[] = {
        "raw HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nxHTTP/1.1 200 OK\r\n",
        "raw HTTP/1.1 200 OK\r\nconnection: te, Close\r\ncontent-length:1\r\n\r\nx",
        "raw HTTP/1.0 200 OK\nContent-Length: 1\n\nx",
    };
    struct world *w = *state;

    for (size_t i = 0; i < sizeof(requests) / sizeof(*requests); i++) {
        assert_int_equal(call_text(w, requests[i], "x"), 0);
        tiny_wait(&w->srv.closed);
        assert_echo(w, "echo after");
    }
}

static void only_the_first_response_without_a_length_costs_a_second_request(void **state)
{
    struct world *w = *state;

    for (unsigned i = 0; i < 10; i++)
        assert_int_equal(call_text(w, "chunked", "chunked"), 0);
    assert_int_equal(tiny_http_connections(&w->srv), 2);
}

/* Makes a call with these settings. */
static unsigned n_connections_with(struct world *w, struct call settings)
{
    struct request rq = {.w = w, .job.fn = send_job, .call = settings};

    rq.call.head = span_str("echo");
    rq.call.done = on_done;
    rq.call.deadline_us = now_us() + 10000000;
    assert_int_equal(sem_init(&rq.ended, 0, 0), 0);
    transport_http_post(w->t, &rq.job);
    end(&rq);
    assert_int_equal(rq.err, 0);
    blob_unref(rq.answer);
    return tiny_http_connections(&w->srv);
}

/* Makes an ordinary call first. */
static unsigned n_connections_after(struct world *w, struct call settings)
{
    assert_echo(w, "echo before");
    return n_connections_with(w, settings);
}

static void no_channel_is_older_than_a_call_allows(void **state)
{
    assert_echo(*state, "echo first");
    assert_int_equal(n_connections_after(*state, (struct call){.fresh_us = now_us()}), 2);
}

static void a_channel_that_has_answered_since_an_outage_is_kept(void **state)
{
    assert_echo(*state, "echo first");
    assert_int_equal(n_connections_after(*state, (struct call){.suspect_us = now_us()}), 1);
}

static void no_pool_uses_a_connection_that_was_idle_during_an_outage(void **state)
{
    struct world *w = *state;
    uint64_t outage_us;

    assert_int_equal(n_connections_after(w, (struct call){.bulk = true}), 2);
    outage_us = now_us();
    for (unsigned i = 0; i < 2; i++) /* libcurl has its own clock: see reuse_curl_age_s() */
        outlast_a_second(NULL);
    assert_int_equal(n_connections_with(w, (struct call){.suspect_us = outage_us}), 3);
    assert_int_equal(n_connections_with(w, (struct call){.suspect_us = outage_us, .bulk = true}),
                     4);
}

static void a_read_with_a_large_limit_uses_the_channel(void **state)
{
    assert_int_equal(n_connections_after(*state, (struct call){.wanted = 1U << 20}), 1);
}

static void a_channel_resumes_a_request_that_overflows_the_socket(void **state)
{
    struct world *w = *state;
    struct span request = span_of(w->large.data, 128u << 10); /* the most that a channel takes */

    send_buffer_size = 16 << 10;
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(call_node(w, NODE_SERVER, request, span_str(""), request, 20000000), 0);
    send_buffer_size = 0;
    assert_int_equal(tiny_http_connections(&w->srv), 1);
}

static void blocks_in_many_pieces_overflow_the_socket_of_one_channel(void **state)
{
    enum { N_PIECES = 300, PIECE_LEN = 3001, HEAD_LEN = 5, LEN = HEAD_LEN + N_PIECES * PIECE_LEN };
    struct world *w = *state;
    struct value pieces[N_PIECES];
    struct request rq = {.w = w, .job.fn = send_job};

    for (size_t i = 0; i < N_PIECES; i++)
        pieces[i] = (struct value){NULL, w->large.data + HEAD_LEN + i * PIECE_LEN, PIECE_LEN};
    send_buffer_size = 64 << 10;
    assert_echo(w, "echo opens the channel");
    send_buffer_size = 0;
    rq.call = (struct call){.node = NODE_SERVER,
                            .head = span_of(w->large.data, HEAD_LEN),
                            .blocks = {.pieces = pieces, .n = N_PIECES, .len = LEN - HEAD_LEN},
                            .bulk = true,
                            .has_blocks = true,
                            .deadline_us = now_us() + 20000000,
                            .done = on_done};
    assert_int_equal(sem_init(&rq.ended, 0, 0), 0);
    transport_http_post(w->t, &rq.job);
    end(&rq);
    assert_int_equal(rq.err, 0);
    assert_true(span_eq(span_of(rq.answer->data, rq.answer->len), span_of(w->large.data, LEN)));
    blob_unref(rq.answer);
    assert_int_equal(tiny_http_connections(&w->srv), 1);
}

static void calls_at_once_use_a_bounded_number_of_connections(void **state)
{
    struct world *w = *state;
    enum { N = 200 };
    struct request *rqs = calloc(N, sizeof(*rqs));

    assert_non_null(rqs);
    for (unsigned i = 0; i < N; i++)
        begin(w, &rqs[i], NODE_SERVER, span_str("echo "), span_of(w->large.data, 1000), 20000000);
    for (unsigned i = 0; i < N; i++) {
        end(&rqs[i]);
        assert_int_equal(rqs[i].err, 0);
        assert_int_equal(rqs[i].answer->len, 1005);
        blob_unref(rqs[i].answer);
    }
    assert_true(tiny_http_connections(&w->srv) <= 32);
    free(rqs);
}

static void bulk_calls_never_keep_a_connection_from_others(void **state)
{
    struct world *w = *state;
    enum { N = 50 };
    struct request *rqs = calloc(N, sizeof(*rqs));
    unsigned n_waited = 0;

    assert_non_null(rqs);
    for (unsigned i = 0; i < N; i++)
        begin_call(w, &rqs[i], NODE_SERVER, span_str("silent"), span_str(""), true, 60000000);
    assert_echo(w, "echo at once");
    for (unsigned i = 0; i < N; i++) {
        assert_int_equal(rqs[i].n_done, 0);
        n_waited += rqs[i].call.begun_us == UINT64_MAX;
    }
    assert_true(n_waited > 0 && n_waited < N);
    world_halt(w);
    transport_http_free(w->t);
    w->t = NULL;
    for (unsigned i = 0; i < N; i++)
        end(&rqs[i]);
    free(rqs);
}

static void a_refused_connection_and_an_unknown_name_are_different_errors(void **state)
{
    struct world *w = *state;
    struct span hello = span_str("echo"), none = span_str("");
    int err;

    assert_int_equal(call_node(w, NODE_REFUSING, hello, none, none, 10000000), -ECONNREFUSED);
    err = call_node(w, NODE_NAMELESS, hello, none, none, 500000);
    assert_true(err == -ENONET ||
                err == -ETIMEDOUT); /* depends on the name server, if there is one */
}

static void without_a_descriptor_the_node_is_not_to_blame(void **state)
{
    struct world *w = *state;
    struct span hello = span_str("echo"), none = span_str("");
    struct rlimit limit, lower;
    int err;

    assert_int_equal(getrlimit(RLIMIT_NOFILE, &limit), 0);
    lower = (struct rlimit){0, limit.rlim_max};
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &lower), 0);
    err = call_node(w, NODE_REFUSING, hello, none, none, 10000000);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &limit), 0);
    assert_int_equal(err, -EMFILE);
    assert_false(transport_err_of_node(err));
    assert_int_equal(call_node(w, NODE_REFUSING, hello, none, none, 10000000), -ECONNREFUSED);
    assert_true(transport_err_of_node(-ECONNREFUSED));
}

static void a_proxy_of_the_environment_is_not_asked(void **state)
{
    assert_int_equal(setenv("http_proxy", "http://127.0.0.1:1", 1), 0);
    assert_int_equal(setenv("all_proxy", "http://127.0.0.1:1", 1), 0);
    assert_echo(*state, "echo direct");
    unsetenv("http_proxy");
    unsetenv("all_proxy");
}

/* --- deadlines -------------------------------------------------------------------------------- */

static void a_silent_node_ends_at_the_deadline_and_its_connection_is_not_used_again(void **state)
{
    struct world *w = *state;
    struct request rq;

    begin(w, &rq, NODE_SERVER, span_str("silent"), span_str(""), 150000);
    end(&rq);
    assert_int_equal(rq.err, -ETIMEDOUT);
    assert_true(rq.took_us >= 150000);
    tiny_wait(&w->srv.closed);
    assert_echo(w, "echo after");
    assert_int_equal(tiny_http_connections(&w->srv), 2);
}

static void calls_that_wait_for_a_connection_keep_their_deadlines(void **state)
{
    struct world *w = *state;
    enum { N_HOLDING = 32, N = 40 };
    struct request *rqs = calloc(N, sizeof(*rqs));

    assert_non_null(rqs);
    for (unsigned i = 0; i < N; i++)
        begin(w, &rqs[i], NODE_SERVER, span_str("silent"), span_str(""),
              i < N_HOLDING ? 3600000000u : 100000);
    for (unsigned i = N_HOLDING; i < N; i++) {
        end(&rqs[i]);
        assert_int_equal(rqs[i].err, -ETIMEDOUT);
    }
    world_halt(w);
    transport_http_free(w->t);
    w->t = NULL;
    for (unsigned i = 0; i < N_HOLDING; i++) { /* they held their connections all the time */
        end(&rqs[i]);
        assert_int_equal(rqs[i].err, -ECANCELED);
    }
    free(rqs);
}

static void a_call_past_its_deadline_does_not_end_inside_send_either(void **state)
{
    assert_int_equal(
        call_node(*state, NODE_SERVER, span_str("echo"), span_str(""), span_str("echo"), 0),
        -ETIMEDOUT);
}

static void a_slow_name_lookup_delays_no_other_call(void **state)
{
    struct world *w = *state;
    struct request rq;

    begin(w, &rq, NODE_NAMELESS, span_str("echo"), span_str(""), 1000);
    assert_echo(w, "echo meanwhile");
    end(&rq);
    assert_true(rq.err == -ETIMEDOUT || rq.err == -ENONET);
}

/* --- the end ---------------------------------------------------------------------------------- */

static void freeing_ends_every_call_once_as_canceled(void **state)
{
    struct world *w = *state;
    enum { N = 50 };
    struct request *rqs = calloc(N, sizeof(*rqs));

    /* Calls that have begun, calls that wait for a connection, and one whose job has not run. */
    assert_non_null(rqs);
    for (unsigned i = 0; i < N - 1; i++)
        begin(w, &rqs[i], NODE_SERVER, span_str("silent"), span_str(""), 20000000);
    assert_int_equal(
        call_node(w, NODE_REFUSING, span_str("echo"), span_str(""), span_str(""), 10000000),
        -ECONNREFUSED);
    world_halt(w);
    begin(w, &rqs[N - 1], NODE_SERVER, span_str("silent"), span_str(""), 20000000);
    rqs[0].again = true;
    rqs[N - 2].again = true;
    transport_http_free(w->t);
    w->t = NULL;
    for (unsigned i = 0; i < N; i++) {
        tiny_wait(&rqs[i].ended);
        assert_int_equal(rqs[i].err, -ECANCELED);
        assert_int_equal(rqs[i].n_done, i == 0 || i == N - 2 ? 2 : 1);
        sem_destroy(&rqs[i].ended);
    }
    free(rqs);
}

/* --- the loop --------------------------------------------------------------------------------- */

struct post {
    struct loop_job job;
    struct posts *all;
    unsigned from, i;
};

struct posts {
    struct world *w;
    unsigned next[2]; /* the next job of each thread; used by the loop only */
    bool in_order;
    sem_t ran;
    struct post posts[2][500];
};

static void run_post(struct loop_job *job)
{
    struct post *p = container_of(job, struct post, job);

    if (p->i != p->all->next[p->from]++)
        p->all->in_order = false;
    sem_post(&p->all->ran);
}

static void *post_all(void *arg)
{
    struct post *posts = arg;

    for (unsigned i = 0; i < 500; i++) {
        posts[i].i = i;
        transport_http_post(posts[i].all->w->t, &posts[i].job);
        if (i % 16 == 0)
            sched_yield(); /* lets the loop fall asleep in between */
    }
    return NULL;
}

static void jobs_of_other_threads_wake_the_loop_and_run_in_order(void **state)
{
    struct world *w = *state;
    struct posts *all = calloc(1, sizeof(*all));
    pthread_t threads[2];

    assert_non_null(all);
    *all = (struct posts){.w = w, .in_order = true};
    assert_int_equal(sem_init(&all->ran, 0, 0), 0);
    for (unsigned from = 0; from < 2; from++) {
        for (unsigned i = 0; i < 500; i++)
            all->posts[from][i] = (struct post){.job.fn = run_post, .all = all, .from = from};
        assert_int_equal(pthread_create(&threads[from], NULL, post_all, all->posts[from]), 0);
    }
    for (unsigned i = 0; i < 1000; i++)
        tiny_wait(&all->ran);
    for (unsigned from = 0; from < 2; from++)
        pthread_join(threads[from], NULL);
    assert_true(all->in_order);
    sem_destroy(&all->ran);
    free(all);
}

struct last_words {
    struct timer timer;
    struct loop_job set, said;
    struct world *w;
    bool heard;
};

static void hear(struct loop_job *job)
{
    container_of(job, struct last_words, said)->heard = true;
}

static void say_and_stop(struct timer *t)
{
    struct last_words *l = container_of(t, struct last_words, timer);

    transport_http_post(l->w->t, &l->said);
    transport_http_stop(l->w->t);
}

static void set_last(struct loop_job *job)
{
    struct last_words *l = container_of(job, struct last_words, set);

    l->w->t->ops->timer_set(l->w->t, &l->timer, 0);
}

/* The thread that posted it may be waiting for it. */
static void a_job_posted_before_the_loop_was_stopped_is_run(void **state)
{
    struct world *w = *state;
    struct last_words l = {.timer.fire = say_and_stop, .set.fn = set_last, .said.fn = hear, .w = w};

    transport_http_post(w->t, &l.set);
    pthread_join(w->thread, NULL);
    w->runs = false;
    assert_true(l.heard);
}

struct alarm {
    struct loop_job job;
    struct timer timer;
    struct world *w;
    sem_t rang;
    uint64_t wait_us, due_us, rang_us;
    unsigned n_clock_reads; /* by the loop, while the alarm was set */
};

static void ring(struct timer *t)
{
    struct alarm *a = container_of(t, struct alarm, timer);

    a->rang_us = now_us();
    a->n_clock_reads = n_clock_reads;
    sem_post(&a->rang);
}

static void arm(struct loop_job *job)
{
    struct alarm *a = container_of(job, struct alarm, job);
    struct transport *t = a->w->t;

    a->due_us = transport_now_us(t) + a->wait_us;
    n_clock_reads = 0;
    t->ops->timer_set(t, &a->timer, a->due_us);
}

static void alarm_wait(struct world *w, struct alarm *a, uint64_t wait_us)
{
    *a = (struct alarm){.job.fn = arm, .timer.fire = ring, .w = w, .wait_us = wait_us};
    assert_int_equal(sem_init(&a->rang, 0, 0), 0);
    transport_http_post(w->t, &a->job);
    tiny_wait(&a->rang);
    sem_destroy(&a->rang);
}

static void a_timer_fires_when_due_and_not_before(void **state)
{
    struct alarm a;

    alarm_wait(*state, &a, 30000);
    assert_true(a.rang_us >= a.due_us);
}

static void an_idle_connection_closed_by_its_node_does_not_keep_the_loop_busy(void **state)
{
    struct world *w = *state;
    struct alarm a;

    assert_int_equal(call_text(w, "last", "last"), 0);
    tiny_wait(&w->srv.closed);
    alarm_wait(w, &a, 200000);
    assert_in_range(a.n_clock_reads, 1, 100);
}

static void timers_come_in_the_order_of_their_time_however_they_are_moved(void **state)
{
    enum { N = 300 };
    struct timer_heap heap = {0};
    struct timer timers[N];
    struct rng rng;
    uint64_t last = 0;
    size_t armed = 0;

    (void)state;
    memset(timers, 0, sizeof(timers));
    rng = (struct rng){42};
    for (unsigned i = 0; i < 5000; i++) {
        struct timer *t = &timers[rng_next(&rng) % N];

        armed += t->slot == 0;
        if (rng_next(&rng) % 3 != 0) {
            assert_int_equal(timer_heap_set(&heap, t, rng_next(&rng) % 1000), 0);
        } else {
            timer_heap_clear(&heap, t);
            armed--;
        }
        assert_int_equal(heap.len, armed);
    }
    assert_true(armed > N / 3);
    for (struct timer *t; (t = timer_heap_first(&heap)) != NULL; armed--) {
        assert_true(t->due_us >= last);
        last = t->due_us;
        timer_heap_clear(&heap, t);
        assert_int_equal(t->slot, 0);
    }
    assert_int_equal(armed, 0);
    timer_heap_fini(&heap);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_body_is_read_in_any_pieces_and_again_from_any_offset),
        cmocka_unit_test(an_announced_answer_takes_exactly_its_room),
        cmocka_unit_test_setup_teardown(an_answer_is_the_whole_body_whatever_its_status,
                                        setup_running, teardown),
        cmocka_unit_test_setup_teardown(head_and_body_arrive_as_one_at_every_size, setup_running,
                                        teardown),
        cmocka_unit_test_setup_teardown(an_answer_in_chunks_is_put_together, setup_running,
                                        teardown),
        cmocka_unit_test_setup_teardown(an_answer_cut_short_is_a_reset_and_never_a_short_answer,
                                        setup_running, teardown),
        cmocka_unit_test_setup_teardown(an_answer_larger_than_any_value_is_refused, setup_running,
                                        teardown),
        cmocka_unit_test_setup_teardown(what_is_not_http_is_a_protocol_error, setup_running,
                                        teardown),
        cmocka_unit_test_setup_teardown(calls_one_after_the_other_share_a_connection, setup_running,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_kept_connection_that_the_node_closed_fails_no_call,
                                        setup_running, teardown),
        cmocka_unit_test_setup_teardown(
            a_call_that_meets_a_closing_connection_is_sent_again_however_often, setup_running,
            teardown),
        cmocka_unit_test_setup_teardown(a_bad_response_fails_only_its_own_call, setup_running,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_channel_is_closed_after_surplus_bytes_or_on_request,
                                        setup_running, teardown),
        cmocka_unit_test_setup_teardown(no_channel_is_older_than_a_call_allows, setup_running,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            a_channel_that_has_answered_since_an_outage_is_kept, setup_running, teardown),
        cmocka_unit_test_setup_teardown(
            no_pool_uses_a_connection_that_was_idle_during_an_outage, setup_running, teardown),
        cmocka_unit_test_setup_teardown(a_read_with_a_large_limit_uses_the_channel, setup_running,
                                        teardown),
        cmocka_unit_test_setup_teardown(blocks_in_many_pieces_overflow_the_socket_of_one_channel,
                                        setup_running, teardown),
        cmocka_unit_test_setup_teardown(a_transfer_does_not_close_a_channel_under_its_request,
                                        setup_running, teardown),
        cmocka_unit_test_setup_teardown(a_channel_resumes_a_request_that_overflows_the_socket,
                                        setup_running, teardown),
        cmocka_unit_test_setup_teardown(
            only_the_first_response_without_a_length_costs_a_second_request, setup_running,
            teardown),
        cmocka_unit_test_setup_teardown(calls_at_once_use_a_bounded_number_of_connections,
                                        setup_running, teardown),
        cmocka_unit_test_setup_teardown(bulk_calls_never_keep_a_connection_from_others,
                                        setup_running, teardown),
        cmocka_unit_test_setup_teardown(
            a_refused_connection_and_an_unknown_name_are_different_errors, setup_running, teardown),
        cmocka_unit_test_setup_teardown(without_a_descriptor_the_node_is_not_to_blame,
                                        setup_running, teardown),
        cmocka_unit_test_setup_teardown(a_proxy_of_the_environment_is_not_asked, setup_running,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            a_silent_node_ends_at_the_deadline_and_its_connection_is_not_used_again, setup_running,
            teardown),
        cmocka_unit_test_setup_teardown(calls_that_wait_for_a_connection_keep_their_deadlines,
                                        setup_running, teardown),
        cmocka_unit_test_setup_teardown(a_call_past_its_deadline_does_not_end_inside_send_either,
                                        setup_running, teardown),
        cmocka_unit_test_setup_teardown(a_slow_name_lookup_delays_no_other_call, setup_running,
                                        teardown),
        cmocka_unit_test_setup_teardown(freeing_ends_every_call_once_as_canceled, setup_running,
                                        teardown),
        cmocka_unit_test_setup_teardown(jobs_of_other_threads_wake_the_loop_and_run_in_order,
                                        setup_running, teardown),
        cmocka_unit_test_setup_teardown(a_job_posted_before_the_loop_was_stopped_is_run,
                                        setup_running, teardown),
        cmocka_unit_test_setup_teardown(a_timer_fires_when_due_and_not_before, setup_running,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            an_idle_connection_closed_by_its_node_does_not_keep_the_loop_busy, setup_running,
            teardown),
        cmocka_unit_test_setup_teardown(an_isolated_transport_calls_only_its_own_node, setup,
                                        teardown),
        cmocka_unit_test(timers_come_in_the_order_of_their_time_however_they_are_moved),
    };

    if (transport_http_setup() < 0)
        return 1;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
