/*
 * curl_loop.c - runs libcurl on a loop. A connection's socket stays in the epoll set between
 * requests, see sockets.h.
 */
#include "common/transport/curl_loop.h"

#include <errno.h>
#include <linux/sockios.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/host/loopback.h"

/* A deep queue on a slow link delays each round trip. Calls turn to other nodes much earlier. */
#define CONNECT_TIMEOUT_MS 3000L
#define TLS_CONNECT_TIMEOUT_MS 5000L /* it includes the handshake */

/* Values of CURLINFO_SSL_VERIFYRESULT, which are OpenSSL's. */
enum { VERIFY_NOT_REACHED = 1, VERIFY_NOT_YET_VALID = 9, VERIFY_EXPIRED = 10 };

/* --- callbacks from curl ---------------------------------------------------------------------- */

static int on_socket(CURL *easy, curl_socket_t fd, int what, void *arg, void *per_socket)
{
    struct curl_loop *c = arg;
    void *transfer = NULL;

    (void)per_socket;
    if (sockets_owner(&c->sockets, fd) != NULL)
        return 0;
    if (what != CURL_POLL_REMOVE)
        curl_easy_getinfo(easy, CURLINFO_PRIVATE, &transfer);
    if (transfer != NULL) /* curl has handles of its own, too */
        ((struct transfer *)transfer)->fd = fd;
    sockets_want(&c->sockets, fd,
                 (what & CURL_POLL_IN ? EPOLLIN : 0) | (what & CURL_POLL_OUT ? EPOLLOUT : 0));
    return 0;
}

/* -ENOKEY: somebody who is not trusted listens at this address, or the kernel does not say who. */
static int check_listener(struct curl_loop *c, const struct sockaddr *address)
{
    struct listener_trust trust = credentials_listeners(c->credentials);
    uid_t owner;
    int err;

    if (!trust.is_limited || !socket_address_is_loopback(address))
        return 0;
    err = c->owners == NULL ? socket_owners_open(&c->owners) : 0;
    if (err == 0)
        err = socket_owners_find_listener(c->owners, address, &owner);
    if (err < 0)
        return err == -ENOSYS ? -ENOKEY : err;
    return owner == 0 || owner == geteuid() || owner == trust.service_uid ? 0 : -ENOKEY;
}

static curl_socket_t on_open(void *arg, curlsocktype purpose, struct curl_sockaddr *addr)
{
    struct transfer *t = arg;
    int err = check_listener(t->curl, &addr->addr), fd;

    (void)purpose;
    if (err < 0) {
        t->open_err = t->open_err == -ENOKEY ? -ENOKEY : err; /* of a name's several addresses */
        return CURL_SOCKET_BAD;
    }
    fd = socket(addr->family, addr->socktype | SOCK_CLOEXEC, addr->protocol);
    if (fd < 0) {
        t->open_err = -errno;
        return CURL_SOCKET_BAD;
    }
    t->open_err = sockets_opened(&t->curl->sockets, fd);
    if (t->open_err < 0) {
        close(fd);
        return CURL_SOCKET_BAD;
    }
    return fd;
}

static int on_close(void *arg, curl_socket_t fd)
{
    struct curl_loop *c = arg;

    sockets_closed(&c->sockets, fd);
    return close(fd);
}

/* --- events and timers ------------------------------------------------------------------------ */

static void end_finished(struct curl_loop *c)
{
    CURLMsg *msg;
    int left;

    while ((msg = curl_multi_info_read(c->multi, &left)) != NULL) {
        void *transfer = NULL;

        curl_easy_getinfo(msg->easy_handle, CURLINFO_PRIVATE, &transfer);
        ((struct transfer *)transfer)->ended(transfer, msg->data.result);
    }
}

/*
 * Curl starts a request with a timer that is due at once. A due time of 0 puts it before all other
 * timers, still in this turn of the loop.
 */
static int on_timeout_set(CURLM *multi, long timeout_ms, void *arg)
{
    struct curl_loop *c = arg;

    (void)multi;
    if (timeout_ms < 0)
        loop_timer_clear(&c->loop, &c->timer);
    else if (timeout_ms == 0)
        loop_timer_set(&c->loop, &c->timer, 0);
    else
        loop_timer_set(&c->loop, &c->timer,
                       c->loop.clock->mono_us(c->loop.clock) + (uint64_t)timeout_ms * 1000);
    return 0;
}

