/*
 * recovery.c - ends the containers of a dead mount, mounts again, and replaces the bind mounts.
 *
 * A container that was being created meanwhile may have got the dead mount or a guard. So the check
 * is repeated for about two minutes, the kubelet's limit for that, at growing intervals. The plugin
 * cannot know what its predecessor had finished, so it does the same after its own start.
 */
#include "csi/plugin/recovery.h"

#include "common/base/clock.h"
#include "common/base/log.h"
#include "csi/host/mounting.h"
#include "csi/plugin/admission.h"
#include "csi/plugin/containers.h"
#include "csi/plugin/loss.h"
#include "csi/plugin/staging.h"

#define RETRY_US 3000000u
#define CHECKS_MAX 256u

/* The kubelet fails on a dead subPath mount, but replaces one that merely shows another file. */
static int retire_subpaths(const struct volume *v, struct err *why)
{
    int err = 0;

    for (size_t i = 0; err == 0 && i < v->mounts.n; i++) {
        const struct mount_entry *m = &v->mounts.entries[i];

        if (!volume_owns(v, m) || m->role != ROLE_VOLUME || m->device == v->device ||
            !path_is(&v->plugin->paths, PATH_SUBPATH, m->path))
            continue;
        err = mounting_detach(m->path, v->deadline_us, why);
        if (err == 0)
            err = mounting_guard(m->path, ROLE_GUARD_RO, v->name.text, why);
    }
    return err;
}

static int rebind(struct volume *v, struct err *why)
{
    const struct mount_entry *m = NULL;
    int err = retire_subpaths(v, why);

    if (err == 0)
        err = admission_review(v, why);
    while (err == 0 && (m = admission_next_target(v, m)) != NULL) {
        if (!volume_owns(v, mount_table_find(&v->mounts, m->path)) || volume_serves(v, m))
            continue;
        err = staging_bind(v, m->path, m->role, why);
        if (err == 0)
            log_event(EVENT_RECOVERED, "volume=%s target=%s", v->name.text, m->path);
    }
    return err < 0 ? err : containers_kill_stale(v, why);
}

/* Without an admitted pod, a new mount could only take the tree from a worker that needs it. */
static int restart(struct volume *v, struct err *why)
{
    int err = staging_clear(v, why); /* first, since the review fails in an outage */

    if (err == 0)
        err = admission_review(v, why);
    if (err == 0 && admission_has_pods(v)) {
        log_event(EVENT_MOUNT_ENDED, "volume=%s reason=%s effect=\"mounts again\"", v->name.text,
                  log_text(v->keeper.diagnostic.msg));
        err = staging_start(v, why);
    }
    v->memory->retry_us = clock_now_us() + RETRY_US;
    return err < 0 ? err : retire_subpaths(v, why);
}

bool recovery_is_due(struct volume *v)
{
    unsigned n;

    if (record_load_status(&v->record, &v->keeper) < 0 || v->keeper.pid == 0)
        return clock_now_us() >= v->memory->retry_us;
    /* The pause follows only a failed attempt. A mount that has worked is replaced at once. */
    v->memory->retry_us = v->keeper.phase == KEEPER_MOUNTED ? 0 : clock_now_us() + RETRY_US;
    if (v->keeper.phase != KEEPER_MOUNTED || v->memory->n_checks >= CHECKS_MAX)
        return false;
    n = ++v->memory->n_checks;
    return (n & (n - 1)) == 0;
}

void recovery_advance(struct volume *v)
{
    struct err why;
    int err = loss_review(v, &why);

    if (err == 0 && v->state == VOLUME_DOWN)
        err = restart(v, &why);
    else if (err == 0 && v->state == VOLUME_MOUNTED)
        err = rebind(v, &why);
    if (err < 0) {
        log_event(EVENT_RECOVERY_FAILED, "volume=%s reason=%s", v->name.text, log_text(why.msg));
        v->memory->n_checks = 0;
        v->memory->retry_us = clock_now_us() + RETRY_US;
    }
}
