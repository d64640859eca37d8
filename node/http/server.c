/*
 * server.c - the HTTP server as a whole: its threads and connections, open, drain and close.
 * exchange.c handles the requests.
 *
 * A daemon of libmicrohttpd speaks either HTTP or HTTPS. To serve both on one port there are two,
 * and the first byte of a connection decides which one gets it.
 *
 * A third, the front, takes plain connections that begin with a request for a key. Their handlers
 * never wait for a disk, so few threads suffice, and each wake-up serves many of them.
 *
 * While the disk hangs, standby daemons take the new connections, for one request each, so that the
 * node can still report what is wrong.
 */
#include "node/http/exchange.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "node/http/listener.h"
#include "node/http/padding.h"
#include "node/http/tls.h"

#define OPTION_CLIENT_DISCIPLINE 38 /* the headers before 1.0 have no name for it */
#if MHD_VERSION >= 0x01000000
_Static_assert(OPTION_CLIENT_DISCIPLINE == MHD_OPTION_CLIENT_DISCIPLINE_LVL, "the same option");
#endif

#define N_THREADS 8
#define LAST_ANSWERS_S 1
#define SILENT_MAX 64u
#define TLS_HANDSHAKE_RECORD 22
#define FIRST_BYTES_WAIT_US 20000u /* without TLS, they matter only for speed */
/* Further connections go to the main daemon, which has more threads. */
#define FRONT_CONNECTIONS_MAX 100

enum daemon_kind { DAEMON_MAIN, DAEMON_FRONT, DAEMON_STANDBY };

static void on_connection(void *cls, struct MHD_Connection *connection, void **context,
                          enum MHD_ConnectionNotificationCode code)
{
    struct server *s = cls;
    struct conn *c = *context;

    if (code == MHD_CONNECTION_NOTIFY_STARTED) {
        int fd = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;

        if (MHD_get_connection_info(connection, MHD_CONNECTION_INFO_GNUTLS_SESSION) != NULL)
            *context = tls_accept(s, connection, fd);
        else
            *context = conn_add(s->conns, fd, NULL, server_now_us(s) + HEADER_LIMIT_US);
        return;
    }
    if (c == NULL)
        return;
    *context = NULL;
    if (conn_lingers(c)) {
        int fd = dup(conn_fd(c));

        shutdown(conn_fd(c), SHUT_WR); /* with TLS, libmicrohttpd has not */
        if (fd >= 0)
            listener_linger(s->opts.listener, fd);
    }
    tls_free(conn_tls(c));
    conn_remove(c);
}

static void on_front_connection(void *cls, struct MHD_Connection *connection, void **context,
                                enum MHD_ConnectionNotificationCode code)
{
    struct server *s = cls;

    if (code == MHD_CONNECTION_NOTIFY_CLOSED)
        atomic_fetch_sub(&s->n_front, 1);
    on_connection(s, connection, context, code);
}

static void *on_standby_uri(void *cls, const char *uri, struct MHD_Connection *connection)
{
    struct exchange *x = exchange_on_uri(cls, uri, connection);

    if (x != NULL)
        x->on_standby = true;
    return x;
}

/* --- open, drain, close ----------------------------------------------------------------------- */

/* Keeps escapes in place, as we decode keys ourselves: libmicrohttpd would cut them at %00. */
static size_t keep_escapes(void *cls, struct MHD_Connection *connection, char *s)
{
    (void)cls;
    (void)connection;
    return strlen(s);
}

unsigned server_front_threads(void)
{
    long n = sysconf(_SC_NPROCESSORS_ONLN) / 2;

    return n < 1 ? 1 : n < N_THREADS ? (unsigned)n : N_THREADS;
}

/*
 * Passes a target with a space on to check_framing(), which also refuses the malformed header
 * lines that this level admits. The default level redirects, which a script takes for a
 * successful PUT; stricter levels refuse lines that end in a bare LF.
 *
 * The levels came with libmicrohttpd 1.0. A release runs with later versions than it was compiled
 * with, so the loaded library decides.
 */
static struct MHD_OptionItem parser_option(void)
{
    if (strncmp(MHD_get_version(), "0.", 2) == 0)
        return (struct MHD_OptionItem){MHD_OPTION_END, 0, NULL};
    return (struct MHD_OptionItem){(enum MHD_OPTION)OPTION_CLIENT_DISCIPLINE, -2, NULL};
}

static struct MHD_Daemon *start_daemon(struct server *s, enum daemon_kind kind, bool tls)
{
    bool front = kind == DAEMON_FRONT, standby = kind == DAEMON_STANDBY;
    MHD_NotifyConnectionCallback notify = front ? on_front_connection : on_connection;
    unsigned n_threads = front ? server_front_threads() : standby ? 1 : s->opts.n_threads;
    /* The limit is split among the threads, and one of them may get most of the connections. */
    unsigned never_reached = 2 * n_threads * s->opts.connections_max;
    struct MHD_OptionItem parser[] = {parser_option(), {MHD_OPTION_END, 0, NULL}};
    struct MHD_OptionItem security[TLS_N_OPTIONS] = {{MHD_OPTION_END, 0, NULL}};

