/* listener.c - accepts connections, and reads refused ones to their end. */
#include "node/http/listener.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/log.h"
#include "common/io/binding.h"

#define BACKLOG 1024
#define BACKOFF_MS 100 /* how long to stop accepting when out of descriptors */

/* A socket in the epoll set: it listens, lingers, or is awaited. */
struct source {
    struct list link;
    int fd;
    bool listens;
    bool fresh; /* not in the epoll set yet */
    listener_ready_fn *ready; /* set if it is awaited */
    void *arg;
    uint64_t due_us, end_us, n_read;
};

struct listener {
    char name[320];
    int epoll, event;
    bool started;
    pthread_t thread;
    listener_accept_fn *accepted;
    void *arg;
    bool armed, complained; /* thread only; armed: the listening sockets are in the epoll set */
    pthread_mutex_t lock;
    struct list sources;       /* lock; lingering ones in order of arrival */
    unsigned n_lingering;      /* lock */
    bool stop_accepting, stop; /* lock */
    bool deaf;                 /* lock; the thread has closed the listening sockets */
    pthread_cond_t on_deaf;
};

static void wake(struct listener *l)
{
    uint64_t one = 1;

    (void)!write(l->event, &one, sizeof(one));
}

static void source_free(struct listener *l, struct source *s)
{
    list_remove(&s->link);
    l->n_lingering -= !s->listens;
    /* close() alone would not remove it: the server's own descriptor may keep the socket open. */
    (void)epoll_ctl(l->epoll, EPOLL_CTL_DEL, s->fd, NULL);
    close(s->fd);
    free(s);
}

static int source_add(struct listener *l, int fd, bool listens)
{
    struct source *s = calloc(1, sizeof(*s));
    uint64_t now = clock_now_us();

    if (s == NULL)
        return -ENOMEM;
    s->fd = fd;
    s->listens = listens;
    s->fresh = !listens;
    s->due_us = now + LISTENER_LINGER_US;
    s->end_us = now + LISTENER_LINGER_END_US;
    pthread_mutex_lock(&l->lock);
    list_insert(&l->sources, &s->link);
    l->n_lingering += !listens;
    pthread_mutex_unlock(&l->lock);
    return 0;
}

/* --- binding ---------------------------------------------------------------------------------- */

static int take_bound(void *listener, int fd)
{
    int err = source_add(listener, fd, true);

    if (err != 0)
        close(fd);
    return err;
}

int listener_bind(const char *host, uint16_t port, struct listener **out, struct err *err)
{
    struct listener *l = calloc(1, sizeof(*l));
    struct binding binding = {.host = host, .port = port, .take = take_bound, .arg = l};
    int r;

    if (l == NULL)
        return err_set(err, -ENOMEM, "no memory");
    snprintf(l->name, sizeof(l->name), "%.300s:%u", host, port);
    list_init(&l->sources);
    pthread_mutex_init(&l->lock, NULL);
    pthread_cond_init(&l->on_deaf, NULL);
    l->epoll = epoll_create1(EPOLL_CLOEXEC);
    l->event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (l->epoll < 0 || l->event < 0)
        r = err_set(err, -errno, "cannot listen: %s", strerror(errno));
    else
        r = binding_open(&binding, err);
    if (r != 0) {
        listener_free(l);
        return r;
    }
    *out = l;
    return 0;
}

void listener_addresses(const struct listener *l, struct buf *out)
{
    for (struct list *i = l->sources.next; i != &l->sources; i = i->next) {
        struct sockaddr_storage sa = {0};
        socklen_t len = sizeof(sa);
        char host[NI_MAXHOST], port[NI_MAXSERV];

        if (getsockname(container_of(i, struct source, link)->fd, (struct sockaddr *)&sa, &len) < 0)
            continue;
        if (getnameinfo((struct sockaddr *)&sa, len, host, sizeof(host), port, sizeof(port),
                        NI_NUMERICHOST | NI_NUMERICSERV) == 0)
            buf_addf(out, sa.ss_family == AF_INET6 ? "%s[%s]:%s" : "%s%s:%s",
                     out->len > 0 ? "," : "", host, port);
    }
}

/* --- the thread ------------------------------------------------------------------------------- */

