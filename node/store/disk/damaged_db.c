/* damaged_db.c - builds scratch databases from the files of a damaged one. */
#include "node/store/disk/damaged_db.h"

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
#include "node/store/disk/wal/doubt.h"
#include "node/store/disk/feature_file.h"
#include "node/store/disk/store_disk.h"
#include "node/store/disk/table_list.h"
#include "node/store/disk/wal/wal_files.h"
#include "node/store/feature.h"

/* The damaged store's files, and what has been found in them. */
struct damaged_db {
    char dir[PATH_MAX];
    char db[PATH_MAX + 8], values[PATH_MAX + 8];
    struct dirent **files; /* of db, in the order of their numbers */
    int n_files;
    struct readable_parts found;
};

/* Fills s->dir, which is also open as s->db_fd, and opens it as s->rocks. */
typedef int build_fn(struct damaged_db *w, struct disk *s, struct err *err);

static bool matches(const struct damaged_db *w, int i, const char *pattern)
{
    return fnmatch(pattern, w->files[i]->d_name, 0) == 0;
}

static int link_tables(const struct damaged_db *w, int to)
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
static int copy_manifest(const struct damaged_db *w, int to)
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

/* Keeps the first reason. */
static void note_gap(struct damaged_db *w, const char *why)
{
    if (w->found.gap.msg[0] == '\0')
        (void)err_set(&w->found.gap, 0, "%s", why);
}

/* The tables are of use even if a log cannot be read. */
static void copy_logs(struct damaged_db *w, int to)
{
    int err = wal_files_copy(w->db, 0, to, "");

    if (err == 0)
        return;
    note_gap(w, "a log cannot be read");
    log_event(EVENT_SALVAGE_SKIPS_LOGS, "dir=%s error=%s", log_text(w->db),
              log_text(strerror(-err)));
}

/* --- by the MANIFEST -------------------------------------------------------------------------- */

/* The scratch directory will be gone when the text is read, and stands for the store's "db". */
static const char *without_scratch(char *text, const char *scratch)
{
    size_t len = strlen(scratch);

    for (char *at = text; (at = strstr(at, scratch)) != NULL; at += 2) {
        at[0] = 'd';
        at[1] = 'b';
        memmove(at + 2, at + len, strlen(at + len) + 1);
    }
    return text;
}

/* A replay skips what is missing without an error, so this makes the checks of a node's start. */
static void find_lost_writes(struct damaged_db *w, const char *copy)
{
    struct wal_report logs = {.verdict = WAL_INTACT};
    struct rocks_position reached = {0};
    struct err why;

    if (doubt_read(w->dir, &why) == 0)
        note_gap(w, why.msg);
    if (high_water_peek(w->dir, &reached) < 0)
        note_gap(w, HIGH_WATER_NAME " is missing or corrupt, so lost writes cannot be detected");
    else if (disk_check_logs(copy, reached, &logs, &why) < 0)
        note_gap(w, without_scratch(why.msg, copy));
    else if (logs.verdict == WAL_DOUBTFUL)
        note_gap(w, "a log is corrupt or incomplete");
}

static int build_from_manifest(struct damaged_db *w, struct disk *s, struct err *err)
{
    int ret = copy_manifest(w, s->db_fd);

    if (ret < 0)
        return err_set(err, ret, "cannot copy the MANIFEST: %s", strerror(-ret));
    copy_logs(w, s->db_fd);
    find_lost_writes(w, s->dir);
    ret = rocks_open(s->dir, ROCKS_REPLAY_SALVAGE, &s->broken, &s->rocks, err);
    w->found.lists_all = true;
    for (int i = 0; i < w->n_files; i++) /* opening has removed the links to unlisted tables */
        if (matches(w, i, "*.sst") && faccessat(s->db_fd, w->files[i]->d_name, F_OK, 0) < 0)
            w->found.lists_all = false;
    return ret;
}

