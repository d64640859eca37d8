/* tree_hold.c - takes the tenancy before the tree lock, and gives it up first. */
#include "fs/process/tree_hold.h"

#include "common/base/log.h"
#include "common/host/process.h"
#include "common/cluster/tenancies.h"
#include "common/cluster/tenant.h"
#include "common/cluster/tree_lock.h"
#include "fs/process/eviction.h"

#define OVERLAP_TIMEOUT_MS 1000U
#define OVERLAP_PERIOD_US 15000000U
/* The options that ask for each, as messages name them: */
#define TENANCY_OPTION "exclusive"
#define TREE_LOCK_OPTION "writebehind"

/* --- preparing --- */

/*
 * The previous worker's STATE_TREE_LEASE: a u64 for the tenancy and one for the tree lock, each
 * only if the mount holds that.
 */
struct saved_leases {
    struct tree_hold *hold;
    uint64_t tenancy_id, tree_lease;
};

static void save_leases(void *arg, uint64_t tree_lease)
{
    struct tree_hold *h = arg;
    struct buf record = {0};

    if (h->tenant != NULL)
        buf_u64(&record, tenant_id(h->tenant));
    if (h->tree_lock != NULL)
        buf_u64(&record, tree_lease);
    state_put(h->mount->fs->state, &h->saved_lease, STATE_TREE_LEASE, &record);
}

static int restore_leases(void *arg, struct state_slot slot, struct cursor *record)
{
    struct saved_leases *saved = arg;
    struct tree_hold *h = saved->hold;

    h->saved_lease = slot;
    if (h->opts->policy.is_fenced)
        saved->tenancy_id = cursor_u64(record);
    if (h->opts->policy.is_sole_writer)
        saved->tree_lease = cursor_u64(record);
    return 0;
}

static void on_tree_lost(void *mount)
{
    evict(mount);
}

static int make_tenant(struct tree_hold *h, uint64_t inherited_id)
{
    struct tenant_opts opts = {.cluster = h->mount->fs->cluster,
                               .locks = locks_manager(h->mount->locks),
                               .tree = fs_subdir(h->mount->fs),
                               .lease_ms = h->opts->lock_lease_ms,
                               .timeout_ms = h->opts->timeout_ms,
                               .is_standby = h->opts->is_standby,
                               .inherited_id = inherited_id,
                               .is_interrupted = process_is_told_to_stop,
                               .lost = on_tree_lost,
                               .arg = h->mount};

    if (h->tree_lock != NULL)
        opts.tree_locks = tree_lock_manager(h->tree_lock);
    return tenant_new(&opts, &h->tenant);
}

static int make_tree_lock(struct tree_hold *h, uint64_t inherited_lease)
{
    struct tree_lock_opts opts = {.cluster = h->mount->fs->cluster,
                                  .tree = fs_subdir(h->mount->fs),
                                  .lease_ms = h->opts->lock_lease_ms,
                                  .is_interrupted = process_is_told_to_stop,
                                  .inherited_lease = inherited_lease,
                                  .taken = save_leases,
                                  .arg = h};

    return tree_lock_new(&opts, &h->tree_lock);
}

int tree_hold_prepare(struct tree_hold *h, const struct options *opts, struct mount *m)
{
    struct state_table *state = m->fs->state;
    struct saved_leases saved = {.hold = h};
    int err;

    h->opts = opts;
    h->mount = m;
    err = state != NULL ? state_restore(state, STATE_TREE_LEASE, restore_leases, &saved) : 0;
    if (err == 0 && h->opts->policy.is_sole_writer)
        err = make_tree_lock(h, saved.tree_lease);
    if (err == 0 && h->opts->policy.is_fenced)
        err = make_tenant(h, saved.tenancy_id);
    if (err == 0 && h->tenant != NULL)
        save_leases(h, saved.tree_lease);
    return err;
}

/* --- mounts that hold only the other kind --- */

