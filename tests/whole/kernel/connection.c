/* connection.c - /dev/fuse: the queue of requests and their replies, after fs/fuse/dev.c. */
#include "tests/whole/kernel/internal.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/minmax.h"
#include "tests/whole/report/tally.h"

#define MINOR_OF_6_1 37U
#define MINOR_OF_6_2 38U          /* it can expire a name without dropping it */
#define HAS_EXPIRE_ONLY (1U << 3) /* in flags2; older headers lack it */
#define DELAY_MAX_US (50 * VT_MS)
#define REVOCATION_LAG_MAX_US (100 * VT_MS)
#define INTERRUPT_BIT UINT64_C(1)
#define N_PARTS 3U
#define OFFERED_FLAGS                                                                              \
    (FUSE_ASYNC_READ | FUSE_POSIX_LOCKS | FUSE_ATOMIC_O_TRUNC | FUSE_BIG_WRITES | FUSE_DONT_MASK | \
     FUSE_FLOCK_LOCKS | FUSE_AUTO_INVAL_DATA | FUSE_PARALLEL_DIROPS | FUSE_MAX_PAGES |             \
     FUSE_CACHE_SYMLINKS | FUSE_EXPLICIT_INVAL_DATA | FUSE_HANDLE_KILLPRIV_V2 |                    \
     FUSE_HAS_IOCTL_DIR | FUSE_POSIX_ACL | FUSE_INIT_EXT)

/* It lives on the stack of the thread that waits for it. */
struct request {
    struct list link;
    struct fuse_in_header head;
    const struct kernel_request *args;
    enum { NOT_INTERRUPTED, INTERRUPT_DUE, INTERRUPT_SENT } interrupt;
    bool is_finished;
    int err;
    struct vt_queue caller;
};

/* All requests for which kvfs has a handler. */
#define NAMED(name) [FUSE_##name] = #name
static const char *const opcode_names[] = {
    NAMED(INIT),
    NAMED(STATFS),
    NAMED(IOCTL),
    NAMED(LOOKUP),
    NAMED(FORGET),
    NAMED(BATCH_FORGET),
    NAMED(GETATTR),
    NAMED(ACCESS),
    NAMED(SETATTR),
    NAMED(READLINK),
    NAMED(GETXATTR),
    NAMED(LISTXATTR),
    NAMED(SETXATTR),
    NAMED(REMOVEXATTR),
    NAMED(CREATE),
    NAMED(TMPFILE),
    NAMED(OPEN),
    NAMED(READ),
    NAMED(WRITE),
    NAMED(FLUSH),
    NAMED(FSYNC),
    NAMED(RELEASE),
    NAMED(GETLK),
    NAMED(SETLK),
    NAMED(SETLKW),
    NAMED(FALLOCATE),
    NAMED(LSEEK),
    NAMED(COPY_FILE_RANGE),
    NAMED(MKDIR),
    NAMED(MKNOD),
    NAMED(SYMLINK),
    NAMED(LINK),
    NAMED(UNLINK),
    NAMED(RMDIR),
    [FUSE_RENAME2] = "RENAME",
    NAMED(OPENDIR),
    NAMED(READDIR),
    NAMED(READDIRPLUS),
    NAMED(RELEASEDIR),
    NAMED(FSYNCDIR),
    NAMED(INTERRUPT),
};

static struct kernel *kernel_of(struct vt_device *d)
{
    return container_of(d, struct kernel, device);
}

static struct request *request_at(struct list *link)
{
    return container_of(link, struct request, link);
}

struct span name_bytes(const char *name)
{
    return span_of(name, strlen(name) + 1);
}

/* --- requests --- */

static uint64_t next_unique(struct kernel *k)
{
    return 2 * ++k->n_requests;
}

static struct fuse_in_header header_of(const struct task *t, const struct kernel_request *rq)
{
    struct kernel *k = t->kernel;
    struct fuse_in_header head = {
        .opcode = rq->opcode, .unique = next_unique(k), .nodeid = rq->inode->id};

    if (rq->opcode == FUSE_RELEASE || rq->opcode == FUSE_RELEASEDIR) /* fuse_prepare_release() */
        return head;
    head.uid = t->uid;
    head.gid = t->gid;
    head.pid = k->opts.hides_callers && t != &k->own_task ? 0 : (uint32_t)t->pid;
    return head;
}

static void finish(struct request *r, int err)
{
    list_remove(&r->link);
    r->is_finished = true;
    r->err = err;
    vt_wake(&r->caller);
}

static void queue_interrupt(struct kernel *k, struct request *r)
{
    r->interrupt = INTERRUPT_DUE;
    vt_wake_one(&k->readers);
}

/* request_wait_answer(): a caught signal is passed on to the mount, and the wait goes on. */
static int exchange(struct task *t, const struct kernel_request *rq)
{
    struct kernel *k = t->kernel;
    struct request r = {.head = header_of(t, rq), .args = rq};
    uint64_t sent_us = vt_now();

    if (k->is_disconnected)
        return -ENOTCONN;
    list_insert(&k->unread, &r.link);
    vt_wake_one(&k->readers);
    if (t->alarm_us != 0 && !rq->is_background &&
        !vt_wait(&r.caller, max_u64(t->alarm_us, sent_us)))
        queue_interrupt(k, &r);
    while (!r.is_finished)
        (void)vt_wait(&r.caller, VT_NEVER);
    if (k->opts.on_reply != NULL && t != &k->own_task)
        k->opts.on_reply(t, opcode_names[rq->opcode], sent_us, r.err);
    return r.err;
}

