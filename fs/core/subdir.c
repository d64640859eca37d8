/* subdir.c - compares the root's binding with its stored marker, see subdir.h. */
#include "fs/core/subdir.h"

#include "common/base/log.h"
#include "common/proto/rename_note.h"
#include "fs/core/marker.h"
#include "fs/core/root.h"
#include "fs/core/stored.h"

/* An rmdir that meets a new key puts the marker back. The root waits so long for that. */
#define GIVE_BACK_US 1000000U
#define GIVE_BACK_STEP_NS 50000000

static bool is_own_marker(struct root_binding binding, const struct record *marker)
{
    return record_is_live(marker) && (binding.number == 0 || marker->rdev == binding.number);
}

static struct root_binding binding_with(struct root_binding old, const struct record *marker)
{
    bool has_rights = marker->mode != 0 || old.state == ROOT_MARKED;

    return (struct root_binding){has_rights ? ROOT_MARKED : ROOT_BARE, marker->rdev};
}

void subdir_note_marker(struct fs *fs, const struct record *marker)
{
    struct root_binding old = root_binding(fs->inodes);

    /* The target of a move gets the directory's number only when that ends. */
    if (fs->subdir.len > 0 && old.state < ROOT_EXPOSED && is_own_marker(old, marker) &&
        marker_origin(marker).number == 0)
        (void)root_rebind(fs->inodes, old, binding_with(old, marker));
}

bool subdir_is_contradicted(struct fs *fs, const struct record *marker)
{
    struct root_binding binding = root_binding(fs->inodes);

    return binding.state >= ROOT_EXPOSED ||
           ((binding.state == ROOT_MARKED || binding.number != 0) &&
            !is_own_marker(binding, marker));
}

/* --- checking --- */

/* As marker_read(). The move reaches beyond this mount's tree, so it is left to others. */
static int read_marker(struct fs *fs, struct caller *who, struct span key, struct read_result *out)
{
    struct read_args args = {.key = key, .from = fs_from(fs, READ_ONE_IN_NEED)};
    struct await_args move = {key, AWAIT_READ_ONLY};
    struct ballot awaited = BALLOT_NONE;
    int err = stored_read(fs, who, &args, out);

    while (err == 0 && !out->lone && marker_is_moving(key, &out->rec.rec) &&
           ballot_cmp(out->rec.rec.version, awaited) != 0) {
        awaited = out->rec.rec.version;
        err = cluster_await_move(fs->cluster, &move, who->waiter, &who->why);
        if (err == 0)
            err = stored_read(fs, who, &args, out);
    }
    return err;
}

/* Changes *binding to what the marker implies. *may_return: an rmdir may still undo the removal. */
static int evaluate(struct fs *fs, struct caller *who, const struct record *marker,
                    struct root_binding *binding, bool *may_return)
{
    bool has_keys = false;
    struct span to;
    int err = 0;

    if (!record_is_live(marker) && !record_forward(marker, binding->number, &to))
        err = stored_has_keys(fs, who, fs->subdir, &has_keys);
    *may_return = has_keys && binding->state == ROOT_MARKED;
    if (is_own_marker(*binding, marker))
        *binding = binding_with(*binding, marker);
    else if (binding->state == ROOT_BARE && has_keys)
        binding->number = 0;
    else
        binding->state = binding->state == ROOT_MARKED ? ROOT_EXPOSED : ROOT_REMOVED;
    return err;
}

static void take_result(struct fs *fs, const struct read_result *res, const struct cache_mark *mark)
{
    if (root_is_removed(fs->inodes)) {
        if (fs->policy.defers_changes)
            keycache_abandon(cluster_keycache(fs->cluster));
        log_event(EVENT_SUBDIR_REMOVED, "subdir=%s remedy=\"mount again\"",
                  log_quote(fs->subdir.data, fs->subdir.len));
        return;
    }
    if (!fs->policy.defers_changes) /* which may have newer attributes */
        root_install(fs, res, mark);
    if (res->followed)
        root_vouch(fs->inodes, mark);
}

