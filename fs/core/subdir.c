/* subdir.c - compares the root's binding with its stored marker, see subdir.h. */
#include "fs/core/subdir.h"

#include "common/base/log.h"
#include "common/base/text.h"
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

    /* Only a check takes a number, since that may be of a directory that has taken the name. */
    if (root_is_bound(old) && old.state < ROOT_EXPOSED && record_is_live(marker) &&
        marker->rdev == old.number && marker_origin(marker).number == 0)
        (void)root_rebind(fs->inodes, old, binding_with(old, marker));
}

bool subdir_is_contradicted(struct fs *fs, const struct record *marker)
{
    struct root_binding binding = root_binding(fs->inodes);

    return binding.state >= ROOT_EXPOSED ||
           ((binding.state == ROOT_MARKED || binding.number != 0) &&
            !is_own_marker(binding, marker));
}

/* --- following --- */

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

/* If a directory above is moving, the keys are about to follow. A token may hide that. */
static int await_outer_moves(struct fs *fs, struct caller *who, struct span prefix)
{
    int err = 0;

    for (size_t len = 1; len < prefix.len && (err == 0 || err == -EACCES); len++) {
        struct await_args move = {span_of(prefix.data, len), AWAIT_READ_ONLY};

        if (key_is_marker(move.key))
            err = cluster_await_move(fs->cluster, &move, who->waiter, &who->why);
    }
    return err == -EACCES ? 0 : err;
}

/* The directory with this file id has left the root's prefix, or the first bytes of that. */
struct departure {
    uint64_t file; /* 0: none has */
    size_t len;
};

/* Returns the oldest forward since `known`, or 0. *newest ignores a directory that is back. */
static uint64_t first_forward_since(const struct record *marker, uint64_t known, uint64_t *newest)
{
    uint64_t first = 0;
    struct note n;

    *newest = 0;
    for (struct cursor c = cursor_of(marker->notes); note_next(&c, &n);) {
        if (n.kind != NOTE_FORWARD || (record_is_live(marker) && n.file == record_file_id(marker)))
            continue;
        *newest = *newest != 0 ? *newest : n.file;
        if (n.file == known)
            break;
        first = n.file;
    }
    return first;
}

static int remember_forwards(struct fs *fs, struct span prefix, struct span newest)
{
    int err = 0;

    pthread_mutex_lock(&fs->root_lock);
    if (subdir_is_current(fs, prefix) && fs->root_forwards.prefix.data != prefix.data) {
        err = buf_set(&fs->root_forwards.newest, newest);
        fs->root_forwards.prefix = prefix;
    }
    pthread_mutex_unlock(&fs->root_lock);
    return err;
}

/*
 * A directory without a number gets one only as it moves, or moves with one above it. So the mount
 * remembers the newest forward of each of those markers, from the top down, and looks for newer
 * ones. The innermost counts.
 */
static int find_departure(struct fs *fs, struct caller *who, struct span prefix,
                          struct departure *out)
{
    struct buf before = {0}, now = {0};
    struct cursor known;
    int err = 0;

    pthread_mutex_lock(&fs->root_lock);
    if (fs->root_forwards.prefix.data == prefix.data)
        err = buf_set(&before, buf_span(&fs->root_forwards.newest));
    pthread_mutex_unlock(&fs->root_lock);
    known = cursor_of(buf_span(&before));
    for (size_t len = 1; len <= prefix.len && err == 0; len++) {
        struct read_result res = {0};
        uint64_t newest, first;

        if (prefix.data[len - 1] != '/')
            continue;
        err = read_marker(fs, who, span_of(prefix.data, len), &res);
        first = first_forward_since(&res.rec.rec, before.len > 0 ? cursor_u64(&known) : 0, &newest);
        if (first != 0 && before.len > 0)
            *out = (struct departure){first, len};
        buf_u64(&now, newest);
        err = err == -EACCES ? 0 : err == 0 && res.lone ? -EAGAIN : err;
        read_result_fini(&res);
    }
    if (err == 0 && before.len == 0)
        err = now.err < 0 ? now.err : remember_forwards(fs, prefix, buf_span(&now));
    buf_fini(&before);
    buf_fini(&now);
    return err;
}

void subdir_note_move(struct fs *fs)
{
    struct span prefix = fs_subdir(fs);

    pthread_mutex_lock(&fs->root_lock);
    fs->root_mark = (struct cache_mark){0};
    pthread_mutex_unlock(&fs->root_lock);
    log_event(EVENT_SUBDIR_MOVED, "subdir=%s", log_quote(prefix.data, prefix.len));
}

/* Gets the root's new prefix. -ENOENT: the directory is gone, or the mount cannot follow it. */
static int follow(struct fs *fs, struct caller *who, struct span prefix, struct departure left,
                  struct buf *out)
{
    bool holds_tree = fs->policy.defers_changes || fs->policy.is_fenced;
    struct span to = span_of(prefix.data, left.len);
    struct read_result res = {0};
    int err = holds_tree ? -ENOENT : LOOK_AGAIN;

