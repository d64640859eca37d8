/* exporter.c - serves a mount's metrics to Prometheus. */
#include "fs/exporter.h"

#include <errno.h>
#include <microhttpd.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define ADDRESSES_MAX 4U
#define CONNECTIONS_MAX 16U /* scrapers must not use up the mount's descriptors */
#define IDLE_TIMEOUT_S 10U

struct exporter {
    struct exporter_source source;
    struct MHD_Daemon *daemons[ADDRESSES_MAX];
    unsigned n_daemons;
};

/* Appends the body of the response, and returns its status. */
static unsigned route(const struct exporter *e, const char *method, const char *path,
                      struct buf *body)
{
    if (strcmp(path, "/metrics") != 0) {
        buf_add_str(body, "a mount serves only /metrics\n");
        return 404;
    }
    if (strcmp(method, "GET") != 0 && strcmp(method, "HEAD") != 0) {
        buf_add_str(body, "this path takes GET, HEAD\n");
        return 405;
    }
    e->source.write(e->source.arg, body);
    return 200;
}

static enum MHD_Result on_request(void *exporter, struct MHD_Connection *connection,
                                  const char *path, const char *method, const char *version,
                                  const char *upload, size_t *upload_len, void **state)
{
    struct buf body = {0};
    unsigned status = route(exporter, method, path, &body);
    struct MHD_Response *response = NULL;
    enum MHD_Result result = MHD_NO;

    (void)version;
    (void)upload;
    (void)state;
    *upload_len = 0;
    if (body.err == 0)
        response = MHD_create_response_from_buffer(body.len, body.data, MHD_RESPMEM_MUST_COPY);
    buf_fini(&body);
    if (response == NULL)
        return MHD_NO;
    if (MHD_add_response_header(response, "Content-Type", "text/plain; version=0.0.4") &&
        MHD_add_response_header(response, "Allow", "GET, HEAD"))
        result = MHD_queue_response(connection, status, response);
    MHD_destroy_response(response);
    return result;
}

/* Binds the socket here, since libmicrohttpd would not tell why that failed. 0 or -errno. */
static int serve_address(struct exporter *e, const struct addrinfo *a)
{
    int fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    struct MHD_Daemon *server;

    if (fd < 0)
        return -errno;
    if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)) < 0 ||
        bind(fd, a->ai_addr, a->ai_addrlen) < 0 || listen(fd, SOMAXCONN) < 0) {
        int err = -errno;

        close(fd);
        return err;
    }
    server =
        MHD_start_daemon(MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_ITC, 0, NULL, NULL, on_request, e,
                         MHD_OPTION_LISTEN_SOCKET, fd, MHD_OPTION_CONNECTION_LIMIT, CONNECTIONS_MAX,
                         MHD_OPTION_CONNECTION_TIMEOUT, IDLE_TIMEOUT_S, MHD_OPTION_END);
    if (server == NULL)
        return -ENOMEM; /* libmicrohttpd may have closed fd */
    e->daemons[e->n_daemons++] = server;
    return 0;
}

/* A name on several lines of /etc/hosts yields the same address again. */
static bool is_duplicate(const struct addrinfo *list, const struct addrinfo *a)
{
    for (; list != a; list = list->ai_next)
        if (list->ai_addrlen == a->ai_addrlen &&
            memcmp(list->ai_addr, a->ai_addr, a->ai_addrlen) == 0)
            return true;
    return false;
}

/* Skips the addresses that this machine lacks, such as ::1 without IPv6. */
static int serve_addresses(struct exporter *e, const struct addrinfo *list)
{
    for (const struct addrinfo *a = list; a != NULL && e->n_daemons < ADDRESSES_MAX;
         a = a->ai_next) {
        int err = is_duplicate(list, a) ? 0 : serve_address(e, a);

        if (err < 0 && err != -EADDRNOTAVAIL && err != -EAFNOSUPPORT)
            return err;
    }
    return e->n_daemons > 0 ? 0 : -EADDRNOTAVAIL;
}

int exporter_open(const char *host, uint16_t port, struct exporter_source source,
                  struct exporter **out, struct err *err)
{
    struct addrinfo *list;
    struct exporter *e;
    char service[sizeof("65535")];
    int ret;

    (void)snprintf(service, sizeof(service), "%u", port);
    ret = getaddrinfo(host, service, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &list);
    if (ret != 0)
        return err_set(err, -ENONET, "cannot resolve %s: %s", host, gai_strerror(ret));
    e = calloc(1, sizeof(*e));
    ret = -ENOMEM;
    if (e != NULL) {
        e->source = source;
        ret = serve_addresses(e, list);
    }
    freeaddrinfo(list);
    if (ret < 0) {
        exporter_close(e);
        return err_set(err, ret, "cannot listen on %s port %u: %s", host, port, strerror(-ret));
    }
    *out = e;
    return 0;
}

void exporter_close(struct exporter *e)
{
    for (unsigned i = 0; e != NULL && i < e->n_daemons; i++)
        MHD_stop_daemon(e->daemons[i]);
    free(e);
}
