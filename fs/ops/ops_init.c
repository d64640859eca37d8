/* ops_init.c - the beginning of a session: what the kernel and the mount agree on. */
#include "fs/ops/ops.h"

#include <fcntl.h>
#include <linux/fuse.h>
#include <string.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/base/minmax.h"

/*
 * Flags that libfuse 3.14 cannot pass on. They are added to its answer, whatever its version.
 *
 * PARALLEL_DIROPS: otherwise a lookup that waits for a dead node blocks its whole directory.
 * HANDLE_KILLPRIV_V2: the mount clears set-user-ID bits itself (attr_drop_privileges()), so the
 * kernel need not ask for security.capability before each write.
 * DIRECT_IO_ALLOW_MMAP (Linux 6.6): a handle that bypasses the page cache may still be mapped.
 */
#define ADDED_FLAGS (FUSE_PARALLEL_DIROPS | FUSE_HANDLE_KILLPRIV_V2 | FUSE_INIT_EXT)
#define ADDED_FLAGS2 (1U << 4) /* DIRECT_IO_ALLOW_MMAP, which older headers lack */

/*
 * ALLOW_IDMAP (Linux 6.12) hides the ids of all callers, even on the mount itself, so it takes an
 * option.
 */
#define IDMAP_FLAGS2 (1U << 8)

struct init_request {
    struct fuse_in_header head;
    struct fuse_init_in body;
};

struct init_answer {
    struct fuse_out_header head;
    struct fuse_init_out body;
    char later_fields[256];
};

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
     * not ask for the attributes before each read. No ASYNC_DIO without its option, which rules
     * appends out. No READDIRPLUS_AUTO: every listing has the attributes anyway, so it may
     * as well return them. No HANDLE_KILLPRIV: that is the old way to leave set-user-ID bits to the
     * mount; for the new one see above.
     */
    conn->want &= ~(unsigned)(FUSE_CAP_AUTO_INVAL_DATA | FUSE_CAP_HANDLE_KILLPRIV |
                              FUSE_CAP_READDIRPLUS_AUTO | (m->async_dio ? 0 : FUSE_CAP_ASYNC_DIO));
    /* DONT_MASK: a default ACL overrides the umask. POSIX_ACL implies default_permissions. */
    conn->want |= conn->capable & (FUSE_CAP_READDIRPLUS | FUSE_CAP_DONT_MASK);
    if (m->fs->checks_permissions)
        conn->want |= conn->capable & FUSE_CAP_POSIX_ACL;
    if (m->fs->shows_snapshot)
        conn->want |= conn->capable & FUSE_CAP_CACHE_SYMLINKS;
    if (m->locks == NULL)
        conn->want &= ~(unsigned)(FUSE_CAP_POSIX_LOCKS | FUSE_CAP_FLOCK_LOCKS);
#ifdef FUSE_CAP_OVER_IO_URING /* its requests would bypass the pump */
    conn->want &= ~(unsigned)FUSE_CAP_OVER_IO_URING;
#endif
    m->kernel = notifier_ops(m->notifier, conn);
}

/* Has libfuse serve a request while `sink` stands in for the session's descriptor. */
static int serve_into(struct fuse_session *session, struct buf *request, int sink)
{
    int fd = fuse_session_fd(session), saved = fcntl(fd, F_DUPFD_CLOEXEC, 0), err;

    if (saved < 0)
        return -errno;
    err = dup3(sink, fd, O_CLOEXEC) < 0 ? -errno : 0;
    if (err == 0) {
        fuse_session_process_buf(session,
                                 &(struct fuse_buf){.mem = request->data, .size = request->len});
        err = dup3(saved, fd, O_CLOEXEC) < 0 ? -errno : 0;
    }
    close(saved);
    return err;
}

static int capture_answer(struct fuse_session *session, struct buf *request,
                          struct init_answer *out)
{
    int ends[2], err;
    ssize_t len;

    if (pipe2(ends, O_CLOEXEC | O_NONBLOCK) < 0)
        return -errno;
    err = serve_into(session, request, ends[1]);
    len = read(ends[0], out, sizeof(*out));
    close(ends[0]);
    close(ends[1]);
    if (err < 0)
        return err;
    return len > 0 && (size_t)len == out->head.len ? out->head.error : -EPROTO;
}

/*
 * With SETXATTR_EXT, a kernel that checks permissions tells whether setting an ACL clears the
 * set-group-ID bit. But the state table does not record what INIT has agreed on, and a worker of
 * 0.11.0 expects such requests only with allow_idmap. So a mount with restart must do the same.
 */
static bool wants_setxattr_flags(const struct mount *m)
{
    return m->idmap == IDMAP_ON || (m->fs->checks_permissions && m->fs->state == NULL);
}

/* Returns the kernel's offer. All workers of a mount have the same options, and decide alike. */
static struct fuse_init_in take_offer(struct mount *m, const struct buf *request)
{
    struct init_request offer = {0};

    memcpy(&offer, request->data, min_u64(request->len, sizeof(offer)));
    if (m->idmap == IDMAP_WANTED && (offer.body.flags2 & IDMAP_FLAGS2))
        m->idmap = IDMAP_ON;
    m->has_setxattr_flags = wants_setxattr_flags(m) && (offer.body.flags & FUSE_SETXATTR_EXT);
    return offer.body;
}

int ops_replay_init(struct mount *m, struct fuse_session *session, struct buf *request)
{
    struct init_answer unused = {0};

    (void)take_offer(m, request);
    return capture_answer(session, request, &unused);
}

int ops_answer_init(struct mount *m, struct fuse_session *session, struct buf *request)
{
    struct fuse_init_in offer;
    struct init_answer answer = {0};
    int fd = fuse_session_fd(session), err;
    ssize_t len;

    if (buf_reserve(request, REQUEST_LEN_MAX) == NULL)
        return -ENOMEM;
    len = TEMP_FAILURE_RETRY(read(fd, request->data, REQUEST_LEN_MAX));
    if (len < 0)
        return -errno;
    request->len = (size_t)len;
    offer = take_offer(m, request);
    err = capture_answer(session, request, &answer);
    if (err < 0)
        return err;
    answer.body.flags |= offer.flags & ADDED_FLAGS;
    answer.body.flags2 |= offer.flags2 & ADDED_FLAGS2;
    if (m->has_setxattr_flags)
        answer.body.flags |= FUSE_SETXATTR_EXT;
    if (m->idmap == IDMAP_ON)
        answer.body.flags2 |= IDMAP_FLAGS2;
    else if (m->idmap == IDMAP_WANTED)
        log_event(EVENT_NO_IDMAP, "reason=\"allow_idmap needs Linux 6.12\"");
    return write(fd, &answer, answer.head.len) < 0 ? -errno : 0;
}
