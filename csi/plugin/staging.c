/* staging.c - each step starts from the observed state, so it can be repeated after a kill. */
#include "csi/plugin/staging.h"

#include <errno.h>
#include <signal.h>

#include "csi/plugin/containers.h"
#include "csi/plugin/fs_group.h"
#include "csi/plugin/launcher.h"
#include "csi/plugin/mounting.h"

/* Dead targets stay until the new mount is ready, because no container can start on them. */
int staging_start(struct volume *v, struct err *why)
{
    int err = containers_kill_stale(v, why);

    fs_group_cancel(v);
    v->memory->n_checks = 0;
    if (err == 0 && volume_owns(v, mount_table_find(&v->mounts, v->spec.staging)))
        err = mounting_detach(v->spec.staging, v->deadline_us, why);
    if (err == 0)
        err = mounting_make_point(v->spec.staging, why);
    return err < 0 ? err : launch_keeper(v, why);
}

int staging_mount(struct volume *v, struct err *why)
{
    bool has_started = v->state == VOLUME_STARTING;
    int err = 0;

    while (err == 0 && v->state != VOLUME_MOUNTED) {
        if (v->state == VOLUME_DOWN && has_started)
            return volume_explain(v, -EBUSY, why);
        if (v->state == VOLUME_DOWN) {
            has_started = true;
            err = staging_start(v, why);
        } else if (!pause_before(v->deadline_us)) {
            return volume_explain(v, -ETIMEDOUT, why);
        }
        if (err == 0)
            err = volume_refresh(v, why);
    }
    return err;
}

/* A mount on top of the dead one would propagate into old containers, so that is detached first. */
int staging_bind(const struct volume *v, const char *target, enum mount_role guard, struct err *why)
{
    struct mount_table now = {0}; /* v->mounts lacks what the caller has just mounted */
    const struct mount_entry *top =
        mount_table_load(&now, "self") == 0 ? mount_table_find(&now, target) : NULL;
    int err = 0;

    if (top == NULL || !volume_owns(v, top)) {
        err = err_set(why, -EIO, "%s is no longer a mount of this volume", target);
    } else if (top->device != v->device) {
        if (top->role == ROLE_VOLUME)
            err = mounting_detach(target, v->deadline_us, why);
        if (err == 0)
            err = mounting_bind(v->spec.staging, v->device, target, guard == ROLE_GUARD_RO, why);
    }
    mount_table_fini(&now);
    return err;
}

static int await_exit(struct volume *v, struct err *why)
{
    int err;

    while ((err = volume_refresh(v, why)) == 0 && v->keeper.pid != 0) {
        if (!pause_before(v->deadline_us))
            return volume_explain(v, -ETIMEDOUT, why);
    }
    return err;
}

/* A signal would limit the final flush to seconds, so only a mount without data gets one. */
int staging_end(struct volume *v, struct err *why)
{
    bool was_serving = v->keeper.pid != 0 && v->keeper.phase == KEEPER_MOUNTED;
    int err = 0;

    fs_group_cancel(v);
    if (v->state == VOLUME_STARTING) {
        (void)kill(v->keeper.pid, SIGTERM);
        err = await_exit(v, why);
    }
    if (err == 0)
        err = mounting_remove_point(v->spec.staging, v->deadline_us, why);
    if (err == 0)
        err = await_exit(v, why);
    if (err < 0)
        return err;
    record_remove(&v->record);
    if (was_serving && v->keeper.phase != KEEPER_FINISHED) /* the kubelet's retry succeeds */
        return err_set(why, -EIO, "the final flush has failed: %s", v->keeper.complaint.msg);
    return 0;
}
