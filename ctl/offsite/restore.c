/*
 * restore.c - kvctl offsite restore: chooses a backup, and reads it through `restic mount`. Unlike
 * `restic dump`, that can skip files, and goes on after a damaged one. It takes no lock, so the
 * repository may be full or read-only.
 */
#include <fcntl.h>
#include <limits.h>
#include <unistd.h>

#include "common/proto/attrs/marker.h"
#include "ctl/base/connection.h"
#include "ctl/base/new_file.h"
#include "ctl/base/output.h"
#include "ctl/deploy/paths.h"
#include "ctl/offsite/history.h"
#include "ctl/offsite/job.h"
#include "ctl/offsite/manifest.h"
#include "ctl/offsite/retrieval.h"
#include "ctl/base/stop.h"
#include "ctl/offsite/workspace.h"

struct restore {
    struct repository repository;
    struct history history;
    const struct saved_backup *backup;
    struct retrieval_args args;
    struct buf into;
    struct load load;
};

/* --- choosing --- */

static int choose_by_id(struct restore *r, const char *id, struct err *err)
{
    size_t n = 0;

    for (size_t i = 0; i < r->history.n; i++) {
        if (span_has_prefix(span_str(r->history.backups[i].id), span_str(id))) {
            r->backup = &r->history.backups[i];
            n++;
        }
    }
    if (n != 1)
        return err_set(err, -ENOENT, "%s the id '%s'; see 'kvctl offsite list'",
                       n == 0 ? "no backup has" : "several backups have", id);
    return 0;
}

static bool covers(const struct saved_backup *b, struct span path)
{
    struct span prefix = buf_span(&b->prefix);

    return span_has_prefix(path, prefix) || (path.len > 0 && key_is_marker(prefix) &&
                                             span_eq(span_of(prefix.data, prefix.len - 1), path));
}

/* origin 0: any. -EEXIST: the candidates are of several clusters. -ENOENT: there is none. */
static int choose_latest(struct restore *r, uint64_t origin)
{
    r->backup = NULL;
    for (size_t i = 0; i < r->history.n; i++) {
        const struct saved_backup *b = &r->history.backups[i];

        if (!b->is_complete || !covers(b, r->args.path) || (origin != 0 && b->origin != origin))
            continue;
        if (r->backup != NULL && r->backup->origin != b->origin)
            return -EEXIST;
        if (r->backup == NULL || b->run > r->backup->run)
            r->backup = b;
    }
    return r->backup != NULL ? 0 : -ENOENT;
}

/* The newest backup may be that of a rebuilt cluster, which was still nearly empty. */
static int choose(struct restore *r, struct err *err)
{
    uint64_t own = 0;
    int rc = choose_latest(r, 0);

    if (rc == -EEXIST && r->args.path.len > 0 &&
        offsite_read_origin(r->load.cluster, &own, NULL) == 0 && choose_latest(r, own) == 0)
        return 0;
    if (rc < 0)
        err_set(err, rc, "%s; choose one from 'kvctl offsite list', and pass its id with --backup",
                rc == -EEXIST ? "the repository has backups of several clusters"
                              : "no complete backup includes all that is to be restored");
    return rc;
}

/* --- restoring --- */

static int restore_settings(struct restore *r, struct err *err)
{
    int fd = openat(r->args.backup_fd, SAVED_SETTINGS, O_RDONLY | O_CLOEXEC), rc;
    struct settings settings = {0};
    struct buf text = {0};

    if (fd < 0)
        return path_error(SAVED_SETTINGS, err);
    rc = text_file_read_fd(fd, SAVED_SETTINGS, &text, err);
    close(fd);
    if (rc == 0 && text.len > 0 && (rc = settings_decode(buf_span(&text), &settings)) < 0)
        err_set(err, rc, SAVED_SETTINGS ": %s", strerror(-rc));
    if (rc == 0)
        r->load.applied = settings_restore(r->load.cluster, &settings);
    settings_fini(&settings);
    buf_fini(&text);
    return rc;
}

