/* place.c - finds out where a directory is, and moves its inode there. */
#include "fs/vfs/place.h"

#include "common/base/hash.h"
#include "common/proto/key_class.h"
#include "common/proto/rename_note.h"
#include "fs/base/inspect.h"
#include "fs/core/marker.h"
#include "fs/core/subdir.h"

/* How the kernel learns that a directory has lost its old name. */
enum telling { TELL_BY_NOTICE, TELL_BY_REPLY, TELL_WITHOUT_WAITING };

struct search {
    struct fs *fs;
    struct caller *who;
    struct inode *dir;
    enum telling telling;
    uint64_t number;
    uint64_t n_moves_ended;
    struct buf key, moved_to;
    struct found found; /* under the key */
    uint64_t stray;     /* the last file that was taken along, or 0 */

    const struct search *successor; /* whose directory waits for this key; or NULL */
    unsigned n_successors;
};

static bool has_stayed(struct fs *fs, struct caller *who, struct span prefix, uint64_t since_us);

static struct span parent_of(struct span key)
{
    return span_of(key.data, key.len - 1); /* inode_anchor() goes up from there */
}

static int is_other_key(void *ctx, const struct entry *e)
{
    return !span_eq(e->key, *(const struct span *)ctx);
}

/* --- keys that were stored under the old name too late ---------------------------------------- */

/* True if this mount has given the listed record its name, and nobody has moved it since. */
static bool is_stray(struct fs *fs, const struct entry *e)
{
    struct found known =
        inode_attrs_at(fs->inodes, e->key, key_is_marker(e->key) ? INODE_DIR : INODE_FILE);
    /* A deferred change gets another version when it is stored, but keeps its times. */
    bool is_deferred = fs->policy.defers_changes && e->rdev != 0 && known.meta.ino == e->rdev &&
                       known.meta.ctime_ns == e->ctime_ns;

    return (known.facts & FOUND_NAMED_HERE) &&
           (is_deferred || ballot_cmp(known.version, e->version) == 0);
}

static uint64_t file_of(const struct entry *e)
{
    return e->rdev != 0 ? e->rdev : e->generation;
}

/* Returns the key's directory, referenced, if this mount has last named that file in it. */
static struct inode *last_named_in(struct fs *fs, const struct entry *e)
{
    struct inode *dir = inode_find(fs->inodes, key_parent(e->key), INODE_DIR);

    if (dir != NULL && dir->last_named.file == file_of(e))
        return dir;
    inode_put(fs->inodes, dir);
    return NULL;
}

struct stray {
    uint64_t file, replaces;
};

static int expect_file(void *ctx, const struct record *source)
{
    return record_file_id(source) == ((const struct stray *)ctx)->file ? 0 : -ENOENT;
}

static int keep_target(void *ctx, const struct record *source, const struct record *target,
                       struct record *next)
{
    uint64_t replaces = ((const struct stray *)ctx)->replaces;

    (void)source, (void)next;
    return !record_is_live(target) || (replaces != 0 && record_file_id(target) == replaces)
               ? 0
               : -EEXIST;
}

/* Gives the directories of a stray that stays the rights that they have under the new name. */
static int shelter(const struct search *s, const struct entry *e, struct span to)
{
    struct record_copy marker = {0};
    int err = 0;

    for (size_t len = s->key.len; len < e->key.len && err == 0; len++) {
        if (e->key.data[len - 1] != '/')
            continue;
        err = marker_read(s->fs, s->who, span_of(to.data, to.len + len - e->key.len), &marker);
        marker.rec.rdev = inode_number_from(record_renumbered(&marker.rec, file_of(e)));
        if (err == 0 && record_is_live(&marker.rec))
            err = marker_give_back(s->fs, s->who, span_of(e->key.data, len), &marker.rec);
    }
    record_copy_fini(&marker);
    return err;
}