/* Returns 1, which ends the visit. */
static int warn_of_mount(const struct tree_hold *h, const char *option, const char *host,
                         uint32_t pid)
{
    if (!h->is_shared)
        log_event(EVENT_TREE_SHARED,
                  "with=%s host=%s pid=%u effect=\"neither mount keeps the other from writing\"",
                  option, log_text(host), pid);
    return 1;
}

static int warn_of_tenancy(void *hold, struct span tree, const struct stored_tenancy *found)
{
    (void)tree;
    return warn_of_mount(hold, TENANCY_OPTION, found->tenancy.host, found->tenancy.pid);
}

static int warn_of_tree_lock(void *hold, struct span prefix, const struct lock *holder)
{
    (void)prefix;
    return warn_of_mount(hold, TREE_LOCK_OPTION, holder->host, holder->pid);
}

static void check_overlap(struct tree_hold *h)
{
    const struct fs *fs = h->mount->fs;
    struct tenancies io = {.cluster = fs->cluster, .timeout_ms = OVERLAP_TIMEOUT_MS};
    int found;

    if (h->tenant == NULL)
        found = tenancies_visit(&io, fs_subdir(fs), warn_of_tenancy, h);
    else
        found =
            tree_locks_visit(fs->cluster, fs_subdir(fs), OVERLAP_TIMEOUT_MS, warn_of_tree_lock, h);
    if (found >= 0)
        h->is_shared = found > 0;
}

static int check_overlap_again(void *hold, struct bg_step *step)
{
    check_overlap(hold);
    step->pause_us = OVERLAP_PERIOD_US;
    return BG_IDLE;
}

/* The other mount may come later. Without the thread, only that one warns. */
static void watch_overlap(struct tree_hold *h)
{
    static const struct bg_type type = {.name = "overlap",
                                        .unit = "checks",
                                        .step = check_overlap_again,
                                        .delay_us = OVERLAP_PERIOD_US};

    check_overlap(h);
    (void)bg_task_start(&h->overlap_watch, &type, h);
}

/* --- taking and giving up --- */

int tree_hold_take(struct tree_hold *h, struct err *why)
{
    int err;

    if ((h->tree_lock == NULL && h->tenant == NULL) || h->taken == TAKEN_ALL)
        return 0;
    if (cluster_is_read_only(h->mount->fs->cluster))
        return err_set(why, -EROFS, "option %s: the token may only read",
                       h->tenant != NULL ? TENANCY_OPTION : TREE_LOCK_OPTION);
    if (h->tenant != NULL && h->taken == TAKEN_NOTHING && (err = tenant_take(h->tenant, why)) < 0)
        return err_wrap(why, err, "option " TENANCY_OPTION);
    h->taken = TAKEN_TENANCY;
    if (h->tree_lock != NULL && (err = tree_lock_take(h->tree_lock, why)) < 0)
        return err_wrap(why, err, "option " TREE_LOCK_OPTION);
    h->taken = TAKEN_ALL;
    if (h->tenant == NULL || h->tree_lock == NULL)
        watch_overlap(h);
    return 0;
}

void tree_hold_interrupt(struct tree_hold *h)
{
    tree_lock_interrupt(h->tree_lock);
}

void tree_hold_close(struct tree_hold *h)
{
    tree_lock_close(h->tree_lock);
    tenant_close(h->tenant);
}

void tree_hold_release(struct tree_hold *h)
{
    bg_task_stop(&h->overlap_watch);
    tenant_release(h->tenant); /* first, or it would mistake the released lock for a lost tree */
    tree_lock_release(h->tree_lock);
    tenant_free(h->tenant);
}

void tree_hold_leave(struct tree_hold *h)
{
    bg_task_stop(&h->overlap_watch);
    tree_lock_leave(h->tree_lock);
    tenant_free(h->tenant);
}

void tree_hold_stop(struct tree_hold *h, void (*idle)(void *arg), void *arg)
{
    tree_lock_stop(h->tree_lock, idle, arg);
}

void tree_hold_fini(struct tree_hold *h)
{
    tree_lock_free(h->tree_lock);
}
