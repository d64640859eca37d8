/* spool.c - blobs too large for memory, each in a mapped temporary file without a name. */
#include "common/io/spool.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/base/limits.h"
#include "common/base/log.h"
#include "common/host/budgets.h"

/* Space that is left free for others: LEAVE_MAX or, on small disks, a fraction of their size. */
#define LEAVE_MAX (128u << 20)
#define LEAVE_PART 8u
#define PASS_ALIGN ((size_t)64 << 10) /* a multiple of any page */

static const char *spool_dir;
static struct workers *spool_workers;
static _Atomic uint64_t spooled_bytes, fallback_bytes;

void spool_set_dir(const char *dir)
{
    spool_dir = dir;
}

void spool_set_workers(struct workers *w)
{
    spool_workers = w;
}

const char *spool_get_dir(void)
{
    const char *dir = spool_dir != NULL ? spool_dir : getenv("TMPDIR");

    return dir != NULL && dir[0] != '\0' ? dir : "/var/tmp";
}

/* --- the file --------------------------------------------------------------------------------- */

/* Opens an empty temporary file without a name: its descriptor, or -errno. */
static int spool_open(void)
{
    char name[4096];
    int fd = open(spool_get_dir(), O_TMPFILE | O_RDWR | O_EXCL | O_CLOEXEC, 0600);

    if (fd >= 0)
        return fd;
    if (errno != EOPNOTSUPP && errno != EISDIR && errno != ENOENT && errno != EINVAL)
        return -errno;
    if (snprintf(name, sizeof(name), "%s/kvfs-XXXXXX", spool_get_dir()) >= (int)sizeof(name))
        return -ENAMETOOLONG;
    fd = mkostemp(name, O_CLOEXEC);
    if (fd < 0)
        return -errno;
    (void)unlink(name);
    return fd;
}

void spool_check(void)
{
    const char *dir = spool_get_dir();
    int fd = spool_open();

    if (fd >= 0)
        close(fd);
    else
        log_event(EVENT_NO_TEMPORARY_FILES,
                  "dir=%s error=%s effect=\"large values cannot be changed\" remedy=TMPDIR",
                  log_text(dir), log_text(strerror(-fd)));
}

bool spool_is_on_disk(void)
{
    struct statfs fs;

    return statfs(spool_get_dir(), &fs) == 0 && (uint32_t)fs.f_type != TMPFS_MAGIC &&
           (uint32_t)fs.f_type != RAMFS_MAGIC;
}

/* Makes a file of `has` bytes cap bytes long, and reserves disk space for those it lacks. */
static int allocate(int fd, size_t has, size_t cap)
{
    struct statvfs fs;
    int err;

    if (fstatvfs(fd, &fs) == 0 && fs.f_blocks > 0) { /* 0: no limit is known, as of ramfs */
        uint64_t room = (uint64_t)fs.f_bavail * fs.f_frsize;
        uint64_t leave = (uint64_t)fs.f_blocks * fs.f_frsize / LEAVE_PART;

        if (leave > LEAVE_MAX)
            leave = LEAVE_MAX;
        if (room < leave || room - leave < cap - has)
            return -ENOSPC;
    }
    do
        err = posix_fallocate(fd, (off_t)has, (off_t)(cap - has));
    while (err == EINTR);
    return -err;
}

void spool_post(struct loop_job *job)
{
    if (spool_workers != NULL)
        workers_post(spool_workers, job);
    else
        job->fn(job);
}

/* The file behind a large blob. */
struct spool {
    int fd;
    size_t room; /* length of file and mapping */
    void *data;  /* set when it is freed */
    struct loop_job job;
};

static void on_give_back(struct loop_job *job)
{
    struct spool *s = container_of(job, struct spool, job);

    (void)munmap(s->data, s->room);
    if (s->fd >= 0)
        close(s->fd);
    spooled_bytes -= s->room;
    free(s);
}

static void give_back(void *arg, void *data, size_t len)
{
    struct spool *s = arg;

    (void)len;
    s->data = data;
    s->job.fn = on_give_back;
    spool_post(&s->job);
}

/* Returns the file behind a blob; NULL: it is in memory. */
static struct spool *spool_of(const struct blob *b)
{
    return b->release == give_back ? b->arg : NULL;
}