/* Renames the key if it still has the file, unless a third file has taken the new name. */
static int take_along(const struct search *s, const struct entry *e, uint64_t replaces)
{
    struct stray stray = {file_of(e), replaces};
    struct rename_args args = {
        .from = e->key, .check = expect_file, .edit = keep_target, .ctx = &stray};
    struct write_result res = {0};
    struct buf to = {0};
    int err;

    buf_add_span(&to, buf_span(&s->moved_to));
    buf_add(&to, e->key.data + s->key.len, e->key.len - s->key.len);
    args.to = buf_span(&to);
    err = to.err < 0 || to.len > KEY_LEN_MAX ? to.err : core_rename(s->fs, s->who, &args, &res);
    if (err == -EEXIST)
        err = shelter(s, e, args.to);
    write_result_fini(&res);
    buf_fini(&to);
    return err == -ENOENT ? 0 : err;
}

/* A shared file has no inode under the key, but the call that has named it is still waiting. */
static int move_stray(void *ctx, const struct entry *e)
{
    struct search *s = ctx;
    struct inode *dir = last_named_in(s->fs, e);
    bool is_awaited = dir != NULL && dir->last_named.key_hash == hash_xxh3(e->key);
    uint64_t replaces = is_awaited ? dir->last_named.replaces : 0;

    inode_put(s->fs->inodes, dir);
    if (!is_awaited && !is_stray(s->fs, e))
        return 0;
    s->stray = file_of(e);
    return take_along(s, e, replaces);
}

/* Also finds a stray that has no inode under its key, or that another client has written since. */
static int find_stray(void *ctx, const struct entry *e)
{
    struct fs *fs = ctx;
    struct inode *dir = last_named_in(fs, e);

    inode_put(fs->inodes, dir);
    return dir != NULL || is_stray(fs, e);
}

/* --- changing the inodes, while no call is in the directory ----------------------------------- */

/* Waits for the commits under way below the key, and makes files that are not stored stale. */
static int quiesce(struct search *s, bool ends)
{
    struct file_list all = file_list(s->fs, &(struct span){s->key.data, s->key.len});
    int err = all.err;

    for (struct file *f; (f = file_next(&all)) != NULL;) {
        if (err == 0 && (err = file_hold(s->who, f)) == 0) {
            if (ends && file_status(f).pending) {
                file_inode(f)->is_lost = true;
                inode_set_state(s->fs->inodes, file_inode(f), INODE_STALE);
            }
            file_unhold(f);
        }
    }
    return err;
}

/* LOOK_AGAIN: its parent comes first. */
static int give_back(struct search *s)
{
    struct record marker;
    struct buf xattrs = {0};
    struct inode *parent;
    int err;

    if (s->dir->id != INODE_ROOT &&
        !has_stayed(s->fs, s->who, parent_of(buf_span(&s->key)), clock_now_us()))
        return LOOK_AGAIN;
    marker = dir_last_marker(s->fs, s->dir, &xattrs);
    if (s->stray != 0)
        marker.rdev = inode_number_from(record_renumbered(&marker, s->stray));
    /* An rmdir of the parent may pass before this write, which must then count as a stray. */
    parent = inode_find(s->fs->inodes, key_parent(buf_span(&s->key)), INODE_DIR);
    if (parent != NULL && parent->last_named.key_hash == 0)
        parent->last_named.file = marker.rdev;
    inode_put(s->fs->inodes, parent);
    err = marker_give_back(s->fs, s->who, buf_span(&s->key), &marker);
    buf_fini(&xattrs);
    return err;
}

static int make_way(const struct search *s);

/* Others may have seen a directory in the strays, and made names there. Those stay. */
static int relocate(struct search *s)
{
    struct inode_table *t = s->fs->inodes;
    struct span key = buf_span(&s->key);
    int err = quiesce(s, false);

    if (err == 0)
        err = core_each_key(s->fs, s->who, key, move_stray, s);
    if (err == 0 && s->stray != 0 &&
        (err = core_each_key(s->fs, s->who, key, is_other_key, &key)) > 0)
        err = give_back(s);
    if (err < 0)
        return err;
    if (s->telling == TELL_BY_NOTICE)
        kernel_expire_name(t, s->dir);
    else if (s->telling == TELL_WITHOUT_WAITING)
        kernel_revoke_name(t, s->dir);
    err = make_way(s);
    if (err == 0)
        err = inode_move_tree(t, s->dir, key, buf_span(&s->moved_to), MOVED_ELSEWHERE);
    if (err == 0 && s->dir->id == INODE_ROOT)
        subdir_note_move(s->fs);
    else if (err == 0)
        kernel_visit(t, s->dir);
    return err;
}

