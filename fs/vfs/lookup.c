/* lookup.c - finds what has a name, and gives the kernel its inode. */
#include "fs/vfs/impl.h"

#include <errno.h>

#include "fs/core/root.h"
#include "fs/vfs/place.h"

/* One with the name and one with the number. A restored copy stays a rival. */
#define RIVALS_MAX 2u

/* Errors as inode_remember(). An inode whose readers keep an overwritten version stays theirs. */
static int remember(struct fs *fs, struct caller *who, struct span key, const struct found *found,
                    const struct cache_mark *mark, struct inode **out)
{
    for (;;) {
        struct file *f;
        bool kept;
        int err = inode_remember(fs->inodes, key, found, mark, out);

        if (err < 0 || (f = inode_file(fs->inodes, *out)) == NULL)
            return err;
        kept = !file_is_pinned(f);
        if (kept && file_status(f).in_use && found->source != SOURCE_ONE)
            (void)file_revalidate(fs, who, f, REACH_HANDLE, NULL);
        file_put(fs, f);
        if (kept)
            return 0;
        inode_set_state(fs->inodes, *out, INODE_DISPLACED);
        inode_forget(fs->inodes, (*out)->id, 1);
        inode_put(fs->inodes, *out);
    }
}

int fs_entry_of(struct fs *fs, struct caller *who, struct span key, const struct found *found,
                const struct entry_terms *terms, struct fs_entry *out)
{
    struct inode *in;
    int err = remember(fs, who, key, found, terms->mark, &in);

    if (err < 0)
        return err;
    fs_show(fs, who, in, &out->st);
    inode_vouch(fs->inodes, in, terms->use, who->pid, terms->until_us);
    out->id = in->id;
    out->name_s = 0;
    if (terms->caches_name && (found->kind == INODE_DIR || walks_may_cache(fs->walks, who, key)))
        out->name_s = kernel_grant_name(fs->inodes, in, terms->mark, found->source);
    inode_put(fs->inodes, in);
    return 0;
}

bool fs_find_pending(struct fs *fs, const struct name *n, struct found *out)
{
    struct inode *in =
        n->file.len > 0 ? inode_find(fs->inodes, buf_span(&n->file), INODE_FILE) : NULL;
    bool pending = in != NULL && in->state == INODE_NEW;

    if (pending) {
        *out = inode_attrs(fs->inodes, in);
        out->source = SOURCE_QUORUM;
    }
    inode_put(fs->inodes, in);
    return pending;
}

/*
 * Finds what a listing has left for the caller: `ls -l` lists a directory and then asks for each
 * entry. Not if the kernel may have the name and asks all the same: then somebody wants to be the
 * one who creates it, and needs a fresh answer.
 */
static bool find_listed(struct fs *fs, struct caller *who, const struct buf *key,
                        enum inode_kind kind, struct found *out)
{
    struct inode *in = key->len > 0 ? inode_find(fs->inodes, buf_span(key), kind) : NULL;
    bool listed = in != NULL && !kernel_may_have_name(fs->inodes, in) &&
                  inode_recall(fs->inodes, in, VALID_LISTED, who->pid, out) == ATTRS_VALID;

    if (listed)
        out->source = SOURCE_QUORUM;
    inode_put(fs->inodes, in);
    return listed;
}

/* -ENOENT with r->is_recalled: under nocto, the feed vouches that the name is still free. */
static int find_stored(struct fs *fs, struct caller *who, const struct name *n,
                       struct lookup_result *r, struct buf *home)
{
    struct span key = buf_span(&n->file);
    bool cacheable = fs->absences != NULL && cache_is_live(fs->inodes) &&
                     name_is_ordinary(buf_span(&n->prefix), &n->file, &n->subdir);
    int err;

    r->is_recalled =
        cacheable && !walks_has_refused(fs->walks, who) && absences_has(fs->absences, key);
    if (r->is_recalled)
        return -ENOENT;
    fs_prepare_rename(fs, who, n);
    err = name_find(fs, who, n, fs_from(fs, READ_ONE_IN_NEED), &r->found, home);
    if (cacheable && err == -ENOENT && r->found.source == SOURCE_FEED)
        absences_put(fs->absences, key, &r->mark);
    else if (cacheable)
        absences_drop(fs->absences, key);
    return err;
}

int fs_take_free_name(struct fs *fs, struct caller *who, const struct name *n,
                      struct lookup_result *out)
{
    int err;

    if (walks_take_lookup(fs->walks, who, buf_span(&n->file), out))
        return 0;
    *out = (struct lookup_result){.mark = name_mark(fs, n), .found.arrival = ARRIVAL_UNKNOWN};
    if (fs->absences == NULL)
        return 0;
    err = name_prepare(fs, who, n, &out->found);
    if (err == 0)
        absences_drop(fs->absences, buf_span(&n->file));
    return err == 0 ? -EEXIST : err == -ENOENT ? 0 : err;
}

static struct inode *find_rival(struct fs *fs, const struct name *n, struct span key,
                                const struct found *found)
{
    struct inode *rival = inode_rival_dir(fs->inodes, buf_span(&n->subdir), found);

    return rival == NULL && found->kind == INODE_FILE ? inode_rival_file(fs->inodes, key, found)
                                                      : rival;
}

static int correct_rival(struct fs *fs, struct caller *who, struct inode *rival)
{
    struct read_result res = {0};
    struct found found;
    int err = rival->kind == INODE_DIR
                  ? place_correct(fs, who, rival)
                  : bound_read(fs, who, rival, REACH_HANDLE, (struct read_args){0}, &res, &found);

    read_result_fini(&res);
    return err == -ENOENT || err == -ESTALE ? 0 : err;
}

