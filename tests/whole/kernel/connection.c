/* connection.c - /dev/fuse: the queue of requests, their replies, and the mount's notifications. */
#include "tests/whole/kernel/internal.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"

#define PROTOCOL_MINOR 37U /* Linux 6.1 */
#define DELAY_MAX_US (50 * VT_MS)
#define OFFERED_FLAGS                                                                              \
    (FUSE_ASYNC_READ | FUSE_POSIX_LOCKS | FUSE_ATOMIC_O_TRUNC | FUSE_BIG_WRITES | FUSE_DONT_MASK | \
     FUSE_FLOCK_LOCKS | FUSE_DO_READDIRPLUS | FUSE_PARALLEL_DIROPS | FUSE_MAX_PAGES |              \
     FUSE_HANDLE_KILLPRIV_V2)

struct request {
    struct list link;
    struct fuse_in_header head;
    struct buf body;
    const struct kernel_request *waiting; /* NULL: nobody waits, and it is freed when it ends */
    int err;
    struct vt_queue caller;
};

static const char *const opcode_names[] = {
    [FUSE_LOOKUP] = "LOOKUP",
    [FUSE_GETATTR] = "GETATTR",
    [FUSE_MKDIR] = "MKDIR",
    [FUSE_UNLINK] = "UNLINK",
    [FUSE_RMDIR] = "RMDIR",
    [FUSE_RENAME2] = "RENAME",
    [FUSE_LINK] = "LINK",
    [FUSE_OPEN] = "OPEN",
    [FUSE_READ] = "READ",
    [FUSE_WRITE] = "WRITE",
    [FUSE_RELEASE] = "RELEASE",
    [FUSE_FSYNC] = "FSYNC",
    [FUSE_FLUSH] = "FLUSH",
    [FUSE_OPENDIR] = "OPENDIR",
    [FUSE_SETLK] = "SETLK",
    [FUSE_SETLKW] = "SETLKW",
    [FUSE_CREATE] = "CREATE",
    [FUSE_FSYNCDIR] = "FSYNCDIR",
    [FUSE_READDIRPLUS] = "READDIRPLUS",
};

static struct kernel *kernel_of(struct vt_device *d)
{
    return container_of(d, struct kernel, device);
}

struct span name_bytes(const char *name)
{
    return span_of(name, strlen(name) + 1);
}

/* --- requests --- */

static struct request *enqueue(struct kernel *k, struct fuse_in_header head,
                               const struct span *parts, unsigned n_parts)
{
    struct request *r = malloc(sizeof(*r));

    assert(r != NULL);
    *r = (struct request){.head = head};
    for (unsigned i = 0; i < n_parts; i++)
        buf_add_span(&r->body, parts[i]);
    r->head.len = (uint32_t)(sizeof(head) + r->body.len);
    r->head.unique = 2 * ++k->n_requests; /* odd numbers are for interrupts */
    list_insert(&k->unread, &r->link);
    vt_wake_one(&k->readers);
    return r;
}

static void finish(struct request *r, int err)
{
    list_remove(&r->link);
    buf_fini(&r->body);
    r->err = err;
    if (r->waiting != NULL)
        vt_wake(&r->caller);
    else
        free(r);
}

int kernel_call(struct task *t, struct kernel_request rq)
{
    struct kernel *k = t->kernel;
    struct fuse_in_header head = {.opcode = rq.opcode, .nodeid = rq.inode->id};
    struct request *r;
    uint64_t sent_us;
    int err;

    if (rng_chance(&vt_rng, k->opts.delays))
        vt_sleep(rng_below(&vt_rng, DELAY_MAX_US >> rng_below(&vt_rng, 6)));
    if (k->is_disconnected)
        return -ENOTCONN;
    head.pid = k->opts.hides_callers || rq.opcode == FUSE_RELEASE ? 0 : (uint32_t)t->pid;
    sent_us = vt_now();
    r = enqueue(k, head, rq.parts, sizeof(rq.parts) / sizeof(rq.parts[0]));
    r->waiting = &rq;
    (void)vt_wait(&r->caller, VT_NEVER);
    err = r->err;
    free(r);
    if (k->opts.on_reply != NULL)
        k->opts.on_reply(t, opcode_names[rq.opcode], sent_us, err);
    return err;
}

void kernel_send(struct kernel *k, uint32_t opcode, uint64_t id, struct span body)
{
    if (!k->is_disconnected)
        (void)enqueue(k, (struct fuse_in_header){.opcode = opcode, .nodeid = id}, &body, 1);
}

/* --- the device --- */