/* *give_up_us is 0 at first. May return LOOK_AGAIN. */
static int try_check(struct fs *fs, struct caller *who, uint64_t *give_up_us)
{
    struct cache_mark mark = cache_mark(fs->inodes, fs->subdir, fs->subdir);
    struct root_binding old = root_binding(fs->inodes), binding = old;
    struct read_result res = {0};
    bool may_return = false;
    int err;

    if (old.state != ROOT_BARE && old.state != ROOT_MARKED)
        return 0;
    err = read_marker(fs, who, fs->subdir, &res);
    if (err < 0 || res.lone) /* a single replica decides nothing */
        goto out;
    err = evaluate(fs, who, &res.rec.rec, &binding, &may_return);
    if (err < 0)
        goto out;
    if (*give_up_us == 0)
        *give_up_us = clock_now_us() + GIVE_BACK_US;
    if (may_return && clock_now_us() < *give_up_us) {
        (void)nanosleep(&(struct timespec){.tv_nsec = GIVE_BACK_STEP_NS}, NULL);
        err = LOOK_AGAIN;
    } else if (root_rebind(fs->inodes, old, binding)) {
        take_result(fs, &res, &mark);
    } else {
        err = LOOK_AGAIN;
    }
out:
    read_result_fini(&res);
    return err;
}

int subdir_check(struct fs *fs, struct caller *who)
{
    struct inode *root = fs->subdir.len > 0 ? inode_get(fs->inodes, INODE_ROOT) : NULL;
    int err = root != NULL && !inode_is_placed(fs->inodes, root, 0) ? LOOK_AGAIN : 0;
    uint64_t give_up_us = 0;

    while (err == LOOK_AGAIN)
        err = try_check(fs, who, &give_up_us);
    inode_put(fs->inodes, root);
    return err;
}

/* --- late writes --- */

/* If a directory above is moving, the keys are about to follow. A token may hide that. */
static int await_outer_moves(struct fs *fs, struct caller *who)
{
    int err = 0;

    for (size_t len = 1; len < fs->subdir.len && (err == 0 || err == -EACCES); len++) {
        struct await_args move = {span_of(fs->subdir.data, len), AWAIT_READ_ONLY};

        if (key_is_marker(move.key))
            err = cluster_await_move(fs->cluster, &move, who->waiter, &who->why);
    }
    return err == -EACCES ? 0 : err;
}

static int soft_delete_edit(void *ctx, const struct record *cur, struct value cur_value,
                            struct draft *next)
{
    const struct record *marker = ctx;

    (void)cur_value;
    next->rec = marker_soft_deleted(marker, marker->attrs);
    return record_is_live(cur) ? -EEXIST : 0;
}

/* It gets a new number, so that other mounts of the directory see the removal too. */
static int store_soft_deleted(struct fs *fs, struct caller *who)
{
    struct inode *root = inode_get(fs->inodes, INODE_ROOT);
    struct buf xattrs = {0}, attrs = {0};
    struct record marker = dir_last_marker(fs, root, &xattrs);
    struct write_args args = {.key = fs->subdir,
                              .edit = soft_delete_edit,
                              .ctx = &marker,
                              .as_keys = true,
                              .exempt = true};
    int err = marker_set_claim(marker.attrs, (struct move_claim){0}, &attrs);

    marker.attrs = buf_span(&attrs);
    marker.rdev = meta_new(S_IFDIR, 0, 0, 0, 0).ino;
    if (err == 0)
        err = stored_write(fs, who, &args);
    buf_fini(&attrs);
    buf_fini(&xattrs);
    inode_put(fs->inodes, root);
    return err == -EEXIST ? 0 : err;
}

int subdir_shelter(struct fs *fs, struct caller *who)
{
    struct root_binding binding = root_binding(fs->inodes);
    bool has_keys = false;
    int err;

    if (binding.state != ROOT_EXPOSED || fs->read_only || cluster_is_read_only(fs->cluster))
        return 0;
    err = await_outer_moves(fs, who);
    if (err == 0)
        err = stored_has_keys(fs, who, fs->subdir, &has_keys);
    if (err == 0 && has_keys)
        err = store_soft_deleted(fs, who);
    if (err == 0)
        (void)root_rebind(fs->inodes, binding, (struct root_binding){ROOT_REMOVED, binding.number});
    return err;
}
