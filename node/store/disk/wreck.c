/* wreck.c - builds scratch databases from the files of a damaged one. */
#include "node/store/disk/wreck.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/log.h"
#include "node/store/data_dir.h"
#include "node/store/disk/store_disk.h"
#include "node/store/disk/wal_files.h"

struct wreck {
    char db[PATH_MAX + 8], values[PATH_MAX + 8];
    struct dirent **files; /* of db, in the order of their numbers */
    int n_files;
    bool has_unlisted_tables; /* the MANIFEST does not name them */
};

/* Fills s->dir, which is also open as s->db_fd, and opens it as s->rocks. */
typedef int build_fn(struct wreck *w, struct disk *s, struct err *err);

static bool matches(const struct wreck *w, int i, const char *pattern)
{
    return fnmatch(pattern, w->files[i]->d_name, 0) == 0;
}

static int link_tables(const struct wreck *w, int to)
{
    char path[sizeof(w->db) + NAME_MAX + 1];

    for (int i = 0; i < w->n_files; i++) {
        (void)snprintf(path, sizeof(path), "%s/%s", w->db, w->files[i]->d_name);
        if (matches(w, i, "*.sst") && symlinkat(path, to, w->files[i]->d_name) < 0)
            return -errno;
    }
    return 0;
}

/* CURRENT may be the damaged file, so this takes the newest MANIFEST. */
static int copy_manifest(const struct wreck *w, int to)
{
    char current[NAME_MAX + 2];
    struct buf bytes = {0};
    int i = w->n_files - 1, err;

    while (i >= 0 && !matches(w, i, "MANIFEST-*"))
        i--;
    if (i < 0)
        return -ENOENT;
    (void)snprintf(current, sizeof(current), "%s\n", w->files[i]->d_name);
    err = data_dir_load(w->db, w->files[i]->d_name, &bytes);
    if (err == 0)
        err = data_dir_save(to, w->files[i]->d_name, buf_span(&bytes));
    buf_fini(&bytes);
    return err < 0 ? err : data_dir_write(to, "CURRENT", current);
}

/* prefix: of the logs' numbers. The tables are of use even if a log cannot be read. */
static void copy_logs(const struct wreck *w, int to, const char *prefix)
{
    int err = wal_files_copy(w->db, 0, to, prefix);

    if (err < 0)
        log_event(LOG_LEVEL_WARN, "salvage-skips-logs", "dir=%s error=%s", log_text(w->db),
                  log_text(strerror(-err)));
}

static int build_from_manifest(struct wreck *w, struct disk *s, struct err *err)
{
    int ret = copy_manifest(w, s->db_fd);

    if (ret < 0)
        return err_set(err, ret, "cannot copy the MANIFEST: %s", strerror(-ret));
    copy_logs(w, s->db_fd, "");
    ret = rocks_open(s->dir, ROCKS_REPLAY_SALVAGE, &s->broken, &s->rocks, err);
    for (int i = 0; i < w->n_files; i++) /* opening has removed the links to such tables */
        if (matches(w, i, "*.sst") && faccessat(s->db_fd, w->files[i]->d_name, F_OK, 0) < 0)
            w->has_unlisted_tables = true;
    return ret;
}

/* RocksDB's repair would drop the log records of any family that has no table yet. */
static int build_from_tables(struct wreck *w, struct disk *s, struct err *err)
{
    int ret = rocks_repair(s->dir, err);

    if (ret < 0)
        return ret;
    copy_logs(w, s->db_fd, "1"); /* numbered above the new MANIFEST's, so that they are replayed */
    return rocks_open_read_only(s->dir, ROCKS_REPLAY_SALVAGE, &s->rocks, err);
}

static int open_view(struct wreck *w, const char *scratch, build_fn *build, struct store **out,
                     struct err *err)
{
    char path[PATH_MAX];
    struct disk *s = NULL;
    int ret;

    (void)snprintf(path, sizeof(path), "%s/XXXXXX", scratch);
    if (mkdtemp(path) == NULL)
        return err_set(err, -errno, "%s: %s", path, strerror(errno));
    if (disk_new(path, STORE_FSYNC_ALWAYS, &s) < 0)
        return err_set(err, -ENOMEM, "no memory");
    s->db_fd = data_dir_fd(path);
    ret = s->db_fd < 0 ? s->db_fd : link_tables(w, s->db_fd);
    ret = ret < 0 ? err_set(err, ret, "%s: %s", path, strerror(-ret)) : build(w, s, err);
    if (ret == 0)
        ret = value_dir_open(w->values, false, &s->broken, &s->values, err);
    if (ret == 0) {
        *out = &s->base;
        return 0;
    }
    log_event(LOG_LEVEL_WARN, "salvage-cannot-open", "dir=%s error=%s", log_text(w->db),
              log_text(err->msg));
    disk_close(&s->base);
    return ret;
}

int wreck_open(const char *dir, const char *scratch, struct store *out[WRECK_VIEWS_MAX],
               struct err *err)
{
    char absolute[PATH_MAX];
    struct wreck w = {0};
    int n = 0;

    if (realpath(dir, absolute) == NULL)
        return err_set(err, -errno, "%s: %s", dir, strerror(errno));
    if (data_dir_is_locked(dir))
        return err_set(err, -EBUSY, "%s: in use by a kvnode; stop that first", dir);
    if (mkdir(scratch, 0700) < 0 && errno != EEXIST)
        return err_set(err, -errno, "%s: %s", scratch, strerror(errno));
    (void)snprintf(w.db, sizeof(w.db), "%s/db", absolute);
    (void)snprintf(w.values, sizeof(w.values), "%s/values", absolute);
    w.n_files = scandir(w.db, &w.files, NULL, versionsort);
    if (w.n_files < 0)
        return err_set(err, -errno, "%s: %s", w.db, strerror(errno));
    n += open_view(&w, scratch, build_from_manifest, &out[n], err) == 0;
    if (n == 0 || w.has_unlisted_tables)
        n += open_view(&w, scratch, build_from_tables, &out[n], err) == 0;
    for (int i = 0; i < w.n_files; i++)
        free(w.files[i]);
    free(w.files);
    return n > 0 ? n : err_wrap(err, -EBADMSG, "nothing in %s is readable; leave it out", dir);
}