static void watch(struct listener *l, struct source *s)
{
    struct epoll_event ev = {.events = EPOLLIN, .data.ptr = s};

    (void)epoll_ctl(l->epoll, EPOLL_CTL_ADD, s->fd, &ev);
}

/* Adds the listening sockets to the epoll set, or removes them. */
static void arm(struct listener *l, bool on)
{
    pthread_mutex_lock(&l->lock);
    for (struct list *i = l->sources.next; i != &l->sources; i = i->next) {
        struct source *s = container_of(i, struct source, link);

        if (!s->listens)
            continue;
        if (on)
            watch(l, s);
        else
            (void)epoll_ctl(l->epoll, EPOLL_CTL_DEL, s->fd, NULL);
    }
    pthread_mutex_unlock(&l->lock);
    l->armed = on;
}

/*
 * Limits how much of an answer the kernel buffers for a client that does not read it. Buffered
 * bytes count as sent, and their memory is in no budget.
 */
static void bound_unsent(int fd)
{
    int unsent_max = 1280 << 10; /* a chunk still goes out in one piece */

    (void)setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unsent_max, sizeof(unsent_max));
}

static void accept_some(struct listener *l, struct source *s)
{
    /* Limited, so that lingering sockets get their turn in a storm of new connections. */
    for (int i = 0; i < 64; i++) {
        int fd = accept4(s->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC), err;

        if (fd >= 0) {
            bound_unsent(fd);
            l->accepted(l->arg, fd);
            continue;
        }
        err = errno;
        if (err == EMFILE || err == ENFILE || err == ENOBUFS || err == ENOMEM) {
            if (!l->complained)
                log_event(EVENT_ACCEPT_FAILED, "error=%s", log_text(strerror(err)));
            l->complained = true;
            arm(l, false);
        }
        if (err != EINTR && err != ECONNABORTED)
            return;
    }
}

/* Drops what has arrived. Returns false if the socket should be closed. */
static bool drain(struct source *s)
{
    char trash[64 << 10];
    ssize_t n = recv(s->fd, trash, sizeof(trash), MSG_DONTWAIT);

    if (n < 0)
        return errno == EAGAIN || errno == EINTR;
    s->n_read += (uint64_t)n;
    s->due_us = clock_now_us() + LISTENER_LINGER_US;
    if (s->due_us > s->end_us)
        s->due_us = s->end_us;
    return n > 0 && s->n_read <= LISTENER_LINGER_BYTES_MAX;
}

/* Ends the wait for a socket. Drops the lock meanwhile; only this thread removes sources. */
static void end_wait_locked(struct listener *l, struct source *s)
{
    list_remove(&s->link);
    pthread_mutex_unlock(&l->lock);
    (void)epoll_ctl(l->epoll, EPOLL_CTL_DEL, s->fd, NULL);
    s->ready(s->arg, s->fd);
    free(s);
    pthread_mutex_lock(&l->lock);
}

static bool is_over_locked(const struct listener *l, const struct source *s, uint64_t now,
                           bool stopping)
{
    if (s->listens)
        return stopping;
    return s->due_us <= now ||
           (s->ready != NULL ? stopping : l->n_lingering > LISTENER_LINGERING_MAX);
}

/*
 * Adds new sources to the epoll set, closes those that timed out or were stopped. Returns the
 * timeout for epoll_wait(), or -2 to end the thread.
 */
static int tend(struct listener *l)
{
    uint64_t now = clock_now_us(), next = UINT64_MAX;
    bool stop, deaf, stopping;

    pthread_mutex_lock(&l->lock);
    stopping = l->stop_accepting;
    for (struct list *i = l->sources.next, *after; i != &l->sources; i = after) {
        struct source *s = container_of(i, struct source, link);

        after = i->next;
        if (is_over_locked(l, s, now, stopping)) {
            if (s->ready != NULL)
                end_wait_locked(l, s);
            else
                source_free(l, s);
            continue;
        }
        if (s->fresh) {
            s->fresh = false;
            watch(l, s);
        }
        if (!s->listens && s->due_us < next)
            next = s->due_us;
    }
    if (stopping && !l->deaf) {
        l->deaf = true;
        pthread_cond_broadcast(&l->on_deaf);
    }
    stop = l->stop;
    deaf = l->deaf;
    pthread_mutex_unlock(&l->lock);
    if (stop)
        return -2;
    if (!l->armed && !deaf)
        return BACKOFF_MS;
    return next == UINT64_MAX ? -1 : (int)((next - now) / 1000 + 1);
}