/* True if the directory was made again for the same users, so that it may take the new files. */
static bool has_like_successor(const struct search *s)
{
    struct meta old = inode_attrs(s->fs->inodes, s->dir).meta;
    const struct meta *now = &s->found.meta;

    return now->mode == old.mode && now->uid == old.uid && now->gid == old.gid;
}

/*
 * The marker is deleted, by an rmdir that has not seen this mount's new files. Stored or not, they
 * bring the directory back, and must not show in one that is open to all. They may be newer than
 * s->found.
 */
static int outlive_marker(struct search *s)
{
    int err = quiesce(s, false);

    if (err == 0 && s->number != 0 && !(s->found.facts & (FOUND_MARKER | FOUND_SOFT_DELETED)))
        err = fs_has_pending(s->fs, buf_span(&s->key))
                  ? 1
                  : core_each_key(s->fs, s->who, buf_span(&s->key), find_stray, s->fs);
    if (err != 0)
        return err > 0 ? give_back(s) : err;
    if (s->found.meta.mode != 0 && !(s->found.facts & FOUND_MARKER)) {
        inode_adopt(s->fs->inodes, s->dir, &s->found);
        return 0;
    }
    err = quiesce(s, !has_like_successor(s));
    if (s->telling == TELL_BY_NOTICE)
        kernel_expire_name(s->fs->inodes, s->dir);
    inode_set_state(s->fs->inodes, s->dir, INODE_STALE);
    return err;
}

static bool is_unchanged(struct search *s)
{
    struct buf key = {0};
    bool same = inode_key(s->fs->inodes, s->dir, &key) == 0 &&
                span_eq(buf_span(&key), buf_span(&s->key)) &&
                inode_attrs(s->fs->inodes, s->dir).meta.ino == s->number;

    buf_fini(&key);
    return same;
}

static int apply(struct search *s)
{
    struct dir_move move;
    int err = dir_moves_begin(&s->fs->moves, s->who, &move, buf_span(&s->key));

    if (err < 0)
        return err;
    if (is_unchanged(s)) /* or another thread was faster */
        err = s->moved_to.len > 0 ? relocate(s) : outlive_marker(s);
    dir_moves_end(&s->fs->moves, &move);
    return err;
}

/* --- searching -------------------------------------------------------------------------------- */

static int relocate_root(struct fs *fs, struct caller *who, const struct root_move *m)
{
    struct search s = {fs, who, inode_get(fs->inodes, INODE_ROOT), TELL_BY_REPLY,
                       .moved_to = m->to};
    struct dir_move move;
    int err = buf_set(&s.key, m->from);

    if (err == 0 && (err = dir_moves_begin(&fs->moves, who, &move, m->from)) == 0) {
        err = inode_is_gone(s.dir) ? 0 : relocate(&s);
        dir_moves_end(&fs->moves, &move);
    }
    buf_fini(&s.key);
    inode_put(fs->inodes, s.dir);
    return err;
}

/* Does nothing if another thread is faster, whose result the next check finds. */
static int move_root(struct fs *fs, struct caller *who, const struct root_move *m)
{
    uint64_t n_ended = dir_moves_ended(&fs->moves);
    int err;

    if (atomic_exchange(&fs->is_moving_root, true)) {
        dir_moves_wait_step(&fs->moves, n_ended);
        return 0;
    }
    err = subdir_is_current(fs, m->from) ? relocate_root(fs, who, m) : 0;
    fs->is_moving_root = false;
    return err;
}

int place_root(struct fs *fs, struct caller *who)
{
    int err;

    do {
        struct root_move move = {0};

        err = subdir_check(fs, who, &move);
        if (err == LOOK_AGAIN && (err = move_root(fs, who, &move)) == 0)
            err = caller_stopped(who) ? -EINTR : LOOK_AGAIN;
        buf_fini(&move.to);
    } while (err == LOOK_AGAIN);
    return err;
}

