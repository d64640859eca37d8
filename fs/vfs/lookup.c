/* lookup.c - finds what has a name, and gives the kernel its inode. */
#include "fs/vfs/impl.h"

#include <errno.h>

#include "fs/core/root.h"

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
    out->name_s =
        terms->caches_name ? kernel_grant_name(fs->inodes, in, terms->mark, found->source) : 0;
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

static int look_up(struct fs *fs, struct caller *who, const struct name *n, struct fs_entry *out)
{
    struct lookup_result r = {.mark = name_mark(fs, n)};
    struct entry_terms terms = {.mark = &r.mark, .use = VALID_NEXT_CALL};
    int err = 0;

    if (!find_listed(fs, who, &n->subdir, INODE_DIR, &r.found) &&
        !find_listed(fs, who, &n->file, INODE_FILE, &r.found) && !fs_find_pending(fs, n, &r.found))
        err = name_find(fs, who, n, fs_from(fs, READ_ONE_IN_NEED), &r.found);
    terms.until_us = core_now_us() + NEXT_CALL_US;
    /* If a retry's name stays uncached, no later system call can be mistaken for that retry. */
    terms.caches_name =
        name_is_ordinary(buf_span(&n->prefix), &n->file, &n->subdir) &&
        (r.found.kind == INODE_DIR || !walks_is_retrying(fs->walks, who, buf_span(&n->file)));
    if (err == 0)
        err = fs_entry_of(fs, who, buf_span(r.found.kind == INODE_DIR ? &n->subdir : &n->file),
                          &r.found, &terms, out);
    if (err == 0)
        r.id = out->id;
    if (err == 0 || err == -ENOENT)
        walks_looked_up(fs->walks, who, buf_span(&n->file), &r);
    else if (err != -EAGAIN)
        walks_end(fs->walks, who);
    return err;
}

int fs_lookup(struct fs *fs, struct caller *who, uint64_t parent, const char *text,
              struct fs_entry *out)
{
    struct name n;
    int err;

    do {
        err = name_resolve(fs, who, parent, text, &n);
        if (err < 0)
            return err == -EINVAL ? -ENOENT : err; /* a name that nothing can have does not exist */
        err = look_up(fs, who, &n, out);
        name_fini(fs, &n);
    } while (err == -EAGAIN && !caller_stopped(who));
    return err == -EAGAIN ? -EINTR : err;
}

void fs_forget(struct fs *fs, uint64_t id, uint64_t nlookup)
{
    inode_forget(fs->inodes, id, nlookup);
}

/* --- directories --- */

int fs_refresh_dir(struct fs *fs, struct caller *who, struct inode *in, enum read_from from)
{
    struct buf key = {0};
    struct cache_mark mark;
    struct found found;
    uint64_t n_ended;
    int err;

    do {
        n_ended = dir_moves_ended(&fs->moves);
        found = (struct found){0};
        buf_clear(&key);
        err = inode_last_key(fs->inodes, in, &key);
        mark = cache_mark_dir(fs->inodes, buf_span(&key));
        /* READ_ONE saves nothing: nearly all nodes are asked for keys below the prefix anyway. */
        if (err == 0)
            err = key_find_dir(fs, who, buf_span(&key), from == READ_ONE ? READ_ONE_IN_NEED : from,
                               &found);
    } while (err == -ENOENT && fs_has_moved(fs, who, in, n_ended));
    if (err == 0 || err == -ENOENT)
        (void)inode_update(fs->inodes, in, buf_span(&key), &found, &mark);
    buf_fini(&key);
    if (err != -ENOENT)
        return err;
    kernel_await_names(fs->inodes); /* or the caller's next path might lead here again */
    return core_refuse(fs, who, in->id);
}

int fs_check_dir(struct fs *fs, struct caller *who, struct inode *dir)
{
    struct found found;

    /* No lookup refreshes the root, whose group new files may inherit. */
    if (dir->id == INODE_ROOT && cache_is_live(fs->inodes))
        root_refresh(fs, who, dir);
    if (!kernel_may_have_name(fs->inodes, dir) || inode_is_gone(dir) ||
        inode_recall(fs->inodes, dir, VALID_CACHED, 0, &found) == ATTRS_VALID)
        return 0;
    return fs_refresh_dir(fs, who, dir, READ_MAJORITY);
}
