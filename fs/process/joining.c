/* joining.c - the steps of joining, and the task that repeats them until they succeed. */
#include "fs/process/joining.h"

#include "common/base/log.h"
#include "common/base/process.h"
#include "common/cluster/tenancies.h"
#include "fs/file/saved_files.h"
#include "fs/process/eviction.h"

#define QUORUM_STEP_MS 250U
#define OVERLAP_CHECK_MS 1000U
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

static int warn_of_mount(const char *option, const char *host, uint32_t pid)
{
    log_event(EVENT_TREE_SHARED,
              "with=%s host=%s pid=%u effect=\"neither mount keeps the other from writing\"",
              option, log_text(host), pid);
    return 0;
}

static int warn_of_tenancy(void *arg, struct span tree, const struct stored_tenancy *found)
{
    (void)arg, (void)tree;
    return warn_of_mount("exclusive", found->tenancy.host, found->tenancy.pid);
}

static int warn_of_tree_lock(void *arg, struct span prefix, const struct lock *holder)
{
    (void)arg, (void)prefix;
    return warn_of_mount("writebehind", holder->host, holder->pid);
}

/* A mount with only `exclusive` and a mount with only `writebehind` do not exclude each other. */
static void warn_of_overlaps(const struct joining *j)
{
    const struct fs *fs = j->mount->fs;
    struct tenancies io = {.cluster = fs->cluster, .timeout_ms = OVERLAP_CHECK_MS};

    if (j->tenant == NULL)
        (void)tenancies_visit(&io, fs->subdir, warn_of_tenancy, NULL);
    if (j->tree_lock == NULL)
        (void)tree_locks_visit(fs->cluster, fs->subdir, OVERLAP_CHECK_MS, warn_of_tree_lock, NULL);
}

static int lock_tree(struct joining *j, struct err *why)
{
    int err;

    if ((j->tree_lock == NULL && j->tenant == NULL) || j->taken == TAKEN_ALL)
        return 0;
    if (cluster_is_read_only(j->mount->fs->cluster))
        return err_set(why, -EROFS, "option %s: the token may only read",
                       j->tenant != NULL ? "exclusive" : "writebehind");
    if (j->tenant != NULL && j->taken == TAKEN_NOTHING && (err = tenant_take(j->tenant, why)) < 0)
        return err_wrap(why, err, "option exclusive");
    j->taken = TAKEN_TENANCY;
    if (j->tree_lock != NULL && (err = tree_lock_take(j->tree_lock, why)) < 0)
        return err_wrap(why, err, "option writebehind");
    j->taken = TAKEN_ALL;
    warn_of_overlaps(j);
    return 0;
}

/* In a cluster that is partly available, the root may be among the missing keys. */
static int load_root(struct joining *j, struct err *why)
{
    const struct buf *subdir = &j->opts->subdir;
    struct caller who;
    int err;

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

static int join(struct joining *j, uint32_t timeout_ms, struct err *why)
{
    int err = await_quorum(j, timeout_ms, why);

    if (err == 0)
        err = lock_tree(j, why);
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
    if (fs->write_behind) {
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
    if (fs->write_behind) /* writes of mapped pages proceed even if start_gate_pass() fails */
        keycache_refuse_changes(cluster_keycache(fs->cluster), -EHOSTDOWN,
                                "the mount has not locked its tree yet");
    return bg_task_start(&j->task, &type, j);
}

int join_now(struct joining *j, struct err *why)
{
    int err = join(j, j->opts->timeout_ms, why);

    while (error_is_outage(err) && j->opts->exclusive == EXCLUSIVE_WAIT) {
        log_failure(j, err, why);
        err = process_is_told_to_stop() ? -EINTR : join(j, QUORUM_STEP_MS, why);
    }
    if (!error_is_outage(err) || j->opts->hard_ms == 0 || j->tenant != NULL)
        return err;
    log_failure(j, err, why);
    return join_later(j);
}

/* --- lifetime --- */

/*
 * The previous worker's STATE_TREE_LEASE: a u64 for `exclusive` and one for `writebehind`, each
 * only if that option is set.
 */
struct saved_leases {
    struct joining *joining;
    uint64_t tenancy_id, tree_lease;
};

static void save_leases(void *arg, uint64_t tree_lease)
{
    struct joining *j = arg;
    struct buf record = {0};

    if (j->tenant != NULL)
        buf_u64(&record, tenant_id(j->tenant));
    if (j->tree_lock != NULL)
        buf_u64(&record, tree_lease);
    state_put(j->mount->fs->state, &j->saved_lease, STATE_TREE_LEASE, &record);
}

static int restore_leases(void *arg, struct state_slot slot, struct cursor *record)
{
    struct saved_leases *saved = arg;
    struct joining *j = saved->joining;

    j->saved_lease = slot;
    if (j->opts->exclusive != EXCLUSIVE_NO)
        saved->tenancy_id = cursor_u64(record);
    if (j->opts->writebehind)
        saved->tree_lease = cursor_u64(record);
    return 0;
}

static void on_tree_lost(void *mount)
{
    evict(mount);
}

static int make_tenant(struct joining *j, uint64_t inherited_id)
{
    struct tenant_opts opts = {.cluster = j->mount->fs->cluster,
                               .locks = locks_manager(j->mount->locks),
                               .tree = j->mount->fs->subdir,
                               .lease_ms = j->opts->lock_lease_ms,
                               .timeout_ms = j->opts->timeout_ms,
                               .is_standby = j->opts->exclusive == EXCLUSIVE_WAIT,
                               .inherited_id = inherited_id,
                               .is_interrupted = process_is_told_to_stop,
                               .lost = on_tree_lost,
                               .arg = j->mount};

    if (j->tree_lock != NULL)
        opts.tree_locks = tree_lock_manager(j->tree_lock);
    return tenant_new(&opts, &j->tenant);
}

static int make_tree_lock(struct joining *j, uint64_t inherited_lease)
{
    struct tree_lock_opts opts = {.cluster = j->mount->fs->cluster,
                                  .tree = j->mount->fs->subdir,
                                  .lease_ms = j->opts->lock_lease_ms,
                                  .is_interrupted = process_is_told_to_stop,
                                  .inherited_lease = inherited_lease,
                                  .taken = save_leases,
                                  .arg = j};

    return tree_lock_new(&opts, &j->tree_lock);
}

int joining_prepare(struct joining *j)
{
    struct state_table *state = j->mount->fs->state;
    struct saved_leases saved = {.joining = j};
    int err = state != NULL ? state_restore(state, STATE_TREE_LEASE, restore_leases, &saved) : 0;

    if (err == 0 && j->opts->writebehind)
        err = make_tree_lock(j, saved.tree_lease);
    if (err == 0 && j->opts->exclusive != EXCLUSIVE_NO)
        err = make_tenant(j, saved.tenancy_id);
    if (err == 0 && j->tenant != NULL)
        save_leases(j, saved.tree_lease);
    return err;
}

void joining_stop(struct joining *j)
{
    bg_task_cancel(&j->task);
    tree_lock_interrupt(j->tree_lock);
    bg_task_stop(&j->task);
}