/* The directory has left this mount's subtree, and is gone. LOOK_AGAIN: the root has taken it. */
static int leave_subtree(struct search *s)
{
    int err;

    cache_invalidate(s->fs->inodes, fs_subdir(s->fs)); /* the feed may be behind */
    err = place_root(s->fs, s->who);
    return err == 0 && !is_unchanged(s) ? LOOK_AGAIN : err;
}

/* Sets moved_to if the forwards lead to the directory. LOOK_AGAIN: it is back under its key. */
static int follow_forwards(struct search *s)
{
    struct record_copy marker = {0};
    struct buf at = {0};
    struct span to = buf_span(&s->key);
    int err = 0;

    for (unsigned hops = 0; err == 0 && s->number != 0 && hops < FORWARD_HOPS_MAX; hops++) {
        buf_set(&at, to);
        err = at.err < 0 ? at.err : marker_read_forwards(s->fs, s->who, buf_span(&at), &marker);
        if (err == 0 && record_is_live(&marker.rec) && marker.rec.rdev == s->number) {
            err = span_eq(buf_span(&at), buf_span(&s->key)) ? LOOK_AGAIN : 0;
            s->moved_to = at;
            at = (struct buf){0};
            break;
        }
        if (!record_forward(&marker.rec, s->number, &to) || !key_is_marker(to))
            break;
        if (!span_has_prefix(to, fs_subdir(s->fs))) {
            err = leave_subtree(s);
            break;
        }
    }
    record_copy_fini(&marker);
    buf_fini(&at);
    return err == 0 ? marker_await_ancestors(s->fs, s->who, buf_span(&s->moved_to)) : err;
}

/* Moves the directory that has s's new key, if it has a forward. The caller may lock its parent. */
static int move_predecessor(const struct search *s, struct inode *dir)
{
    struct search p = {s->fs, s->who, dir, TELL_WITHOUT_WAITING, .successor = s};
    int err = buf_set(&p.key, buf_span(&s->moved_to));

    p.n_successors = s->n_successors + 1;
    p.number = inode_attrs(s->fs->inodes, dir).meta.ino;
    if (err == 0 && p.number != s->number)
        err = follow_forwards(&p);
    if (err == 0 && p.moved_to.len > 0)
        err = apply(&p);
    buf_fini(&p.key);
    buf_fini(&p.moved_to);
    return err == -EACCES ? 0 : err; /* it is beyond the token's prefix */
}

static bool is_waiting(const struct search *s, const struct inode *dir)
{
    while (s != NULL && s->dir != dir)
        s = s->successor;
    return s != NULL;
}

/*
 * The inode that has the new key would count as deleted, but its directory may have moved too. So
 * that one goes first. In a cycle, as after an exchange, each changes places with the first.
 */
static int make_way(const struct search *s)
{
    struct inode_table *t = s->fs->inodes;
    struct span from = buf_span(&s->key), to = buf_span(&s->moved_to);
    bool is_nested = span_has_prefix(from, to) || span_has_prefix(to, from);
    struct inode *there = is_nested ? NULL : inode_find(t, to, INODE_DIR);
    int err = 0;

    if (there != NULL && !is_waiting(s, there) && s->n_successors < FORWARD_HOPS_MAX) {
        err = move_predecessor(s, there);
        inode_put(t, there);
        there = inode_find(t, to, INODE_DIR);
    }
    if (err == 0 && is_waiting(s, there))
        err = inode_swap_trees(t, s->dir, from, there, to);
    inode_put(t, there);
    return err;
}

static int locate(struct fs *fs, struct caller *who, struct inode *dir, enum telling telling);

/* If a directory further up has moved, moving that one takes all others along. */
static int locate_ancestor(struct search *s)
{
    struct inode_table *t = s->fs->inodes;
    int err = place_root(s->fs, s->who);

    if (root_is_removed(t)) /* the inode may be newer than that removal */
        inode_set_state(t, s->dir, INODE_STALE);
    for (size_t len = fs_subdir(s->fs).len + 1; len < s->key.len && err == 0 && is_unchanged(s);
         len++) {
        struct span prefix = span_of(s->key.data, len);
        struct inode *above = key_is_marker(prefix) ? inode_find(t, prefix, INODE_DIR) : NULL;

        if (above != NULL && inode_attrs(t, above).meta.ino != 0 && !inode_is_placed(t, above, 0))
            err = locate(s->fs, s->who, above, TELL_BY_NOTICE);
        inode_put(t, above);
    }
    return err;
}

