/* enable.c - kvctl offsite enable and disable. */
#include "common/base/text.h"
#include "ctl/base/output.h"
#include "ctl/offsite/timer.h"

#define AT_DEFAULT "00:30" /* no change to summer time in Europe or the USA skips it */

static int print_json(const struct offsite_job *job, bool is_enabled, bool has_timer)
{
    struct json j = {.out = &(struct buf){0}};
    char timer[64];

    snprintf(timer, sizeof(timer), TIMER_PREFIX "%s.timer", offsite_name(job).text);
    json_begin(&j, '{');
    json_field_key(&j, "repository", span_str(job->repository.location));
    json_field_key(&j, "prefix", job->prefix);
    field_flag(&j, "enabled", is_enabled);
    if (has_timer)
        field_text(&j, "timer", timer);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

/* --- enable --- */

static int parse_time(const char *text, unsigned *minute_of_day, struct err *err)
{
    struct span minutes = span_str(text), hours = text_until(&minutes, ':');
    uint64_t hour, minute;

    if (!text_number(hours, 23, &hour) || minutes.len != 2 || !text_number(minutes, 59, &minute))
        return err_set(err, EXIT_USAGE, "--at: '%s' is not a time such as " AT_DEFAULT, text);
    *minute_of_day = (unsigned)(hour * 60 + minute);
    return 0;
}

static int set_enabled(void *now_us, struct backup_table *t, struct backup_job *entry)
{
    (void)t;
    if (entry->enabled_us == 0)
        entry->enabled_us = *(const uint64_t *)now_us;
    return 0;
}

static void print_enabled(const struct offsite_job *job, const char *at)
{
    if (at != NULL) {
        output_line("Enabled a backup to %s, every day at %s.", job->repository.location, at);
        output_line("A run has started. Follow it with: journalctl -fu " TIMER_PREFIX "%s",
                    offsite_name(job).text);
    } else {
        output_line("The cluster now expects a backup to %s every day.", job->repository.location);
        output_line("Start 'kvctl offsite run' with the same options, now and from cron.");
    }
    output_line("Keep a copy of the password at another site. No backup opens without it.");
}

static int run_enable(struct ctl *ctl, struct err *err)
{
    const char *at = ctl_option(ctl, "at") != NULL ? ctl_option(ctl, "at") : AT_DEFAULT;
    bool has_timer = ctl_option(ctl, "no-timer") == NULL;
    struct offsite_job job = {0};
    unsigned minute = 0;
    int rc = parse_time(at, &minute, err);

    if (rc == 0 && !has_timer && ctl_option(ctl, "at") != NULL)
        rc = err_set(err, EXIT_USAGE, "--at cannot be combined with --no-timer");
    if (rc == 0)
        rc = offsite_configure(&job, ctl, err);
    if (rc == 0 && has_timer)
        rc = offsite_timer_check(err);
    if (rc == 0)
        rc = offsite_connect(&job, ctl, err);
    if (rc == 0)
        rc = repository_open_or_create(&job.repository, err);
    if (rc == 0) /* before the timer, so that the cluster reports if that is missing */
        rc = offsite_change(&job, set_enabled, &(uint64_t){cluster_now(job.cluster).now_us}, err);
    if (rc == 0 && has_timer)
        rc = offsite_timer_install(&job, ctl, minute, err);
    if (rc == 0 && ctl->json)
        rc = print_json(&job, true, has_timer);
    else if (rc == 0)
        print_enabled(&job, has_timer ? at : NULL);
    repository_fini(&job.repository);
    return rc;
}

const struct command offsite_enable_command = {
    .name = "offsite enable",
    .operands = "[REPOSITORY]",
    .summary = "Set up a nightly backup with restic.",
    .details = "It creates the repository if needed, installs a systemd timer, and starts the "
               "first run. From then on, the cluster reports a late or failed backup. REPOSITORY "
               "defaults to `$RESTIC_REPOSITORY`.",
    .example = "sftp:vault:/srv/kvfs --password-file backup.password",
    .manual = "backups.md",
    .n_operands_max = 1,
    .options = {JOB_OPTIONS,
                {.name = "at",
                 .value = "HH:MM",
                 .fallback = AT_DEFAULT,
                 .help = "Start each run at this local time."},
                {.name = "no-timer",
                 .help = "Install no timer, because cron will start the runs."}},
    .run = run_enable,
};

/* --- disable --- */

static int remove_entry(void *ctx, struct backup_table *t, struct backup_job *entry)
{
    bool is_new = entry->enabled_us == 0 && entry->n_good_runs == 0 && entry->failure.len == 0 &&
                  entry->run.id == 0;

    (void)ctx;
    backup_table_remove(t, entry);
    return is_new ? -ENOENT : 0;
}

/* The timer goes first, so that it can be removed after its cluster is gone. */
static int disable(struct offsite_job *job, struct ctl *ctl, struct err *err)
{
    int rc = offsite_timer_remove(job, err);
    bool had_timer = rc == 0;

    if (rc < 0 && rc != -ENOENT)
        return rc;
    rc = offsite_connect(job, ctl, err);
    if (rc < 0)
        return had_timer ? err_wrap(err, rc, "only the timer is removed") : rc;
    rc = offsite_delete_snapshots(job, UINT64_MAX, err);
    if (rc == 0)
        rc = offsite_change(job, remove_entry, NULL, err);
    if (rc == -ENOENT && !had_timer)
        return err_set(err, rc, "no job has this repository and prefix; see 'kvctl status'");
    if (rc < 0 && rc != -ENOENT)
        return rc;
    if (ctl->json)
        return print_json(job, false, had_timer);
    output_line("Disabled the backup to %s. Its backups remain.", job->repository.location);
    if (!had_timer)
        output_line("This machine has no timer for it. Stop whatever else starts its runs.");
    return 0;
}

static int run_disable(struct ctl *ctl, struct err *err)
{
    struct offsite_job job = {0};
    int rc = ctl_option_prefix(ctl, &job.prefix, err);

    if (rc == 0)
        rc = repository_locate(&job.repository, ctl, err);
    if (rc == 0)
        rc = disable(&job, ctl, err);
    repository_fini(&job.repository);
    return rc;
}

const struct command offsite_disable_command = {
    .name = "offsite disable",
    .operands = "[REPOSITORY]",
    .summary = "End a nightly backup.",
    .details = "It removes this machine's timer, the job's snapshot, and its entry in the "
               "cluster's status. The repository stays as it is.",
    .example = "sftp:vault:/srv/kvfs",
    .manual = "backups.md",
    .n_operands_max = 1,
    .options = {{.name = "prefix", .value = "PREFIX", .help = "The job's prefix, if it has one."}},
    .run = run_disable,
};