    for (unsigned hops = 0; err == LOOK_AGAIN && hops < FORWARD_HOPS_MAX; hops++) {
        err = buf_set(out, to);
        if (err == 0)
            err = await_outer_moves(fs, who, buf_span(out));
        if (err == 0)
            err = read_marker(fs, who, buf_span(out), &res);
        if (err == 0 && res.lone)
            err = -EAGAIN;
        if (err == 0 &&
            (!record_is_live(&res.rec.rec) || record_file_id(&res.rec.rec) != left.file))
            err = record_forward(&res.rec.rec, left.file, &to) && key_is_marker(to) ? LOOK_AGAIN
                                                                                    : -ENOENT;
    }
    read_result_fini(&res);
    buf_add_span(out, text_from(prefix, left.len));
    return err == LOOK_AGAIN || err == -EACCES ? -ENOENT : err < 0 ? err : out->err;
}

/* --- checking --- */

static enum root_state state_after_removal(struct root_binding binding)
{
    return binding.state == ROOT_MARKED ? ROOT_EXPOSED : ROOT_REMOVED;
}

/* Changes *binding to what the marker implies. *may_return: an rmdir may still undo the removal. */
static int evaluate(struct fs *fs, struct caller *who, const struct record *marker,
                    struct root_binding *binding, bool *may_return)
{
    bool has_keys = false;
    int err = 0;

    if (!record_is_live(marker) && binding->state != ROOT_PATH)
        err = stored_has_keys(fs, who, fs_subdir(fs), &has_keys);
    *may_return = has_keys && binding->state == ROOT_MARKED;
    if (is_own_marker(*binding, marker))
        *binding = binding_with(*binding, marker);
    else if (binding->state == ROOT_BARE && has_keys)
        binding->number = 0;
    else if (binding->state != ROOT_PATH)
        binding->state = state_after_removal(*binding);
    return err;
}

static void take_result(struct fs *fs, const struct read_result *res, const struct cache_mark *mark)
{
    if (root_is_removed(fs->inodes)) {
        if (fs->policy.defers_changes)
            keycache_abandon(cluster_keycache(fs->cluster));
        log_event(EVENT_SUBDIR_REMOVED, "subdir=%s remedy=\"mount again\"",
                  log_quote(fs_subdir(fs).data, fs_subdir(fs).len));
        return;
    }
    if (!fs->policy.defers_changes) /* which may have newer attributes */
        root_install(fs, res, mark);
    if (res->followed)
        root_vouch(fs->inodes, mark);
}

struct check {
    uint64_t give_up_us; /* 0 at first */
    struct root_move move;
};

/* LOOK_AGAIN: the root has to move, if move.to is set. -EAGAIN: only one replica has answered. */
static int try_check(struct fs *fs, struct caller *who, struct check *c)
{
    struct span prefix = c->move.from = fs_subdir(fs), to;
    struct cache_mark mark = cache_mark(fs->inodes, prefix, prefix);
    struct root_binding old = root_binding(fs->inodes), binding = old;
    struct departure left = {0};
    struct read_result res = {0};
    bool may_return = false;
    int err;

    if (!root_is_bound(old) || old.state >= ROOT_EXPOSED)
        return 0;
    err = read_marker(fs, who, prefix, &res);
    if (err == 0 && res.lone)
        err = -EAGAIN;
    if (err == 0 && old.number == 0)
        err = find_departure(fs, who, prefix, &left);
    else if (err == 0 && !is_own_marker(old, &res.rec.rec) &&
             record_forward(&res.rec.rec, old.number, &to))
        left = (struct departure){old.number, prefix.len};
    if (err == 0 && left.file == 0)
        err = evaluate(fs, who, &res.rec.rec, &binding, &may_return);
    else if (err == 0 && (err = follow(fs, who, prefix, left, &c->move.to)) == 0)
        err = LOOK_AGAIN;
    if (err != LOOK_AGAIN || span_eq(buf_span(&c->move.to), prefix))
        buf_clear(&c->move.to);
    if (err == -ENOENT && left.file != 0)
        binding.state = state_after_removal(old);
    else if (err < 0)
        goto out;
    err = 0;
    if (c->give_up_us == 0)
        c->give_up_us = clock_now_us() + GIVE_BACK_US;
    if (may_return && clock_now_us() < c->give_up_us) {
        (void)nanosleep(&(struct timespec){.tv_nsec = GIVE_BACK_STEP_NS}, NULL);
        err = LOOK_AGAIN;
    } else if (subdir_is_current(fs, prefix) && root_rebind(fs->inodes, old, binding)) {
        take_result(fs, &res, &mark);
    } else {
        err = LOOK_AGAIN;
    }
out:
    read_result_fini(&res);
    return err;
}

int subdir_check(struct fs *fs, struct caller *who, struct root_move *out)
{
    struct inode *root = fs_subdir(fs).len > 0 ? inode_get(fs->inodes, INODE_ROOT) : NULL;
    int err = root != NULL && !inode_is_placed(fs->inodes, root, 0) ? LOOK_AGAIN : 0;
    struct check c = {0};

    while (err == LOOK_AGAIN && c.move.to.len == 0)
        err = try_check(fs, who, &c);
    inode_put(fs->inodes, root);
    if (out != NULL)
        *out = c.move;
    else
        buf_fini(&c.move.to);
    return err == -EAGAIN ? 0 : err; /* a single replica decides nothing */
}

/* --- late writes --- */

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
    struct write_args args = {.key = fs_subdir(fs),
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
    err = await_outer_moves(fs, who, fs_subdir(fs));
    if (err == 0)
        err = stored_has_keys(fs, who, fs_subdir(fs), &has_keys);
    if (err == 0 && has_keys)
        err = store_soft_deleted(fs, who);
    if (err == 0)
        (void)root_rebind(fs->inodes, binding, (struct root_binding){ROOT_REMOVED, binding.number});
    return err;
}
