/*
 * notify.c - what kvfs asks of the kernel: notifications, and the visit of a moved directory.
 *
 * Both take locks. Linux finishes them even if kvfs is stopped or killed meanwhile, so they run on
 * a thread of the kernel, for which the thread of kvfs waits.
 */
#include "tests/whole/kernel/internal.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tests/whole/report/tally.h"
#include "tests/whole/report/trace.h"

#define VISIT_TRIES 250U /* this and the next as in mountpoint_visit() */
#define VISIT_PAUSE_US (2 * VT_MS)

typedef int job_fn(struct kernel *k, struct span body);

struct job {
    struct kernel *kernel;
    job_fn *fn;
    struct buf body;
    int err;
    struct vt_queue caller;
};

static void run_job(void *arg)
{
    struct job *job = arg;

    job->err = job->fn(job->kernel, buf_span(&job->body));
    buf_fini(&job->body);
    vt_wake(&job->caller);
}

static int run_in_kernel(struct kernel *k, job_fn *fn, struct buf body)
{
    struct job *job = malloc(sizeof(*job));
    int err;

    assert(job != NULL);
    *job = (struct job){k, fn, .body = body};
    vt_spawn_in(k->process, "notify", run_job, job);
    (void)vt_wait(&job->caller, VT_NEVER);
    err = job->err;
    free(job);
    return err;
}

/* --- notifications --- */

/* Copies the arguments, which begin with an id. Returns a reference of that inode, or NULL. */
static struct kinode *get_subject(struct kernel *k, struct span body, void *args, size_t len)
{
    struct kinode *in;
    uint64_t id;

    assert(body.len >= len);
    memcpy(args, body.data, len);
    memcpy(&id, body.data, sizeof(id));
    in = kinode_find(k, id);
    return in != NULL ? kinode_ref(in) : NULL;
}

/* fuse_reverse_inval_inode() */
static int invalidate_inode(struct kernel *k, struct span body)
{
    struct fuse_notify_inval_inode_out args;
    struct kinode *in = get_subject(k, body, &args, sizeof(args));

    if (in == NULL)
        return -ENOENT;
    trace(TRACE_REQUESTS, "  inode %llu is invalidated from %lld", (unsigned long long)in->id,
          (long long)args.off);
    tally_add(TOPIC_REQUEST, args.off < 0 ? "notify: attributes" : "notify: pages", 1);
    kinode_overtake(in);
    kinode_expire(in);
    in->lacks_acl = false;
    if (args.off >= 0)
        pages_invalidate(in, (uint64_t)args.off,
                         args.len > 0 ? (uint64_t)(args.off + args.len) : FILE_END);
    kinode_unref(in);
    return 0;
}

/* fuse_reverse_inval_entry(). To an older kernel, the flags are padding. */
static int invalidate_entry(struct kernel *k, struct span body)
{
    struct fuse_notify_inval_entry_out args;
    struct kinode *dir = get_subject(k, body, &args, sizeof(args));
    const char *name = (const char *)body.data + sizeof(args);
    bool only_expires = k->expires_names && (args.flags & FUSE_EXPIRE_ONLY);
    struct dentry *d;
    int err = -ENOENT;

    if (dir == NULL)
        return err;
    rw_lock(&dir->lock, true);
    dir->revoked_us = vt_now();
    d = dir->dentry != NULL ? dentry_find(dir->dentry, name) : NULL;
    if (d != NULL) {
        trace(TRACE_REQUESTS, "  name %s %s", name, only_expires ? "expires" : "is dropped");
        tally_add(TOPIC_REQUEST, "notify: expire a name", only_expires);
        tally_add(TOPIC_REQUEST, "notify: drop a name", !only_expires);
        kinode_note_new_entries(dir);
        dentry_ref(d)->until_us = 0;
        if (!only_expires)
            dentry_invalidate(d);
        dentry_unref(d);
        err = 0;
    }
    rw_unlock(&dir->lock);
    kinode_unref(dir);
    return err;
}

/* fuse_notify_store(): the size rises before the pages are locked. */
static int store(struct kernel *k, struct span body)
{
    struct fuse_notify_store_out args;
    struct kinode *in = get_subject(k, body, &args, sizeof(args));
    uint64_t end = args.offset + args.size;

    if (in == NULL)
        return -ENOENT;
    trace(TRACE_REQUESTS, "  inode %llu is extended to %llu", (unsigned long long)in->id,
          (unsigned long long)end);
    tally_add(TOPIC_REQUEST, "notify: store", 1);
    if (end > in->info.size)
        kinode_note_write(in, end);
    pages_store(in, args.offset, span_of(body.data + sizeof(args), args.size));
    kinode_unref(in);
    return 0;
}

int kernel_notify(struct kernel *k, int code, struct buf body)
{
    switch (code) {
    case FUSE_NOTIFY_INVAL_INODE:
        return run_in_kernel(k, invalidate_inode, body);
    case FUSE_NOTIFY_INVAL_ENTRY:
        /* It runs only at intervals, so that a queue of names does not add up their lags. */
        if (k->revocation_lag_us != 0 && vt_now() % k->revocation_lag_us > VT_MS)
            vt_sleep(k->revocation_lag_us - vt_now() % k->revocation_lag_us);
        return run_in_kernel(k, invalidate_entry, body);
    case FUSE_NOTIFY_STORE:
        return run_in_kernel(k, store, body);
    default:
        vt_fail("the mount sends notification %d, which the simulated kernel lacks", code);
    }
}

/* --- visits --- */

/* The lookups of mountpoint_visit(): its openat2(2) of the parent, and its linkat(2) there. */
static int visit(struct kernel *k, struct span path)
{
    struct walk w = walk_begin(&k->own_task, SYSCALL_BY_PATH);
    struct dentry *d = NULL;
    struct place at;
    int err = walk_to_parent(&w, (const char *)path.data, &at);

    if (err < 0)
        return err;
    call_begin(w.task, SYSCALL_MAKE);
    for (unsigned i = 0; i < VISIT_TRIES; i++) {
        rw_lock(&at.dir->inode->lock, true);
        err = look_up_locked(w.task, at, true, &d);
        rw_unlock(&at.dir->inode->lock);
        if (err != -ESTALE)
            break;
        vt_sleep(VISIT_PAUSE_US);
    }
    trace(TRACE_REQUESTS, "  %s is visited: %d", (const char *)path.data, err);
    dentry_unref(d);
    dentry_unref(at.dir);
    return err;
}

void kernel_serve_visit(struct kernel *k, const char *path)
{
    struct buf body = {0};

    if (k->own_task.pid == 0) {
        k->own_task.pid = gettid();
        task_register(&k->own_task);
    }
    buf_add_span(&body, name_bytes(path));
    (void)run_in_kernel(k, visit, body);
}
