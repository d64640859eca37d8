/*
 * value_file.c - values too large for the database: one file each, DIR/XX/ID. No id is used twice.
 */
#include "node/store/disk/value_file.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/store/data_dir.h"
#include "node/store/disk/direct_io.h"
#include "node/store/store.h"

#define N_DIRS VALUE_DIR_PARTS
#define SURVEY_TRIES 8u
#define PAGE_LEN 4096u
#define NAME_LEN 20 /* "xx/", 16 hex digits, NUL */
/* Writeback starts each time this much has been written, so that the final sync is short. */
#define WRITEBACK_LEN (4u << 20)

struct value_dir {
    int fd;
    bool sync;
    atomic_bool *broken;
    uint64_t first_id; /* of this process */
    _Atomic uint64_t next_id;
    /* Of the kept files: those of this process, and by part those of earlier ones. */
    _Atomic uint64_t size, inherited[N_DIRS];
    atomic_bool needs_sweep;
    struct direct_io direct;
};

struct store_file {
    struct value_dir *dir;
    int fd;
    bool left, skips_cache, syncs;
    uint64_t id, size, written, started; /* started: so much is on its way to the disk */
};

/* The low byte names the directory, so that consecutive ids go to different ones. */
static void file_name(uint64_t id, char out[NAME_LEN])
{
    snprintf(out, NAME_LEN, "%02x/%016" PRIx64, (unsigned)(id & (N_DIRS - 1)), id);
}

static int make_dirs(int fd)
{
    bool made = false;
    char name[12];

    for (unsigned i = 0; i < N_DIRS; i++) {
        snprintf(name, sizeof(name), "%02x", i);
        if (mkdirat(fd, name, 0700) == 0)
            made = true;
        else if (errno != EEXIST)
            return -errno;
    }
    return made && fsync(fd) < 0 ? -errno : 0;
}

int value_dir_open(const char *path, bool sync, atomic_bool *broken, struct value_dir **out,
                   struct err *err)
{
    struct value_dir *d = calloc(1, sizeof(*d));
    uint64_t base;
    int ret = 0;

    if (d == NULL)
        return err_set(err, -ENOMEM, "no memory");
    d->fd = -1;
    d->sync = sync;
    d->broken = broken;
    /* Ids count up from a random start: none is used twice, and none has to be read back. */
    if ((mkdir(path, 0700) < 0 && errno != EEXIST) || getrandom(&base, sizeof(base), 0) < 0)
        ret = -errno;
    if (ret == 0) {
        d->fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        ret = d->fd < 0 ? -errno : make_dirs(d->fd);
    }
    if (ret < 0) {
        value_dir_close(d);
        return err_set(err, ret, "%s: %s", path, strerror(-ret));
    }
    d->next_id = d->first_id = base;
    *out = d;
    return 0;
}

void value_dir_close(struct value_dir *d)
{
    if (d == NULL)
        return;
    if (d->fd >= 0)
        close(d->fd);
    direct_io_fini(&d->direct);
    free(d);
}

bool value_dir_is_at(const struct value_dir *d, const char *path)
{
    char name[12];

    for (unsigned i = 0; i < N_DIRS; i++) {
        snprintf(name, sizeof(name), "%02x", i);
        if (faccessat(d->fd, name, F_OK, 0) < 0 && errno == ENOENT)
            return false;
    }
    return !data_dir_is_removed(d->fd, path);
}

uint64_t value_dir_next_id(struct value_dir *d)
{
    return atomic_fetch_add(&d->next_id, 1);
}

int value_dir_read(struct value_dir *d, uint64_t id)
{
    char name[NAME_LEN];
    int fd;

    file_name(id, name);
    fd = openat(d->fd, name, O_RDONLY | O_CLOEXEC);
    return fd < 0 ? -errno : fd;
}

static bool is_own(const struct value_dir *d, uint64_t id)
{
    return id - d->first_id < atomic_load(&d->next_id) - d->first_id; /* ids may wrap around */
}

static void subtract_size(struct value_dir *d, uint64_t id, uint64_t size)
{
    atomic_fetch_sub(is_own(d, id) ? &d->size : &d->inherited[id % N_DIRS], size);
}

uint64_t value_dir_size(const struct value_dir *d)
{
    uint64_t size = atomic_load(&d->size);

    for (unsigned i = 0; i < N_DIRS; i++)
        size += atomic_load(&d->inherited[i]);
    return (int64_t)size > 0 ? size : 0; /* files that are not counted yet may be removed */
}

