/*
 * twins.c - gives the descriptors of one file one view, although they have several inodes.
 *
 * Readers of an overwritten version keep their inode, and later opens get another, its *twin*. An
 * idle writer may have stayed with those readers. The twin that was changed last is the *leader*.
 * The others show its view until that is stored, unless they only have readers of an old version.
 *
 * A change through a follower first flushes the leader, and takes its place. If the leader's data
 * must not be stored, the change goes to the leader instead.
 */
#include "fs/file/internal.h"

#include <sys/param.h>

/* An interrupted rename in format 1 leaves two files with one number. Only one twin has a name. */
static bool is_copy(const struct inode *a, const struct file *b)
{
    return inode_is_named(a) && inode_is_named(b->entry.inode);
}

/* Splits no atomic overwrite. The twin's own handles report an error that is final. */
static int flush_twin(struct caller *who, const struct file *f, struct file *twin)
{
    struct file_status status = file_status(twin);
    int err = status.dirty && !status.withheld ? file_flush(who, twin) : 0;

    return error_is_outage(err) || (failure_is_temporary(err) && !is_copy(f->entry.inode, twin))
               ? err
               : 0;
}

int twins_flush(struct caller *who, struct file *f, struct file **unflushed)
{
    struct file *twin;

    for (uint64_t after = 0; !inode_is_gone(f->entry.inode) &&
                             (twin = inode_twin_file(f->fs->inodes, f->entry.inode, after));) {
        int err = flush_twin(who, f, twin);

        after = twin->entry.inode->id;
        if (err < 0 && unflushed != NULL)
            *unflushed = twin;
        else
            file_put(f->fs, twin);
        if (err < 0)
            return err;
    }
    return 0;
}

/* --- following --- */

struct file *twins_leader(struct file *f)
{
    struct file *leader;

    if (f->leader == NULL)
        return NULL;
    file_lock(f);
    leader = f->leader != NULL ? file_ref(f->fs, f->leader) : NULL;
    file_unlock(f);
    return leader;
}

static bool may_follow_locked(const struct file *f)
{
    struct found now = inode_attrs(f->fs->inodes, f->entry.inode);

    return !list_empty(&f->handles) && f->n_batches == 0 &&
           (f->leader != NULL || file_users_locked(f).n_writers > 0 ||
            !base_is_pinned_locked(f, &now));
}

/* Returns the former leader, which the caller puts after it has released the lock. */
static struct file *set_leader_locked(struct file *f, struct file *leader)
{
    f->leader_serial++;
    kernel_pages_changed(f->fs->inodes, f->entry.inode, 0);
    inode_track(f->fs->inodes, f->entry.inode);
    return atomic_exchange(&f->leader, leader != NULL ? file_ref(f->fs, leader) : NULL);
}

static void follow(struct file *f, struct file *leader)
{
    struct file *former = NULL;

    file_lock(f);
    if (may_follow_locked(f) && !is_copy(f->entry.inode, leader))
        former = set_leader_locked(f, leader);
    file_unlock(f);
    file_put(f->fs, former);
}

void twins_review(struct file *f)
{
    struct file *former = NULL;

    if (f->leader == NULL)
        return;
    file_lock(f);
    if (!may_follow_locked(f))
        former = set_leader_locked(f, NULL);
    file_unlock(f);
    file_put(f->fs, former);
}

struct file *file_dirty_twin(struct fs *fs, const struct inode *in)
{
    struct file *twin;

    for (uint64_t after = 0; (twin = inode_twin_file(fs->inodes, in, after)) != NULL;) {
        if (file_status(twin).dirty && !is_copy(in, twin))
            break;
        after = twin->entry.inode->id;
        file_put(fs, twin);
    }
    return twin;
}

/* A dirty twin does not read its record again, so the inode may have a later one. */
struct meta file_meta_for_twin(struct file *f, struct inode *in)
{
    struct meta m = file_status(f).meta, own = inode_attrs(f->fs->inodes, in).meta;

    if (own.ctime_ns > inode_attrs(f->fs->inodes, f->entry.inode).meta.ctime_ns) {
        m.mode = own.mode;
        m.uid = own.uid;
        m.gid = own.gid;
        m.n_links = own.n_links;
        m.ctime_ns = MAX(m.ctime_ns, own.ctime_ns);
    }
    return m;
}

int twins_catch_up(struct caller *who, struct file *f)
{
    uint64_t serial = f->leader_serial;
    struct file *leader = twins_leader(f), *former = NULL;
    bool is_stored = leader != NULL && !file_status(leader).dirty;
    int err =
        is_stored ? base_refresh(who, f, REACH_HANDLE, (struct read_args){0}, ADVANCE_ALL) : 0;

    if (is_stored && err == 0) {
        file_lock(f);
        if (f->leader_serial == serial)
            former = set_leader_locked(f, NULL);
        file_unlock(f);
    }
    file_put(f->fs, former);
    file_put(f->fs, leader);
    return err == -ENOENT ? 0 : err;
}

static int load_base(struct caller *who, struct file *f)
{
    return base_refresh(who, f, REACH_HANDLE, (struct read_args){.want_value = true},
                        ADVANCE_UNLESS_PINNED);
}