/* 0: the inode is up to date. -ENOENT: nothing is below its path just now. Or LOOK_AGAIN. */
static int search(struct search *s)
{
    struct fs *fs = s->fs;
    struct span key = buf_span(&s->key);
    struct cache_mark mark = cache_mark_dir(fs->inodes, key);
    int err = key_find_dir(fs, s->who, key, fs_from(fs, READ_ONE_IN_NEED), &s->found);

    if (err < 0 && err != -ENOENT)
        return err;
    if (err == 0 && (s->number == 0 || s->found.meta.ino == s->number))
        return inode_update(fs->inodes, s->dir, key, &s->found, &mark) == UPDATE_VOID ? LOOK_AGAIN
                                                                                      : 0;
    if (s->found.source == SOURCE_ONE)
        return 0; /* a single replica decides nothing */
    if (fs_has_moved(fs, s->who, s->dir, s->n_moves_ended))
        return LOOK_AGAIN;
    err = locate_ancestor(s);
    if (err == 0 && is_unchanged(s)) {
        if (s->number == 0 && ballot_is_none(inode_newest(fs->inodes, s->dir))) {
            (void)inode_update(fs->inodes, s->dir, key, &s->found, &mark);
            return -ENOENT; /* it never had a marker, and comes back with its next key */
        }
        err = follow_forwards(s);
        if (err == 0)
            err = apply(s);
    }
    return err < 0 ? err : LOOK_AGAIN;
}

static int locate(struct fs *fs, struct caller *who, struct inode *dir, enum telling telling)
{
    int err = LOOK_AGAIN;

    if (dir->id == INODE_ROOT)
        return place_root(fs, who);
    while (err == LOOK_AGAIN && !inode_is_gone(dir)) {
        struct search s = {fs, who, dir, telling, .n_moves_ended = dir_moves_ended(&fs->moves)};

        s.number = inode_attrs(fs->inodes, dir).meta.ino;
        err = caller_stopped(who) ? -EINTR : inode_last_key(fs->inodes, dir, &s.key);
        if (err == 0)
            err = search(&s);
        buf_fini(&s.key);
        buf_fini(&s.moved_to);
    }
    return err == LOOK_AGAIN ? 0 : err;
}

int place_correct(struct fs *fs, struct caller *who, struct inode *dir)
{
    return locate(fs, who, dir, TELL_BY_REPLY);
}

/* Waits for the last writes below a removed root. After an error, the next feed tries again. */
static void leave_root(struct fs *fs, struct caller *who)
{
    struct search s = {.fs = fs, .who = who};
    struct dir_move move;
    int err = buf_set(&s.key, fs_subdir(fs));

    if (fs->policy.defers_changes) /* the thread that has found the removal may not be that far */
        keycache_abandon(cluster_keycache(fs->cluster));
    if (err == 0 && (err = dir_moves_begin(&fs->moves, who, &move, fs_subdir(fs))) == 0) {
        err = quiesce(&s, true);
        dir_moves_end(&fs->moves, &move);
    }
    if (err == 0 && cluster_barrier(fs->cluster, BARRIER_DRAINS, who->waiter, &who->why) == 0)
        (void)subdir_shelter(fs, who);
    buf_fini(&s.key);
}

void place_track(struct fs *fs, struct caller *who, struct inode *dir)
{
    if (dir->id == INODE_ROOT && inode_is_gone(dir))
        leave_root(fs, who);
    else if (!inode_is_placed(fs->inodes, dir, 0))
        (void)locate(fs, who, dir, TELL_BY_NOTICE);
}

/* --- calls ------------------------------------------------------------------------------------ */

