/* backup_jobs.c - works from the JSON, so it can name nothing that its viewer may not see. */
#include "common/status/backup_jobs.h"

#include <errno.h>
#include <jansson.h>
#include <stdio.h>
#include <string.h>

#include "common/base/quantity.h"
#include "common/status/status_json.h"

#define LOG_HINT "(journalctl -u 'kvfs-offsite-*' on its machine)"

static bool flag(const json_t *job, const char *name)
{
    return json_is_true(json_object_get(job, name));
}

static bool has_state(const json_t *job, const char *state)
{
    return strcmp(text_at(job, "state"), state) == 0;
}

static const char *prefix_of(const json_t *job)
{
    return text_at(job, json_object_get(job, "prefix") != NULL ? "prefix" : "prefix_base64");
}

/* "the cluster to /srv/restic" */
static struct err describe_job(const json_t *job)
{
    const char *repository = text_at(job, "repository");
    struct err phrase = {"the cluster"};

    if (prefix_of(job)[0] != '\0')
        err_set(&phrase, 0, "the prefix '%.150s'", prefix_of(job));
    if (repository[0] != '\0')
        err_set(&phrase, 0, "%s to %.200s", phrase.msg, repository);
    return phrase;
}

/* "3 hours old (20 keys, 1 MiB)" */
static struct err describe_last_good(const json_t *job)
{
    const json_t *age = json_object_get(job, "last_good_age_s");
    const json_t *bytes = json_object_get(job, "last_good_bytes");
    long long n_keys = json_integer_value(json_object_get(job, "last_good_keys"));
    struct err phrase = {"none yet"};

    if (age != NULL)
        err_set(&phrase, 0, "%s old", diagnosis_duration(json_number_value(age)).text);
    else if (text_at(job, "last_good_at")[0] != '\0')
        err_set(&phrase, 0, "dated in the future, %s", text_at(job, "last_good_at"));
    if (bytes != NULL)
        err_set(&phrase, 0, "%s (%lld key%s, %s)", phrase.msg, n_keys, n_keys == 1 ? "" : "s",
                quantity_size((uint64_t)json_integer_value(bytes)).text);
    return phrase;
}

static struct problem problem_of(const json_t *job)
{
    const char *step = "Check that the job runs " LOG_HINT ", or start it with 'kvctl offsite "
                       "run'. If it is obsolete, run 'kvctl offsite disable'.";
    struct err verdict = {"has never completed"};
    struct problem p = {.kind = "backup_never"};
    const char *failure = text_at(job, "failure");

    if (has_state(job, "failed")) {
        p.kind = "backup_failed";
        err_set(&verdict, 0, "has failed: %s",
                failure[0] != '\0' ? failure : "a token without a prefix can see why");
        step =
            "Correct the cause, then run 'kvctl offsite run'. The job's log has more " LOG_HINT ".";
    } else if (!has_state(job, "never")) {
        p.kind = "backup_late";
        err_set(&verdict, 0, "is late: the last good one is %s", describe_last_good(job).msg);
    }
    if (flag(job, "running"))
        step = "A run is under way. Let it finish, and check its progress " LOG_HINT ".";
    snprintf(p.cause, sizeof(p.cause), "the backup of %.400s %s", describe_job(job).msg,
             verdict.msg);
    snprintf(p.next_step, sizeof(p.next_step), "%s", step);
    return p;
}

void backup_jobs_diagnose(const json_t *jobs, struct diagnosis *d)
{
    for (size_t i = 0; i < json_array_size(jobs); i++) {
        const json_t *job = json_array_get(jobs, i);

        if (flag(job, "enabled") && !has_state(job, "ok")) {
            struct problem p = problem_of(job);

            buf_add(&d->problems, &p, sizeof(p));
        }
    }
}

void backup_jobs_diagnose_table(const struct backup_table *t, struct backup_viewer viewer,
                                uint64_t now_us, struct diagnosis *d)
{
    struct buf bytes = {0};
    struct json j = {.out = &bytes};
    json_t *document;

    json_begin(&j, '{');
    backup_report_json(&j, t, viewer, now_us);
    json_end(&j, '}');
    document = json_loadb((const char *)bytes.data, bytes.len, JSON_ALLOW_NUL, NULL);
    if (document == NULL)
        d->problems.err = -ENOMEM;
    backup_jobs_diagnose(json_object_get(document, "backups"), d);
    json_decref(document);
    buf_fini(&bytes);
}

struct backup_summary backup_job_summary(const json_t *job)
{
    const char *host = text_at(job, "running_on");
    struct backup_summary s;

    (void)snprintf(
        s.text, sizeof(s.text), "Last good backup of %s: %s%s%s%s%s%.255s.", describe_job(job).msg,
        describe_last_good(job).msg, has_state(job, "failed") ? "; last run failed" : "",
        flag(job, "enabled") ? "" : "; not scheduled", flag(job, "running") ? "; running now" : "",
        host[0] != '\0' ? " on " : "", host);
    return s;
}

bool backup_job_is_whole(const json_t *job)
{
    return prefix_of(job)[0] == '\0';
}
