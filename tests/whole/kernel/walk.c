/* walk.c - path walks and their second tries, after fs/namei.c and fs/fuse/dir.c of Linux. */
#include "tests/whole/kernel/internal.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/whole/report/tally.h"

#define STALL_MAX_US (900 * VT_MS) /* well beyond the mount's WALK_US */
#define DELAYS_PER_STALL 16U

/* --- one name --- */

static int ask(struct task *t, struct place at, struct fuse_entry_out *e)
{
    return kernel_call(t, (struct kernel_request){
                              FUSE_LOOKUP, at.dir->inode, {name_bytes(at.name)}, REPLY_IN(*e)});
}

/* fuse_dentry_revalidate(). 1: it is valid. Nearly any error only makes it invalid. */
static int revalidate(struct task *t, struct place at, struct dentry *d, bool is_forced)
{
    bool is_cached = !is_forced && vt_now() < d->until_us && !t->kernel->is_disconnected;
    uint64_t version = t->kernel->attr_version;
    struct fuse_entry_out e = {0};
    int err;

    tally_add(TOPIC_REQUEST, "cached: names", is_cached);
    if (is_cached || d->inode == NULL)
        return is_cached;
    err = ask(t, at, &e);
    if (err < 0 || e.nodeid == 0)
        return err == -ENOMEM || err == -EINTR ? err : 0;
    if (e.nodeid != d->inode->id) {
        kernel_queue_forget(t->kernel, e.nodeid, 1);
        return 0;
    }
    kinode_unref(kinode_get(t->kernel, &e, version));
    dentry_set_timeout(d, &e);
    return 1;
}

/* lookup_fast(). Takes a reference, which goes to *out if it returns 1. */
static int use_cached(struct task *t, struct place at, struct dentry *d, bool revalidates,
                      struct dentry **out)
{
    int valid = revalidate(t, at, d, revalidates);

    if (valid == 0)
        dentry_invalidate(d);
    if (valid > 0)
        *out = d;
    else
        dentry_unref(d);
    return valid;
}

/* __lookup_slow(), fuse_lookup(): ENOENT has no timeout, unlike a reply without an inode. */
int look_up_locked(struct task *t, struct place at, bool revalidates, struct dentry **out)
{
    struct fuse_entry_out e = {0};
    struct dentry *d;
    uint64_t version;
    int err;

    if (at.dir->inode->is_removed)
        return -ENOENT;
    while ((d = dentry_claim(at.dir, at.name))->state == DENTRY_HASHED) {
        err = use_cached(t, at, d, revalidates, out);
        if (err != 0)
            return err < 0 ? err : 0;
    }
    version = t->kernel->attr_version;
    err = ask(t, at, &e);
    if (err == 0 || err == -ENOENT)
        err = dentry_splice(&d, &e, version);
    if (err < 0) {
        dentry_invalidate(d);
        dentry_unref(d);
        return err;
    }
    *out = d;
    return 0;
}

/* walk_component(): a cached name is revalidated without the directory's lock. */
static int step(struct task *t, struct place at, bool revalidates, struct dentry **out)
{
    struct dentry *cached = dentry_find(at.dir, at.name), *d = NULL;
    int err = cached != NULL ? use_cached(t, at, dentry_ref(cached), revalidates, &d) : 0;

    if (err == 0) {
        rw_lock(&at.dir->inode->lock, false);
        err = look_up_locked(t, at, revalidates, &d);
        rw_unlock(&at.dir->inode->lock);
    }
    if (d == NULL || d->inode == NULL) {
        dentry_unref(d);
        return err < 0 ? err : -ENOENT;
    }
    *out = d;
    return 0;
}

/* --- paths --- */

/* link_path_walk(): whatever a slash follows must be a directory. */
static int walk_once(struct task *t, const char *path, const char *end, bool revalidates,
                     struct dentry **out)
{
    struct dentry *d = dentry_ref(t->at != NULL ? t->at->dentry : t->kernel->root);
    int err = 0;

    for (size_t len; err == 0 && path < end; path += len + 1) {
        struct dentry *next = NULL;
        char name[NAME_CAP];

        len = strcspn(path, "/");
        (void)snprintf(name, sizeof(name), "%.*s", (int)len, path);
        err = len < NAME_CAP ? kinode_permit(t, d->inode, X_OK) : -ENAMETOOLONG;
        if (err == 0)
            err = step(t, (struct place){d, name}, revalidates, &next);
        dentry_unref(d);
        d = next;
        if (err == 0 && path[len] == '/' && !dentry_is_dir(d))
            err = S_ISLNK(d->inode->info.mode) ? -ELOOP : -ENOTDIR;
    }
    if (err == 0 && *end != '\0') /* the caller looks up the last component */
        err = kinode_permit(t, d->inode, X_OK);
    if (err < 0)
        dentry_unref(d);
    else
        *out = d;
    return err;
}

/* filename_lookup() has its own second try, and its callers do not repeat it if it fails. */
static int walk_until(struct walk *w, const char *path, const char *end, struct dentry **out)
{
    int err = walk_once(w->task, path, end, w->revalidates, out);

    if (err == -ESTALE && !w->is_open) {
        err = walk_once(w->task, path, end, true, out);
        w->is_last_try |= err < 0;
    }
    return err;
}

int walk_to_parent(struct walk *w, const char *path, struct place *out)
{
    const char *slash = strrchr(path, '/');

    out->name = slash != NULL ? slash + 1 : path;
    return walk_until(w, path, out->name, &out->dir);
}

/*
 * A task may lose its CPU for long between its walk and its request. A mount that cannot tell its
 * callers apart does not survive that (docs/internals/mount-heuristics.md).
 */
int walk(struct walk *w, const char *path, struct dentry **out)
{
    const struct kernel_opts *opts = &w->task->kernel->opts;
    int err = walk_until(w, path, path + strlen(path), out);

    if (err == 0 && !opts->hides_callers && !w->revalidates &&
        rng_chance(&vt_rng, opts->delays / DELAYS_PER_STALL))
        vt_sleep(rng_below(&vt_rng, STALL_MAX_US));
    return err;
}

/* --- system calls --- */

void call_begin(struct task *t, enum syscall_class call)
{
    t->call = call;
    t->open_call = 0;
    t->opens_exclusively = false;
}

struct walk walk_begin(struct task *t, enum syscall_class call)
{
    call_begin(t, call);
    return (struct walk){.task = t};
}

static void evict(struct kernel *k)
{
    unsigned per_mille = 1000U >> rng_below(&vt_rng, 4);

    dentry_shrink(k->root, per_mille);
    for (struct list *at = k->inodes.next; at != &k->inodes; at = at->next)
        pages_evict(container_of(at, struct kinode, link), per_mille);
}

/* retry_estale() */
bool walk_repeats(struct walk *w, int err)
{
    if (err == -ESTALE && !w->is_last_try) {
        w->revalidates = w->is_last_try = true;
        return true;
    }
    if (rng_chance(&vt_rng, w->task->kernel->opts.evictions))
        evict(w->task->kernel);
    return false;
}
