/* tls.c - adapts the GnuTLS sessions of libmicrohttpd: certificate, buffered input, output. */
#include "node/http/tls.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "common/tls/identity.h"
#include "node/http/listener.h"

#define READ_AHEAD_SIZE (8U << 10)
#define COALESCE_MAX (8U << 10)

struct tls {
    struct server *server;
    struct MHD_Connection *connection;
    struct conn *conn;
    gnutls_session_t session;
    bool established, corked;
    struct span unread; /* in input */
    uint8_t input[READ_AHEAD_SIZE];
};

/* --- output ----------------------------------------------------------------------------------- */

/* Disables Nagle's algorithm. Each call also sends what TCP_CORK holds back. */
static void set_nodelay(int fd)
{
    int on = 1;

    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
}

bool tls_send(struct tls *t, struct span bytes)
{
    return gnutls_record_send(t->session, bytes.data, bytes.len) == (ssize_t)bytes.len;
}

/* Returns true if the connection was evicted, and is now shut down. */
static bool send_last(struct tls *t)
{
    struct buf last;

    if (!conn_take_last(t->conn, &last))
        return false;
    if (t->established && tls_send(t, buf_span(&last)))
        (void)gnutls_bye(t->session, GNUTLS_SHUT_WR);
    shutdown(conn_fd(t->conn), SHUT_RDWR);
    buf_fini(&last);
    return true;
}

void tls_coalesce(struct tls *t, uint64_t body_len, bool from_peer)
{
    struct pollfd room = {.fd = conn_fd(t->conn), .events = POLLOUT};

    /* tls_flush() cannot wait, so earlier responses must have left room in the socket. */
    t->corked = body_len > 0 && body_len <= COALESCE_MAX && (from_peer || poll(&room, 1, 0) == 1);
    if (t->corked)
        gnutls_record_cork(t->session);
}

void tls_flush(struct tls *t)
{
    if (t->corked && gnutls_record_uncork(t->session, 0) < 0)
        shutdown(conn_fd(t->conn), SHUT_RDWR);
    else if (t->corked)
        set_nodelay(conn_fd(t->conn)); /* libmicrohttpd leaves the socket corked */
    t->corked = false;
    (void)send_last(t);
}

/* --- the handshake ---------------------------------------------------------------------------- */

static int on_certificate(gnutls_session_t session, const gnutls_datum_t *issuers, int n_issuers,
                          const gnutls_pk_algorithm_t *algorithms, int n_algorithms,
                          gnutls_pcert_st **chain, unsigned *n_chain, gnutls_privkey_t *key)
{
    const struct tls *t = gnutls_transport_get_ptr(session);
    struct identity *id = credentials_get(t->server->opts.credentials)->identity;

    (void)issuers, (void)n_issuers, (void)algorithms, (void)n_algorithms;
    *chain = identity_chain_at(id, time(NULL), n_chain);
    *key = id->key;
    return 0;
}

void tls_daemon_options(struct MHD_OptionItem out[TLS_N_OPTIONS])
{
    /* Only authenticated encryption with forward secrecy. */
    static char priorities[] = "PFS:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2:-MAC-ALL:+AEAD";
    void *callback = __extension__(void *) on_certificate;

    out[0] = (struct MHD_OptionItem){MHD_OPTION_HTTPS_PRIORITIES, 0, priorities};
    out[1] = (struct MHD_OptionItem){MHD_OPTION_HTTPS_CERT_CALLBACK, 0, callback};
    out[2] = (struct MHD_OptionItem){MHD_OPTION_END, 0, NULL};
}

static int on_finished(gnutls_session_t session, unsigned type, unsigned when, unsigned incoming,
                       const gnutls_datum_t *message)
{
    struct tls *t = gnutls_transport_get_ptr(session);

    (void)type, (void)when, (void)message;
    if (incoming)
        t->established = true;
    return 0;
}

static void resume_handshake(void *arg, int fd)
{
    struct tls *t = arg;
    struct server *s = t->server;

    (void)fd;
    MHD_resume_connection(t->connection); /* t may be freed from here on */
    server_release(s);
}

/*
 * Suspends the connection until the client sends more. With epoll, libmicrohttpd would retry an
 * incomplete handshake in a busy loop. False: the server is stopping.
 */
static bool suspend_handshake(struct tls *t)
{
    struct server *s = t->server;
    int fd = conn_fd(t->conn);

    if (server_is_suspended(t->connection))
        return true;
    if (!server_hold(s))
        return false;
    MHD_suspend_connection(t->connection);
    if (listener_await(s->opts.listener, fd, HEADER_LIMIT_US, resume_handshake, t) < 0) {
        shutdown(fd, SHUT_RDWR);
        resume_handshake(t, fd);
    }
    return true;
}

/* --- input ------------------------------------------------------------------------------------ */

static ssize_t receive(struct tls *t, void *out, size_t cap)
{
    ssize_t n = recv(conn_fd(t->conn), out, cap, 0);
    int code = errno;

    if (send_last(t))
        return 0;
    if (n < 0 && code == EAGAIN && !t->established && !suspend_handshake(t))
        return 0;
    errno = code;
    return n;
}

/*
 * GnuTLS asks for the header and the body of a record separately; one recv() serves both. No
 * buffered byte is forgotten, as libmicrohttpd reads until EAGAIN.
 */
static ssize_t on_pull(gnutls_transport_ptr_t arg, void *out, size_t cap)
{
    struct tls *t = arg;

    if (t == NULL)
        return 0;
    if (t->unread.len == 0) {
        ssize_t n;

        if (cap >= sizeof(t->input))
            return receive(t, out, cap);
        n = receive(t, t->input, sizeof(t->input));
        if (n <= 0)
            return n;
        t->unread = span_of(t->input, (size_t)n);
    }
    if (cap > t->unread.len)
        cap = t->unread.len;
    memcpy(out, t->unread.data, cap);
    t->unread = span_of(t->unread.data + cap, t->unread.len - cap);
    return (ssize_t)cap;
}

struct conn *tls_accept(struct server *s, struct MHD_Connection *connection, int fd)
{
    gnutls_session_t session =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_GNUTLS_SESSION)->tls_session;
    struct tls *t = calloc(1, sizeof(*t));
    struct conn *conn =
        t != NULL ? conn_add(s->conns, fd, t, server_now_us(s) + HEADER_LIMIT_US) : NULL;

    if (conn == NULL) {
        free(t);
        t = NULL;
    }
    gnutls_transport_set_ptr2(session, t, gnutls_transport_get_ptr(session));
    gnutls_transport_set_pull_function(session, on_pull);
    gnutls_handshake_set_timeout(session, 0); /* conn has a deadline */
    if (t == NULL)
        return NULL;
    t->server = s;
    t->connection = connection;
    t->conn = conn;
    t->session = session;
    gnutls_handshake_set_hook_function(session, GNUTLS_HANDSHAKE_FINISHED, GNUTLS_HOOK_POST,
                                       on_finished);
    set_nodelay(fd);
    return conn;
}

void tls_free(struct tls *t)
{
    free(t);
}
