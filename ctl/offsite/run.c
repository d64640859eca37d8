/*
 * run.c - kvctl offsite run. Under the repository's lease, it takes these steps, and stops at the
 * first that fails. So whatever ends a run, no good backup is lost, and no bad one counts.
 *
 *   1. Take a snapshot, and then delete the job's older ones.
 *   2. Have restic save it.
 *   3. Mark that backup as complete.
 *   4. Check the repository's structure, and a part of its data.
 *   5. Record the backup in the cluster.
 *   6. Expire older backups of the same series.
 */
#include <inttypes.h>

#include "common/cluster/cluster_cut.h"
#include "ctl/base/output.h"
#include "ctl/offsite/lease.h"
#include "ctl/base/stop.h"
#include "ctl/offsite/transfer.h"

#define CHECK_PARTS 100U /* so many good runs read all of the repository once */

struct run {
    struct ctl *ctl;
    struct offsite_job job;
    struct run_lease lease;
    struct history history;
    char snapshot_name[CATALOG_NAME_LEN_MAX];
    struct snap snap; /* number 0: it was not taken */
    struct saved_backup backup;
    struct omissions omissions;
    uint64_t n_bytes_added;
    struct progress progress;
    struct err *err;
};

static int restic(struct run *r, const struct command_line *c)
{
    int rc = repository_run(&r->job.repository, c, NULL, NULL, r->err);

    return rc > 0 ? -EIO : rc;
}

/* --- the snapshot --- */

static int on_tick(void *run, const struct snap *so_far)
{
    struct run *r = run;

    r->progress.n_keys = so_far->n_keys;
    progress_update(&r->progress);
    return stop_check(NULL);
}

static void on_unreadable(void *run, struct span key, const struct err *why)
{
    omissions_add(&((struct run *)run)->omissions, key, why->msg);
}

static int take_snapshot(struct run *r)
{
    struct capture_args args = {.tick = on_tick, .on_unreadable = on_unreadable, .ctx = r};
    int rc;

    args.snap.name = offsite_snapshot_name(&r->job, r->lease.id, r->snapshot_name);
    args.snap.prefix = r->job.prefix;
    rc = cluster_capture(r->job.cluster, &args, NULL, r->err);
    if (rc == -EINTR)
        (void)stop_check(r->err);
    if (rc < 0)
        return err_wrap(r->err, rc, "cannot take a snapshot");
    r->snap = args.snap;
    r->backup = (struct saved_backup){.origin = r->lease.origin,
                                      .run = r->snap.number,
                                      .taken_us = r->snap.time_us,
                                      .n_keys = r->snap.n_keys,
                                      .n_bytes = r->snap.n_bytes};
    return buf_set(&r->backup.prefix, r->job.prefix);
}

static int refuse_if_emptied(struct run *r)
{
    for (size_t i = 0; i < r->history.n && r->snap.n_keys + r->omissions.n == 0; i++) {
        const struct saved_backup *old = &r->history.backups[i];

        if (old->n_keys > 0 && span_eq(buf_span(&old->prefix), r->job.prefix))
            return err_set(r->err, -ENOENT,
                           "there are no keys to save, although earlier backups have some; get "
                           "them back with 'kvctl offsite restore', or disable the job");
    }
    if (r->snap.n_keys == 0 && r->job.prefix.len > 0)
        return err_set(r->err, -ENOENT, "no key begins with '%s'; correct the job's --prefix",
                       ctl_option(r->ctl, "prefix"));
    return 0;
}

static int delete_older_snapshots(struct run *r)
{
    return offsite_delete_snapshots(&r->job, r->snap.number, r->err);
}

/* --- the backup --- */

static int load_history(struct run *r)
{
    return history_load(&r->history, &r->job.repository, r->err);
}

/* Returns the series' last complete backup, or else its last one, or NULL. */
static const struct saved_backup *choose_parent(const struct run *r)
{
    const struct saved_backup *best = NULL;

    for (size_t i = 0; i < r->history.n; i++) {
        const struct saved_backup *b = &r->history.backups[i];

        if (backup_is_of_series(b, &r->backup) &&
            (best == NULL ||
             (b->is_complete == best->is_complete ? b->run > best->run : b->is_complete)))
            best = b;
    }
    return best;
}

