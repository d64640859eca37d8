/* ops_lock.c - the handlers of flock and fcntl locks. */
#include "fs/ops/pump.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/file.h>

/* Outlives its handler while the lock is awaited. */
struct pending_lock {
    struct lock_call call;
    fuse_req_t req;
    struct logged_request *logged;
};

static struct lock lock_of(const struct fuse_file_info *fi, const struct flock *fl)
{
    return (struct lock){
        .owner = fi->lock_owner,
        .type = fl->l_type == F_WRLCK   ? LOCK_EXCLUSIVE
                : fl->l_type == F_RDLCK ? LOCK_SHARED
                                        : LOCK_NONE,
        .start = (uint64_t)fl->l_start,
        .end = fl->l_len == 0 ? LOCK_EOF : (uint64_t)fl->l_start + (uint64_t)fl->l_len - 1,
    };
}

/*
 * EAGAIN and ENOLCK have other meanings within the mount. The kernel turns EINTR into its internal
 * ERESTARTSYS, which reaches the program unless a signal is pending; so a call that the mount's
 * shutdown ends gets ENOTCONN.
 */
static int lock_request_end(fuse_req_t req, struct caller *who, int err)
{
    int code;

    if (caller_result(who, err) == -EINTR && !fuse_req_interrupted(req))
        err = -ENOTCONN;
    code = request_end(req, who, err == -EBUSY ? 0 : err);
    if (err == -EBUSY)
        return EAGAIN;
    return err == -ENOBUFS || err == -EXDEV ? ENOLCK : code;
}

static void on_acquired(struct lock_call *call, int err)
{
    struct pending_lock *p = container_of(call, struct pending_lock, call);
    struct mount *m = mount_of(p->req);
    struct pump *pump = m->pump;
    int code = lock_request_end(p->req, &call->who, err);

    if (code == 0 && notifier_has_left(m->notifier))
        code = ENOTCONN;
    if (code == ENOTCONN && pump_requeue(pump, p->logged)) { /* a hand-over has stopped the wait */
        fuse_reply_none(p->req);
    } else {
        fuse_reply_err(p->req, code);
        pump_finish(pump, p->logged);
    }
    free(p);
}

/* Any signal ends the wait. The kernel restarts the call unless a handler is to see EINTR. */
static void on_signal(fuse_req_t req, void *arg)
{
    struct lock_call *call = arg;

    locks_interrupt(mount_of(req)->locks, call);
    caller_signalled(&call->who); /* it may be waiting for the cluster instead */
}

static void acquire(fuse_req_t req, struct handle *h, struct lock lock, bool wait)
{
    struct pending_lock *p = calloc(1, sizeof(*p));

    if (p != NULL)
        p->logged = pump_defer(mount_of(req)->pump);
    if (p == NULL || p->logged == NULL) {
        free(p);
        fuse_reply_err(req, ENOLCK);
        return;
    }
    p->req = req;
    p->call = (struct lock_call){.handle = h, .lock = lock, .wait = wait, .done = on_acquired};
    request_begin(req, CALL_LOCK, &p->call.who);
    if (wait)
        fuse_req_interrupt_func(req, on_signal, &p->call);
    locks_acquire(mount_of(req)->locks, &p->call);
}

static void set_lock(fuse_req_t req, fuse_ino_t ino, struct handle *h, struct lock lock, bool wait)
{
    struct caller who;

    if (control_has(ino)) { /* nothing there changes under a reader */
        fuse_reply_err(req, 0);
    } else if (lock.type != LOCK_NONE) {
        acquire(req, h, lock, wait);
    } else {
        request_begin(req, CALL_LOCK, &who);
        fuse_reply_err(
            req, lock_request_end(req, &who, locks_release(mount_of(req)->locks, &who, h, &lock)));
    }
}

void on_setlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *fl, int wait)
{
    set_lock(req, ino, handle_of(req, fi), lock_of(fi, fl), wait);
}

void on_flock(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, int op)
{
    /* The kernel may reuse the owner of a closed file before that file's RELEASE is served. */
    struct lock lock = {.owner = fi->lock_owner ^ fi->fh, .flags = LOCK_FLOCK, .end = LOCK_EOF};

    if (!(op & LOCK_UN))
        lock.type = op & LOCK_EX ? LOCK_EXCLUSIVE : LOCK_SHARED;
    set_lock(req, ino, handle_of(req, fi), lock, !(op & LOCK_NB));
}

void on_getlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *fl)
{
    static const short types[] = {
        [LOCK_NONE] = F_UNLCK, [LOCK_SHARED] = F_RDLCK, [LOCK_EXCLUSIVE] = F_WRLCK};
    struct lock lock = lock_of(fi, fl);
    struct caller who;
    int err = 0;

    request_begin(req, CALL_LOCK, &who);
    if (control_has(ino))
        lock.type = LOCK_NONE;
    else
        err = locks_test(mount_of(req)->locks, &who, handle_of(req, fi), &lock);
    err = lock_request_end(req, &who, err);
    if (err != 0) {
        fuse_reply_err(req, err);
        return;
    }
    fl->l_type = types[lock.type];
    fl->l_start = (off_t)lock.start;
    fl->l_len = lock.end == LOCK_EOF ? 0 : (off_t)(lock.end - lock.start + 1);
    fl->l_pid = lock.lease == 0 ? (pid_t)lock.pid : 0; /* another machine's would mislead */
    fuse_reply_lock(req, fl);
}
