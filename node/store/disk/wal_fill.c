/* wal_fill.c - appends zeros to the newest log whenever the records have nearly used them up. */
#include "node/store/disk/wal_fill.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/minmax.h"
#include "node/store/disk/wal_files.h"

#define PIECE_LEN (UINT64_C(64) << 10)
#define STEP_PIECES 8u
#define STEP_LEN (STEP_PIECES * PIECE_LEN)
/* For longer records, writing their space twice costs more than their syncs save. */
#define MEAN_LEN_MAX (32u << 10)
#define MEAN_RECORDS 16u
/* Below this, the space is better left to data. */
#define DISK_FREE_MIN (512u << 20)

struct wal_fill {
    char *db;
    pthread_mutex_t lock; /* guards all below, and keeps writes out during a fill */
    unsigned n_writing;
    bool has_failed;   /* a write, since none was last in progress */
    uint64_t log;      /* the number of the log that was last filled */
    uint64_t offset;   /* roughly where its records end */
    uint64_t due;      /* the offset at which to fill again */
    uint64_t mean_len; /* of recent records */
};

struct wal_fill *wal_fill_new(const char *db)
{
    struct wal_fill *f = calloc(1, sizeof(*f));

    if (f == NULL)
        return NULL;
    f->db = strdup(db);
    if (f->db == NULL) {
        free(f);
        return NULL;
    }
    pthread_mutex_init(&f->lock, NULL);
    return f;
}

void wal_fill_free(struct wal_fill *f)
{
    if (f == NULL)
        return;
    pthread_mutex_destroy(&f->lock);
    free(f->db);
    free(f);
}

/* On a file system that copies on write, an overwrite costs as much as an append. */
static bool is_worth_filling(int fd)
{
    struct statfs fs;

    return fstatfs(fd, &fs) == 0 &&
           (fs.f_type == EXT4_SUPER_MAGIC || fs.f_type == XFS_SUPER_MAGIC ||
            fs.f_type == TMPFS_MAGIC) &&
           (uint64_t)fs.f_bavail * (uint64_t)fs.f_frsize >= DISK_FREE_MIN;
}

/* Returns the intended length, which varies so that replicas do not pause for the same write. */
static uint64_t append_zeros(int fd)
{
    static const uint8_t zeros[PIECE_LEN];
    uint64_t wanted = STEP_LEN + clock_now_us() % STEP_PIECES * PIECE_LEN, len = 0;

    while (len < wanted && write(fd, zeros, PIECE_LEN) == (ssize_t)PIECE_LEN)
        len += PIECE_LEN;
    return wanted;
}

static void fill_locked(struct wal_fill *f)
{
    uint64_t log = 0;
    struct stat st;
    int fd = wal_files_find(f->db, UINT64_MAX, &log);

    f->due = f->offset + STEP_LEN;
    if (fd == 0)
        fd = wal_files_open(f->db, log, O_WRONLY | O_APPEND);
    if (fd < 0)
        return;
    /* A log of nothing but zeros would look like one that has lost its records. */
    if (fstat(fd, &st) == 0 && st.st_size > 0 && is_worth_filling(fd)) {
        uint64_t size = (uint64_t)st.st_size;

        f->offset = log == f->log ? min_u64(f->offset, size) : size;
        f->log = log;
        /* Only a restart reads the earlier records, so later ones may have their pages. */
        if (f->offset > STEP_LEN)
            (void)posix_fadvise(fd, 0, (off_t)(f->offset - STEP_LEN), POSIX_FADV_DONTNEED);
        f->due = size + (f->mean_len <= MEAN_LEN_MAX ? append_zeros(fd) : STEP_LEN) - PIECE_LEN;
    }
    close(fd);
}

void wal_fill_begin_write(struct wal_fill *f)
{
    pthread_mutex_lock(&f->lock);
    if (f->n_writing++ == 0)
        f->has_failed = false;
    pthread_mutex_unlock(&f->lock);
}

/*
 * A failed write may leave part of a record, which RocksDB tolerates only at the end of the file.
 * So zeros follow only writes that are known to have succeeded.
 */
void wal_fill_end_write(struct wal_fill *f, size_t len, enum wal_write outcome)
{
    pthread_mutex_lock(&f->lock);
    f->n_writing--;
    f->has_failed |= outcome == WAL_FAILED;
    f->mean_len = (f->mean_len * (MEAN_RECORDS - 1) + len) / MEAN_RECORDS;
    f->offset += WAL_HEADER_LEN + len;
    if (f->n_writing == 0 && !f->has_failed && outcome == WAL_SYNCED && f->offset >= f->due)
        fill_locked(f);
    pthread_mutex_unlock(&f->lock);
}