/* Returns the size without holes. st_blocks would also depend on compression and on timing. */
static uint64_t data_size(int fd)
{
    uint64_t size = 0;
    off_t start, end = 0;

    while ((start = lseek(fd, end, SEEK_DATA)) >= 0 && (end = lseek(fd, start, SEEK_HOLE)) > start)
        size += (uint64_t)(end - start);
    return size;
}

static uint64_t file_size(const struct value_dir *d, const char *name)
{
    struct stat st;
    uint64_t size;
    int fd;

    if (fstatat(d->fd, name, &st, 0) < 0)
        return 0;
    fd = st.st_blocks * S_BLKSIZE < st.st_size ? openat(d->fd, name, O_RDONLY | O_CLOEXEC) : -1;
    if (fd < 0)
        return (uint64_t)st.st_size;
    size = data_size(fd);
    close(fd);
    return size;
}

/* kept: its size is counted. */
static void remove_file(struct value_dir *d, uint64_t id, bool kept)
{
    char name[NAME_LEN];
    uint64_t size;

    file_name(id, name);
    size = kept ? file_size(d, name) : 0;
    if (unlinkat(d->fd, name, 0) == 0)
        subtract_size(d, id, size);
    else
        value_dir_request_sweep(d);
}

void value_dir_remove(struct value_dir *d, uint64_t id)
{
    remove_file(d, id, true);
}

static int extent_cmp(const void *a, const void *b)
{
    const struct value_extent *x = a, *y = b;

    return x->offset < y->offset ? -1 : x->offset > y->offset;
}

/* Whole pages only: zeroing a part of one would rewrite the live bytes beside it. */
static void punch(int fd, uint64_t from, uint64_t to)
{
    off_t start = (off_t)((from + PAGE_LEN - 1) / PAGE_LEN * PAGE_LEN);
    off_t end = (off_t)(to / PAGE_LEN * PAGE_LEN);

    if (start < end && lseek(fd, start, SEEK_DATA) < end)
        (void)fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, start, end - start);
}

int value_dir_punch(struct value_dir *d, uint64_t id, struct value_extent *keep, size_t n_keep)
{
    char name[NAME_LEN];
    uint64_t before, from = 0;
    struct stat st;
    int fd;

    file_name(id, name);
    fd = openat(d->fd, name, O_WRONLY | O_CLOEXEC);
    if (fd < 0)
        return errno == EMFILE || errno == ENFILE || errno == ENOMEM ? -errno : 0;
    /* Another link is somebody's backup, which still needs all of the bytes. */
    if (fstat(fd, &st) == 0 && st.st_nlink == 1) {
        before = data_size(fd);
        qsort(keep, n_keep, sizeof(*keep), extent_cmp);
        for (size_t i = 0; i < n_keep; i++) {
            punch(fd, from, keep[i].offset);
            from = keep[i].offset + keep[i].len;
        }
        punch(fd, from, (uint64_t)st.st_size);
        subtract_size(d, id, before - data_size(fd));
    }
    close(fd);
    return 0;
}

/* --- what a crash left ----------------------------------------------------------------- */

/* Reads the id from a file's name. False: the file is not ours to touch. */
static bool parse_name(const char *name, uint64_t *out)
{
    char again[17];
    char *end;
    uint64_t id = strtoull(name, &end, 16);

    snprintf(again, sizeof(again), "%016" PRIx64, id);
    if (strcmp(again, name) != 0)
        return false;
    *out = id;
    return true;
}