/* An unreadable part of one table also hides the rows of intact tables in its range of keys. */
static bool is_readable(struct store *s)
{
    int err = 0;

    for (unsigned family = 0; err == 0 && family < ROCKS_N_FAMILIES; family++) {
        struct rocks_iter *it = rocks_iter_new(disk_of(s)->rocks, (enum rocks_family)family);

        if (it == NULL)
            return false;
        for (rocks_iter_seek(it, span_str("")); rocks_iter_valid(it); rocks_iter_next(it))
            continue;
        err = rocks_iter_err(it);
        rocks_iter_free(it);
    }
    return err == 0;
}

/* --- from the intact tables ------------------------------------------------------------------- */

/* Adds the table to `tables`, unless it is corrupt. */
static int add_table(const struct damaged_db *w, const char *name, const char *scratch,
                     struct table_list *tables, struct err *err)
{
    char path[sizeof(w->db) + NAME_MAX + 1];
    int ret;

    (void)snprintf(path, sizeof(path), "%s/%s", w->db, name);
    ret = table_list_add(tables, path, scratch, err);
    if (ret != -EBADMSG)
        return ret;
    log_event(EVENT_SALVAGE_CORRUPT_TABLE, "file=%s", log_text(path));
    return 0;
}

static int build_from_tables(struct damaged_db *w, struct disk *s, struct err *err)
{
    struct table_list tables = {0};
    int ret = 0;

    for (int i = 0; ret == 0 && i < w->n_files; i++)
        if (matches(w, i, "*.sst"))
            ret = add_table(w, w->files[i]->d_name, s->dir, &tables, err);
    if (ret == 0)
        ret = table_list_save(&tables, s->db_fd, err);
    table_list_fini(&tables);
    if (ret < 0)
        return ret;
    copy_logs(w, s->db_fd);
    return rocks_open_read_only(s->dir, ROCKS_REPLAY_SALVAGE, &s->rocks, err);
}

/* --- opening ---------------------------------------------------------------------------------- */

static int open_view(struct damaged_db *w, const char *scratch, build_fn *build, struct store **out,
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
    log_event(EVENT_SALVAGE_CANNOT_OPEN, "dir=%s error=%s", log_text(w->db), log_text(err->msg));
    disk_close(&s->base);
    return ret;
}

/* An unreadable list must not prevent a salvage, which changes no source. */
static int check_features(struct damaged_db *w, const char *dir, struct err *err)
{
    int ret = feature_file_check(dir, &w->found.features, err);

    if (ret != -EILSEQ && ret != -EIO)
        return ret;
    note_gap(w, "the list of features is corrupt, so a newer kvnode may have written it");
    w->found.features = feature_set_known();
    return 0;
}

int damaged_db_open(const char *dir, const char *scratch, struct readable_parts *out,
                    struct err *err)
{
    struct damaged_db w = {0};
    struct readable_parts *found = &w.found;
    int ret;

    if (realpath(dir, w.dir) == NULL)
        return err_set(err, -errno, "%s: %s", dir, strerror(errno));
    if (data_dir_is_locked(dir))
        return err_set(err, -EBUSY, "%s: in use by a kvnode; stop that first", dir);
    ret = check_features(&w, dir, err);
    if (ret < 0)
        return ret;
    if (mkdir(scratch, 0700) < 0 && errno != EEXIST)
        return err_set(err, -errno, "%s: %s", scratch, strerror(errno));
    (void)snprintf(w.db, sizeof(w.db), "%s/db", w.dir);
    (void)snprintf(w.values, sizeof(w.values), "%s/values", w.dir);
    w.n_files = scandir(w.db, &w.files, NULL, versionsort);
    if (w.n_files < 0)
        return err_set(err, -errno, "%s: %s", w.db, strerror(errno));
    if (open_view(&w, scratch, build_from_manifest, &found->listed, err) < 0) {
        found->lists_all = false;
        note_gap(&w, "the MANIFEST is missing or corrupt, so lost tables cannot be detected");
    }
    if ((!found->lists_all || !is_readable(found->listed)) &&
        open_view(&w, scratch, build_from_tables, &found->intact, err) < 0)
        note_gap(&w, "the intact tables cannot be opened");
    for (int i = 0; i < w.n_files; i++)
        free(w.files[i]);
    free(w.files);
    if (found->listed == NULL && found->intact == NULL)
        return err_wrap(err, -EBADMSG, "nothing in %s is readable; leave it out", dir);
    *out = *found;
    return 0;
}
