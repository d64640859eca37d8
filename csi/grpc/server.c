/* server.c - one thread accepts connections, and starts and joins their threads. */
#include "csi/grpc/server.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "common/base/log.h"

#define CONNECTIONS_MAX 512
#define POLL_MS 1000

struct connection {
    const struct grpc_handler *handler; /* NULL: the slot is free */
    pthread_t thread;
    int fd;
};

struct grpc_server {
    struct sockaddr_un address;
    struct grpc_handler handler;
    int fd, stop_fd;
    pthread_t acceptor;
    struct connection connections[CONNECTIONS_MAX]; /* only the acceptor changes them */
};

static int send_all(int fd, const struct buf *bytes)
{
    for (size_t done = 0; done < bytes->len;) {
        ssize_t n = send(fd, bytes->data + done, bytes->len - done, MSG_NOSIGNAL);

        if (n < 0)
            return -errno;
        done += (size_t)n;
    }
    return 0;
}

static void *serve(void *arg)
{
    const struct connection *c = arg;
    struct grpc_session *session = grpc_session_new(*c->handler);
    struct buf output = {0};
    uint8_t input[4096];
    ssize_t len = 0;

    while (session != NULL) {
        int err = grpc_session_feed(session, span_of(input, (size_t)len), &output);

        if (send_all(c->fd, &output) < 0 || err < 0)
            break;
        buf_clear(&output);
        len = read(c->fd, input, sizeof(input));
        if (len <= 0)
            break;
    }
    (void)shutdown(c->fd, SHUT_RDWR);
    buf_fini(&output);
    grpc_session_free(session);
    return NULL;
}

/* bind() reports whatever has failed here. */
static void make_parents(struct sockaddr_un address)
{
    for (char *end = address.sun_path; (end = strchr(end + 1, '/')) != NULL; *end = '/') {
        *end = '\0';
        (void)mkdir(address.sun_path, 0750);
    }
}

static int listen_anew(struct grpc_server *s)
{
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);

    if (fd < 0)
        return -errno;
    make_parents(s->address);
    (void)unlink(s->address.sun_path);
    if (fchmod(fd, 0600) < 0 || bind(fd, (struct sockaddr *)&s->address, sizeof(s->address)) < 0 ||
        listen(fd, CONNECTIONS_MAX) < 0) {
        int err = -errno;

        close(fd);
        return err;
    }
    if (s->fd >= 0)
        close(s->fd);
    s->fd = fd;
    return 0;
}

static void release(struct connection *c)
{
    close(c->fd);
    c->handler = NULL;
}

/* Joins the threads that have ended. Returns a free slot, or NULL. */
static struct connection *reap(struct grpc_server *s)
{
    struct connection *vacant = NULL;

    for (struct connection *c = s->connections; c < s->connections + CONNECTIONS_MAX; c++) {
        if (c->handler != NULL && pthread_tryjoin_np(c->thread, NULL) == 0)
            release(c);
        if (c->handler == NULL)
            vacant = c;
    }
    return vacant;
}

static void *accept_all(void *arg)
{
    struct grpc_server *s = arg;

    (void)pthread_setname_np(pthread_self(), "grpc");
    for (;;) {
        struct connection *c = reap(s);
        struct pollfd events[] = {{s->stop_fd, POLLIN, 0}, {s->fd, POLLIN, 0}};

        if (poll(events, c != NULL ? 2 : 1, POLL_MS) > 0 && events[0].revents != 0)
            return NULL;
        if (access(s->address.sun_path, F_OK) < 0 && listen_anew(s) == 0)
            log_event(EVENT_SOCKET_RESTORED, "path=%s", log_text(s->address.sun_path));
        if (c == NULL)
            continue;
        c->fd = accept4(s->fd, NULL, NULL, SOCK_CLOEXEC);
        if (c->fd >= 0) {
            c->handler = &s->handler;
            if (pthread_create(&c->thread, NULL, serve, c) != 0)
                release(c);
        } else if (errno != EAGAIN) {
            (void)poll(events, 1, POLL_MS); /* out of descriptors: do not spin */
        }
    }
}

static void destroy(struct grpc_server *s)
{
    if (s->fd >= 0) {
        (void)unlink(s->address.sun_path);
        close(s->fd);
    }
    if (s->stop_fd >= 0)
        close(s->stop_fd);
    free(s);
}

int grpc_server_new(const char *path, struct grpc_handler handler, struct grpc_server **out,
                    struct err *why)
{
    struct grpc_server *s;
    int err;

    if (strlen(path) >= sizeof(s->address.sun_path))
        return err_set(why, -ENAMETOOLONG, "%s: the path is too long for a socket", path);
    s = calloc(1, sizeof(*s));
    if (s == NULL)
        return err_set(why, -ENOMEM, "out of memory");
    s->address.sun_family = AF_UNIX;
    memcpy(s->address.sun_path, path, strlen(path) + 1);
    s->handler = handler;
    s->fd = -1;
    s->stop_fd = eventfd(0, EFD_CLOEXEC);
    err = s->stop_fd < 0 ? -errno : listen_anew(s);
    if (err == 0)
        err = -pthread_create(&s->acceptor, NULL, accept_all, s);
    if (err < 0) {
        destroy(s);
        return err_set(why, err, "cannot listen at %s: %s", path, strerror(-err));
    }
    *out = s;
    return 0;
}

void grpc_server_free(struct grpc_server *s)
{
    if (s == NULL)
        return;
    (void)eventfd_write(s->stop_fd, 1);
    pthread_join(s->acceptor, NULL);
    for (struct connection *c = s->connections; c < s->connections + CONNECTIONS_MAX; c++) {
        if (c->handler == NULL)
            continue;
        (void)shutdown(c->fd, SHUT_RDWR);
        pthread_join(c->thread, NULL);
        release(c);
    }
    destroy(s);
}
