/* redis_disk.c - the room is measured at each look at Redis, and counted down in between. */
#include "node/store/redis/redis_disk.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/base/minmax.h"

#define RESERVE_MAX (UINT64_C(64) << 20) /* or an eighth of the disk, as with RocksDB */
#define LAST_FREE (UINT64_C(256) << 10)  /* for the probes, and for writes under way */
#define REWRITE_GAIN_MIN (UINT64_C(1) << 20)

void redis_disk_init(struct redis_disk *d)
{
    *d = (struct redis_disk){.fd = -1};
    pthread_mutex_init(&d->lock, NULL);
}

void redis_disk_fini(struct redis_disk *d)
{
    if (d->fd >= 0)
        close(d->fd);
    pthread_mutex_destroy(&d->lock);
}

/*
 * Returns the directory of Redis's files, or -1. In a container, that path may be another
 * directory, which then lacks them. Redis's own directory is often closed to other users.
 */
static int open_dir(const struct redis_info *info)
{
    bool may_be_here = info->is_local && (info->aof || info->dumps) && info->dir[0] == '/';
    int fd = may_be_here ? open(info->dir, O_PATH | O_DIRECTORY | O_CLOEXEC) : -1;
    struct stat st;

    if (fd < 0 || fstatat(fd, info->aof ? info->log_name : info->dump_name, &st, 0) == 0 ||
        errno == EACCES)
        return fd;
    close(fd);
    return -1;
}

/* Returns by how much the periodic dump may still grow. An unseen one counts as empty. */
static uint64_t dump_growth(int dir_fd, const struct redis_info *info)
{
    struct stat st;

    if (!info->dumps)
        return 0;
    if (dir_fd < 0 || fstatat(dir_fd, info->dump_name, &st, 0) < 0)
        return info->memory.used;
    return info->memory.used - min_u64(info->memory.used, (uint64_t)st.st_size);
}

/* UINT64_MAX: it is not known. */
static uint64_t measure_locked(struct redis_disk *d)
{
    struct statvfs st;

    if (d->fd < 0 || fstatvfs(d->fd, &st) < 0 || st.f_blocks == 0)
        return UINT64_MAX;
    d->total = (uint64_t)st.f_blocks * st.f_frsize;
    d->reserve = min_u64(d->total / 8, RESERVE_MAX);
    return (uint64_t)st.f_bavail * st.f_frsize;
}

/* Data is in the log and the dump, and in the one file that Redis writes to replace either. */
bool redis_disk_note(struct redis_disk *d, const struct redis_info *info)
{
    uint64_t copy_len = info->memory.used, n_free;
    uint64_t gain = info->log_len - min_u64(info->log_len, copy_len); /* of a rewrite, at least */
    int fd = open_dir(info);
    uint64_t owed_len = copy_len + dump_growth(fd, info);
    unsigned n_files = 1U + info->aof + info->dumps;
    bool is_copying = info->rewriting || info->is_dumping, is_short;

    pthread_mutex_lock(&d->lock);
    if (d->fd >= 0)
        close(d->fd);
    d->fd = fd;
    n_free = measure_locked(d);
    if (!is_copying || d->room == 0) /* meanwhile, an unknown part of the copy is on disk */
        d->room = (n_free - min_u64(n_free, d->reserve + owed_len)) / n_files;
    is_short = d->room < gain && n_free > copy_len + LAST_FREE;
    pthread_mutex_unlock(&d->lock);
    return is_short && !info->rewriting && gain > max_u64(copy_len / 4, REWRITE_GAIN_MIN);
}

bool redis_disk_take(struct redis_disk *d, uint64_t len)
{
    uint64_t n_free;
    bool fits;

    pthread_mutex_lock(&d->lock);
    n_free = measure_locked(d); /* other programs may fill the disk too */
    fits = n_free == UINT64_MAX || (len <= d->room && n_free >= d->reserve + len);
    d->room -= fits ? min_u64(len, d->room) : 0;
    pthread_mutex_unlock(&d->lock);
    return fits;
}

bool redis_disk_has_reserve(struct redis_disk *d, uint64_t len)
{
    uint64_t n_free;

    pthread_mutex_lock(&d->lock);
    n_free = measure_locked(d);
    pthread_mutex_unlock(&d->lock);
    return n_free >= LAST_FREE + len;
}

void redis_disk_limit(struct redis_disk *d, struct store_stats *stats)
{
    pthread_mutex_lock(&d->lock);
    if (d->fd >= 0 && d->total > 0 && (stats->disk_total == 0 || d->room < stats->disk_room)) {
        stats->disk_total = d->total;
        stats->disk_room = d->room;
        stats->disk_free = d->room + d->reserve;
    }
    pthread_mutex_unlock(&d->lock);
}