/* Locates the directory whose place vouches for this key, unless the thread knows that place. */
static int locate_anchor(struct fs *fs, struct caller *who, struct span key, pid_t thread)
{
    struct inode *anchor = inode_anchor(fs->inodes, key);
    int err = 0;

    if (anchor != NULL && !inode_is_placed(fs->inodes, anchor, thread))
        err = locate(fs, who, anchor, TELL_BY_NOTICE);
    inode_put(fs->inodes, anchor);
    return err;
}

bool place_may_be_replaced(struct fs *fs, const struct caller *who, struct inode *dir)
{
    return dir->state == INODE_STALE && kernel_may_have_name(fs->inodes, who, dir) &&
           !kernel_has_refused(fs->inodes, dir, who);
}

/* An unknown stat may show a removed directory: it reaches nothing, and fstat has no second try. */
static bool may_be_by_path(const struct caller *who, enum reach reach, bool is_gone)
{
    enum syscall_class call = reach >= REACH_EITHER ? inspect_syscall(who->pid) : SYSCALL_BY_PATH;

    return reach != REACH_HANDLE && call != SYSCALL_BY_DESCRIPTOR &&
           !(call == SYSCALL_UNKNOWN && reach == REACH_EITHER && is_gone);
}

/* moved: what to return if the directory is not at `prefix`. */
static int evaluate(struct fs *fs, struct caller *who, struct inode *dir, struct span prefix,
                    enum reach reach, int moved)
{
    struct buf key = {0};
    int err = inode_key(fs->inodes, dir, &key);
    bool misled = err == 0 ? dir->misled_us > who->begun_us : place_may_be_replaced(fs, who, dir);

    if (err == 0 && !span_eq(buf_span(&key), prefix))
        err = moved;
    buf_fini(&key);
    return misled && may_be_by_path(who, reach, err == -ENOENT) ? core_refuse(fs, who, dir) : err;
}

enum doubt { TRUST_CACHE, ASK_CLUSTER };

/* A lookup checks the root afterwards, and only if it has needed the cluster itself. */
static int check_root(struct fs *fs, struct caller *who, enum reach reach, enum doubt doubt)
{
    int err;

    if (doubt == ASK_CLUSTER)
        cache_invalidate(fs->inodes, fs_subdir(fs));
    err = reach != REACH_HANDLE ? place_root(fs, who) : 0;
    return root_is_removed(fs->inodes) ? -ENOENT : err;
}

static int check(struct fs *fs, struct caller *who, struct inode *dir, enum reach reach,
                 enum doubt doubt)
{
    struct buf key = {0};
    int err;

    if (dir->id == INODE_ROOT || root_is_removed(fs->inodes))
        return check_root(fs, who, reach, doubt);
    if (doubt == TRUST_CACHE && dir->misled_us <= who->begun_us &&
        inode_is_placed(fs->inodes, dir, who->pid))
        return 0;
    err = inode_last_key(fs->inodes, dir, &key);
    if (err == 0 && !inode_is_gone(dir))
        err = doubt == ASK_CLUSTER ? locate(fs, who, dir, TELL_BY_NOTICE)
                                   : locate_anchor(fs, who, buf_span(&key), who->pid);
    if (err == 0) {
        err = evaluate(fs, who, dir, buf_span(&key), reach, 0);
    } else if (err == -ENOENT) {
        kernel_await_names(fs->inodes); /* or the caller's next path might lead here again */
        err = core_refuse(fs, who, dir);
    }
    buf_fini(&key);
    return err;
}

int place_check(struct fs *fs, struct caller *who, struct inode *dir, enum reach reach)
{
    return check(fs, who, dir, reach, TRUST_CACHE);
}

int place_refresh(struct fs *fs, struct caller *who, struct inode *dir, enum reach reach)
{
    return check(fs, who, dir, reach, ASK_CLUSTER);
}

int place_recheck(struct fs *fs, struct caller *who, struct inode *dir, struct span prefix,
                  enum reach reach)
{
    int err = locate_anchor(fs, who, prefix, 0);

    return err < 0 ? err : evaluate(fs, who, dir, prefix, reach, LOOK_AGAIN);
}

/* The directory that vouches for a key, and what its marker was found to be. */
struct anchor {
    struct inode *dir; /* NULL: there is none */
    struct buf prefix;
    struct record_copy marker;
    int err; /* of reading that */
};

