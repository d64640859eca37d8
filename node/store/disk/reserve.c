/* reserve.c - disk space that values do not get, so that a full disk can still be emptied. */
#include "node/store/disk/reserve.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/base/minmax.h"

#define NAME "reserve"
/*
 * Enough for what the database has in memory and must write out, and for some hundred thousand
 * deletes. A small disk gives only a part of its size.
 */
#define SIZE_MAX_LEN (64u << 20)
#define SIZE_PART 8u
#define STEP_LEN (8u << 20) /* written per reserve_tend(), where space cannot be allocated */
#define PIECE_LEN (16u << 10)

struct reserve {
    const char *dir; /* for the log */
    int fd;
    uint64_t size;
    _Atomic uint64_t held_len;  /* what the file takes */
    atomic_bool full;           /* a value was refused, and that is logged */
    _Atomic uint64_t rewriting; /* what compaction needs, and what has come in since */
    pthread_mutex_t lock;       /* held while the file is emptied or filled */
};

/* Returns the free bytes, or UINT64_MAX if they cannot be told. */
static uint64_t room(const struct reserve *r)
{
    struct statvfs fs;

    return fstatvfs(r->fd, &fs) < 0 ? UINT64_MAX : (uint64_t)fs.f_bavail * fs.f_frsize;
}

static void empty_locked(struct reserve *r)
{
    if (ftruncate(r->fd, 0) == 0)
        atomic_store(&r->held_len, 0);
}

/* 0, or -EOPNOTSUPP also if fallocate() succeeds but sets nothing aside, as on ZFS. */
static int allocate_locked(struct reserve *r, uint64_t len)
{
    struct stat st;

    if (fallocate(r->fd, 0, 0, (off_t)len) < 0 || fstat(r->fd, &st) < 0)
        return -errno;
    if ((uint64_t)st.st_blocks * 512 < len / 2)
        return -EOPNOTSUPP;
    atomic_store(&r->held_len, len);
    return 0;
}

/* Writes the file up to `end`. Random bytes, because zeros would be compressed away. */
static int write_locked(struct reserve *r, uint64_t end)
{
    uint8_t bytes[PIECE_LEN];

    while (atomic_load(&r->held_len) < end) {
        ssize_t n = getrandom(bytes, sizeof(bytes), 0);

        if (n > 0)
            n = pwrite(r->fd, bytes, (size_t)n, (off_t)atomic_load(&r->held_len));
        if (n <= 0)
            return -EIO;
        atomic_fetch_add(&r->held_len, (uint64_t)n);
    }
    return 0;
}

void reserve_tend(struct reserve *r)
{
    uint64_t held_len = atomic_load(&r->held_len);
    int err;

    if (held_len >= r->size ||
        room(r) < 2 * r->size + r->size / 2 - held_len + atomic_load(&r->rewriting))
        return;
    pthread_mutex_lock(&r->lock);
    err = atomic_load(&r->held_len) == 0 ? allocate_locked(r, r->size) : -EOPNOTSUPP;
    if (err == -EOPNOTSUPP)
        err = write_locked(r, min_u64(atomic_load(&r->held_len) + STEP_LEN, r->size));
    if (err < 0)
        empty_locked(r); /* some of it may have been allocated */
    pthread_mutex_unlock(&r->lock);
}

static void give_up(struct reserve *r)
{
    pthread_mutex_lock(&r->lock);
    if (atomic_load(&r->held_len) > 0) {
        empty_locked(r);
        log_event(EVENT_DISK_FULL,
                  "dir=%s effect=\"the last reserve is used, for deletes\"", log_text(r->dir));
    }
    pthread_mutex_unlock(&r->lock);
}

bool reserve_is_at_stake(const struct reserve *r)
{
    return atomic_load(&r->held_len) > 0 && room(r) < r->size / 2;
}

void reserve_yield(struct reserve *r)
{
    if (reserve_is_at_stake(r))
        give_up(r);
}

int reserve_probe(struct reserve *r)
{
    if (pwrite(r->fd, "ok", 2, 0) >= 0 && fdatasync(r->fd) == 0)
        return 0;
    /* A copy-on-write file system needs room even to overwrite, but it has responded. */
    return errno == ENOSPC || errno == EDQUOT ? 0 : -errno;
}