static int save(struct run *r)
{
    struct transfer t = {.ctl = r->ctl,
                         .repository = &r->job.repository,
                         .snap = &r->snap,
                         .backup = &r->backup,
                         .parent = choose_parent(r),
                         .omissions = &r->omissions,
                         .progress = &r->progress};
    int rc = transfer_run(&t, r->err);

    r->n_bytes_added = t.n_bytes_added;
    return rc;
}

/* Has restic confirm that it has the backup as expected, and takes its id, which a tag changes. */
static int find_backup(struct run *r)
{
    int rc = load_history(r);

    for (size_t i = 0; rc == 0 && i < r->history.n; i++) {
        const struct saved_backup *b = &r->history.backups[i];

        if (backup_is_of_series(b, &r->backup) && b->run == r->backup.run &&
            b->taken_us == r->backup.taken_us && b->is_complete == r->backup.is_complete) {
            memcpy(r->backup.id, b->id, sizeof(b->id));
            return 0;
        }
    }
    return rc < 0 ? rc : err_set(r->err, -EIO, "restic does not list the backup that it has made");
}

static int mark_complete(struct run *r)
{
    struct command_line c = r->job.repository.restic;

    if (r->omissions.n > 0)
        return err_set(r->err, -EIO,
                       "backup %.*s is incomplete; restore or delete the unreadable files (%" PRIu64
                       "), such as %s",
                       BACKUP_SHORT_ID_LEN, r->backup.id, r->omissions.n, r->omissions.first.msg);
    command_line_add(&c, "tag", "--add", TAG_COMPLETE, r->backup.id, NULL);
    r->backup.is_complete = true;
    return restic(r, &c);
}

/* A part that has failed is checked again by each run, until the repository is repaired. */
static int check_repository(struct run *r)
{
    struct command_line c = r->job.repository.restic;
    char part[32];
    int rc;

    if (r->progress.visible)
        output_redraw("checking the repository");
    snprintf(part, sizeof(part), "%" PRIu64 "/%u", r->lease.n_good_runs % CHECK_PARTS + 1,
             CHECK_PARTS);
    command_line_add(&c, "check", "--read-data-subset", part, NULL);
    rc = restic(r, &c);
    if (rc == -EIO)
        err_wrap(r->err, rc, "the repository fails its check; see 'restic check --read-data'");
    return rc;
}

static int record_backup(struct run *r)
{
    return run_lease_record_backup(&r->lease, &r->snap, r->err);
}

/* --- expiry --- */

/* A number of them at a time. Later runs remove the rest, and prune their data. */
static int forget_incomplete(struct run *r)
{
    struct command_line c = r->job.repository.restic;
    unsigned n_fixed;

    command_line_add(&c, "forget", NULL);
    n_fixed = c.n;
    for (size_t i = 0; i < r->history.n && c.n < COMMAND_LINE_WORDS_MAX; i++) {
        const struct saved_backup *b = &r->history.backups[i];

        if (backup_is_of_series(b, &r->backup) && !b->is_complete && b->run <= r->backup.run)
            command_line_add(&c, b->id, NULL);
    }
    return c.n > n_fixed ? restic(r, &c) : 0;
}

static int expire(struct run *r)
{
    struct command_line c = r->job.repository.restic;
    struct buf series = {0};
    char newest[32]; /* restic goes by dates, and a wrong clock may have made this one old */
    unsigned n_fixed;
    int rc;

    if (r->progress.visible)
        output_redraw("removing expired backups");
    backup_series_tags(&series, &r->backup);
    buf_add(&series, "," TAG_COMPLETE, sizeof("," TAG_COMPLETE));
    snprintf(newest, sizeof(newest), TAG_RUN "%" PRIu64, r->backup.run);
    command_line_add(&c, "forget", "--prune", "--group-by=", "--keep-tag", newest, "--tag",
                     (const char *)series.data, NULL);
    n_fixed = c.n;
    for (unsigned i = 0; i < N_KEEP_RULES; i++) {
        if (r->job.keep[i][0] != '\0')
            command_line_add(&c, r->job.keep[i], NULL);
    }
    rc = series.err;
    if (rc == 0 && c.n > n_fixed && (rc = forget_incomplete(r)) == 0)
        rc = restic(r, &c);
    buf_fini(&series);
    return rc < 0 ? err_wrap(r->err, rc, "the backup is good, but old ones were not removed") : 0;
}

