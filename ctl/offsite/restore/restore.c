/*
 * restore.c - kvctl offsite restore: chooses a backup, and records in the cluster that it is in use
 * until the restore has run to its end. It writes nothing to the repository, not even a lock, so
 * that may be full or read-only, and the job's runs go on.
 */
#include <limits.h>
#include <unistd.h>

#include "common/base/quantity.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/keypath.h"
#include "ctl/backup/into.h"
#include "ctl/base/connection.h"
#include "ctl/base/output.h"
#include "ctl/base/restore_record.h"
#include "ctl/base/stop.h"
#include "ctl/offsite/job/job.h"
#include "ctl/offsite/restore/retrieval.h"

#define SPACE_MIN (1 << 20)

struct restore {
    struct ctl *ctl;
    struct repository repository;
    struct history history;
    const struct saved_backup *backup;
    struct span path;
    struct buf target; /* --into, and then the path */
    uint64_t space;
    bool salvages;
    enum {
        RECORD_NONE,
        RECORD_FOUND, /* of an earlier attempt */
        RECORD_NEW,
    } recorded;
    struct restore_record record;
    struct buf record_storage;
    char host[HOST_NAME_MAX + 1];
    struct load load;
};

/* --- choosing --- */

static int choose_by_id(struct restore *r, const char *id, struct err *err)
{
    size_t n = 0;

    for (size_t i = 0; i < r->history.n; i++) {
        if (backup_is_listed(&r->history.backups[i]) &&
            span_has_prefix(span_str(r->history.backups[i].id), span_str(id))) {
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

        if (b->kind != BACKUP_COMPLETE || !covers(b, r->path) ||
            (origin != 0 && b->origin != origin))
            continue;
        if (r->backup != NULL && r->backup->origin != b->origin)
            return -EEXIST;
        if (r->backup == NULL || b->run > r->backup->run)
            r->backup = b;
    }
    return r->backup != NULL ? 0 : -ENOENT;
}

/* The newest backup may be that of a rebuilt cluster, which was still nearly empty. */
static int choose_default(struct restore *r, struct err *err)
{
    uint64_t own = 0;
    int rc = history_confirm(&r->history, &r->repository, err);

    if (rc == -EBADMSG)
        return err_wrap(err, rc, "the last backup is unknown, so choose one with --backup");
    if (rc < 0)
        return rc;
    rc = choose_latest(r, 0);
    if (rc == -EEXIST && r->path.len > 0 && offsite_read_origin(r->load.cluster, &own, NULL) == 0 &&
        choose_latest(r, own) == 0)
        return 0;
    if (rc < 0)
        err_set(err, rc, "%s; choose one from 'kvctl offsite list', and pass its id with --backup",
                rc == -EEXIST ? "the repository has backups of several clusters"
                              : "no complete backup includes all that is to be restored");
    return rc;
}

/* A later backup may show the files as the interrupted attempt has left them. */
static int choose_as_before(struct restore *r, struct err *err)
{
    struct span id = r->record.backup_id, location = r->record.location;
    char text[BACKUP_ID_LEN + 1];

    snprintf(text, sizeof(text), "%.*s", (int)id.len, id.data);
    r->backup = history_find(&r->history, text);
    if (r->backup == NULL || !backup_is_listed(r->backup))
        return err_set(err, -ENOENT,
                       "an unfinished restore of these files has used the backup %.*s in %.*s, "
                       "which this repository lacks; choose one with --backup, or end that "
                       "restore with --give-up",
                       BACKUP_SHORT_ID_LEN, text, (int)location.len, location.data);
    output_warn("continuing an unfinished restore with its backup %.*s; --backup chooses another",
                BACKUP_SHORT_ID_LEN, text);
    return 0;
}

static int choose(struct restore *r, const char *id, struct err *err)
{
    if (id != NULL)
        return choose_by_id(r, id, err);
    return r->recorded == RECORD_FOUND ? choose_as_before(r, err) : choose_default(r, err);
}

/* --- the record --- */

static int find_record(struct restore *r, struct err *err)
{
    int rc;

    r->record = (struct restore_record){.path = r->path, .into = r->load.into};
    rc = restore_record_read(r->load.cluster, &r->record, &r->record_storage, err);
    r->recorded = rc == 0 ? RECORD_FOUND : RECORD_NONE;
    return rc;
}

/* Only an outage is an error. A restore must also work where it can have no record. */
static int look_for_record(struct restore *r, struct err *err)
{
    struct err why = {0};

    return find_record(r, &why) == -EHOSTDOWN ? err_set(err, -EHOSTDOWN, "%s", why.msg) : 0;
}

static void write_record(struct restore *r)
{
    struct restore_record own = {r->path, r->load.into, span_str(r->backup->id),
                                 .location = span_str(r->repository.location)};
    struct err why = {0};

    (void)gethostname(r->host, sizeof(r->host) - 1);
    own.host = span_str(r->host);
    own.started_us = cluster_now(r->load.cluster).now_us;
    if (restore_record_write(r->load.cluster, &own, &why) < 0) {
        output_warn("cannot record this restore in the cluster (%s), so the backup job may remove "
                    "its backup, and 'kvctl status' will not show it; if it is interrupted, repeat "
                    "it with --backup %.*s",
                    why.msg, BACKUP_SHORT_ID_LEN, r->backup->id);
        return;
    }
    r->record = own;
    r->recorded = r->recorded == RECORD_FOUND ? RECORD_FOUND : RECORD_NEW;
}

/* A first attempt that has had nothing to restore, or was refused, leaves no record either. */
static void end_record(const struct restore *r, int rc)
{
    bool has_ended =
        rc == 0 || ((rc == -ENOENT || rc == BACKUP_REFUSED) && r->recorded == RECORD_NEW);
    struct err why = {0};

    if (r->recorded == RECORD_NONE || r->load.mode != LOAD_STORE)
        return;
    if (!has_ended)
        output_warn("the restore is unfinished, and its backup %.*s is kept; repeat it, or end it "
                    "with --give-up",
                    BACKUP_SHORT_ID_LEN, r->backup->id);
    else if (restore_record_delete(r->load.cluster, &r->record, &why) < 0)
        output_warn(
            "the cluster still shows this restore as unfinished (%s); end it with --give-up",
            why.msg);
}

static int give_up(struct restore *r, bool json, struct err *err)
{
    struct json j = {.out = &(struct buf){0}};
    int rc = find_record(r, err);

    if (rc == -ENOENT)
        return err_set(err, rc,
                       "no unfinished restore has this --path and --into; see 'kvctl status'");
    if (rc < 0 || (rc = restore_record_delete(r->load.cluster, &r->record, err)) < 0)
        return rc;
    if (!json) {
        output_line("Gave up the restore. Its files stay as they are, and its backup may expire.");
        return 0;
    }
    json_begin(&j, '{');
    json_field_key(&j, "given_up", r->record.backup_id);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

/* --- restoring --- */

static int restore_settings(struct restore *r, struct span text, struct err *err)
{
    struct settings settings = {0};
    int rc = text.len > 0 ? settings_decode(text, &settings) : 0;

    if (rc == 0)
        r->load.applied = settings_restore(r->ctl, &settings);
    else
        err_set(err, rc, "the keys are restored, but not the quotas and other settings: %s",
                strerror(-rc));
    settings_fini(&settings);
    return rc;
}

static int restore_keys(struct restore *r, struct err *err)
{
    bool is_everything = r->path.len + r->load.into.len + r->backup->prefix.len == 0;
    struct progress *progress = r->load.progress;
    struct buf settings = {0};
    struct retrieval_args args = {&r->repository,
                                  {&r->history, r->backup, r->path, r->load.into},
                                  r->space,
                                  is_everything && r->load.mode == LOAD_STORE ? &settings : NULL,
                                  r->salvages};
    int rc;

    progress_start(progress);
    progress->visible &= r->load.mode == LOAD_STORE;
    progress->total = r->path.len == 0 ? r->backup->n_bytes : 0;
    rc = retrieve_keys(&args, &r->load);
    progress_end(progress);
    /* Last, because the saved keys may exceed a quota. */
    if (rc == 0 && args.settings != NULL)
        rc = restore_settings(r, buf_span(&settings), err);
    buf_fini(&settings);
    return rc;
}

static int restore_backup(struct restore *r, bool json, struct err *err)
{
    int rc;

    if (!json)
        output_line("Using the backup %.*s of %s.", BACKUP_SHORT_ID_LEN, r->backup->id,
                    backup_date(r->backup).text);
    (void)fflush(stdout);
    history_warn_if_shrunk(&r->history, r->backup);
    stop_on_signals();
    if (r->load.mode == LOAD_STORE)
        write_record(r);
    rc = restore_keys(r, err);
    end_record(r, rc);
    if (rc == 0)
        rc = load_report(&r->load, json, r->load.mode != LOAD_STORE ? "Would restore" : "Restored");
    if (rc >= 0 && r->backup->kind != BACKUP_COMPLETE) {
        output_warn("this backup is incomplete, so files may be missing");
        return rc == EXIT_OK ? EXIT_ATTENTION : rc;
    }
    return rc;
}

static int read_options(struct restore *r, struct ctl *ctl, struct err *err)
{
    const char *space = ctl_option(ctl, "space");
    int64_t n_bytes = 0;
    int rc;

    if (space != NULL &&
        (quantity_parse(space, QUANTITY_BYTES, &n_bytes) < 0 || n_bytes < SPACE_MIN))
        return err_set(err, EXIT_USAGE, "--space: '%s' is not a size of at least 1M", space);
    rc = selection_parse_path(ctl, PATH_CHANGES, &r->path, err);
    if (rc == EXIT_OK)
        rc = into_parse(ctl, r->path, &r->load.into, err);
    if (rc != EXIT_OK)
        return rc;
    buf_add_span(&r->target, r->load.into);
    buf_add_span(&r->target, r->path);
    r->load.target = buf_span(&r->target);
    r->load.is_path = r->path.len > 0;
    r->space = (uint64_t)n_bytes;
    r->salvages = ctl_option(ctl, "salvage") != NULL;
    load_read_options(&r->load, ctl);
    if (ctl_option(ctl, "give-up") != NULL && r->load.mode != LOAD_STORE)
        return err_set(err, EXIT_USAGE, "--give-up cannot be combined with --dry-run");
    return r->target.err;
}

static int restore(struct restore *r, const struct ctl *ctl, struct err *err)
{
    int rc = look_for_record(r, err);

    if (rc == 0)
        rc = load_prepare(&r->load);
    if (rc == 0)
        rc = history_load(&r->history, &r->repository, err);
    if (rc == 0)
        rc = choose(r, ctl_option(ctl, "backup"), err);
    return rc != 0 ? rc : restore_backup(r, ctl->json, err);
}

static int run_restore(struct ctl *ctl, struct err *err)
{
    struct restore r = {.load = {.progress = &(struct progress){0}, .err = err}};
    bool gives_up = ctl_option(ctl, "give-up") != NULL;
    int rc = read_options(&r, ctl, err);

    if (rc == 0 && !gives_up)
        rc = repository_configure(&r.repository, ctl, err);
    if (rc == 0)
        rc = ctl_connect(ctl, err);
    r.ctl = ctl;
    r.load.cluster = ctl->cluster;
    if (rc == 0)
        rc = gives_up ? give_up(&r, ctl->json, err) : restore(&r, ctl, err);
    history_fini(&r.history);
    repository_fini(&r.repository);
    buf_fini(&r.record_storage);
    load_release(&r.load);
    buf_fini(&r.target);
    return rc;
}

const struct command offsite_restore_command = {
    .name = "offsite restore",
    .operands = "[REPOSITORY]",
    .summary = "Restore a file, a directory or everything.",
    .details = "It downloads only what it restores. A new cluster also gets the quotas and the "
               "snapshot schedule, if everything is restored. An interrupted restore can be "
               "repeated, and takes the same backup.",
    .example = "--path team/report.odt --into recovered",
    .manual = "backups.md",
    .n_operands_max = 1,
    .options = {REPOSITORY_OPTIONS,
                PATH_OPTION,
                {.name = "backup",
                 .value = "ID",
                 .fallback = "the last complete one",
                 .help = "Use this backup, even if it is incomplete."},
                INTO_OPTION,
                LOAD_OPTIONS,
                {.name = "space",
                 .value = "SIZE",
                 .fallback = "4G, or half of what is free",
                 .help = "Keep at most so many downloaded bytes in `$TMPDIR` or `/var/tmp`.",
                 .details = "A file of over half this size is streamed, which is slower."},
                {.name = "salvage",
                 .help = "Restore what a repair has left of a backup that cannot tell which files "
                         "it has cut.",
                 .details = "Any of them may lack a part, so use `--into`."},
                {.name = "give-up",
                 .help = "End the unfinished restore with this `--path` and `--into`.",
                 .details = "Its backup may then expire. The repository is not needed."}},
    .run = run_restore,
};