static DIR *open_part(struct value_dir *d, unsigned i)
{
    char name[12];
    DIR *dir;
    int fd;

    snprintf(name, sizeof(name), "%02x", i);
    fd = openat(d->fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return NULL;
    dir = fdopendir(fd);
    if (dir == NULL)
        close(fd);
    return dir;
}

int value_dir_used(struct value_dir *d)
{
    bool found = false;
    int err = 0;

    for (unsigned i = 0; i < N_DIRS && !found; i++) {
        DIR *dir = open_part(d, i);
        const struct dirent *e;
        uint64_t id;

        if (dir == NULL) {
            err = -errno;
            continue;
        }
        while (!found && (e = readdir(dir)) != NULL)
            found = parse_name(e->d_name, &id);
        closedir(dir);
    }
    return found ? 1 : err;
}

void value_dir_assume_size(struct value_dir *d, uint64_t size)
{
    for (unsigned i = 0; i < N_DIRS; i++)
        atomic_store(&d->inherited[i], (size + i) / N_DIRS);
}

static int list_inherited(struct value_dir *d, unsigned part, struct buf *ids, uint64_t *size)
{
    DIR *dir = open_part(d, part);
    const struct dirent *e;
    int err;

    if (dir == NULL)
        return -errno;
    buf_clear(ids);
    for (errno = 0; (e = readdir(dir)) != NULL; errno = 0) {
        char name[NAME_LEN];
        uint64_t id;

        if (!parse_name(e->d_name, &id) || is_own(d, id))
            continue;
        file_name(id, name);
        *size += file_size(d, name);
        buf_add(ids, &id, sizeof(id));
    }
    err = errno != 0 ? -errno : ids->err;
    closedir(dir);
    return err;
}

/* A file that shrinks or goes meanwhile spoils the sum. The next try finds the inodes cached. */
int value_dir_survey(struct value_dir *d, unsigned part, struct buf *out)
{
    for (unsigned i = 0; i < SURVEY_TRIES; i++) {
        uint64_t before = atomic_load(&d->inherited[part]), size = 0;
        int err = list_inherited(d, part, out, &size);

        if (err < 0 || atomic_exchange(&d->inherited[part], size) == before)
            return err;
    }
    value_dir_request_sweep(d);
    return 0;
}

void value_dir_request_sweep(struct value_dir *d)
{
    atomic_store(&d->needs_sweep, true);
}

bool value_dir_needs_sweep(const struct value_dir *d)
{
    return atomic_load(&d->needs_sweep);
}

/* --- a file on its way in -------------------------------------------------------------- */

int value_file_begin(struct value_dir *d, uint64_t size, struct store_file **out)
{
    struct store_file *f = calloc(1, sizeof(*f));
    char name[NAME_LEN];
    int err = 0;

    if (f == NULL)
        return -ENOMEM;
    f->dir = d;
    f->syncs = d->sync;
    f->size = size;
    f->id = value_dir_next_id(d);
    file_name(f->id, name);
    f->fd = openat(d->fd, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (f->fd < 0) {
        err = -errno;
        free(f);
        return err;
    }
    if (fallocate(f->fd, FALLOC_FL_KEEP_SIZE, 0, (off_t)size) < 0 && errno != EOPNOTSUPP &&
        errno != ENOSYS) {
        err = -errno;
        value_file_abort(f);
        return err;
    }
    *out = f;
    return 0;
}

/*
 * Breaks the store after a failure, unless the disk is merely full: a retry must not seem to
 * succeed.
 */
static int disk_failed(struct value_dir *d, int err)
{
    if (err != -ENOSPC && err != -EDQUOT && err != -EFBIG)
        atomic_store(d->broken, true);
    return err;
}

void value_file_skip_cache(struct store_file *f)
{
    f->skips_cache = true;
}

void value_file_force_sync(struct store_file *f)
{
    f->syncs = true;
}

int value_file_write(struct store_file *f, struct span part)
{
    struct span rest = part;
    int err = 0;

    if (part.len > f->size - f->written)
        return -EFBIG;
    if (f->skips_cache && f->written % DIRECT_IO_ALIGNMENT == 0)
        err = direct_io_write(&f->dir->direct, f->fd, &rest);
    if (err == 0)
        err = store_write_all(f->fd, rest);
    if (err < 0)
        return disk_failed(f->dir, err);
    f->written += part.len;
    if (f->written - f->started >= WRITEBACK_LEN) {
        (void)sync_file_range(f->fd, (off_t)f->started, (off_t)(f->written - f->started),
                              SYNC_FILE_RANGE_WRITE);
        f->started = f->written; /* only a hint: the final sync is what counts */
    }
    return 0;
}

static int sync_part(struct value_dir *d, uint64_t id)
{
    char name[NAME_LEN];
    int fd, err = 0;

    file_name(id, name);
    name[2] = '\0';
    fd = openat(d->fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    if (fsync(fd) < 0)
        err = disk_failed(d, -errno);
    close(fd);
    return err;
}

int value_file_finish(struct store_file *f)
{
    if (f->written != f->size)
        return -EINVAL;
    if (!f->syncs)
        return 0;
    if (fdatasync(f->fd) < 0)
        return disk_failed(f->dir, -errno);
    if (f->skips_cache) /* for what could not be written directly */
        (void)posix_fadvise(f->fd, 0, 0, POSIX_FADV_DONTNEED);
    return sync_part(f->dir, f->id);
}

uint64_t value_file_id(const struct store_file *f)
{
    return f->id;
}

void value_file_keep(struct store_file *f)
{
    atomic_fetch_add(&f->dir->size, f->size);
    close(f->fd);
    free(f);
}

void value_file_leave(struct store_file *f)
{
    f->left = true;
    value_dir_request_sweep(f->dir);
    atomic_fetch_add(&f->dir->size, f->size);
}

void value_file_abort(struct store_file *f)
{
    if (f == NULL)
        return;
    if (!f->left)
        remove_file(f->dir, f->id, false);
    close(f->fd);
    free(f);
}
