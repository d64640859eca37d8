/* high_water.c - how far the database had come when it last acknowledged a write. */
#include "node/store/disk/high_water.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "node/store/data_dir.h"

#define MARK_LEN 57 /* within one sector, so a power loss does not tear it */

struct high_water {
    int fd;
    atomic_int write_err;
    pthread_mutex_t lock;       /* orders the writes */
    struct rocks_position last; /* lock */
};

static uint64_t checksum(struct rocks_position p)
{
    uint64_t sum = hash_fmix64(~p.sequence);

    sum = hash_fmix64(sum ^ p.flushed_logs);
    sum = hash_fmix64(sum ^ p.oldest_log);
    sum = hash_fmix64(sum ^ p.manifest.number);
    sum = hash_fmix64(sum ^ p.manifest.len);
    sum = hash_fmix64(sum ^ p.manifest.hash);
    return hash_fmix64(sum ^ p.write_failed);
}

int high_water_open(const char *dir, struct high_water **out)
{
    int dir_fd = data_dir_fd(dir), fd, err;
    struct high_water *h;

    if (dir_fd < 0)
        return dir_fd;
    fd = openat(dir_fd, HIGH_WATER_NAME, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    err = -errno;
    close(dir_fd);
    if (fd < 0)
        return err;
    h = calloc(1, sizeof(*h));
    if (h == NULL) {
        close(fd);
        return -ENOMEM;
    }
    h->fd = fd;
    pthread_mutex_init(&h->lock, NULL);
    *out = h;
    return 0;
}

void high_water_close(struct high_water *h)
{
    if (h == NULL)
        return;
    (void)high_water_sync(h); /* a mark that lags is still valid */
    close(h->fd);
    pthread_mutex_destroy(&h->lock);
    free(h);
}

static int read_mark(int fd, struct rocks_position *out)
{
    uint8_t bytes[MARK_LEN];
    ssize_t n = pread(fd, bytes, sizeof(bytes), 0);
    struct rocks_position p;
    struct cursor c;

    if (n <= 0)
        return n == 0 ? -ENODATA : -errno;
    c = cursor_of(span_of(bytes, (size_t)n));
    p.sequence = cursor_u64(&c);
    p.flushed_logs = cursor_u64(&c);
    p.oldest_log = cursor_u64(&c);
    p.manifest.number = cursor_u64(&c);
    p.manifest.len = cursor_u64(&c);
    p.manifest.hash = cursor_u64(&c);
    p.write_failed = cursor_u8(&c) != 0;
    if (cursor_u64(&c) != checksum(p) || c.err < 0)
        return -EBADMSG;
    *out = p;
    return 0;
}

int high_water_read(struct high_water *h, struct rocks_position *out)
{
    return read_mark(h->fd, out);
}

int high_water_peek(const char *dir, struct rocks_position *out)
{
    int dir_fd = data_dir_fd(dir), fd, err;

    if (dir_fd < 0)
        return dir_fd;
    fd = openat(dir_fd, HIGH_WATER_NAME, O_RDONLY | O_CLOEXEC);
    err = fd < 0 ? -errno : read_mark(fd, out);
    if (fd >= 0)
        close(fd);
    close(dir_fd);
    return err;
}

int high_water_clear(struct high_water *h)
{
    return ftruncate(h->fd, 0) < 0 ? -errno : high_water_sync(h);
}

static int write_mark(int fd, struct rocks_position p)
{
    struct buf bytes = {0};
    int err;

    buf_u64(&bytes, p.sequence);
    buf_u64(&bytes, p.flushed_logs);
    buf_u64(&bytes, p.oldest_log);
    buf_u64(&bytes, p.manifest.number);
    buf_u64(&bytes, p.manifest.len);
    buf_u64(&bytes, p.manifest.hash);
    buf_u8(&bytes, p.write_failed);
    buf_u64(&bytes, checksum(p));
    err = bytes.err;
    if (err == 0) {
        ssize_t n = pwrite(fd, bytes.data, bytes.len, 0);

        if (n != MARK_LEN)
            err = n < 0 ? -errno : -EIO;
    }
    buf_fini(&bytes);
    return err;
}

void high_water_advance(struct high_water *h, struct rocks_position to)
{
    pthread_mutex_lock(&h->lock);
    /* The writers of one group commit see the same sequence number, and share one write. */
    if (to.sequence > h->last.sequence || (to.sequence == h->last.sequence && to.write_failed)) {
        h->last = to;
        atomic_store(&h->write_err, write_mark(h->fd, to));
    }
    pthread_mutex_unlock(&h->lock);
}

int high_water_sync(struct high_water *h)
{
    return fdatasync(h->fd) < 0 ? -errno : atomic_load(&h->write_err);
}