static void delay(unsigned per_mille)
{
    if (rng_chance(&vt_rng, per_mille))
        vt_sleep(rng_below(&vt_rng, DELAY_MAX_US >> rng_below(&vt_rng, 6)));
}

int kernel_call(struct task *t, struct kernel_request rq)
{
    struct kernel *k = t->kernel;
    int err;

    if (!rq.is_background || rq.opcode != FUSE_READ) /* read-ahead is queued by its reader */
        delay(k->opts.delays);
    if (!rq.is_background) {
        err = exchange(t, &rq);
        delay(k->opts.delays / 2); /* the task applies the reply only when it runs again */
        return err;
    }
    while (k->n_background >= k->agreed.max_background) /* flush_bg_queue() */
        (void)vt_wait(&k->background_waiters, VT_NEVER);
    k->n_background++;
    err = exchange(t, &rq);
    k->n_background--;
    vt_wake(&k->background_waiters);
    return err;
}

void kernel_queue_forget(struct kernel *k, uint64_t id, uint64_t n_lookups)
{
    struct fuse_forget_one forget = {id, n_lookups};

    if (k->forgets.len == 0)
        vt_wake_one(&k->readers);
    buf_add_span(&k->forgets, BYTES_OF(forget));
}

/* --- reading the device --- */

static void scatter(const struct iovec *to, size_t offset, struct span bytes)
{
    for (; bytes.len > 0; to++) {
        size_t skipped = min_u64(offset, to->iov_len);
        size_t n = min_u64(bytes.len, to->iov_len - skipped);

        memcpy((uint8_t *)to->iov_base + skipped, bytes.data, n);
        bytes = span_of(bytes.data + n, bytes.len - n);
        offset -= skipped;
    }
}

static ssize_t deliver(const struct iovec *to, struct fuse_in_header head,
                       const struct span parts[N_PARTS])
{
    head.len = sizeof(head);
    for (unsigned i = 0; i < N_PARTS; i++) {
        scatter(to, head.len, parts[i]);
        head.len += (uint32_t)parts[i].len;
    }
    scatter(to, 0, BYTES_OF(head));
    tally_add(TOPIC_REQUEST, opcode_names[head.opcode], 1);
    return head.len;
}

static ssize_t deliver_interrupt(const struct iovec *to, struct request *r)
{
    struct fuse_in_header head = {.opcode = FUSE_INTERRUPT,
                                  .unique = r->head.unique | INTERRUPT_BIT};
    struct fuse_interrupt_in args = {r->head.unique};

    r->interrupt = INTERRUPT_SENT;
    return deliver(to, head, (struct span[N_PARTS]){BYTES_OF(args)});
}

/* fuse_read_forget() */
static ssize_t deliver_forgets(struct kernel *k, const struct iovec *to)
{
    struct fuse_in_header head = {.opcode = FUSE_BATCH_FORGET, .unique = next_unique(k)};
    struct span all = buf_span(&k->forgets);
    struct fuse_forget_one first;
    struct fuse_batch_forget_in batch = {.count = (uint32_t)(all.len / sizeof(first))};

    buf_clear(&k->forgets);
    if (batch.count > 1)
        return deliver(to, head, (struct span[N_PARTS]){BYTES_OF(batch), all});
    memcpy(&first, all.data, sizeof(first));
    head.opcode = FUSE_FORGET;
    head.nodeid = first.nodeid;
    return deliver(to, head, (struct span[N_PARTS]){BYTES_OF(first.nlookup)});
}

/* fuse_dev_do_read(): interrupts come first, and forgets take turns with requests. 0: nothing. */
static ssize_t deliver_next(struct kernel *k, const struct iovec *to)
{
    struct request *r;

    for (struct list *at = k->unanswered.next; at != &k->unanswered; at = at->next)
        if (request_at(at)->interrupt == INTERRUPT_DUE)
            return deliver_interrupt(to, request_at(at));
    if (k->forgets.len > 0 && (list_empty(&k->unread) || rng_chance(&vt_rng, 600)))
        return deliver_forgets(k, to);
    if (list_empty(&k->unread))
        return 0;
    r = request_at(k->unread.next);
    list_move(&k->unanswered, &r->link);
    if (r->interrupt == INTERRUPT_DUE)
        queue_interrupt(k, r);
    return deliver(to, r->head, r->args->parts);
}

static ssize_t device_read(struct vt_device *d, const struct iovec *parts, int n)
{
    struct kernel *k = kernel_of(d);

    assert(n > 0);
    while (!k->is_disconnected) {
        ssize_t len = deliver_next(k, parts);

        if (len > 0)
            return len;
        if (!vt_wait_interruptibly(&k->readers))
            return -EINTR;
    }
    return -ENODEV;
}

