/* joining.c - the steps of joining, and the task that repeats them until they succeed. */
#include "fs/process/joining.h"

#include "common/base/log.h"
#include "common/host/process.h"
#include "fs/file/saved_files.h"

#define QUORUM_STEP_MS 250U
#define RETRY_US 100000U
#define RETRY_REFUSED_US 2000000U

/* --- the steps --- */

static int await_quorum(struct joining *j, uint32_t timeout_ms, struct err *why)
{
    struct cluster *cluster = j->mount->fs->cluster;
    int err = cluster_wait_ready(cluster, timeout_ms, why);

    if (err == -EHOSTDOWN && cluster_is_partly_ready(cluster)) {
        log_event(EVENT_PARTLY_AVAILABLE, "reason=%s", log_text(why->msg));
        return 0;
    }
    return err < 0 ? err_wrap(why, err, "%s", j->opts->config) : 0;
}

/* In a cluster that is partly available, the root may be among the missing keys. */
static int load_root(struct joining *j, struct err *why)
{
    const struct buf *subdir = &j->opts->subdir;
    struct caller who;
    int err;

    if (j->mount->fs->shows_snapshot)
        return 0;
    caller_begin(j->mount->callers, CALL_NONE, 0, 0, 0, &who);
    caller_limit_to_timeout(&who);
    err = fs_load_root(j->mount->fs, &who);
    caller_end(&who);
    if (err == -ENOENT)
        return err_set(why, err, "option subdir: no such directory: %s",
                       log_quote(subdir->data, subdir->len));
    if (err == -EACCES)
        return err_set(why, err, "option subdir must lie within the token's prefix: %s",
                       who.why.msg);
    if (err < 0 && !error_is_outage(err))
        return err_set(why, err, "reading the root directory: %s", who.why.msg);
    return 0;
}

/* Only the first worker goes by the name, which may pass to another snapshot. */
static int bind_snapshot(struct joining *j, struct err *why)
{
    struct caller who;
    int err;

    caller_begin(j->mount->callers, CALL_NONE, 0, 0, 0, &who);
    caller_limit_to_timeout(&who);
    err =
        snapfs_bind_root(control_snapshots(j->mount->control), &who, buf_span(&j->opts->snapshot));
    caller_end(&who);
    return err < 0 ? err_set(why, err, "option snapshot: %s", who.why.msg) : 0;
}

/* Other clients follow the majority of the nodes, even to a new cluster on empty disks. */
static void bind_cluster(struct joining *j)
{
    struct health *health = cluster_health(j->mount->fs->cluster);
    uint64_t id = health_cluster(health);

    health_pin_cluster(health, id);
    if (j->on_bound != NULL)
        j->on_bound(id);
}

static int join(struct joining *j, uint32_t timeout_ms, struct err *why)
{
    int err = await_quorum(j, timeout_ms, why);

    if (err < 0)
        return err;
    bind_cluster(j);
    err = tree_hold_take(j->hold, why);
    return err < 0 ? err : load_root(j, why);
}

int joining_check(struct joining *j, struct err *why)
{
    int err = cluster_wait_ready(j->mount->fs->cluster, j->opts->timeout_ms, why);

    if (err == 0)
        err = load_root(j, why);
    return err == -ENOENT ? 0 : err; /* a mount outlives its directory, see fs/core/subdir.h */
}

/* --- in the background --- */

static void open_gate(struct joining *j)
{
    struct fs *fs = j->mount->fs;
    struct caller who;

    caller_begin(j->mount->callers, CALL_NONE, 0, 0, 0, &who);
    caller_limit_to_timeout(&who);
    files_create_lost(fs, &who);
    caller_end(&who);
    if (fs->policy.defers_changes) {
        keycache_invalidate(cluster_keycache(fs->cluster)); /* journals may have been replayed */
        keycache_refuse_changes(cluster_keycache(fs->cluster), 0, "");
    }
    start_gate_set(&fs->gate, cluster_is_read_only(fs->cluster) ? GATE_READ_ONLY : GATE_OPEN);
    if (j->logged_err != 0)
        log_event(EVENT_JOINED, "mountpoint=%s", log_text(j->opts->mountpoint));
}

static void log_failure(struct joining *j, int err, const struct err *why)
{
    if (err == j->logged_err)
        return;
    j->logged_err = err;
    if (error_is_outage(err))
        log_event(EVENT_WAITING_FOR_QUORUM, "mountpoint=%s reason=%s",
                  log_text(j->opts->mountpoint), log_text(why->msg));
    else
        log_event(EVENT_CANNOT_JOIN, "mountpoint=%s reason=%s effect=\"calls get EIO\"",
                  log_text(j->opts->mountpoint), log_text(why->msg));
}

static int try_joining(void *arg, struct bg_step *step)
{
    struct joining *j = arg;
    struct err why = {0};
    int err = join(j, QUORUM_STEP_MS, &why);

    if (err == 0) {
        open_gate(j);
        step->pause_us = BG_UNTIL_WOKEN;
        return BG_IDLE;
    }
    if (!*step->stop) {
        log_failure(j, err, &why);
        start_gate_set(&j->mount->fs->gate, error_is_outage(err) ? GATE_WAITING : GATE_REFUSED);
    }
    step->pause_us = error_is_outage(err) ? RETRY_US : RETRY_REFUSED_US;
    return BG_WORKING;
}

int join_later(struct joining *j)
{
    static const struct bg_type type = {.name = "join", .unit = "attempts", .step = try_joining};
    struct fs *fs = j->mount->fs;

    start_gate_set(&fs->gate, GATE_WAITING);
    /* Writes of mapped pages proceed even if start_gate_pass() fails. */
    if (fs->policy.defers_changes)
        keycache_refuse_changes(cluster_keycache(fs->cluster), -EHOSTDOWN,
                                "the mount has not joined the cluster yet");
    return bg_task_start(&j->task, &type, j);
}

int join_now(struct joining *j, struct err *why)
{
    int err = join(j, j->opts->timeout_ms, why);

    if (j->mount->fs->shows_snapshot)
        return err < 0 ? err : bind_snapshot(j, why);
    while (error_is_outage(err) && j->opts->is_standby) {
        log_failure(j, err, why);
        err = process_is_told_to_stop() ? -EINTR : join(j, QUORUM_STEP_MS, why);
    }
    if (!error_is_outage(err) || j->opts->hard_ms == 0 || j->opts->policy.is_fenced)
        return err;
    log_failure(j, err, why);
    return join_later(j);
}

void joining_stop(struct joining *j)
{
    if (j->hold == NULL)
        return;
    bg_task_cancel(&j->task);
    tree_hold_interrupt(j->hold);
    bg_task_stop(&j->task);
}