static int new_spooled(size_t cap, struct blob **out)
{
    struct spool *s = calloc(1, sizeof(*s));
    struct blob *b = NULL;
    void *at = MAP_FAILED;
    int err;

    if (s == NULL)
        return -ENOMEM;
    s->room = cap;
    s->fd = spool_open();
    err = s->fd < 0 ? s->fd : allocate(s->fd, 0, cap);
    if (err == 0) {
        at = mmap(NULL, cap, PROT_READ | PROT_WRITE, MAP_SHARED, s->fd, 0);
        err = at == MAP_FAILED ? -errno : 0;
    }
    if (err == 0) {
        b = blob_borrow(at, cap, give_back, s);
        err = b == NULL ? -ENOMEM : 0;
    }
    if (err == 0) {
        b->mapped = true;
        spooled_bytes += cap;
        *out = b;
        return 0;
    }
    if (at != MAP_FAILED)
        (void)munmap(at, cap);
    if (s->fd >= 0)
        close(s->fd);
    free(s);
    return err;
}

static int grow(struct blob *b, struct spool *s, size_t cap)
{
    int err = cap > s->room ? allocate(s->fd, s->room, cap) : 0;
    void *at;

    if (err < 0)
        return err;
    if (cap > s->room) {
        at = mremap(b->data, s->room, cap, MREMAP_MAYMOVE);
        if (at == MAP_FAILED)
            return -errno;
        b->data = at;
        spooled_bytes += cap - s->room;
        s->room = cap;
    }
    b->len = cap;
    return 0;
}

/* --- the blob --------------------------------------------------------------------------------- */

int spool_reserve(struct blob **b, size_t used, size_t cap)
{
    struct blob *old = *b, *fresh = NULL;
    int err = 0;

    assert(old == NULL ? used == 0 : used <= old->len && used <= cap);
    if (old != NULL && spool_of(old) != NULL)
        return grow(old, spool_of(old), cap);
    if (cap > MEMORY_BLOB_MAX)
        err = new_spooled(cap, &fresh);
    else
        fresh = blob_new(cap);
    if (err == 0 && fresh == NULL)
        err = -ENOMEM;
    if (err == 0 && used > 0)
        err = spool_write(fresh, 0, span_of(old->data, used));
    if (err < 0) {
        blob_unref(fresh);
        return err;
    }
    blob_unref(old);
    *b = fresh;
    return 0;
}

static void free_fallback(void *arg, void *data, size_t len)
{
    (void)arg;
    free(data);
    fallback_bytes -= len;
}

int spool_new_file(size_t cap, struct blob **out)
{
    int err = new_spooled(cap, out);
    struct blob *b;
    void *data;

    if (err == 0)
        return 0;
    data = atomic_fetch_add(&fallback_bytes, cap) + cap <= memory_budget(MEMORY_SPOOL)
               ? malloc(cap)
               : NULL;
    b = data != NULL ? blob_borrow(data, cap, free_fallback, NULL) : NULL;
    if (b == NULL) {
        free_fallback(NULL, data, cap);
        return err;
    }
    *out = b;
    return 0;
}

void spool_seal(struct blob *b)
{
    struct spool *s = spool_of(b);

    if (s != NULL) {
        close(s->fd);
        s->fd = -1;
    }
}

void spool_discard(struct blob *b, size_t from, size_t to)
{
    assert(b->mapped && from <= to && to <= b->len);
    (void)madvise(b->data + from, to - from, MADV_REMOVE); /* needs no descriptor */
}

uint64_t spool_bytes(void)
{
    return spooled_bytes;
}

int spool_write(struct blob *b, size_t off, struct span part)
{
    const struct spool *s = spool_of(b);

    assert(off <= b->len && part.len <= b->len - off);
    if (s == NULL && part.len > 0 && part.data != b->data + off)
        memcpy(b->data + off, part.data, part.len);
    while (s != NULL && part.len > 0) {
        /* Cheaper than page faults in the mapping, and a failure is an error, not a signal. */
        ssize_t n = pwrite(s->fd, part.data, part.len, (off_t)off);

        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0)
            return n < 0 ? -errno : -EIO;
        part = span_of(part.data + n, part.len - (size_t)n);
        off += (size_t)n;
    }
    return 0;
}

void spool_pass(struct value v, size_t from, size_t to)
{
    size_t start, end;

    if (v.blob == NULL || !v.blob->mapped)
        return;
    assert(from <= to && to <= v.len);
    start = (size_t)(v.data - v.blob->data) + from;
    end = (size_t)(v.data - v.blob->data) + to;
    /* Both ends are rounded down: a page shared with the bytes that follow goes with those. */
    start -= start % PASS_ALIGN;
    end -= end % PASS_ALIGN;
    if (end > start)
        (void)madvise(v.blob->data + start, end - start, MADV_DONTNEED);
}
