/* revisit.c - makes the kernel find out what a name is now, see revisit.h. */
#include "fs/ops/revisit.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/proto/keypath.h"

#define AWAIT_MS 5000

struct revisit {
    const char *mountpoint;
    pid_t pid;
    int fd;    /* each message is a path; one that ends in NUL is acknowledged */
    pthread_mutex_t await_lock;
    unsigned n_awaited; /* acknowledgements still to come; under await_lock */
    atomic_bool told; /* that the process has ended */
};

/* The process. It holds nothing of its parent's but the socket, and ends with it. */
static _Noreturn void look(int fd, const char *xattr)
{
    char path[PATH_MAX];
    struct statx st;
    ssize_t n;

    (void)setsid();
    (void)!chdir("/");
    (void)prctl(PR_SET_NAME, "kvfs-revisit");
    if (dup2(fd, 0) < 0)
        _exit(0);
    closefrom(1); /* unlike close_range(), also where a sandbox refuses that call */
    while ((n = recv(0, path, sizeof(path) - 1, 0)) > 0) {
        path[n] = 0;
        (void)lgetxattr(path, xattr, NULL, 0);
        (void)statx(AT_FDCWD, path, AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_FORCE_SYNC,
                    STATX_TYPE, &st);
        if (path[n - 1] == 0)
            (void)send(0, "", 1, MSG_NOSIGNAL);
    }
    _exit(0);
}

int revisit_new(const char *mountpoint, const char *xattr, struct revisit **out)
{
    struct revisit *r = calloc(1, sizeof(*r));
    int fds[2], err = 0;

    if (r == NULL)
        return -ENOMEM;
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds) < 0) {
        err = -errno;
        free(r);
        return err;
    }
    r->pid = fork();
    if (r->pid == 0)
        look(fds[1], xattr);
    if (r->pid < 0)
        err = -errno;
    close(fds[1]);
    if (err < 0) {
        close(fds[0]);
        free(r);
        return err;
    }
    r->mountpoint = mountpoint;
    r->fd = fds[0];
    pthread_mutex_init(&r->await_lock, NULL);
    *out = r;
    return 0;
}

static bool send_path(struct revisit *r, struct span key, bool acknowledge)
{
    struct buf path = {0};
    ssize_t sent = 0;

    buf_add_str(&path, r->mountpoint);
    buf_u8(&path, '/');
    key_to_path(&path, key);
    if (acknowledge)
        buf_u8(&path, 0);
    if (path.err == 0 && path.len < PATH_MAX)
        sent = send(r->fd, path.data, path.len, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (sent < 0 && errno != EAGAIN && !r->told) {
        r->told = true;
        log_event(LOG_LEVEL_WARN, "revisit-ended",
                  "effect=\"a name that changes its type elsewhere may show late, by a minute\" "
                  "remedy=\"mount again\"");
    }
    buf_fini(&path);
    return sent > 0;
}

void revisit_add(struct revisit *r, struct span key)
{
    (void)send_path(r, key, false);
}

void revisit_await(struct revisit *r, struct span key)
{
    struct pollfd readable = {.fd = r->fd, .events = POLLIN};
    char byte;

    pthread_mutex_lock(&r->await_lock);
    r->n_awaited += send_path(r, key, true);
    while (r->n_awaited > 0 && poll(&readable, 1, AWAIT_MS) > 0 && recv(r->fd, &byte, 1, 0) > 0)
        r->n_awaited--;
    pthread_mutex_unlock(&r->await_lock);
}

void revisit_free(struct revisit *r)
{
    if (r == NULL)
        return;
    /* There may be more to look at, which nobody needs now. If SIGCHLD is ignored and the process
     * has ended, its id may belong to another one. */
    if (waitpid(r->pid, NULL, WNOHANG) == 0)
        (void)kill(r->pid, SIGKILL);
    while (waitpid(r->pid, NULL, 0) < 0 && errno == EINTR) {
    }
    close(r->fd);
    pthread_mutex_destroy(&r->await_lock);
    free(r);
}