static void *listener_thread(void *arg)
{
    struct listener *l = arg;
    int timeout;

    while ((timeout = tend(l)) != -2) {
        struct epoll_event ev[64];
        int n = epoll_wait(l->epoll, ev, 64, timeout);

        if (!l->armed)
            arm(l, true);
        for (int i = 0; i < n; i++) {
            struct source *s = ev[i].data.ptr;
            uint64_t count;

            if (s == NULL) {
                (void)!read(l->event, &count, sizeof(count));
            } else if (s->listens) {
                accept_some(l, s);
            } else if (s->ready != NULL) {
                s->due_us = 0; /* tend() ends the wait */
            } else if (!drain(s)) {
                pthread_mutex_lock(&l->lock);
                source_free(l, s);
                pthread_mutex_unlock(&l->lock);
            }
        }
    }
    return NULL;
}

int listener_listen(struct listener *l, struct err *err)
{
    for (struct list *i = l->sources.next; i != &l->sources; i = i->next)
        if (listen(container_of(i, struct source, link)->fd, BACKLOG) != 0)
            return err_set(err, -errno, "cannot listen on %s: %s", l->name, strerror(errno));
    return 0;
}

int listener_start(struct listener *l, listener_accept_fn *accepted, void *arg, struct err *err)
{
    struct epoll_event ev = {.events = EPOLLIN, .data.ptr = NULL};
    int r;

    l->accepted = accepted;
    l->arg = arg;
    if (epoll_ctl(l->epoll, EPOLL_CTL_ADD, l->event, &ev) != 0)
        return err_set(err, -errno, "cannot listen: %s", strerror(errno));
    arm(l, true);
    r = pthread_create(&l->thread, NULL, listener_thread, l);
    if (r != 0)
        return err_set(err, -r, "cannot start a thread: %s", strerror(r));
    pthread_setname_np(l->thread, "kv-accept");
    l->started = true;
    return 0;
}

void listener_stop_accepting(struct listener *l)
{
    pthread_mutex_lock(&l->lock);
    l->stop_accepting = true;
    wake(l);
    while (l->started && !l->deaf)
        pthread_cond_wait(&l->on_deaf, &l->lock);
    pthread_mutex_unlock(&l->lock);
}

int listener_await(struct listener *l, int fd, uint64_t within_us, listener_ready_fn *ready,
                   void *arg)
{
    struct source *s = malloc(sizeof(*s));
    uint64_t due_us = clock_now_us() + within_us;
    bool stopping;

    if (s == NULL)
        return -ENOMEM;
    *s = (struct source){.fd = fd, .fresh = true, .ready = ready, .arg = arg, .due_us = due_us};
    pthread_mutex_lock(&l->lock);
    stopping = l->stop_accepting;
    if (stopping)
        free(s);
    else
        list_insert(&l->sources, &s->link);
    pthread_mutex_unlock(&l->lock);
    wake(l);
    return stopping ? -ESHUTDOWN : 0;
}

void listener_linger(struct listener *l, int fd)
{
    if (source_add(l, fd, false) != 0)
        close(fd);
    else
        wake(l);
}

void listener_dismiss(struct listener *l, int fd, struct span last)
{
    (void)send(fd, last.data, last.len, MSG_DONTWAIT | MSG_NOSIGNAL);
    shutdown(fd, SHUT_WR);
    listener_linger(l, fd);
}

void listener_free(struct listener *l)
{
    if (l == NULL)
        return;
    if (l->started) {
        pthread_mutex_lock(&l->lock);
        l->stop = true;
        pthread_mutex_unlock(&l->lock);
        wake(l);
        pthread_join(l->thread, NULL);
    }
    while (!list_empty(&l->sources))
        source_free(l, container_of(l->sources.next, struct source, link));
    if (l->epoll >= 0)
        close(l->epoll);
    if (l->event >= 0)
        close(l->event);
    pthread_cond_destroy(&l->on_deaf);
    pthread_mutex_destroy(&l->lock);
    free(l);
}
