/* tree_hold.c - takes the tenancy before all else, and gives it up first. */
#include "fs/process/tree_hold.h"

#include "common/base/log.h"
#include "common/client/journal/journal.h"
#include "common/cluster/old_mounts.h"
#include "common/cluster/tenant.h"
#include "common/host/process.h"
#include "fs/process/eviction.h"

#define OVERLAP_TIMEOUT_MS 1000U
#define OVERLAP_PERIOD_US 15000000U

/* --- preparing --- */

/*
 * The previous worker's STATE_TREE_LEASE: a u64 for the tenancy and one for the bar, each only if
 * the mount has that.
 */
struct saved_leases {
    struct tree_hold *hold;
    uint64_t tenancy_id, tree_lease;
};

static void save_leases(struct tree_hold *h, uint64_t tree_lease)
{
    struct buf record = {0};

    if (h->tenant != NULL)
        buf_u64(&record, tenant_id(h->tenant));
    if (h->bar != NULL)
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
    if (h->opts->policy.defers_changes)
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

    if (h->bar != NULL)
        opts.tree_locks = old_mounts_manager(h->bar);
    return tenant_new(&opts, &h->tenant);
}

static int make_bar(struct tree_hold *h, uint64_t inherited_lease)
{
    struct old_mounts_opts opts = {.cluster = h->mount->fs->cluster,
                                   .tree = fs_subdir(h->mount->fs),
                                   .lease_ms = h->opts->lock_lease_ms,
                                   .inherited_lease = inherited_lease,
                                   .is_interrupted = process_is_told_to_stop};

    return waiter_new(&h->waiter) < 0 ? -ENOMEM : old_mounts_new(&opts, &h->bar);
}

int tree_hold_prepare(struct tree_hold *h, const struct options *opts, struct mount *m)
{
    struct state_table *state = m->fs->state;
    struct saved_leases saved = {.hold = h};
    int err;

    h->opts = opts;
    h->mount = m;
    err = state != NULL ? state_restore(state, STATE_TREE_LEASE, restore_leases, &saved) : 0;
    if (err == 0 && h->opts->policy.defers_changes)
        err = make_bar(h, saved.tree_lease);
    if (err == 0 && h->opts->policy.is_fenced)
        err = make_tenant(h, saved.tenancy_id);
    if (err == 0 && h->tenant != NULL)
        save_leases(h, saved.tree_lease);
    return err;
}

/* --- Only for 0.11.0: its write-behind mounts in the tree of an exclusive one --- */

static int warn_of_old_mount(void *arg, struct span prefix, const struct lock *holder)
{
    const struct tree_hold *h = arg;

    (void)prefix;
    if (tree_lock_is_of_old_mount(holder) && !h->is_shared)
        log_event(EVENT_TREE_SHARED,
                  "with=writebehind host=%s pid=%u "
                  "effect=\"neither mount keeps the other from writing\"",
                  log_text(holder->host), holder->pid);
    return tree_lock_is_of_old_mount(holder);
}

static void check_overlap(struct tree_hold *h)
{
    const struct fs *fs = h->mount->fs;
    int found =
        tree_locks_visit(fs->cluster, fs_subdir(fs), OVERLAP_TIMEOUT_MS, warn_of_old_mount, h);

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

static struct op *start_recovery(struct client *c, void *arg, op_done_fn *done, void *done_arg)
{
    const struct fs *fs = ((const struct tree_hold *)arg)->mount->fs;

    (void)c;
    return journal_recover(cluster_unfenced_client(fs->cluster), fs_subdir(fs), done, done_arg);
}

static int begin_writing_behind(struct tree_hold *h, struct err *why)
{
    int err = old_mounts_bar(h->bar, why);

    if (err < 0)
        return err;
    save_leases(h, lock_manager_lease(old_mounts_manager(h->bar)));
    err = cluster_run(h->mount->fs->cluster, start_recovery, h, h->waiter, why);
    return err < 0 ? err_wrap(why, err, "replaying the journals of the tree") : 0;
}

int tree_hold_take(struct tree_hold *h, struct err *why)
{
    int err;

    if ((h->bar == NULL && h->tenant == NULL) || h->taken == TAKEN_ALL)
        return 0;
    if (cluster_is_read_only(h->mount->fs->cluster))
        return err_set(why, -EROFS, "option %s: the token may only read",
                       h->tenant != NULL ? "exclusive" : "writebehind");
    if (h->tenant != NULL && h->taken == TAKEN_NOTHING && (err = tenant_take(h->tenant, why)) < 0)
        return err_wrap(why, err, "option exclusive");
    h->taken = TAKEN_TENANCY;
    if (h->bar != NULL && (err = begin_writing_behind(h, why)) < 0)
        return err_wrap(why, err, "option writebehind");
    h->taken = TAKEN_ALL;
    if (h->bar == NULL)
        watch_overlap(h);
    return 0;
}

void tree_hold_interrupt(struct tree_hold *h)
{
    old_mounts_interrupt(h->bar);
    if (h->waiter != NULL)
        waiter_interrupt(h->waiter);
}

void tree_hold_close(struct tree_hold *h)
{
    tenant_close(h->tenant);
}

void tree_hold_release(struct tree_hold *h)
{
    bg_task_stop(&h->overlap_watch);
    tenant_release(h->tenant); /* first, or it would mistake the released lock for a lost tree */
    old_mounts_admit(h->bar);
    tenant_free(h->tenant);
}

void tree_hold_leave(struct tree_hold *h)
{
    bg_task_stop(&h->overlap_watch);
    tenant_free(h->tenant);
}

void tree_hold_stop(struct tree_hold *h, void (*idle)(void *arg), void *arg)
{
    old_mounts_stop(h->bar, idle, arg);
}

void tree_hold_fini(struct tree_hold *h)
{
    old_mounts_free(h->bar);
    waiter_free(h->waiter);
}