/* --- the command --- */

static int (*const steps[])(struct run *r) = {
    load_history,  take_snapshot, delete_older_snapshots, refuse_if_emptied, save,   find_backup,
    mark_complete, find_backup,   check_repository,       record_backup,     expire,
};

static const char *failure_text(int rc, const struct err *err)
{
    if (rc == 0)
        return "";
    return err->msg[0] != '\0' ? err->msg : strerror(-rc);
}

static int run_steps(struct run *r)
{
    struct err why = {0};
    int rc = 0, ended;

    for (size_t i = 0; rc == 0 && i < sizeof(steps) / sizeof(*steps); i++) {
        *r->err = (struct err){0};
        rc = steps[i](r);
    }
    progress_end(&r->progress);
    /* The next run shares the snapshot's copies. But nobody must roll back to one with gaps. */
    if (r->snap.number != 0 && (!r->lease.is_enabled || r->omissions.n > 0) &&
        offsite_delete_snapshots(&r->job, r->snap.number + 1, &why) < 0)
        output_warn("cannot delete the snapshot %s: %s", r->snapshot_name, why.msg);
    ended = run_lease_end(&r->lease, failure_text(rc, r->err), rc == 0 ? r->err : NULL);
    return rc < 0 ? rc : ended;
}

/* A mistyped repository gets no entry. */
static int note_failure(void *err, struct backup_table *t, struct backup_job *entry)
{
    (void)t;
    entry->failure = span_str(failure_text(-EIO, err));
    return entry->enabled_us != 0 ? 0 : -ENOENT;
}

static int report(struct run *r)
{
    struct json j = {.out = &(struct buf){0}};
    char verb[64];

    r->progress.n_keys = r->snap.n_keys;
    r->progress.n_bytes = r->snap.n_bytes;
    if (!r->ctl->json) {
        snprintf(verb, sizeof(verb), "Saved the backup %.*s:", BACKUP_SHORT_ID_LEN, r->backup.id);
        progress_print(&r->progress, stdout, verb);
        return 0;
    }
    json_begin(&j, '{');
    field_text(&j, "id", r->backup.id);
    progress_json(&r->progress, &j);
    field_number(&j, "added_bytes", r->n_bytes_added);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

static int run_job(struct ctl *ctl, struct err *err)
{
    struct run r = {.ctl = ctl, .err = err};
    int rc = offsite_configure(&r.job, ctl, err);

    progress_start(&r.progress);
    if (rc == 0)
        rc = offsite_connect(&r.job, ctl, err);
    stop_on_signals();
    if (rc == 0 && (rc = repository_open(&r.job.repository, err)) < 0)
        (void)offsite_change(&r.job, note_failure, err, NULL);
    if (rc == 0)
        rc = run_lease_begin(&r.lease, &r.job, err);
    if (rc == 0)
        rc = run_steps(&r);
    if (rc == 0)
        rc = report(&r);
    history_fini(&r.history);
    buf_fini(&r.backup.prefix);
    repository_fini(&r.job.repository);
    return rc;
}

const struct command offsite_run_command = {
    .name = "offsite run",
    .operands = "[REPOSITORY]",
    .summary = "Make an off-site backup now.",
    .details = "It saves a snapshot with restic, checks a part of the repository, and removes "
               "expired backups. REPOSITORY defaults to `$RESTIC_REPOSITORY`.",
    .example = "sftp:vault:/srv/kvfs --password-file backup.password",
    .manual = "backups.md",
    .n_operands_max = 1,
    .options = {JOB_OPTIONS},
    .run = run_job,
};