    if (tls)
        tls_daemon_options(security);
    return MHD_start_daemon(
        MHD_USE_EPOLL_INTERNAL_THREAD | MHD_ALLOW_SUSPEND_RESUME | MHD_USE_ITC |
            MHD_USE_NO_LISTEN_SOCKET | (tls ? MHD_USE_TLS : 0),
        0, NULL, NULL, exchange_on_request, s, MHD_OPTION_URI_LOG_CALLBACK,
        standby ? on_standby_uri : exchange_on_uri, s,
        MHD_OPTION_UNESCAPE_CALLBACK, keep_escapes, NULL, MHD_OPTION_NOTIFY_COMPLETED,
        exchange_on_completed, s, MHD_OPTION_NOTIFY_CONNECTION, notify, s,
        MHD_OPTION_THREAD_POOL_SIZE, n_threads, MHD_OPTION_CONNECTION_MEMORY_LIMIT,
        (size_t)POOL_SIZE, MHD_OPTION_CONNECTION_LIMIT, never_reached,
        MHD_OPTION_SIGPIPE_HANDLED_BY_APP, 1, MHD_OPTION_ARRAY, parser, MHD_OPTION_ARRAY, security,
        MHD_OPTION_END);
}

/* Starts *daemon, unless it runs. Returns NULL if that fails. */
static struct MHD_Daemon *ensure_daemon(struct server *s, struct MHD_Daemon **daemon,
                                        enum daemon_kind kind, bool tls)
{
    if (*daemon == NULL && (*daemon = start_daemon(s, kind, tls)) == NULL && tls)
        log_event(EVENT_TLS_FAILED, "reason=\"libmicrohttpd cannot start with TLS\"");
    return *daemon;
}

static struct MHD_Daemon *daemon_for(struct server *s, int fd, bool tls)
{
    char start[sizeof("DELETE /kv/")] = "";

    if (s->opts.handler.is_stalled != NULL && s->opts.handler.is_stalled(s->opts.ctx))
        return ensure_daemon(s, tls ? &s->tls_standby : &s->standby, DAEMON_STANDBY, tls);
    if (tls)
        return ensure_daemon(s, &s->tls_daemon, DAEMON_MAIN, true);
    if (s->front != NULL && atomic_load(&s->n_front) < FRONT_CONNECTIONS_MAX &&
        recv(fd, start, sizeof(start) - 1, MSG_PEEK) > 0 && strstr(start, " /kv/") != NULL)
        return s->front;
    return s->daemon;
}

/* Takes fd. */
static void hand_over(struct server *s, struct MHD_Daemon *daemon, int fd,
                      const struct sockaddr *sa, unsigned len)
{
    if (MHD_add_connection(daemon, fd, sa, len) == MHD_YES && daemon == s->front)
        atomic_fetch_add(&s->n_front, 1);
}

static void turn_away(struct server *s, int fd)
{
    struct buf farewell = {0};

    conns_farewell(s->conns, &farewell);
    listener_dismiss(s->opts.listener, fd, buf_span(&farewell));
    buf_fini(&farewell);
}

/*
 * Enforces our own connection limit. When libmicrohttpd (0.9.75) reaches its own, it never releases
 * a lock, which stops one of its threads and all connections of that thread.
 */
static void admit(struct server *s, int fd, bool tls, const struct sockaddr *sa, unsigned len)
{
    struct MHD_Daemon *daemon = daemon_for(s, fd, tls);

    if (daemon != NULL && conns_have_room(s->conns, s->opts.connections_max))
        hand_over(s, daemon, fd, sa, len);
    else if (tls)
        close(fd); /* the farewell would take a handshake */
    else
        turn_away(s, fd);
}

/* A client that has still sent nothing is taken to speak what the cluster's own processes do. */
static void on_first_byte(void *arg, int fd)
{
    struct server *s = arg;
    bool tls = server_tls_mode(s) >= TLS_PREFER;
    struct sockaddr_storage sa;
    socklen_t len = sizeof(sa);
    uint8_t first;

    s->n_silent--;
    if (server_tls_mode(s) != TLS_OFF && recv(fd, &first, 1, MSG_PEEK) == 1)
        tls = first == TLS_HANDSHAKE_RECORD;
    if (getpeername(fd, (struct sockaddr *)&sa, &len) == 0)
        admit(s, fd, tls, (struct sockaddr *)&sa, len);
    else
        close(fd);
}