static int restore_mounted(struct restore *r, const char *mount_point, struct err *err)
{
    struct retrieval_args *args = &r->args;
    bool is_everything = args->path.len + args->into.len + r->backup->prefix.len == 0;
    char path[PATH_MAX];
    int rc;

    snprintf(path, sizeof(path), "%s/ids/%.*s", mount_point, BACKUP_SHORT_ID_LEN, r->backup->id);
    args->backup_fd = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (args->backup_fd < 0)
        return path_error("restic does not show the backup", err);
    args->saved_prefix = buf_span(&r->backup->prefix);
    progress_start(r->load.progress);
    r->load.progress->visible &= r->load.mode == LOAD_STORE;
    r->load.progress->total = args->path.len == 0 ? r->backup->n_bytes : 0;
    rc = retrieve_keys(args, &r->load);
    progress_end(r->load.progress);
    /* Last, because the saved keys may exceed a quota. */
    if (rc == 0 && is_everything && r->load.mode == LOAD_STORE &&
        (rc = restore_settings(r, err)) < 0)
        err_wrap(err, rc, "the keys are restored, but not the quotas and the snapshot schedule");
    close(args->backup_fd);
    return rc;
}

static int restore_backup(struct restore *r, bool json, struct err *err)
{
    struct command_line c = r->repository.restic;
    struct workspace workspace = {0};
    int rc;

    if (!json)
        output_line("Using the backup %.*s of %s.", BACKUP_SHORT_ID_LEN, r->backup->id,
                    backup_date(r->backup).text);
    command_line_add(&c, "--no-lock", "mount", NULL);
    stop_on_signals();
    rc = workspace_open(&workspace, "repository", err);
    if (rc == 0)
        rc = workspace_mount(&workspace, c, err);
    if (rc == 0)
        rc = restore_mounted(r, workspace.mount_point, err);
    workspace_close(&workspace);
    if (rc == 0)
        rc = load_report(&r->load, json, r->load.mode != LOAD_STORE ? "Would restore" : "Restored");
    if (rc >= 0 && !r->backup->is_complete) {
        output_warn("this backup is incomplete, so files may be missing");
        return rc == EXIT_OK ? EXIT_ATTENTION : rc;
    }
    return rc;
}

static int read_options(struct restore *r, const struct ctl *ctl, struct err *err)
{
    const char *path = ctl_option(ctl, "path"), *into = ctl_option(ctl, "into");

    if (path != NULL && path[0] == '\0')
        return err_set(err, EXIT_USAGE, "--path is empty; omit it to restore everything");
    if (into != NULL && (into[0] == '\0' || into[0] == '/'))
        return err_set(err, EXIT_USAGE,
                       "--into needs a directory of the cluster, without a leading '/'");
    if (into != NULL)
        buf_addf(&r->into, "%s%s", into, key_is_marker(span_str(into)) ? "" : "/");
    r->args = (struct retrieval_args){.path = span_str(path != NULL ? path : ""),
                                      .into = buf_span(&r->into)};
    r->load.mode = load_mode_of(ctl);
    r->load.overwrite = ctl_option(ctl, "overwrite") != NULL;
    return r->into.err < 0 ? r->into.err : repository_configure(&r->repository, ctl, err);
}

static int run_restore(struct ctl *ctl, struct err *err)
{
    struct restore r = {.load = {.progress = &(struct progress){0}, .err = err}};
    const char *id = ctl_option(ctl, "backup");
    int rc = read_options(&r, ctl, err);

    if (rc == 0)
        rc = ctl_connect(ctl, err);
    r.load.cluster = ctl->cluster;
    if (rc == 0)
        rc = history_load(&r.history, &r.repository, err);
    if (rc == 0)
        rc = id != NULL ? choose_by_id(&r, id, err) : choose(&r, err);
    if (rc == 0)
        rc = restore_backup(&r, ctl->json, err);
    history_fini(&r.history);
    repository_fini(&r.repository);
    buf_fini(&r.into);
    return rc;
}

const struct command offsite_restore_command = {
    .name = "offsite restore",
    .operands = "[REPOSITORY]",
    .summary = "Restore a file, a directory or everything.",
    .details = "It downloads only what it restores, and deletes no key. A new cluster also gets "
               "the quotas and the snapshot schedule, if everything is restored.",
    .example = "--path team/report.odt --into recovered",
    .manual = "backups.md",
    .n_operands_max = 1,
    .options = {REPOSITORY_OPTIONS,
                {.name = "path",
                 .value = "KEY",
                 .help = "Restore only this file or directory, named from the mount's root."},
                {.name = "backup",
                 .value = "ID",
                 .fallback = "the last complete one",
                 .help = "Use this backup, even if it is incomplete."},
                {.name = "into",
                 .value = "PREFIX",
                 .help = "Restore below this directory of the cluster, with the whole path."},
                {.name = "overwrite", .help = "Replace existing keys instead of skipping them."},
                {.name = "dry-run", .help = "List what would be restored, and change nothing."}},
    .run = run_restore,
};
