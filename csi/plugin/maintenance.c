/* maintenance.c - locks each volume that has work due, and hands it to a short-lived thread. */
#include "csi/plugin/maintenance.h"

#include <dirent.h>
#include <errno.h>
#include <stdlib.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "csi/plugin/admission.h"
#include "csi/plugin/heartbeat.h"
#include "csi/plugin/loss.h"
#include "csi/plugin/recovery.h"
#include "csi/plugin/staging.h"

#define SEND_PERIOD_US 1000000u

struct maintenance_job {
    struct list link;
    pthread_t thread;
    struct maintenance *maintenance;
    struct volume volume; /* locked; the thread finishes it. The sender has none */
    bool recovers;
};

/* --- on the jobs' threads --- */

/* A kubelet that restarts after unpublishing never unstages, and the tree would stay held. */
static int end_if_idle(struct volume *v, struct err *why)
{
    if (clock_now_us() < v->memory->idle_us || v->state == VOLUME_STARTING)
        return 0;
    volume_postpone_end(v);
    if (v->state != VOLUME_MOUNTED || admission_has_pods(v))
        return 0;
    log_event(EVENT_RELEASED, "volume=%s reason=\"no pod uses it\"", v->name.text);
    return staging_release(v, why);
}

static void *maintain(void *arg)
{
    struct maintenance_job *job = arg;
    struct volume *v = &job->volume;
    struct err why;
    int err = volume_refresh(v, &why);

    if (err == 0 && job->recovers) {
        recovery_advance(v);
        err = volume_refresh(v, &why);
    }
    if (err == 0 && v->state != VOLUME_UNSTAGED && clock_now_us() >= v->memory->renew_us)
        heartbeat_update(v);
    if (err == 0)
        err = end_if_idle(v, &why);
    if (err < 0)
        log_event(EVENT_RECOVERY_FAILED, "volume=%s reason=%s", v->name.text, log_text(why.msg));
    volume_fini(v);
    return NULL;
}

static void *send_losses(void *arg)
{
    struct maintenance *m = ((struct maintenance_job *)arg)->maintenance;
    struct err why = {""};
    int err = loss_send_all(m->plugin, &why);

    if (volumes_lack_ledger(m->plugin, err, &why))
        err = 0;
    if (err < 0 && err != -EHOSTDOWN && err != m->send_err) /* mounts log an outage */
        log_event(EVENT_RECORD_NOT_STORED, "reason=%s", log_text(why.msg));
    m->send_err = err;
    return NULL;
}

/* --- on the caller's thread --- */

/* Returns NULL if resources are short. The work then stays due. */
static struct maintenance_job *start(struct maintenance *m, void *(*run)(void *job),
                                     struct maintenance_job plan)
{
    struct maintenance_job *job = malloc(sizeof(*job));

    if (job == NULL)
        return NULL;
    *job = plan;
    job->maintenance = m;
    if (pthread_create(&job->thread, NULL, run, job) != 0) {
        free(job);
        return NULL;
    }
    list_insert(&m->jobs, &job->link);
    return job;
}

static void reap(struct maintenance *m, int (*join)(pthread_t thread, void **result))
{
    for (struct list *at = m->jobs.next, *next; at != &m->jobs; at = next) {
        struct maintenance_job *job = container_of(at, struct maintenance_job, link);

        next = at->next;
        if (join(job->thread, NULL) != 0)
            continue;
        if (job == m->sender)
            m->sender = NULL;
        list_remove(at);
        free(job);
    }
}

static bool is_due(struct maintenance_job *plan)
{
    struct volume *v = &plan->volume;

    if (child_is_running(v->memory->walk))
        volume_postpone_end(v);
    plan->recovers = recovery_is_due(v);
    return plan->recovers || clock_now_us() >= v->memory->idle_us ||
           clock_now_us() >= v->memory->renew_us;
}

void maintenance_step(struct maintenance *m)
{
    DIR *records = opendir(m->plugin->paths.run_dir);

    reap(m, pthread_tryjoin_np);
    if (m->sender == NULL && clock_now_us() >= m->send_us) {
        m->send_us = clock_now_us() + SEND_PERIOD_US;
        m->sender = start(m, send_losses, (struct maintenance_job){0});
    }
    if (records == NULL)
        return;
    for (const struct dirent *entry; (entry = readdir(records)) != NULL;) {
        struct maintenance_job plan = {0};
        struct mount_name name;

        if (mount_name_parse(entry->d_name, &name, NULL) < 0)
            continue;
        volume_init(&plan.volume, m->plugin, name);
        if (volume_lock(&plan.volume, 0, NULL) < 0 || !is_due(&plan) ||
            start(m, maintain, plan) == NULL)
            volume_fini(&plan.volume);
    }
    closedir(records);
}

void maintenance_init(struct maintenance *m, struct plugin *p)
{
    *m = (struct maintenance){.plugin = p};
    list_init(&m->jobs);
}

void maintenance_fini(struct maintenance *m)
{
    reap(m, pthread_join);
}