/* The name is that of a shared file, and so no longer that of another. */
static void displace_name(struct fs *fs, const struct name *n)
{
    struct inode *in = inode_find(fs->inodes, buf_span(&n->file), INODE_FILE);

    inode_set_state(fs->inodes, in, INODE_DISPLACED);
    inode_put(fs->inodes, in);
}

/* -EAGAIN: look again, after *rival, if that is set, has been corrected. rival: may be NULL. */
static int look_up(struct fs *fs, struct caller *who, const struct name *n, struct inode **rival,
                   struct fs_entry *out)
{
    struct lookup_result r = {.mark = name_mark(fs, n)};
    struct entry_terms terms = {.mark = &r.mark, .use = VALID_NEXT_CALL};
    struct buf home = {0};
    struct span key;
    int err = 0;

    if (!find_listed(fs, who, &n->subdir, INODE_DIR, &r.found) &&
        !find_listed(fs, who, &n->file, INODE_FILE, &r.found) && !fs_find_pending(fs, n, &r.found))
        err = find_stored(fs, who, n, &r, &home);
    key = buf_span(home.len > 0 ? &home : r.found.kind == INODE_DIR ? &n->subdir : &n->file);
    if ((err == 0 || err == -ENOENT) && rival != NULL && r.found.source != SOURCE_ONE &&
        !r.is_recalled && (*rival = find_rival(fs, n, key, &r.found)) != NULL)
        err = -EAGAIN;
    if (err == 0 && r.found.group != 0)
        displace_name(fs, n);
    if (home.len > 0)
        r.mark.epoch = 0; /* it does not cover the home */
    terms.until_us = core_now_us() + NEXT_CALL_US;
    terms.caches_name = name_is_ordinary(buf_span(&n->prefix), &n->file, &n->subdir);
    if (err == 0)
        err = fs_entry_of(fs, who, key, &r.found, &terms, out);
    if (err == 0) {
        r.id = out->id;
        r.is_cached = out->name_s > 0;
    }
    if (err == 0 || err == -ENOENT)
        walks_looked_up(fs->walks, who, buf_span(&n->file), &r);
    buf_fini(&home);
    return err;
}

static int look_up_in_place(struct fs *fs, struct caller *who, struct inode *dir, const char *text,
                            struct fs_entry *out)
{
    unsigned n_rivals = 0;
    struct name n;
    int err;

    do {
        struct inode *rival = NULL;

        err = place_check(fs, who, dir, REACH_HANDLE);
        if (err == 0)
            err = name_resolve(fs, who, dir->id, text, &n);
        if (err != 0)
            return err == -EINVAL ? -ENOENT : err; /* a name that nothing can have does not exist */
        err = look_up(fs, who, &n, n_rivals < RIVALS_MAX ? &rival : NULL, out);
        err = name_leave(fs, who, &n, REACH_HANDLE, err);
        if (rival != NULL) {
            int failed = correct_rival(fs, who, rival);

            err = failed < 0 ? failed : err;
            n_rivals++;
            inode_put(fs->inodes, rival);
        }
    } while (err == -EAGAIN && !caller_stopped(who));
    return err == -EAGAIN ? -EINTR : err;
}

/*
 * If the directory has lost its name (place.h), only a lookup that finds something is refused:
 * mkdir, mknod, symlink and link do not try again after their last lookup.
 */
int fs_lookup(struct fs *fs, struct caller *who, uint64_t parent, const char *text,
              struct fs_entry *out)
{
    struct inode *dir = inode_get(fs->inodes, parent);
    bool is_retry = walks_has_refused(fs->walks, who);
    unsigned n_moves = dir != NULL ? dir->n_foreign_moves : 0;
    int err = dir != NULL ? look_up_in_place(fs, who, dir, text, out) : -ESTALE;

    if (err == 0 && !is_retry && dir->n_foreign_moves != n_moves) {
        inode_forget(fs->inodes, out->id, 1);
        err = core_refuse(fs, who, parent);
    } else if (err == -ENOENT && !is_retry && dir->state == INODE_STALE &&
               kernel_may_have_name(fs->inodes, dir) &&
               name_find_in_successor(fs, who, parent, text) == 0) {
        err = core_refuse(fs, who, parent);
    }
    inode_put(fs->inodes, dir);
    return err;
}

void fs_request_failed(struct fs *fs, const struct caller *who, int err)
{
    /* These are steps of a path walk: a refusal, a free name, and a file without an ACL. */
    if (err != -ESTALE && err != -ENOENT && err != -ENODATA)
        walks_failed(fs->walks, who);
}

void fs_forget(struct fs *fs, uint64_t id, uint64_t nlookup)
{
    inode_forget(fs->inodes, id, nlookup);
}

/* --- directories --- */

int fs_check_dir(struct fs *fs, struct caller *who, uint64_t id)
{
    struct inode *dir = inode_get(fs->inodes, id);
    struct found found;
    int err = dir != NULL ? place_check(fs, who, dir, REACH_NAME) : 0;

    /* No lookup refreshes the root, whose group new files may inherit. */
    if (id == INODE_ROOT && cache_is_live(fs->inodes))
        root_refresh(fs, who, dir);
    if (err == 0 && dir != NULL && kernel_may_have_name(fs->inodes, dir) &&
        inode_recall(fs->inodes, dir, VALID_CACHED, 0, &found) != ATTRS_VALID &&
        found.meta.ino == 0)
        err = place_refresh(fs, who, dir, REACH_NAME);
    inode_put(fs->inodes, dir);
    return err;
}
