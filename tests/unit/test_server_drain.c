/* test_server_drain.c - no request begins after server_drain(), since the node would fail it. */
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "node/http/conns.h"
#include "node/http/listener.h"
#include "node/http/server.h"

#define DRAIN_S 60

static struct server *server;
static struct sockaddr_in address;
static _Atomic bool drains_at_next_request;
static _Atomic unsigned n_begun;

int __real_listen(int fd, int backlog);
int __wrap_listen(int fd, int backlog);
bool __real_conn_works(struct conn *c, uint64_t deadline_us);
bool __wrap_conn_works(struct conn *c, uint64_t deadline_us);

/* Learns the port that the kernel has chosen. */
int __wrap_listen(int fd, int backlog)
{
    socklen_t len = sizeof(address);

    assert_int_equal(getsockname(fd, (struct sockaddr *)&address, &len), 0);
    return __real_listen(fd, backlog);
}

/* At this point the connection is no longer idle, and its request is not counted yet. */
bool __wrap_conn_works(struct conn *c, uint64_t deadline_us)
{
    bool works = __real_conn_works(c, deadline_us);

    if (atomic_exchange(&drains_at_next_request, false))
        server_drain(server, DRAIN_S);
    return works;
}

static void on_begin(void *ctx, struct exchange *x)
{
    (void)ctx;
    (void)x;
    n_begun++;
}

static void on_end(void *ctx, struct exchange *x)
{
    (void)ctx;
    exchange_reply(x, &(struct response){.status = 200});
}

static void on_gone(void *ctx, struct exchange *x)
{
    (void)ctx;
    (void)x;
}

static void open_server(void)
{
    struct server_opts opts = {.handler = {.begin = on_begin, .end = on_end, .gone = on_gone},
                               .clock = clock_real(),
                               .connections_max = 64};
    struct err err;

    assert_int_equal(listener_bind("127.0.0.1", 0, &opts.listener, &err), 0);
    assert_int_equal(listener_listen(opts.listener, &err), 0);
    assert_int_equal(server_open(&opts, &server, &err), 0);
}

/* Sends a request on a new connection. Returns the length of the answer. */
static size_t answer_len(void)
{
    const char *request = "GET / HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n";
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    char answer[1024];
    ssize_t len;

    assert_true(fd >= 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&address, sizeof(address)), 0);
    assert_int_equal(send(fd, request, strlen(request), 0), strlen(request));
    len = recv(fd, answer, sizeof(answer), MSG_WAITALL);
    assert_true(len >= 0);
    close(fd);
    return (size_t)len;
}

static void a_request_that_the_drain_has_missed_does_not_begin(void **state)
{
    (void)state;
    open_server();
    assert_true(answer_len() > 0);
    assert_int_equal(n_begun, 1);

    drains_at_next_request = true;
    assert_int_equal(answer_len(), 0);
    assert_false(drains_at_next_request);
    server_close(server);
    assert_int_equal(n_begun, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_request_that_the_drain_has_missed_does_not_begin),
    };

    return cmocka_run_group_tests_name("server_drain", tests, NULL, NULL);
}