/* A change in the directory overrides such an mtime only if it has seen that: meta_touch(). */
static bool has_unseen_set_mtime(struct fs *fs, const struct anchor *a)
{
    struct meta stored = meta_of_record(&fs->defaults, &a->marker.rec, true);

    return record_is_live(&a->marker.rec) && meta_mtime_origin(&stored) == MTIME_SET &&
           stored.mtime_ns != inode_attrs(fs->inodes, a->dir).meta.mtime_ns;
}

/*
 * False if it has left, by the latest responses or else by a read. If the marker cannot be read,
 * storing its time checks it later.
 */
static bool anchor_holds(struct fs *fs, struct caller *who, struct anchor *a, uint64_t since_us)
{
    uint64_t asked_us = clock_now_us();
    struct span prefix;

    if (a->dir == NULL || inode_last_key(fs->inodes, a->dir, &a->prefix) < 0)
        return true;
    prefix = buf_span(&a->prefix);
    if (health_feed_has_passed(cluster_health(fs->cluster), prefix, since_us) &&
        inode_is_placed(fs->inodes, a->dir, 0))
        return true;
    a->err = marker_peek(fs, who, prefix, &a->marker);
    if (a->err < 0)
        return true;
    if (dir_check_marker(fs, a->dir, prefix, &a->marker.rec) == 0) {
        if (has_unseen_set_mtime(fs, a))
            cache_invalidate(fs->inodes, prefix);
        a->dir->proven_us = asked_us;
        return true;
    }
    cache_invalidate(fs->inodes, prefix);
    return false;
}

static void anchor_fini(struct fs *fs, struct anchor *a)
{
    record_copy_fini(&a->marker);
    buf_fini(&a->prefix);
    inode_put(fs->inodes, a->dir);
}

static bool has_stayed(struct fs *fs, struct caller *who, struct span prefix, uint64_t since_us)
{
    struct anchor a = {.dir = inode_anchor(fs->inodes, prefix)};
    bool holds = anchor_holds(fs, who, &a, since_us);

    anchor_fini(fs, &a);
    return holds;
}

/*
 * The time from which responses show where a directory was when the call's write arrived. The
 * write's own are among them only if every node has every key.
 */
static uint64_t since_write_us(struct fs *fs, const struct caller *who)
{
    return ring_is_full(cluster_layout(fs->cluster)->ring) ? who->begun_us : clock_now_us();
}

/* An anchor that the feed does not vouch for is checked by place_check() in any case. */
int place_prove(struct fs *fs, struct caller *who, struct span prefix, uint64_t since_us)
{
    struct anchor a = {.dir = inode_anchor(fs->inodes, prefix)};
    bool placed = a.dir != NULL && inode_is_placed(fs->inodes, a.dir, 0);
    bool is_known = placed ? a.dir->proven_us >= since_us : !cache_is_live(fs->inodes);
    int err = is_known || anchor_holds(fs, who, &a, since_us) ? a.err : LOOK_AGAIN;

    anchor_fini(fs, &a);
    return err;
}

/* The key is one that this call has created and not acknowledged yet. Any other version stays. */
struct withdrawal {
    struct ballot version; /* that the next write must replace */
    struct read_result taken;
    struct extent extent;
    struct patch patch;
};

static int withdraw_edit(void *ctx, const struct record *cur, struct value cur_value,
                         struct draft *next)
{
    struct withdrawal *w = ctx;
    const struct record *taken = &w->taken.rec.rec;

    if (ballot_cmp(cur->version, w->version) != 0)
        return -EEXIST;
    if (record_is_live(cur))
        return deletion_edit(NULL, cur, cur_value, next);
    w->extent = (struct extent){.length = taken->size, .source = w->taken.pinned};
    w->patch = (struct patch){0, taken->size, &w->extent, taken->size > 0};
    next->rec = *taken;
    next->patch = &w->patch;
    return 0;
}

/*
 * Deletes a key whose directory has no marker. LOOK_AGAIN: it stays, since others have written it,
 * or rmdir has met it and put the marker back. If rmdir does that later, it looks again and finds
 * no key.
 */