static void curl_acts(struct curl_loop *c, curl_socket_t fd, int events)
{
    int running;

    /* Its error needs no handling: whatever hangs now ends at its deadline. */
    (void)curl_multi_socket_action(c->multi, fd, events, &running);
    end_finished(c);
}

static void on_curl_timer(struct timer *t)
{
    curl_acts(container_of(t, struct curl_loop, timer), CURL_SOCKET_TIMEOUT, 0);
}

static void on_event(void *arg, int fd, uint32_t events)
{
    struct curl_loop *c = arg;
    struct transfer *owner = sockets_owner(&c->sockets, fd);
    int ready = 0;

    if (owner != NULL) {
        owner->ready(owner);
        return;
    }
    if (!sockets_expected(&c->sockets, fd))
        return;
    /* An error wakes both directions; curl finds and names it by its own read or write. */
    if (events & (EPOLLIN | EPOLLHUP | EPOLLERR))
        ready |= CURL_CSELECT_IN;
    if (events & (EPOLLOUT | EPOLLHUP | EPOLLERR))
        ready |= CURL_CSELECT_OUT;
    curl_acts(c, fd, ready);
}

/* --- transfers -------------------------------------------------------------------------------- */

int origin_init(struct origin *origin, const struct member *node)
{
    bool v6 = strchr(node->host, ':') != NULL;
    char *text;

    *origin = (struct origin){0};
    if (resolver_host(node->host, &origin->host) < 0 ||
        asprintf(&text, v6 ? "[%s]:%u" : "%s:%u", node->host, (unsigned)node->port) < 0)
        return -ENOMEM;
    origin->name = origin->addr = text;
    if (node->addr == NULL || strcmp(node->addr, origin->addr) == 0)
        return 0;
    origin->name = node->addr; /* a node with --listen reaches itself at another address */
    if (asprintf(&text, "::%s", origin->addr) < 0)
        return -ENOMEM;
    origin->route = curl_slist_append(NULL, text);
    free(text);
    return origin->route != NULL ? 0 : -ENOMEM;
}

void origin_fini(struct origin *origin)
{
    free(origin->addr);
    curl_slist_free_all(origin->route);
}

void transfer_fini(struct transfer *t)
{
    curl_slist_free_all(t->addresses);
    curl_slist_free_all(t->headers);
}

