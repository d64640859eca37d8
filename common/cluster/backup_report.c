/* backup_report.c - decides the state of each job, and who may see which of its fields. */
#include "common/cluster/backup_report.h"

#include <errno.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/base/prometheus.h"
#include "common/cluster/peers.h"

#define SECOND_US UINT64_C(1000000)
#define RENEWAL_MAX_US (180 * SECOND_US) /* a run renews its lease every few seconds */
#define LEAD_MAX_US (300 * SECOND_US)    /* a date further ahead comes from a wrong clock */
#define READ_TIMEOUT_MS 4000U

enum job_state { JOB_FAILED, JOB_NEVER, JOB_LATE, JOB_OK, N_JOB_STATES };

static const char *const state_names[N_JOB_STATES] = {"failed", "never", "late", "ok"};

struct read_args backup_read_args(void)
{
    return (struct read_args){.key = BACKUP_TABLE_KEY,
                              .want_value = true,
                              .length = READ_ALL,
                              .timeout_ms = READ_TIMEOUT_MS};
}

int backup_table_of_result(const struct read_result *res, struct backup_table *out, struct err *why)
{
    int err = res->err < 0 ? res->err : backup_table_decode(value_span(res->value), out);

    if (err == 0)
        return 0;
    if (res->err == 0 && err == -EPROTO)
        return err_set(why, err, "a newer release has written the record of backups");
    return err_set(why, err, "cannot read the record of backups: %s",
                   res->why.msg[0] != '\0' ? res->why.msg : strerror(-err));
}

/* Returns UINT64_MAX for a date in the future, whose true age is unknown. */
static uint64_t age_us(uint64_t date_us, uint64_t now_us)
{
    return date_us > now_us + LEAD_MAX_US ? UINT64_MAX : now_us - min_u64(date_us, now_us);
}

static enum job_state state_of(const struct backup_job *job, uint64_t now_us)
{
    if (job->failure.len > 0)
        return JOB_FAILED;
    if (job->last_good.taken_us == 0)
        return JOB_NEVER;
    return age_us(job->last_good.taken_us, now_us) > BACKUP_LATE_US ? JOB_LATE : JOB_OK;
}

/* --- JSON --- */

/* The text may have any bytes. */
static void add_text(struct json *j, const char *name, struct span text)
{
    struct buf copy = {0};

    buf_add(&copy, text.data, text.len);
    buf_u8(&copy, 0);
    if (copy.err == 0)
        field_text(j, name, (const char *)copy.data);
    else
        j->out->err = copy.err;
    buf_fini(&copy);
}

static bool sees_all_keys(struct backup_viewer viewer, const struct backup_job *job)
{
    return viewer.sees_all ||
           (viewer.prefix.len > 0 && span_has_prefix(job->prefix, viewer.prefix));
}

static void add_last_good(struct json *j, const struct backup_job *job, struct backup_viewer viewer,
                          uint64_t now_us)
{
    uint64_t elapsed_us = age_us(job->last_good.taken_us, now_us);

    peers_json_wall(j, "last_good_at", job->last_good.taken_us);
    if (elapsed_us != UINT64_MAX)
        field_number(j, "last_good_age_s", elapsed_us / SECOND_US);
    if (sees_all_keys(viewer, job)) {
        field_number(j, "last_good_keys", job->last_good.n_keys);
        field_number(j, "last_good_bytes", job->last_good.n_bytes);
    }
}

static void add_job(struct json *j, const struct backup_job *job, struct backup_viewer viewer,
                    uint64_t now_us)
{
    bool is_running = job->run.id != 0 && age_us(job->run.renewed_us, now_us) <= RENEWAL_MAX_US;

    json_begin(j, '{');
    if (viewer.sees_all)
        add_text(j, "repository", job->location);
    json_field_key(j, "prefix", job->prefix);
    field_flag(j, "enabled", job->enabled_us != 0);
    field_text(j, "state", state_names[state_of(job, now_us)]);
    if (job->last_good.taken_us != 0)
        add_last_good(j, job, viewer, now_us);
    if (viewer.sees_all && job->failure.len > 0)
        add_text(j, "failure", job->failure);
    field_flag(j, "running", is_running);
    if (viewer.sees_all && is_running)
        add_text(j, "running_on", job->run.host);
    json_end(j, '}');
}

void backup_report_json(struct json *j, const struct backup_table *t, struct backup_viewer viewer,
                        uint64_t now_us)
{
    field_begin(j, "backups", '[');
    for (const struct backup_job *job = t->jobs; job < t->jobs + t->n; job++) {
        if (sees_all_keys(viewer, job) || span_has_prefix(viewer.prefix, job->prefix))
            add_job(j, job, viewer, now_us);
    }
    json_end(j, ']');
}

/* --- metrics --- */

void backup_report_metrics(struct buf *out, const struct backup_table *t, uint64_t now_us)
{
    static const char *const scopes[2] = {"cluster", "prefix"};
    unsigned n_enabled[2][N_JOB_STATES] = {0};
    uint64_t newest_s = 0;

    for (const struct backup_job *job = t->jobs; job < t->jobs + t->n; job++) {
        n_enabled[job->prefix.len > 0][state_of(job, now_us)] += job->enabled_us != 0;
        if (job->prefix.len == 0 && age_us(job->last_good.taken_us, now_us) != UINT64_MAX)
            newest_s = max_u64(newest_s, job->last_good.taken_us / SECOND_US);
    }
    prom_gauge(out, "kvfs_backup_last_good_timestamp_seconds",
               "When the newest good off-site backup of the whole cluster was taken; 0: never.",
               (double)newest_s);
    prom_head(out, "kvfs_backup_jobs", "gauge", "Enabled off-site backup jobs.");
    for (unsigned scope = 0; scope < 2; scope++) {
        for (unsigned state = 0; state < N_JOB_STATES; state++)
            buf_addf(out, "kvfs_backup_jobs{scope=\"%s\",state=\"%s\"} %u\n", scopes[scope],
                     state_names[state], n_enabled[scope][state]);
    }
}
