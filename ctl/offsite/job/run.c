/*
 * run.c - kvctl offsite run. Under the repository's lease, it takes these steps, and stops at the
 * first that fails. So whatever ends a run, no good backup is lost, and no bad one counts.
 *
 *   1. Take a snapshot, and count its files.
 *   2. Delete the job's older snapshots.
 *   3. Have restic save it.
 *   4. Mark that backup as complete.
 *   5. Check the repository's structure, and a part of its data.
 *   6. Record the backup in the cluster.
 *   7. Expire older backups of the same series.
 */
#include <inttypes.h>

#include "common/base/text.h"
#include "ctl/base/stop.h"
#include "ctl/offsite/job/expiry.h"
#include "ctl/offsite/job/job_options.h"
#include "ctl/offsite/job/run_snapshot.h"
#include "ctl/offsite/job/transfer.h"

#define CHECK_PARTS 100U /* so many good runs read all of the repository once */
#define ROOM_PAUSE_MS 5000U
#define ROOM_TRIES 24U /* the nodes free a snapshot's blocks in the background */

struct run {
    struct ctl *ctl;
    struct offsite_job job;
    struct job_options options;
    struct policy policy;
    struct run_lease lease;
    struct history history;
    struct run_snapshot snapshot;
    struct transfer transfer;
    struct saved_backup backup;
    struct omissions omissions;
    struct expiry expiry;
    bool is_saved; /* as far as the cluster can be read, so another run would save no more */
    unsigned n_room_tries; /* left, once it has made room in a full cluster */
    struct progress progress;
    struct err *err;
};

static int restic(struct run *r, const struct command_line *c)
{
    int rc = repository_run(&r->job.repository, c, (struct restic_listener){0}, r->err);

    return rc > 0 ? RESTIC_FAILED : rc;
}

static int load_policy(struct run *r)
{
    struct policy recorded;
    int rc = policy_read(r->job.cluster, offsite_name(&r->job).text, &recorded, r->err);

    r->policy = r->options.given;
    if (rc == 0 && r->lease.enabled_us != 0 && recorded.enabled_us == r->lease.enabled_us)
        policy_fill(&r->policy, &recorded);
    return rc;
}

static int load_history(struct run *r)
{
    return history_load(&r->history, &r->job.repository, r->err);
}

/* --- the snapshot --- */

static bool make_room(struct run *r)
{
    struct saved_backup next = {.prefix = r->backup.prefix, .run = UINT64_MAX};
    const struct saved_backup *saved;

    if (offsite_read_origin(r->job.cluster, &next.origin, NULL) < 0 ||
        history_load(&r->history, &r->job.repository, &(struct err){0}) < 0)
        return false;
    saved = history_previous(&r->history, &next);
    return saved != NULL && run_snapshot_make_room(&r->job, saved);
}

/* The job's old snapshot may be what keeps the cluster full, and with it the step from working. */
static int with_room(struct run *r, int (*step)(struct run *r))
{
    int rc = step(r);

    if (rc == -ENOSPC && r->n_room_tries == 0 && make_room(r))
        r->n_room_tries = ROOM_TRIES;
    for (; rc == -ENOSPC && r->n_room_tries > 0; r->n_room_tries--) {
        *r->err = (struct err){0};
        rc = stop_wait(ROOM_PAUSE_MS, r->err);
        if (rc == 0)
            rc = step(r);
    }
    if (rc == -ENOSPC)
        err_set(r->err, rc, "%.300s; delete files, and the snapshots that still have them",
                r->err->msg);
    return rc;
}

static int begin_lease(struct run *r)
{
    return run_lease_begin(&r->lease, &r->job, r->err);
}

static int capture(struct run *r)
{
    return run_snapshot_take(&r->snapshot, r->err);
}

static int take_snapshot(struct run *r)
{
    const struct snap *snap = &r->snapshot.snap;
    int rc;

    r->snapshot =
        (struct run_snapshot){&r->job, &r->lease, &r->omissions, .progress = &r->progress};
    rc = with_room(r, capture);
    r->backup.origin = r->lease.origin;
    r->backup.run = snap->number;
    r->backup.taken_us = snap->time_us;
    r->backup.n_keys = snap->n_keys;
    r->backup.n_bytes = snap->n_bytes;
    return rc;
}