int twins_join(struct caller *who, struct file *f)
{
    struct file *twin = file_dirty_twin(f->fs, f->entry.inode);
    int err = 0;

    if (twin == NULL)
        return twins_catch_up(who, f);
    if (!file_test(twin, file_is_local_locked))
        err = load_base(who, twin);
    follow(f, twin);
    file_put(f->fs, twin);
    return err == -EINTR || error_is_outage(err) ? err : 0; /* the file must open on full disks */
}

int file_flush_leader(struct caller *who, struct file *f)
{
    struct file *leader = twins_leader(f);
    int err = leader != NULL ? file_flush(who, leader) : 0;

    file_put(f->fs, leader);
    return err;
}

int file_flush_twins(struct caller *who, struct file *f)
{
    int err = twins_flush(who, f, NULL);

    return err < 0 ? err : file_flush_leader(who, f);
}

/* --- changing --- */

struct file *twins_begin_change(struct file *f)
{
    struct file *leader = twins_leader(f);

    if (leader != NULL &&
        (file_status(leader).withheld || leader->entry.inode->state == INODE_UNLINKED))
        return leader;
    file_put(f->fs, leader);
    return f;
}

/* True if readers keep, or have kept, the file at a version that is known to be overwritten. */
static bool is_overwritten_locked(const struct file *f)
{
    struct found now = inode_attrs(f->fs->inodes, f->entry.inode);

    return base_is_behind_locked(f, &now) && now.meta.generation != f->base.found.meta.generation &&
           !file_is_local_locked(f);
}

static bool needs_new_base_locked(const struct file *f)
{
    return f->n_batches == 0 && (f->leader != NULL || is_overwritten_locked(f));
}

static bool have_same_key(const struct file *a, const struct file *b)
{
    struct buf x = {0}, y = {0};
    bool have = inode_last_key(a->fs->inodes, a->entry.inode, &x) == 0 &&
                inode_last_key(b->fs->inodes, b->entry.inode, &y) == 0 &&
                span_eq(buf_span(&x), buf_span(&y));

    buf_fini(&x);
    buf_fini(&y);
    return have;
}

/* Versions can be compared only under one key, which both bases must still have. */
static void take_base_if_newer(struct file *f, struct file *twin)
{
    struct inode_table *t = f->fs->inodes;
    struct base next;
    bool is_comparable;

    file_lock(twin);
    next = (struct base){twin->base.found, pinned_ref(twin->base.pinned)};
    file_unlock(twin);
    file_lock(f);
    is_comparable = have_same_key(f, twin) &&
                    next.found.key_serial == inode_attrs(t, twin->entry.inode).key_serial &&
                    f->base.found.key_serial == inode_attrs(t, f->entry.inode).key_serial;
    next.found.key_serial = f->base.found.key_serial;
    if (is_comparable && f->n_batches == 0 && base_is_behind_locked(f, &next.found))
        base_set_locked(f, &next.found, next.pinned, false);
    file_unlock(f);
    pinned_unref(next.pinned);
}

/* A write needs no cluster. Without one, it shows on the newest version that the mount has. */
void twins_prepare_patch(struct caller *who, struct file *f)
{
    struct file *twin;
    bool needs_new_base = file_test(f, needs_new_base_locked);

    if (needs_new_base && file_has_quorum(f))
        (void)base_refresh(who, f, REACH_HANDLE, (struct read_args){0}, ADVANCE_ALL);
    for (uint64_t after = 0; (twin = inode_twin_file(f->fs->inodes, f->entry.inode, after));) {
        take_base_if_newer(f, twin);
        after = twin->entry.inode->id;
        file_put(f->fs, twin);
    }
    if (needs_new_base)
        inode_track(f->fs->inodes, f->entry.inode);
}

static int64_t base_ctime_ns(struct file *f)
{
    int64_t ns;

    file_lock(f);
    ns = f->base.found.meta.ctime_ns;
    file_unlock(f);
    return ns;
}

static bool lacks_base_locked(const struct file *f)
{
    return !base_is_loaded(&f->base) && !file_is_local_locked(f) && f->state == FILE_IDLE;
}

static void lead(struct caller *who, struct file *f)
{
    struct file *twin;

    twins_review(f);
    for (uint64_t after = 0; (twin = inode_twin_file(f->fs->inodes, f->entry.inode, after));) {
        /* The twin must not go back to an overwritten version. */
        if (!file_test(f, is_overwritten_locked) || base_ctime_ns(twin) <= base_ctime_ns(f))
            follow(twin, f);
        /* The twin's readers need those bytes even after a deletion. */
        if (twin->leader == f && file_status(twin).n_readers > 0 &&
            file_test(f, lacks_base_locked) && file_has_quorum(f))
            (void)load_base(who, f);
        after = twin->entry.inode->id;
        file_put(f->fs, twin);
    }
}

int twins_end_change(struct caller *who, struct file *f, struct file *changed, int err)
{
    if (err == 0)
        lead(who, changed);
    if (changed == f)
        return err;
    changed->leader_serial++;
    kernel_pages_changed(f->fs->inodes, changed->entry.inode, 0);
    inode_track(f->fs->inodes, changed->entry.inode);
    if (err == 0 && file_status(changed).n_writers == 0) /* its last close has come in between */
        err = file_flush(who, changed);
    file_put(f->fs, changed);
    return err;
}
