/* exporter.c - serves a mount's metrics to Prometheus. */
#include "fs/base/exporter.h"

#include <errno.h>
#include <microhttpd.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/io/binding.h"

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

static int serve_socket(void *exporter, int fd)
{
    struct exporter *e = exporter;
    struct MHD_Daemon *server;

    if (e->n_daemons == ADDRESSES_MAX || listen(fd, SOMAXCONN) < 0) {
        int err = e->n_daemons == ADDRESSES_MAX ? 0 : -errno;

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

int exporter_open(const char *host, uint16_t port, struct exporter_source source,
                  struct exporter **out, struct err *err)
{
    struct exporter *e = malloc(sizeof(*e));
    struct binding binding = {host, port, .dual_stack = true, .take = serve_socket, .arg = e};
    int ret;

    if (e == NULL)
        return err_set(err, -ENOMEM, "no memory");
    *e = (struct exporter){.source = source};
    ret = binding_open(&binding, err);
    if (ret < 0)
        exporter_close(e);
    else
        *out = e;
    return ret;
}

void exporter_close(struct exporter *e)
{
    for (unsigned i = 0; e != NULL && i < e->n_daemons; i++)
        MHD_stop_daemon(e->daemons[i]);
    free(e);
}