static int count_files(struct run *r)
{
    int rc;

    r->transfer = (struct transfer){
        .ctl = r->ctl,
        .repository = &r->job.repository,
        .extras = {&r->snapshot.snap, .skips_holes = r->policy.holes == HOLES_SKIPPED,
                   .excludes_caches = r->policy.caches == CACHES_EXCLUDED,
                   .patterns = policy_patterns(&r->policy)},
        .backup = &r->backup,
        .omissions = &r->omissions,
        .progress = &r->progress};
    rc = transfer_open(&r->transfer, r->err);
    r->backup.n_files = r->transfer.extras.n_files;
    r->backup.sums = r->transfer.extras.sums;
    r->backup.n_excluded = r->transfer.extras.n_excluded;
    r->backup.n_keys -= r->backup.n_excluded;
    if (r->backup.n_excluded > 0)
        r->backup.n_bytes = r->transfer.extras.n_bytes;
    return rc;
}

static int refuse_if_emptied(struct run *r)
{
    if (r->backup.n_files == 0 && r->backup.n_excluded > 0)
        return err_set(r->err, -ENOENT,
                       "the exclusions leave no file to save; correct --exclude, or see where "
                       "--exclude-caches finds a " CACHE_TAG);
    for (size_t i = 0; i < r->history.n && r->backup.n_files + r->omissions.n == 0; i++) {
        const struct saved_backup *old = &r->history.backups[i];

        if (old->n_keys > 0 && old->n_files > 0 && backup_is_listed(old) &&
            span_eq(buf_span(&old->prefix), r->job.prefix))
            return err_set(r->err, -ENOENT,
                           "there are no keys to save other than directories, although earlier "
                           "backups have files; get them back with 'kvctl offsite restore', or "
                           "disable the job");
    }
    if (r->backup.n_keys == 0 && r->job.prefix.len > 0)
        return err_set(r->err, -ENOENT, "no key begins with '%s'; correct the job's --prefix",
                       ctl_option(r->ctl, "prefix"));
    return 0;
}

/* Nobody must roll back to a snapshot with gaps, and an empty one must displace no other. */
static int delete_older_snapshots(struct run *r)
{
    return r->backup.n_files > 0 && r->omissions.n == 0 ? run_snapshot_keep(&r->snapshot, r->err)
                                                        : 0;
}

/* --- the backup --- */

/* Returns the series' last complete backup, or else its last one, or NULL. */
static const struct saved_backup *choose_parent(const struct run *r)
{
    const struct saved_backup *complete = history_previous(&r->history, &r->backup), *last = NULL;

    for (size_t i = 0; i < r->history.n; i++) {
        const struct saved_backup *b = &r->history.backups[i];

        if (b->kind == BACKUP_INCOMPLETE && backup_is_of_series(b, &r->backup) &&
            (last == NULL || b->run > last->run))
            last = b;
    }
    return complete != NULL ? complete : last;
}

static int save(struct run *r)
{
    int rc;

    r->transfer.parent = choose_parent(r);
    rc = transfer_run(&r->transfer, r->err);
    transfer_close(&r->transfer);
    return rc;
}

/* Has restic confirm that it has the backup as expected, and takes its id, which a tag changes. */
static int find_backup(struct run *r)
{
    const struct saved_backup *b;
    int rc = load_history(r);

    if (rc < 0)
        return rc;
    b = history_find_in_run(&r->history, &r->backup, r->backup.kind, 0);
    if (b == NULL)
        return err_set(r->err, -EIO, "restic does not list the backup that it has made");
    memcpy(r->backup.id, b->id, sizeof(b->id));
    r->is_saved = b->kind == BACKUP_COMPLETE || r->omissions.n > 0;
    return 0;
}

/* restic stores a tagged copy of the snapshot, and deletes the first. Only the copy is needed. */
static int mark_complete(struct run *r)
{
    struct command_line c = r->job.repository.restic;
    int rc;

    if (r->omissions.n > 0)
        return err_set(r->err, -EIO,
                       "backup %.*s is incomplete; restore or delete the unreadable files (%" PRIu64
                       "), such as %s",
                       BACKUP_SHORT_ID_LEN, r->backup.id, r->omissions.n, r->omissions.first.msg);
    command_line_add(&c, "tag", "--add", TAG_COMPLETE, r->backup.id, NULL);
    r->backup.kind = BACKUP_COMPLETE;
    rc = restic(r, &c);
    return rc == RESTIC_APPEND_ONLY ? 0 : rc;
}

static int compare_with_previous(struct run *r)
{
    history_warn_if_shrunk(&r->history, &r->backup);
    return 0;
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
    if (rc == RESTIC_FAILED)
        err_wrap(r->err, rc, "the repository fails its check; see 'restic check --read-data'");
    return rc;
}

static int record_backup(struct run *r)
{
    struct snap saved = r->snapshot.snap;

    saved.n_keys = r->backup.n_keys;
    saved.n_bytes = r->backup.n_bytes;
    return run_lease_record_backup(&r->lease, &saved, r->err);
}