static void on_accepted(void *arg, int fd)
{
    struct server *s = arg;
    uint64_t wait_us = server_tls_mode(s) == TLS_OFF ? FIRST_BYTES_WAIT_US : HEADER_LIMIT_US;

    if (++s->n_silent > SILENT_MAX ||
        listener_await(s->opts.listener, fd, wait_us, on_first_byte, s) < 0)
        on_first_byte(s, fd);
}

int server_open(const struct server_opts *opts, struct server **out, struct err *err)
{
    struct server *s = calloc(1, sizeof(*s));
    int r;

    if (s == NULL)
        return err_set(err, -ENOMEM, "no memory");
    s->opts = *opts;
    if (s->opts.n_threads == 0)
        s->opts.n_threads = N_THREADS;
    if (s->opts.problem == NULL)
        s->opts.problem = response_problem;
    pthread_mutex_init(&s->lock, NULL);
    pthread_cond_init(&s->drained, NULL);
    pthread_cond_init(&s->released, NULL);
    r = conns_new(opts->task_name != NULL ? opts->task_name : "deadlines", opts->clock,
                  s->opts.connections_max / 4 * 3, s->opts.problem, &s->conns);
    if (r == 0)
        r = padder_new(&s->padder);
    if (r != 0) {
        err_set(err, r, "cannot start the server: %s", strerror(-r));
        goto fail;
    }
    s->daemon = start_daemon(s, DAEMON_MAIN, false);
    if (s->daemon != NULL && opts->has_front)
        s->front = start_daemon(s, DAEMON_FRONT, false);
    if (s->daemon == NULL || (opts->has_front && s->front == NULL)) {
        r = err_set(err, -ENOMEM, "cannot start the server: %s", strerror(errno));
        goto fail;
    }
    r = listener_start(s->opts.listener, on_accepted, s, err);
    if (r != 0)
        goto fail;
    *out = s;
    return 0;

fail:
    s->opts.listener = NULL; /* on failure it stays the caller's */
    server_close(s);
    return r;
}

/* Waits until no request is under way, except those of nodes and mounts unless kept is set. */
static void await_end_locked(struct server *s, bool kept, const struct timespec *until)
{
    while (s->n_exchanges > (kept ? 0 : s->n_kept) &&
           pthread_cond_clockwait(&s->drained, &s->lock, CLOCK_MONOTONIC, until) == 0)
        ;
}

/*
 * Waits for answers that were given but not sent yet, as stopping libmicrohttpd would cut them off.
 * Clients that do not fetch theirs get LAST_ANSWERS_S.
 */
static void await_answers_locked(struct server *s)
{
    struct timespec until = clock_after_us(LAST_ANSWERS_S * UINT64_C(1000000));

    while (s->n_answering > 0 &&
           pthread_cond_clockwait(&s->drained, &s->lock, CLOCK_MONOTONIC, &until) == 0)
        ;
}

void server_drain(struct server *s, unsigned timeout_s)
{
    struct timespec until = clock_after_us(timeout_s * UINT64_C(1000000));

    atomic_store(&s->draining, DRAIN_CLIENTS);
    listener_stop_accepting(s->opts.listener);
    conns_close_waiting(s->conns, false);
    pthread_mutex_lock(&s->lock);
    await_end_locked(s, false, &until);
    atomic_store(&s->draining, DRAIN_ALL); /* under the lock, so no request begins in between */
    pthread_mutex_unlock(&s->lock);
    conns_close_waiting(s->conns, true);
    pthread_mutex_lock(&s->lock);
    await_end_locked(s, true, &until);
    if (s->n_exchanges > 0)
        log_event(EVENT_DRAIN_TIMEOUT, "requests=%u", s->n_exchanges);
    pthread_mutex_unlock(&s->lock);
}

static void stop_daemons(struct server *s)
{
    struct MHD_Daemon *all[] = {s->daemon, s->front, s->tls_daemon, s->standby, s->tls_standby};

    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
        if (all[i] != NULL)
            MHD_stop_daemon(all[i]);
}

void server_close(struct server *s)
{
    if (s == NULL)
        return;
    if (s->daemon != NULL) {
        if (s->opts.listener != NULL)
            listener_stop_accepting(s->opts.listener);
        pthread_mutex_lock(&s->lock);
        s->closing = true;
        while (s->n_held > 0)
            pthread_cond_wait(&s->released, &s->lock);
        await_answers_locked(s);
        pthread_mutex_unlock(&s->lock);
        stop_daemons(s);
    }
    listener_free(s->opts.listener);
    conns_free(s->conns);
    padder_free(s->padder);
    pthread_cond_destroy(&s->released);
    pthread_cond_destroy(&s->drained);
    pthread_mutex_destroy(&s->lock);
    free(s);
}