CURLcode curl_set_url(CURL *easy, const struct credential_set *credentials, const char *host_port,
                      const char *target)
{
    bool tls = credentials->mode >= TLS_PREFER;
    CURLcode code;
    char *url;

    if (asprintf(&url, "%s://%s%s", tls ? "https" : "http", host_port, target) < 0)
        return CURLE_OUT_OF_MEMORY;
    code = curl_easy_setopt(easy, CURLOPT_URL, url);
    free(url);
    if (!tls)
        return code;
    code |= curl_easy_setopt(easy, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
    code |= curl_easy_setopt(easy, CURLOPT_CAINFO, credentials->ca_path);
    /* The default would also trust the system's CAs, and disable curl's cache of parsed ones. */
    code |= curl_easy_setopt(easy, CURLOPT_CAPATH, NULL);
    return code;
}

CURLcode curl_loop_target(CURL *easy, struct transfer *t, const struct origin *origin,
                          const char *target)
{
    const struct credential_set *now = credentials_get(t->curl->credentials);
    /* Those without a value suppress what curl would add by itself. */
    const char *const lines[] = {"Expect:", "Accept:", "Content-Type:", now->authorization,
                                 now->label, t->own_header};
    CURLcode code;

    if (now == t->credentials)
        return CURLE_OK;
    curl_slist_free_all(t->headers);
    t->headers = NULL;
    for (size_t i = 0; i < sizeof(lines) / sizeof(lines[0]); i++) {
        struct curl_slist *more =
            lines[i] != NULL ? curl_slist_append(t->headers, lines[i]) : t->headers;

        if (more == NULL)
            return CURLE_OUT_OF_MEMORY;
        t->headers = more;
    }
    code = curl_set_url(easy, now, origin->name, target);
    code |= curl_easy_setopt(easy, CURLOPT_HTTPHEADER, t->headers);
    code |= curl_easy_setopt(easy, CURLOPT_CONNECT_TO, origin->route);
    code |= curl_easy_setopt(easy, CURLOPT_CONNECTTIMEOUT_MS,
                             now->mode >= TLS_PREFER ? TLS_CONNECT_TIMEOUT_MS : CONNECT_TIMEOUT_MS);
    if (code == CURLE_OK)
        t->credentials = now;
    return code;
}

CURLcode curl_loop_prepare(struct curl_loop *c, CURL *easy, struct transfer *t)
{
    CURLcode code = CURLE_OK;

    t->curl = c;
    code |= curl_easy_setopt(easy, CURLOPT_PRIVATE, t);
    code |= curl_easy_setopt(easy, CURLOPT_OPENSOCKETFUNCTION, on_open);
    code |= curl_easy_setopt(easy, CURLOPT_OPENSOCKETDATA, t);
    code |= curl_easy_setopt(easy, CURLOPT_CLOSESOCKETFUNCTION, on_close);
    code |= curl_easy_setopt(easy, CURLOPT_CLOSESOCKETDATA, c);
    code |= curl_easy_setopt(easy, CURLOPT_PROTOCOLS_STR, "http,https");
    code |= curl_easy_setopt(easy, CURLOPT_HTTP_VERSION, CURL_HTTP_VERSION_1_1);
    code |= curl_easy_setopt(easy, CURLOPT_NOPROXY, "*"); /* ignore the environment's proxies */
    code |= curl_easy_setopt(easy, CURLOPT_PATH_AS_IS, 1L);
    code |= curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
    code |= curl_easy_setopt(easy, CURLOPT_TCP_NODELAY, 1L);
    code |= curl_easy_setopt(easy, CURLOPT_DNS_CACHE_TIMEOUT, RESOLVER_MAX_AGE_S);
    /* a name lookup that still runs at the deadline must not hold up the loop */
    code |= curl_easy_setopt(easy, CURLOPT_QUICK_EXIT, 1L);
    return code;
}

CURLcode curl_loop_resolve(CURL *easy, struct transfer *t, const struct origin *origin,
                           uint64_t fresh_us)
{
    const char *host_port = origin->addr;
    struct host_addresses found;
    struct curl_slist *list = NULL;
    struct buf entry = {0};

    if (origin->host == NULL || !resolver_poll(origin->host, fresh_us, t->generation, &found))
        return CURLE_OK;
    if (found.text[0] != '\0')
        buf_addf(&entry, "%s:%s", host_port, found.text);
    else
        buf_addf(&entry, "-%s", host_port); /* removes it from curl's cache */
    buf_u8(&entry, 0);
    if (entry.err == 0)
        list = curl_slist_append(NULL, (const char *)entry.data);
    buf_fini(&entry);
    if (list == NULL)
        return CURLE_OUT_OF_MEMORY;
    curl_slist_free_all(t->addresses);
    t->addresses = list;
    t->generation = found.generation;
    return curl_easy_setopt(easy, CURLOPT_RESOLVE, list);
}

bool curl_loop_claim_socket(CURL *easy, struct transfer *t)
{
    curl_socket_t fd = CURL_SOCKET_BAD;

    curl_easy_getinfo(easy, CURLINFO_ACTIVESOCKET, &fd);
    if (fd == CURL_SOCKET_BAD)
        return false;
    t->fd = fd;
    sockets_set_owner(&t->curl->sockets, fd, t);
    return true;
}

void curl_loop_release_socket(struct transfer *t)
{
    struct sockets *sockets = &t->curl->sockets;

    if (sockets_owner(sockets, t->fd) != t) /* curl has closed it */
        return;
    sockets_set_owner(sockets, t->fd, NULL);
    sockets_want(sockets, t->fd, 0);
}

uint64_t transfer_n_acknowledged(const struct transfer *t, uint64_t n_written)
{
    int n_buffered;

    if (t->fd < 0 || ioctl(t->fd, SIOCOUTQ, &n_buffered) < 0 || n_written < (uint64_t)n_buffered)
        return 0;
    return n_written - (uint64_t)n_buffered;
}

bool curl_is_remote(CURL *easy)
{
    char *own = NULL, *peer = NULL;

    curl_easy_getinfo(easy, CURLINFO_LOCAL_IP, &own);
    curl_easy_getinfo(easy, CURLINFO_PRIMARY_IP, &peer);
    return own != NULL && peer != NULL && strcmp(own, peer) != 0 && strncmp(peer, "127.", 4) != 0 &&
           strcmp(peer, "::1") != 0;
}

/*
 * Why no address of the node could be reached: the lack of a socket, else the error of the last
 * address that was tried, if there was any.
 */
static int connect_error(CURL *easy, const struct transfer *t)
{
    long os = 0;
    int err;

    if (t->open_err != 0 && t->open_err != -EAFNOSUPPORT)
        return t->open_err;
    curl_easy_getinfo(easy, CURLINFO_OS_ERRNO, &os);
    err = os > 0 ? -(int)os : -ECONNREFUSED;
    return transport_err_of_node(err) ? err : -EHOSTUNREACH; /* EACCES, EPROTONOSUPPORT, ... */
}

int curl_tls_error(CURL *easy, CURLcode code)
{
    long result = 0;

    if (code == CURLE_SSL_CONNECT_ERROR)
        return -ENOPROTOOPT;
    if (code == CURLE_SSL_CACERT_BADFILE)
        return -EKEYREJECTED;
    if (code != CURLE_PEER_FAILED_VERIFICATION)
        return 0;
    curl_easy_getinfo(easy, CURLINFO_SSL_VERIFYRESULT, &result);
    if (result == VERIFY_EXPIRED || result == VERIFY_NOT_YET_VALID)
        return -EKEYEXPIRED;
    return result <= VERIFY_NOT_REACHED ? -ENOTNAM : -EKEYREJECTED;
}

int curl_status_error(long status)
{
    if (status == 401)
        return -EACCES;
    return status == 426 ? -EPROTOTYPE : 0;
}

int curl_loop_error(CURL *easy, const struct transfer *t, CURLcode code, int own)
{
    int tls = curl_tls_error(easy, code);
    long status = 0;

    if (tls < 0)
        return tls;
    /* These refusals come before the node reads the body, so sending it may have failed, too. */
    curl_easy_getinfo(easy, CURLINFO_RESPONSE_CODE, &status);
    if (curl_status_error(status) < 0)
        return curl_status_error(status);
    switch (code) {
    case CURLE_OK:
        return 0;
    case CURLE_WRITE_ERROR:
        return own != 0 ? own : -EIO;
    case CURLE_OPERATION_TIMEDOUT:
        return -ETIMEDOUT;
    case CURLE_COULDNT_RESOLVE_HOST:
        return -ENONET;
    case CURLE_COULDNT_CONNECT:
        return connect_error(easy, t);
    case CURLE_SEND_ERROR:
    case CURLE_RECV_ERROR:
    case CURLE_GOT_NOTHING:
    case CURLE_PARTIAL_FILE:
    case CURLE_SEND_FAIL_REWIND:
        return -ECONNRESET;
    case CURLE_OUT_OF_MEMORY:
        return -ENOMEM;
    default: /* the response is not HTTP */
        return -EPROTO;
    }
}

/* --- start and stop --------------------------------------------------------------------------- */

static int multi_init(struct curl_loop *c, unsigned connections_kept)
{
    CURLMcode code = CURLM_OK;

    c->multi = curl_multi_init();
    if (c->multi == NULL)
        return -ENOMEM;
    code |= curl_multi_setopt(c->multi, CURLMOPT_SOCKETFUNCTION, on_socket);
    code |= curl_multi_setopt(c->multi, CURLMOPT_SOCKETDATA, c);
    code |= curl_multi_setopt(c->multi, CURLMOPT_TIMERFUNCTION, on_timeout_set);
    code |= curl_multi_setopt(c->multi, CURLMOPT_TIMERDATA, c);
    code |= curl_multi_setopt(c->multi, CURLMOPT_MAXCONNECTS, (long)connections_kept);
    return code == CURLM_OK ? 0 : -ENOMEM;
}

int curl_loop_init(struct curl_loop *c, struct clock *clock, unsigned connections_kept)
{
    int err;

    *c = (struct curl_loop){.timer.fire = on_curl_timer};
    c->sockets.loop = &c->loop;
    err = loop_init(&c->loop, clock, on_event, c);
    if (err < 0)
        return err;
    err = multi_init(c, connections_kept);
    if (err < 0)
        curl_loop_fini(c);
    return err;
}

void curl_loop_fini(struct curl_loop *c)
{
    if (c->multi != NULL)
        curl_multi_cleanup(c->multi); /* closes the connections, by on_close() */
    loop_fini(&c->loop);
    sockets_fini(&c->sockets);
    socket_owners_close(c->owners);
}