/* The policy is read again, since `enable` may have changed it during a long run. */
static int expire(struct run *r)
{
    int rc = load_policy(r);

    if (rc == 0 && r->policy.keep.kind == RETAIN_UNCHOSEN)
        output_warn("no old backup was removed, because this job has no recorded rule; record one "
                    "with 'kvctl offsite enable --keep RULES', or pass --keep to this command");
    if (rc == 0 && r->policy.keep.kind == RETAIN_BY_COUNTS) {
        progress_end(&r->progress);
        r->expiry = (struct expiry){&r->job, &r->policy.keep, &r->backup, &r->history,
                                    .prints_to_stderr = r->ctl->json};
        rc = expiry_run(&r->expiry, r->err);
    }
    return rc < 0 ? err_wrap(r->err, rc, "the backup is good, but removing old ones has failed")
                  : 0;
}

/* --- the command --- */

static int (*const steps[])(struct run *r) = {
    load_policy,
    load_history,
    take_snapshot,
    count_files,
    refuse_if_emptied,
    delete_older_snapshots,
    save,
    find_backup,
    mark_complete,
    find_backup,
    compare_with_previous,
    check_repository,
    record_backup,
    expire,
};

static const char *failure_text(int rc, const struct err *err)
{
    if (rc == 0)
        return "";
    return err->msg[0] != '\0' ? err->msg : strerror(-rc);
}

static int run_steps(struct run *r)
{
    int rc = 0, ended;

    for (size_t i = 0; rc == 0 && i < sizeof(steps) / sizeof(*steps); i++) {
        *r->err = (struct err){0};
        rc = steps[i](r);
    }
    progress_end(&r->progress);
    transfer_close(&r->transfer);
    run_snapshot_end(&r->snapshot);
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

    r->progress.n_keys = r->backup.n_keys;
    r->progress.n_bytes = r->backup.n_bytes;
    if (!r->ctl->json) {
        snprintf(verb, sizeof(verb), "Saved the backup %.*s:", BACKUP_SHORT_ID_LEN, r->backup.id);
        progress_print(&r->progress, stdout, verb);
        if (r->backup.sums.exclusions != 0)
            output_line("Excluded keys: %" PRIu64 ".", r->backup.n_excluded);
        return 0;
    }
    json_begin(&j, '{');
    field_text(&j, "id", r->backup.id);
    progress_json(&r->progress, &j);
    field_number(&j, "added_bytes", r->transfer.n_bytes_added);
    if (r->backup.sums.exclusions != 0)
        field_number(&j, "excluded_keys", r->backup.n_excluded);
    field_begin(&j, "removed", '[');
    for (struct span rest = buf_span(&r->expiry.removed); rest.len > 0;)
        json_str(&j, text_until(&rest, '\0'));
    json_end(&j, ']');
    json_end(&j, '}');
    return output_json(stdout, &j);
}

static int run_job(struct ctl *ctl, struct err *err)
{
    struct run r = {.ctl = ctl, .err = err};
    int rc = job_options_read(&r.options, &r.job, ctl, err);

    progress_start(&r.progress);
    if (rc == 0)
        rc = offsite_connect(&r.job, ctl, err);
    stop_on_signals();
    if (rc == 0 && (rc = repository_open(&r.job.repository, err)) < 0)
        (void)offsite_change(&r.job, note_failure, err, NULL);
    if (rc == 0)
        rc = buf_set(&r.backup.prefix, r.job.prefix);
    if (rc == 0)
        rc = with_room(&r, begin_lease);
    if (rc == 0)
        rc = run_steps(&r);
    if (rc == 0)
        rc = report(&r);
    if (rc < 0 && r.is_saved && ctl_option(ctl, SCHEDULED_OPTION) != NULL)
        rc = err_set(err, EXIT_ATTENTION, "%s", failure_text(rc, err));
    history_fini(&r.history);
    buf_fini(&r.expiry.removed);
    job_options_fini(&r.options);
    buf_fini(&r.backup.prefix);
    repository_fini(&r.job.repository);
    return rc;
}

const struct command offsite_run_command = {
    .name = "offsite run",
    .operands = "[REPOSITORY]",
    .summary = "Make an off-site backup now.",
    .details = "It saves a snapshot with restic, checks a part of the repository, and removes "
               "expired backups. It follows the options that `enable` has recorded; one that is "
               "given here holds only for this run. REPOSITORY defaults to `$RESTIC_REPOSITORY`.",
    .example = "sftp:vault:/srv/kvfs --password-file backup.password",
    .manual = "backups.md",
    .n_operands_max = 1,
    .options = {JOB_OPTIONS("the job's rule, or `all`"),
                {.name = SCHEDULED_OPTION,
                 .help = "Exit with 5, not 1, if repeating the failed run would save no more.",
                 .details = "The job's timer uses this to decide whether to try again."}},
    .run = run_job,
};