static int withdraw(struct fs *fs, struct caller *who, struct span key, struct ballot version,
                    struct anchor *a)
{
    struct withdrawal w = {.version = version};
    struct write_args toggle = {.key = key, .edit = withdraw_edit, .ctx = &w};
    struct write_result res = {0};
    int err = core_read(fs, who, &(struct read_args){.key = key, .want_value = true}, &w.taken);

    if (err == 0)
        err = core_write(fs, who, &toggle, &res);
    if (err == -EEXIST)
        err = LOOK_AGAIN;
    w.version = write_version(&res);
    write_result_fini(&res);
    if (err == 0)
        err = marker_peek(fs, who, buf_span(&a->prefix), &a->marker);
    if (err == 0 && !record_is_live(&a->marker.rec))
        err = -ENOENT;
    if (err == 0)
        err = core_write(fs, who, &toggle, &res);
    write_result_fini(&res);
    read_result_fini(&w.taken);
    return err == 0 ? LOOK_AGAIN : err == -EEXIST ? -ENOENT : err;
}

int place_confirm(struct fs *fs, struct caller *who, struct span key, struct ballot version)
{
    struct anchor a = {.dir = inode_anchor(fs->inodes, parent_of(key))};
    int err = anchor_holds(fs, who, &a, since_write_us(fs, who)) ? 0 : LOOK_AGAIN;
    struct span to;

    if (err < 0 && !record_is_live(&a.marker.rec) && !ballot_is_none(version) &&
        !record_forward(&a.marker.rec, dir_number(fs, a.dir), &to) &&
        core_each_key(fs, who, buf_span(&a.prefix), is_other_key, &key) == 0)
        err = withdraw(fs, who, key, version, &a);
    anchor_fini(fs, &a);
    return err;
}

bool place_holds(struct fs *fs, struct caller *who, struct span key)
{
    return has_stayed(fs, who, parent_of(key), since_write_us(fs, who));
}

void place_follow(struct fs *fs, struct caller *who, struct span key)
{
    (void)locate_anchor(fs, who, parent_of(key), 0);
}

void place_join_refusal(struct fs *fs, struct caller *who, struct span prefix)
{
    struct inode *dir = core_owns_key(fs, prefix) ? NULL : inode_anchor(fs->inodes, prefix);

    if (dir != NULL) {
        (void)place_prove(fs, who, prefix, who->begun_us);
        (void)place_check(fs, who, dir, REACH_NAME);
    }
    inode_put(fs->inodes, dir);
}

int place_used_name(struct fs *fs, struct inode *in, struct buf *out)
{
    return inode_is_named(in) || kernel_outdated_key(fs->inodes, in, out) < 0
               ? inode_last_key(fs->inodes, in, out)
               : 0;
}

int name_leave(struct fs *fs, struct caller *who, struct name *n, enum reach reach, int err)
{
    struct inode *dir = inode_ref(fs->inodes, n->dir);
    struct buf prefix = n->prefix;
    int moved = 0;

    n->prefix = (struct buf){0};
    name_fini(fs, n);
    if (err == -ENOENT)
        moved = place_recheck(fs, who, dir, buf_span(&prefix), reach);
    buf_fini(&prefix);
    inode_put(fs->inodes, dir);
    return moved < 0 ? moved : err;
}

void name_leave_named(struct fs *fs, struct caller *who, struct name *n, uint64_t file,
                      uint64_t replaces)
{
    struct inode *dir = inode_ref(fs->inodes, n->dir);
    struct buf prefix = n->prefix;
    bool has_left = !has_stayed(fs, who, buf_span(&prefix), since_write_us(fs, who));

    dir->last_named.file = file;
    dir->last_named.replaces = replaces;
    dir->last_named.key_hash = has_left ? hash_xxh3(buf_span(&n->file)) : 0;
    n->prefix = (struct buf){0};
    name_fini(fs, n);
    if (has_left)
        (void)locate_anchor(fs, who, buf_span(&prefix), 0);
    dir->last_named.key_hash = 0;
    buf_fini(&prefix);
    inode_put(fs->inodes, dir);
}