/* --- writing it --- */

/* Appends what follows the header. */
static void gather_body(const struct iovec *parts, int n, struct buf *out)
{
    for (int i = 0; i < n; i++) {
        size_t skipped = i == 0 ? sizeof(struct fuse_out_header) : 0;

        if (parts[i].iov_len > skipped)
            buf_add(out, (const uint8_t *)parts[i].iov_base + skipped, parts[i].iov_len - skipped);
    }
}

static struct request *find_unanswered(struct kernel *k, uint64_t unique)
{
    for (struct list *at = k->unanswered.next; at != &k->unanswered; at = at->next)
        if (request_at(at)->head.unique == (unique & ~INTERRUPT_BIT))
            return request_at(at);
    if (!k->is_disconnected && !(unique & INTERRUPT_BIT))
        vt_fail("the mount replies to request %llu twice", (unsigned long long)unique);
    return NULL;
}

/* fuse_dev_do_write() */
static int take_reply(struct kernel *k, struct fuse_out_header head, const struct iovec *parts,
                      int n)
{
    static struct buf body;
    struct request *r = find_unanswered(k, head.unique);

    if (r == NULL)
        return -ENOENT;
    if (head.unique & INTERRUPT_BIT) { /* the mount asks for the interrupt again */
        if (r->interrupt == NOT_INTERRUPTED)
            return -EINVAL;
        queue_interrupt(k, r);
        return 0;
    }
    buf_clear(&body);
    gather_body(parts, n, r->args->data != NULL ? r->args->data : &body);
    if (r->args->out != NULL && body.len > 0)
        memcpy(r->args->out, body.data, min_u64(body.len, r->args->out_len));
    finish(r, head.error);
    return 0;
}

static ssize_t device_write(struct vt_device *d, const struct iovec *parts, int n)
{
    struct fuse_out_header head;
    struct buf body = {0};
    int err;

    assert(n > 0 && parts[0].iov_len >= sizeof(head));
    memcpy(&head, parts[0].iov_base, sizeof(head));
    if (head.unique != 0) {
        err = take_reply(kernel_of(d), head, parts, n);
    } else {
        gather_body(parts, n, &body);
        err = kernel_notify(kernel_of(d), head.error, body);
    }
    return err < 0 ? err : (ssize_t)head.len;
}

/* --- lifetime --- */

/* kvfs gets READDIR only from a kernel that lacks READDIRPLUS, so some do not offer that. */
static void negotiate(void *arg)
{
    struct kernel *k = arg;
    bool has_plus = rng_chance(&vt_rng, 900);
    struct fuse_init_in offer = {.major = FUSE_KERNEL_VERSION,
                                 .minor = k->expires_names ? MINOR_OF_6_2 : MINOR_OF_6_1,
                                 .max_readahead = 128U << 10,
                                 .flags = OFFERED_FLAGS | (has_plus ? FUSE_DO_READDIRPLUS : 0),
                                 .flags2 = k->expires_names ? HAS_EXPIRE_ONLY : 0};
    struct kernel_request rq = {FUSE_INIT, k->root->inode, {BYTES_OF(offer)}, REPLY_IN(k->agreed)};

    (void)exchange(&k->own_task, &rq);
}

struct kernel *kernel_new(const struct kernel_opts *opts, int *fd)
{
    struct fuse_entry_out root = {.nodeid = FUSE_ROOT_ID, .attr.mode = S_IFDIR};
    struct kernel *k = malloc(sizeof(*k));

    assert(k != NULL);
    *k = (struct kernel){.device = {device_read, device_write}, .opts = *opts};
    k->process = vt_process_new(vt_process()->machine, false);
    k->own_task.kernel = k;
    k->revocation_lag_us = rng_chance(&vt_rng, 500) ? 0 : REVOCATION_LAG_MAX_US;
    k->expires_names = rng_chance(&vt_rng, 650);
    list_init(&k->unread);
    list_init(&k->unanswered);
    list_init(&k->inodes);
    k->root = dentry_new(NULL, "");
    k->root->inode = kinode_get(k, &root, ANY_VERSION);
    k->root->inode->dentry = k->root;
    for (size_t i = 0; i < sizeof(opcode_names) / sizeof(opcode_names[0]); i++)
        if (opcode_names[i] != NULL)
            tally_add(TOPIC_REQUEST, opcode_names[i], 0);
    vt_spawn_in(k->process, "init", negotiate, k);
    *fd = vt_device_open(&k->device);
    return k;
}

bool kernel_expires_names(const struct kernel *k)
{
    return k->expires_names;
}

void kernel_disconnect(struct kernel *k)
{
    k->is_disconnected = true;
    list_splice(&k->unanswered, &k->unread);
    while (!list_empty(&k->unanswered))
        finish(request_at(k->unanswered.next), -ENOTCONN);
    vt_wake(&k->readers);
}

void kernel_close(struct kernel *k)
{
    kernel_disconnect(k);
    vt_device_close(&k->device);
    for (struct list *at = k->inodes.next; at != &k->inodes; at = at->next)
        pages_evict(container_of(at, struct kinode, link), 1000);
}