static void scatter(const struct iovec *parts, size_t offset, struct span bytes)
{
    for (; bytes.len > 0; parts++, offset = 0) {
        size_t n = min_u64(bytes.len, parts->iov_len - offset);

        memcpy((uint8_t *)parts->iov_base + offset, bytes.data, n);
        bytes = span_of(bytes.data + n, bytes.len - n);
    }
}

static ssize_t device_read(struct vt_device *d, const struct iovec *parts, int n)
{
    struct kernel *k = kernel_of(d);
    struct request *r;
    ssize_t len;

    assert(n > 0 && parts[0].iov_len >= sizeof(r->head));
    while (list_empty(&k->unread) && !k->is_disconnected)
        if (!vt_wait_interruptibly(&k->readers))
            return -EINTR;
    if (k->is_disconnected)
        return -ENODEV;
    r = container_of(k->unread.next, struct request, link);
    len = r->head.len;
    scatter(parts, 0, BYTES_OF(r->head));
    scatter(parts, sizeof(r->head), buf_span(&r->body));
    list_move(&k->unanswered, &r->link);
    if (r->head.opcode == FUSE_FORGET)
        finish(r, 0);
    return len;
}

static int take_reply(struct kernel *k, const struct fuse_out_header *head, struct span body)
{
    if (head->unique % 2 != 0) /* asks to repeat an interrupt, but no program gets signals */
        return -EINVAL;
    for (struct list *at = k->unanswered.next; at != &k->unanswered; at = at->next) {
        struct request *r = container_of(at, struct request, link);
        const struct kernel_request *rq = r->waiting;

        if (r->head.unique != head->unique)
            continue;
        if (rq != NULL && rq->data != NULL)
            buf_add_span(rq->data, body);
        else if (rq != NULL && rq->out != NULL && head->error == 0)
            memcpy(rq->out, body.data, min_u64(body.len, rq->out_len));
        finish(r, head->error);
        return 0;
    }
    if (!k->is_disconnected)
        vt_fail("the mount replies to request %llu twice", (unsigned long long)head->unique);
    return -ENOENT;
}

/* Names and pages are never trusted, so only a notification's effect on the size matters. */
static int take_notification(struct kernel *k, int code, struct span body)
{
    struct fuse_notify_store_out store = {0}; /* the others begin with the inode too */
    struct kinode *in;

    memcpy(&store, body.data, min_u64(body.len, sizeof(store)));
    in = kinode_find(k, store.nodeid);
    if (in == NULL)
        return -ENOENT;
    if (code == FUSE_NOTIFY_STORE)
        kinode_set_size(k, in, max_u64(in->info.size, store.offset + store.size));
    else if (code == FUSE_NOTIFY_INVAL_INODE)
        in->attr_version = ++k->attr_version;
    return 0;
}

static ssize_t device_write(struct vt_device *d, const struct iovec *parts, int n)
{
    static struct buf message;
    struct fuse_out_header head;
    struct span body;
    int err;

    buf_clear(&message);
    for (int i = 0; i < n; i++)
        buf_add(&message, parts[i].iov_base, parts[i].iov_len);
    assert(message.len >= sizeof(head));
    memcpy(&head, message.data, sizeof(head));
    body = span_of(message.data + sizeof(head), message.len - sizeof(head));
    err = head.unique != 0 ? take_reply(kernel_of(d), &head, body)
                           : take_notification(kernel_of(d), head.error, body);
    return err < 0 ? err : (ssize_t)message.len;
}

/* --- lifetime --- */

struct kernel *kernel_new(const struct kernel_opts *opts, int *fd)
{
    struct fuse_init_in init = {.major = FUSE_KERNEL_VERSION,
                                .minor = PROTOCOL_MINOR,
                                .max_readahead = 128U << 10,
                                .flags = OFFERED_FLAGS};
    struct kernel *k = malloc(sizeof(*k));

    assert(k != NULL);
    *k = (struct kernel){.device = {device_read, device_write}, .opts = *opts};
    list_init(&k->unread);
    list_init(&k->unanswered);
    list_init(&k->inodes);
    k->root = kinode_get(k, &(struct fuse_entry_out){.nodeid = FUSE_ROOT_ID}, 0);
    kernel_send(k, FUSE_INIT, 0, BYTES_OF(init));
    *fd = vt_device_open(&k->device);
    return k;
}

void kernel_disconnect(struct kernel *k)
{
    k->is_disconnected = true;
    list_splice(&k->unanswered, &k->unread);
    for (struct list *at = k->unanswered.next, *next; at != &k->unanswered; at = next) {
        next = at->next;
        finish(container_of(at, struct request, link), -ENOTCONN);
    }
    vt_wake(&k->readers);
}

void kernel_close(struct kernel *k)
{
    kernel_disconnect(k);
    vt_device_close(&k->device);
}
