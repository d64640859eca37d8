/* ops_init.c - the beginning of a session: what the kernel and the mount agree on. */
#include "fs/ops/pump.h"

#include <linux/fuse.h>
#include <stdatomic.h>
#include <sys/uio.h>
#include <unistd.h>

void on_init(void *userdata, struct fuse_conn_info *conn)
{
    struct mount *m = userdata;

    conn->max_write = FILE_WRITE_MAX;
    /*
     * Background requests are readahead, writeback and release. While this many are under way, the
     * kernel holds back all others of the kind, so there must be room for some that wait for dead
     * nodes. The other half of the threads is for all other calls.
     */
    conn->max_background = (m->max_threads + 1) / 2;
    conn->time_gran = 1;
    /*
     * No AUTO_INVAL_DATA: the mount drops pages when it shows another version, so the kernel need
     * not ask for the attributes before each read. No ASYNC_DIO: the pieces of one append would
     * overtake each other. No READDIRPLUS_AUTO: every listing has the attributes anyway, so it may
     * as well return them. No HANDLE_KILLPRIV: that is the old way to leave set-user-ID bits to the
     * mount; for the new one see below.
     */
    conn->want &= ~(unsigned)(FUSE_CAP_AUTO_INVAL_DATA | FUSE_CAP_HANDLE_KILLPRIV |
                              FUSE_CAP_READDIRPLUS_AUTO | FUSE_CAP_ASYNC_DIO);
    /* DONT_MASK: a default ACL overrides the umask. POSIX_ACL implies default_permissions. */
    conn->want |= conn->capable & (FUSE_CAP_READDIRPLUS | FUSE_CAP_DONT_MASK |
                                   (m->checks_permissions ? FUSE_CAP_POSIX_ACL : 0));
    if (m->locks == NULL)
        conn->want &= ~(unsigned)(FUSE_CAP_POSIX_LOCKS | FUSE_CAP_FLOCK_LOCKS);
#if HAVE_LIBFUSE_3_17
    conn->want |= conn->capable & (FUSE_CAP_PARALLEL_DIROPS | FUSE_CAP_HANDLE_KILLPRIV_V2 |
                                   FUSE_CAP_DIRECT_IO_ALLOW_MMAP);
#else
    m->parallel_dirops = conn->capable & FUSE_CAP_PARALLEL_DIROPS;
#endif
    kernel_set_ops(fs_inodes(m->fs), notifier_ops(m->notifier, conn));
    if (m->on_ready != NULL)
        m->on_ready(m->callback_arg);
}

void session_unblock_wake_signal(void)
{
    sigset_t wake;

    sigemptyset(&wake);
    sigaddset(&wake, WAKE_SIGNAL);
    pthread_sigmask(SIG_UNBLOCK, &wake, NULL);
}

/* --- what libfuse forgets --------------------------------------------------------------------- */

/*
 * libfuse 3.14 defines FUSE_CAP_PARALLEL_DIROPS but does not pass it on. The kernel then allows
 * only one lookup at a time in a directory, and one that waits for a dead node holds up all others.
 * So set the flag here, in the first answer of the session, which is the one to INIT.
 *
 * libfuse does not know FUSE_HANDLE_KILLPRIV_V2 at all. With it, it is up to the mount to clear a
 * program's set-user-ID bit after a write, truncate or chown. The mount does so in any case
 * (attr_drop_privileges()), because the kernel never did for files that it does not cache. In
 * return the kernel stops asking for security.capability before each write, which was every other
 * request of a program that writes. A kernel that does not know the flag ignores it.
 *
 * Nor does libfuse know the flag that allows a file to be mapped although some handles bypass its
 * pages (those that append). The kernel keeps the two in step.
 */
#define ALLOW_MMAP (1u << 4) /* FUSE_DIRECT_IO_ALLOW_MMAP, in flags2: Linux 6.6 */

static ssize_t write_answer(int fd, struct iovec *iov, int count, void *userdata)
{
    const struct fuse_out_header *head = iov[0].iov_base;
    struct mount *m = userdata;

    if (head->unique != 0 /* not a notification */ && m->parallel_dirops &&
        !atomic_exchange(&m->greeted, true) && count == 2 &&
        iov[1].iov_len >= offsetof(struct fuse_init_out, max_background)) {
        struct fuse_init_out *hello = iov[1].iov_base;

        hello->flags |= FUSE_PARALLEL_DIROPS | FUSE_HANDLE_KILLPRIV_V2;
        if (iov[1].iov_len >= offsetof(struct fuse_init_out, unused)) {
            hello->flags |= FUSE_INIT_EXT;
            hello->flags2 |= ALLOW_MMAP;
        }
    }
    /* A hand-over has stopped the wait for a lock, see lock_request_end(). */
    if (head->error == -ENOTCONN && m->pump != NULL && pump_requeue(m->pump, head->unique))
        return head->len;
    return writev(fd, iov, count);
}

/* Nor does it know FUSE_TMPFILE (Linux 6.1), which is a CREATE of TMPFILE_NAME in all but name. */
void ops_adapt_request(void *request, size_t len)
{
    struct fuse_in_header *head = request;

    if (len >= sizeof(*head) && head->opcode == FUSE_TMPFILE)
        head->opcode = FUSE_CREATE;
}

static ssize_t read_request(int fd, void *buf, size_t len, void *userdata)
{
    ssize_t n = read(fd, buf, len);

    (void)userdata;
    if (n > 0)
        ops_adapt_request(buf, (size_t)n);
    return n;
}

int ops_init_io(struct fuse_session *session, int fd)
{
    static const struct fuse_custom_io io = {.writev = write_answer, .read = read_request};

    return fuse_session_custom_io(session, &io, fd);
}