bool reserve_has_spare(const struct reserve *r, uint64_t len)
{
    return reserve_admissible(r, room(r)) >= len;
}

void reserve_for_rewriting(struct reserve *r, uint64_t len)
{
    atomic_store(&r->rewriting, len);
}

bool reserve_lets_rewrite(const struct reserve *r, bool is_rewriting)
{
    return room(r) >= atomic_load(&r->rewriting) + (is_rewriting ? 0 : r->size / 4);
}

bool reserve_has_room(const struct reserve *r)
{
    return room(r) >= r->size;
}

bool reserve_suffices(struct reserve *r, unsigned part)
{
    uint64_t len = r->size / part;
    int err;

    pthread_mutex_lock(&r->lock);
    err = allocate_locked(r, len);
    if (err == -EOPNOTSUPP)
        err = write_locked(r, len);
    empty_locked(r);
    pthread_mutex_unlock(&r->lock);
    return err == 0;
}

static uint64_t kept_len(const struct reserve *r)
{
    return r->size + atomic_load(&r->rewriting);
}

uint64_t reserve_admissible(const struct reserve *r, uint64_t free_len)
{
    uint64_t kept = kept_len(r);

    return free_len > kept ? free_len - kept : 0;
}

static void note_refusal(struct reserve *r, uint64_t free_len, uint64_t needed)
{
    if (!atomic_exchange(&r->full, true))
        log_event(EVENT_DISK_FULL,
                  "dir=%s free=%llu needed=%llu "
                  "effect=\"values are refused; reads and deletes go on\"",
                  log_text(r->dir), (unsigned long long)free_len, (unsigned long long)needed);
}

bool reserve_admits(struct reserve *r, uint64_t len, bool in_tables)
{
    uint64_t kept = kept_len(r), free_len = room(r);
    bool fits = free_len >= kept && free_len - kept >= len;

    if (fits && in_tables)
        atomic_fetch_add(&r->rewriting, len);

    if (!fits)
        note_refusal(r, free_len, kept + len);
    if (fits && atomic_load(&r->full) && atomic_exchange(&r->full, false))
        log_event(EVENT_DISK_HAS_ROOM, "dir=%s free=%llu", log_text(r->dir),
                  (unsigned long long)free_len);
    return fits;
}

void reserve_note_shortage(struct reserve *r)
{
    uint64_t free_len = room(r);

    note_refusal(r, free_len, max_u64(kept_len(r), free_len) + 1);
}

bool reserve_lends(struct reserve *r, uint64_t len, struct reserve_floor floor)
{
    uint64_t needed = len + r->size * floor.sixty_fourths / 64 +
                      (floor.spares_compaction ? atomic_load(&r->rewriting) : 0);
    uint64_t free_len = room(r);

    if (free_len >= needed)
        return true;
    if (free_len + atomic_load(&r->held_len) < needed)
        return false;
    give_up(r);
    return true;
}

bool reserve_is_full(struct reserve *r)
{
    return atomic_load(&r->full);
}

int reserve_open(const char *dir, struct reserve **out, struct err *err)
{
    struct reserve *r = calloc(1, sizeof(*r));
    int dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC), ret = 0;
    struct statvfs fs = {0};

    if (dir_fd < 0)
        ret = -errno;
    else if (r == NULL)
        ret = -ENOMEM;
    if (r != NULL)
        r->fd = -1;
    if (ret == 0) {
        r->fd = openat(dir_fd, NAME, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
        if (r->fd < 0 || fstatvfs(r->fd, &fs) < 0)
            ret = -errno;
    }
    if (dir_fd >= 0)
        close(dir_fd);
    if (ret < 0) {
        if (r != NULL && r->fd >= 0)
            close(r->fd);
        free(r);
        return err_set(err, ret, "%s/" NAME ": %s", dir, strerror(-ret));
    }
    r->dir = dir;
    r->size = (uint64_t)fs.f_blocks * fs.f_frsize / SIZE_PART;
    if (r->size > SIZE_MAX_LEN)
        r->size = SIZE_MAX_LEN;
    pthread_mutex_init(&r->lock, NULL);
    (void)!ftruncate(r->fd, 0); /* it may be from a disk of another size */
    *out = r;
    return 0;
}

void reserve_close(struct reserve *r)
{
    if (r == NULL)
        return;
    close(r->fd);
    pthread_mutex_destroy(&r->lock);
    free(r);
}
