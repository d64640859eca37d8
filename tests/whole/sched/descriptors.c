/* descriptors.c - replaces I/O on the descriptors of common/io/loop.c, devices and the log. */
#include "tests/whole/sched/descriptors.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdarg.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "tests/whole/sched/thread.h"

#define DEVICE_FDS_MAX 1024
#define VIRTUAL_FD_FIRST 1000000
#define VIRTUAL_FDS_MAX 16384

/* An eventfd, or an epoll instance that watches one. Numbers are not reused. */
static struct virtual_fd {
    struct virtual_fd *watcher;
    struct epoll_event event;
    bool is_ready;
    struct vt_queue waiters;
} virtual_fds[VIRTUAL_FDS_MAX];
static int n_virtual_fds;

static struct vt_device *devices[DEVICE_FDS_MAX];

/* --- epoll --- */

static int virtual_open(void)
{
    assert(n_virtual_fds < VIRTUAL_FDS_MAX);
    return VIRTUAL_FD_FIRST + n_virtual_fds++;
}

static struct virtual_fd *virtual_of(int fd)
{
    assert(fd >= VIRTUAL_FD_FIRST);
    return &virtual_fds[fd - VIRTUAL_FD_FIRST];
}

REPLACES(epoll_create1);
int __wrap_epoll_create1(int flags)
{
    (void)flags;
    return virtual_open();
}

REPLACES(eventfd);
int __wrap_eventfd(unsigned count, int flags)
{
    (void)count, (void)flags;
    return virtual_open();
}

REPLACES(epoll_ctl);
int __wrap_epoll_ctl(int epoll, int op, int fd, struct epoll_event *event)
{
    assert(op == EPOLL_CTL_ADD);
    virtual_of(fd)->watcher = virtual_of(epoll);
    virtual_of(epoll)->event = *event;
    return 0;
}

REPLACES(epoll_wait);
int __wrap_epoll_wait(int epoll, struct epoll_event *events, int cap, int timeout_ms)
{
    struct virtual_fd *v = virtual_of(epoll);

    assert(cap > 0 && timeout_ms >= 0);
    if (!v->is_ready)
        (void)vt_wait(&v->waiters, vt_now() + (uint64_t)timeout_ms * VT_MS);
    if (!v->is_ready)
        return 0;
    v->is_ready = false;
    events[0] = v->event;
    return 1;
}

/* --- devices --- */

static struct vt_device *device_of(int fd)
{
    return fd >= 0 && fd < DEVICE_FDS_MAX ? devices[fd] : NULL;
}

/* Returns fd, which is the result of a call that has made a descriptor. */
static int attach(int fd, struct vt_device *d)
{
    assert(fd < DEVICE_FDS_MAX || d == NULL);
    if (fd >= 0 && fd < DEVICE_FDS_MAX)
        devices[fd] = d;
    return fd;
}

int vt_device_open(struct vt_device *d)
{
    int fd = open("/dev/null", O_RDWR | O_CLOEXEC);

    assert(fd >= 0);
    return attach(fd, d);
}

void vt_device_close(struct vt_device *d)
{
    for (int fd = 0; fd < DEVICE_FDS_MAX; fd++)
        if (devices[fd] == d)
            (void)close(attach(fd, NULL));
}

REPLACES(dup2);
int __wrap_dup2(int old_fd, int new_fd)
{
    return attach(__real_dup2(old_fd, new_fd), device_of(old_fd));
}

REPLACES(dup3);
int __wrap_dup3(int old_fd, int new_fd, int flags)
{
    return attach(__real_dup3(old_fd, new_fd, flags), device_of(old_fd));
}

REPLACES(fcntl64);
int __wrap_fcntl64(int fd, int command, ...)
{
    va_list ap;
    int result;

    va_start(ap, command);
    result = __real_fcntl64(fd, command, va_arg(ap, void *));
    va_end(ap);
    return command == F_DUPFD || command == F_DUPFD_CLOEXEC ? attach(result, device_of(fd))
                                                            : result;
}

REPLACES(close);
int __wrap_close(int fd)
{
    return fd >= VIRTUAL_FD_FIRST ? 0 : __real_close(attach(fd, NULL));
}

/* This and the next deny a thread a descriptor table of its own, as seccomp may. */
REPLACES(close_range);
int __wrap_close_range(unsigned first, unsigned last, int flags)
{
    (void)first, (void)last, (void)flags;
    errno = EPERM;
    return -1;
}

REPLACES(unshare);
int __wrap_unshare(int flags)
{
    (void)flags;
    errno = EPERM;
    return -1;
}

/* --- reading and writing --- */

static ssize_t as_system_call(ssize_t result)
{
    if (result >= 0)
        return result;
    errno = (int)-result;
    return -1;
}

REPLACES(readv);
ssize_t __wrap_readv(int fd, const struct iovec *parts, int n)
{
    struct vt_device *d = device_of(fd);

    return d != NULL ? as_system_call(d->read(d, parts, n)) : __real_readv(fd, parts, n);
}

REPLACES(read);
ssize_t __wrap_read(int fd, void *out, size_t cap)
{
    return __wrap_readv(fd, &(struct iovec){out, cap}, 1);
}

REPLACES(writev);
ssize_t __wrap_writev(int fd, const struct iovec *parts, int n)
{
    struct vt_device *d = device_of(fd);

    return d != NULL ? as_system_call(d->write(d, parts, n)) : __real_writev(fd, parts, n);
}

REPLACES(write);
ssize_t __wrap_write(int fd, const void *data, size_t len)
{
    if (fd >= VIRTUAL_FD_FIRST) {
        virtual_of(fd)->watcher->is_ready = true;
        vt_wake(&virtual_of(fd)->watcher->waiters);
        return (ssize_t)len;
    }
    if (fd == STDERR_FILENO && thread_log(span_of(data, len)))
        return (ssize_t)len;
    return __wrap_writev(fd, &(struct iovec){(void *)(uintptr_t)data, len}, 1);
}
