/* enable.c - kvctl offsite enable and disable. */
#include "common/base/text.h"
#include "ctl/base/output.h"
#include "ctl/offsite/history.h"
#include "ctl/offsite/job/job_options.h"

#define AT_DEFAULT "00:30" /* no change to summer time in Europe or the USA skips it */

static void add_exclusions(struct json *j, const struct policy *policy)
{
    struct span rest = policy_patterns(policy);

    if (policy->caches == CACHES_EXCLUDED)
        field_flag(j, "exclude_caches", true);
    if (rest.len == 0)
        return;
    field_begin(j, "exclude", '[');
    while (rest.len > 0) {
        json_begin(j, '{');
        json_field_key(j, "pattern", text_until(&rest, '\0'));
        json_end(j, '}');
    }
    json_end(j, ']');
}

/* policy NULL: the job is disabled. */
static int print_json(const struct offsite_job *job, const struct policy *policy, bool has_timer)
{
    struct json j = {.out = &(struct buf){0}};
    char timer[64];

    snprintf(timer, sizeof(timer), TIMER_PREFIX "%s.timer", offsite_name(job).text);
    json_begin(&j, '{');
    json_field_key(&j, "repository", span_str(job->repository.location));
    json_field_key(&j, "prefix", job->prefix);
    field_flag(&j, "enabled", policy != NULL);
    if (policy != NULL && policy->keep.kind != RETAIN_UNCHOSEN)
        field_text(&j, "keep", retention_text(&policy->keep).text);
    if (policy != NULL) {
        field_flag(&j, "sparse", policy->holes == HOLES_SKIPPED);
        add_exclusions(&j, policy);
    }
    if (has_timer)
        field_text(&j, "timer", timer);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

/* --- enable --- */

struct enabling {
    struct ctl *ctl;
    struct offsite_job job;
    struct job_options options;
    struct policy policy; /* the result */
    bool was_enabled;
};

static int parse_schedule(const struct ctl *ctl, struct schedule *out, struct err *err)
{
    const char *at = ctl_option(ctl, "at");

    if (at != NULL && !schedule_parse(span_str(at), out))
        return err_set(err, EXIT_USAGE, "--at: '%s' is not a time such as " AT_DEFAULT, at);
    if (ctl_option(ctl, "no-timer") == NULL)
        return 0;
    out->kind = SCHEDULE_NO_TIMER;
    return at != NULL ? err_set(err, EXIT_USAGE, "--at cannot be combined with --no-timer") : 0;
}

/* Completes the given options by the recorded ones. A job that was disabled passes on its rule. */
static int merge_policy(struct enabling *e, struct err *err)
{
    const struct installed_timer *timer = &e->options.timer;
    struct policy *p = &e->policy, recorded, last_resort = {0};
    int rc = offsite_read_enabled(&e->job, &p->enabled_us, err);

    if (rc < 0 ||
        (rc = policy_read(e->job.cluster, offsite_name(&e->job).text, &recorded, err)) < 0)
        return rc;
    e->was_enabled = p->enabled_us != 0;
    if (!e->was_enabled) {
        p->enabled_us = cluster_now(e->job.cluster).now_us;
        recorded.schedule = (struct schedule){0};
    } else if (recorded.enabled_us != p->enabled_us) {
        recorded = (struct policy){0};
    }
    last_resort.schedule = timer->schedule;
    if (timer->schedule.kind == SCHEDULE_UNSET)
        (void)schedule_parse(span_str(AT_DEFAULT), &last_resort.schedule);
    policy_fill(p, &e->options.given);
    policy_fill(p, &recorded);
    policy_fill(p, &last_resort);
    return 0;
}

/* The default is for new jobs. It must not thin out backups that were made under another rule. */
static int choose_default_rule(struct enabling *e, struct err *err)
{
    struct history history = {0};
    unsigned n_earlier = 0;
    uint64_t origin;
    int rc = offsite_read_origin(e->job.cluster, &origin, err);

    if (rc == 0 && origin != 0 && (rc = history_load(&history, &e->job.repository, err)) == 0)
        rc = history_confirm(&history, &e->job.repository, err);
    for (const struct saved_backup *b = history.backups; b < history.backups + history.n; b++)
        n_earlier += b->kind == BACKUP_COMPLETE && b->origin == origin &&
                     span_eq(buf_span(&b->prefix), e->job.prefix);
    history_fini(&history);
    if (rc == 0 && n_earlier <= KEEP_DEFAULT_LAST)
        rc = retention_parse(span_str(KEEP_DEFAULT), &e->policy.keep, err);
    return rc;
}

static int set_enabled(void *enabled_us, struct backup_table *t, struct backup_job *entry)
{
    (void)t;
    entry->enabled_us = *(const uint64_t *)enabled_us;
    return 0;
}

static int install_timer(const struct enabling *e, struct err *err)
{
    int rc = offsite_timer_install(&e->job, e->ctl, e->policy.schedule.minute,
                                   e->options.restic_options, err);

    (void)job_options_write_file(&(struct job_options){0}, &e->job, e->ctl, NULL);
    return rc;
}

static int leave_to_cron(const struct enabling *e, struct err *err)
{
    int rc = e->options.timer.words.len > 0 ? offsite_timer_remove(&e->job, err) : 0;
    struct err why = {0};

    if (job_options_write_file(&e->options, &e->job, e->ctl, &why) < 0)
        output_warn("pass --password-file and --restic-options to each run, since they cannot be "
                    "recorded: %s",
                    why.msg);
    return rc == -ENOENT ? 0 : rc;
}

static int enable(struct enabling *e, struct err *err)
{
    int rc = merge_policy(e, err);
    bool has_timer = e->policy.schedule.kind == SCHEDULE_DAILY;

    if (rc == 0 && has_timer)
        rc = offsite_timer_check(err);
    if (rc == 0)
        rc = repository_open_or_create(&e->job.repository, err);
    if (rc == 0 && e->policy.keep.kind == RETAIN_UNCHOSEN && !e->was_enabled)
        rc = choose_default_rule(e, err);
    if (rc == 0) /* it takes effect with the next step */
        rc = policy_write(e->job.cluster, offsite_name(&e->job).text, &e->policy, err);
    if (rc == 0) /* before the timer, so that the cluster reports if that is missing */
        rc = offsite_change(&e->job, set_enabled, &e->policy.enabled_us, err);
    if (rc != 0)
        return rc;
    return has_timer ? install_timer(e, err) : leave_to_cron(e, err);
}

static int report_enabled(const struct enabling *e)
{
    const char *location = e->job.repository.location;
    const struct schedule *at = &e->policy.schedule;

    if (e->policy.keep.kind == RETAIN_UNCHOSEN)
        output_warn("the rule by which this job has kept its backups is not known, so its runs "
                    "remove none; choose one, as with --keep " KEEP_DEFAULT);
    if (e->ctl->json)
        return print_json(&e->job, &e->policy, at->kind == SCHEDULE_DAILY);
    if (at->kind == SCHEDULE_DAILY) {
        output_line("Enabled a backup to %s, every day at %02u:%02u.", location, at->minute / 60U,
                    at->minute % 60U);
        output_line("A run has started. Follow it with: journalctl -fu " TIMER_PREFIX "%s",
                    offsite_name(&e->job).text);
    } else {
        output_line("The cluster now expects a backup to %s every day.", location);
        output_line(
            "Start 'kvctl offsite run' with this repository and prefix, now and from cron.");
    }
    if (e->policy.keep.kind != RETAIN_UNCHOSEN)
        output_line("The job keeps these backups: %s.", retention_text(&e->policy.keep).text);
    for (struct span rest = policy_patterns(&e->policy); rest.len > 0;)
        output_line("It runs with --exclude '%s'.", (const char *)text_until(&rest, '\0').data);
    if (e->policy.caches == CACHES_EXCLUDED)
        output_line("It runs with --exclude-caches.");
    output_line("Keep a copy of the password at another site. No backup opens without it.");
    return 0;
}

static int run_enable(struct ctl *ctl, struct err *err)
{
    struct enabling e = {.ctl = ctl};
    int rc = parse_schedule(ctl, &e.options.given.schedule, err);

    if (rc == 0)
        rc = job_options_read(&e.options, &e.job, ctl, err);
    if (rc == 0 && e.job.repository.has_piped_password)
        rc = err_set(err, EXIT_USAGE,
                     "later runs read the password again, so it must be in a regular file, or come "
                     "from RESTIC_PASSWORD_COMMAND");
    if (rc == 0)
        rc = offsite_connect(&e.job, ctl, err);
    if (rc == 0)
        rc = enable(&e, err);
    if (rc == 0)
        rc = report_enabled(&e);
    job_options_fini(&e.options);
    repository_fini(&e.job.repository);
    return rc;
}

const struct command offsite_enable_command = {
    .name = "offsite enable",
    .operands = "[REPOSITORY]",
    .summary = "Set up a nightly backup with restic.",
    .details = "It creates the repository if needed, installs a systemd timer, and starts the "
               "first run. From then on, the cluster reports a late or failed backup. For a job "
               "that exists, it changes only the options that are given. REPOSITORY defaults to "
               "`$RESTIC_REPOSITORY`.",
    .example = "sftp:vault:/srv/kvfs --password-file backup.password",
    .manual = "backups.md",
    .n_operands_max = 1,
    .options = {JOB_OPTIONS("`" KEEP_DEFAULT "`"),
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
    (void)job_options_write_file(&(struct job_options){0}, job, ctl, NULL);
    rc = offsite_connect(job, ctl, err);
    if (rc < 0)
        return had_timer ? err_wrap(err, rc, "only the timer is removed") : rc;
    rc = offsite_delete_snapshots(job, 0, UINT64_MAX, err);
    if (rc >= 0)
        rc = offsite_change(job, remove_entry, NULL, err);
    if (rc == -ENOENT && !had_timer)
        return err_set(err, rc, "no job has this repository and prefix; see 'kvctl status'");
    if (rc < 0 && rc != -ENOENT)
        return rc;
    if (ctl->json)
        return print_json(job, NULL, had_timer);
    output_line("Disabled the backup to %s. Its backups remain.", job->repository.location);
    if (!had_timer)
        output_line("This machine has no timer for it. Stop whatever else starts its runs.");
    return 0;
}

static int run_disable(struct ctl *ctl, struct err *err)
{
    struct offsite_job job = {0};
    int rc = offsite_locate(&job, ctl, err);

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
