/* upkeep.c - locks each volume that has work due, and hands it over to a short-lived thread. */
#include "csi/plugin/upkeep.h"

#include <dirent.h>
#include <errno.h>
#include <stdlib.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "csi/plugin/admission.h"
#include "csi/plugin/loss.h"
#include "csi/plugin/presence.h"
#include "csi/plugin/recovery.h"
#include "csi/plugin/staging.h"

#define SEND_PERIOD_US 1000000u

struct upkeep_job {
    struct list link;
    pthread_t thread;
    struct upkeep *upkeep;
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

static void *tend(void *arg)
{
    struct upkeep_job *job = arg;
    struct volume *v = &job->volume;
    struct err why;
    int err = volume_refresh(v, &why);

    if (err == 0 && job->recovers) {
        recovery_advance(v);
        err = volume_refresh(v, &why);
    }
    if (err == 0 && v->state != VOLUME_UNSTAGED && clock_now_us() >= v->memory->renew_us)
        presence_update(v);
    if (err == 0)
        err = end_if_idle(v, &why);
    if (err < 0)
        log_event(EVENT_RECOVERY_FAILED, "volume=%s reason=%s", v->name.text, log_text(why.msg));
    volume_fini(v);
    return NULL;
}

static void *send_losses(void *arg)
{
    struct upkeep *u = ((struct upkeep_job *)arg)->upkeep;
    struct err why = {""};
    int err = loss_send_all(u->plugin, &why);

    if (volumes_lack_ledger(u->plugin, err, &why))
        err = 0;
    if (err < 0 && err != -EHOSTDOWN && err != u->send_err) /* mounts log an outage */
        log_event(EVENT_RECORD_NOT_STORED, "reason=%s", log_text(why.msg));
    u->send_err = err;
    return NULL;
}

/* --- on the caller's thread --- */

/* Returns NULL if resources are short. The work then stays due. */
static struct upkeep_job *start(struct upkeep *u, void *(*run)(void *job), struct upkeep_job draft)
{
    struct upkeep_job *job = malloc(sizeof(*job));

    if (job == NULL)
        return NULL;
    *job = draft;
    job->upkeep = u;
    if (pthread_create(&job->thread, NULL, run, job) != 0) {
        free(job);
        return NULL;
    }
    list_insert(&u->jobs, &job->link);
    return job;
}

static void reap(struct upkeep *u, int (*join)(pthread_t thread, void **result))
{
    for (struct list *at = u->jobs.next, *next; at != &u->jobs; at = next) {
        struct upkeep_job *job = container_of(at, struct upkeep_job, link);

        next = at->next;
        if (join(job->thread, NULL) != 0)
            continue;
        if (job == u->sender)
            u->sender = NULL;
        list_remove(at);
        free(job);
    }
}

static bool is_due(struct upkeep_job *draft)
{
    struct volume *v = &draft->volume;

    if (child_is_running(v->memory->walk))
        volume_postpone_end(v);
    draft->recovers = recovery_is_due(v);
    return draft->recovers || clock_now_us() >= v->memory->idle_us ||
           clock_now_us() >= v->memory->renew_us;
}

void upkeep_step(struct upkeep *u)
{
    DIR *records = opendir(u->plugin->paths.run_dir);

    reap(u, pthread_tryjoin_np);
    if (u->sender == NULL && clock_now_us() >= u->send_us) {
        u->send_us = clock_now_us() + SEND_PERIOD_US;
        u->sender = start(u, send_losses, (struct upkeep_job){0});
    }
    if (records == NULL)
        return;
    for (const struct dirent *entry; (entry = readdir(records)) != NULL;) {
        struct upkeep_job draft = {0};
        struct mount_name name;

        if (mount_name_parse(entry->d_name, &name, NULL) < 0)
            continue;
        volume_init(&draft.volume, u->plugin, name);
        if (volume_lock(&draft.volume, 0, NULL) < 0 || !is_due(&draft) ||
            start(u, tend, draft) == NULL)
            volume_fini(&draft.volume);
    }
    closedir(records);
}

void upkeep_init(struct upkeep *u, struct plugin *p)
{
    *u = (struct upkeep){.plugin = p};
    list_init(&u->jobs);
}

void upkeep_fini(struct upkeep *u)
{
    reap(u, pthread_join);
}
