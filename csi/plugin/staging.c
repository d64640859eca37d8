/* staging.c - each step starts from the observed state, so it can be repeated after a kill. */
#include "csi/plugin/staging.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>

#include "common/cluster/cluster.h"
#include "csi/host/mounting.h"
#include "csi/plugin/containers.h"
#include "csi/plugin/fs_group.h"
#include "csi/plugin/heartbeat.h"
#include "csi/plugin/launcher.h"
#include "csi/plugin/loss.h"

#define READY_TIMEOUT_MS 1000U

/*
 * Dead targets stay until the new mount is ready, because no container can start on them. A dead
 * mount at the staging path must go, or a restarted kubelet fails before it calls the plugin.
 */
int staging_clear(const struct volume *v, struct err *why)
{
    int err = containers_kill_stale(v, why);

    if (err == 0 && volume_owns(v, mount_table_find(&v->mounts, v->spec.staging)))
        err = mounting_detach(v->spec.staging, v->deadline_us, why);
    return err;
}

int staging_start(struct volume *v, struct err *why)
{
    int err = loss_review(v, why);

    fs_group_cancel(v);
    v->memory->n_checks = 0;
    if (err == 0)
        err = staging_clear(v, why);
    if (err == 0)
        err = mounting_make_point(v->spec.staging, why);
    return err < 0 ? err : launch_keeper(v, why);
}

/* kvfs has one exit code for all failures to mount, so this asks the cluster. False if unknown. */
static bool lacks_directory(const struct volume *v)
{
    char key[VOLUME_PREFIX_LEN_MAX + VOLUME_HANDLE_LEN_MAX + sizeof("/")];
    struct list_args args = {.may_pause = true, .limit = 1, .timeout_ms = volume_timeout_ms(v)};
    struct cluster *cluster = v->plugin->client.cluster;
    struct list_result page = {0};
    bool is_absent;

    (void)snprintf(key, sizeof(key), "%s%s/", v->plugin->opts.prefix, v->name.handle);
    args.prefix = span_str(key);
    is_absent = cluster_wait_ready(cluster, READY_TIMEOUT_MS, NULL) == 0 &&
                cluster_list(cluster, &args, NULL, &page) == 0 && page.n == 0 && !page.more;
    list_result_fini(&page);
    return is_absent;
}

int staging_mount(struct volume *v, struct err *why)
{
    bool has_started = v->state == VOLUME_STARTING;
    int err = 0;

    while (err == 0 && v->state != VOLUME_MOUNTED) {
        if (v->state == VOLUME_DOWN && has_started)
            return volume_explain(v, lacks_directory(v) ? -ENOENT : -EBUSY, why);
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
        if (guard == ROLE_GUARD_RW)
            err = loss_expect_flush(v, why);
        if (err == 0 && top->role == ROLE_VOLUME)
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

int staging_abort(struct volume *v, struct err *why)
{
    fs_group_cancel(v);
    if (v->keeper.pid != 0)
        (void)kill(v->keeper.pid, SIGTERM);
    return await_exit(v, why);
}

/* A signal would limit the final flush to seconds, so only a mount without data gets one. */
int staging_release(struct volume *v, struct err *why)
{
    int err = v->state == VOLUME_STARTING ? staging_abort(v, why) : 0;

    fs_group_cancel(v);
    return err < 0 ? err : mounting_remove_point(v->spec.staging, v->deadline_us, why);
}

int staging_end(struct volume *v, struct err *why)
{
    int err = staging_release(v, why);

    if (err == 0)
        err = await_exit(v, why);
    if (err == 0)
        err = loss_review(v, why);
    if (err < 0)
        return err;
    if (v->state != VOLUME_UNSTAGED)
        heartbeat_stop(v);
    err = loss_take(v, why);
    record_remove(&v->record); /* so the kubelet's retry succeeds */
    return err;
}
