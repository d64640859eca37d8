/*
 * open_ahead.c - fills the value cache ahead of a reader that walks through a directory, as grep -r
 * does. The READs share the requests of the open that has missed.
 */
#include "fs/file/internal.h"

#include <stdlib.h>

struct fetch {
    struct fs *fs;
    struct inode *in; /* referenced */
    struct buf key;
    struct cache_mark mark;
    struct read_args args;
};

static void fetch_free(struct fetch *f)
{
    inode_put(f->fs->inodes, f->in);
    buf_fini(&f->key);
    free(f);
}

/* Another version than the listed one is left to the open, which finds out whose it is. */
static void on_read(void *arg, struct read_result *res)
{
    struct fetch *f = arg;
    struct fs *fs = f->fs;
    const struct record *rec = &res->rec.rec;

    if (res->err == 0 && res->home.len == 0 && record_is_live(rec) && res->value.len == rec->size &&
        ballot_cmp(rec->version, inode_attrs(fs->inodes, f->in).version) == 0) {
        struct found found = found_of_record(&fs->defaults, rec, INODE_FILE,
                                             found_source_of(res->followed, res->lone));

        if (inode_update(fs->inodes, f->in, f->args.key, &found, &f->mark) == UPDATE_DONE) {
            inode_keep_xattrs(fs->inodes, f->in, &found, rec->attrs);
            value_cache_put(fs->values, f->in->id, found_content_id(&found), res->pinned);
        }
    }
    fetch_free(f);
}

static bool is_wanted(struct fs *fs, struct inode *in)
{
    struct found known = inode_attrs(fs->inodes, in);
    struct pinned *cached = value_cache_get(fs->values, in->id, found_content_id(&known));

    pinned_unref(cached);
    return cached == NULL && in->state == INODE_LINKED;
}

static void fetch_start(struct fs *fs, struct span key)
{
    struct inode *in = inode_find(fs->inodes, key, INODE_FILE);
    struct fetch *f = in != NULL && is_wanted(fs, in) ? malloc(sizeof(*f)) : NULL;

    if (f == NULL) {
        inode_put(fs->inodes, in);
        return;
    }
    *f = (struct fetch){.fs = fs, .in = in, .mark = cache_mark(fs->inodes, key, key)};
    buf_add_span(&f->key, key);
    f->args = (struct read_args){
        .key = buf_span(&f->key), .want_value = true, .length = INLINE_VALUE_MAX};
    if (f->key.err < 0 || cluster_read_along(fs->cluster, &f->args, on_read, f) < 0)
        fetch_free(f);
}

void open_ahead(struct fs *fs, struct inode *in)
{
    struct buf key = {0}, next = {0};

    if (in->state == INODE_LINKED && inode_key(fs->inodes, in, &key) == 0)
        listings_walk(fs->listings, buf_span(&key), &next);
    for (struct cursor c = cursor_of(buf_span(&next)); next.err == 0 && cursor_left(&c) > 0;)
        fetch_start(fs, cursor_bytes16(&c));
    buf_fini(&next);
    buf_fini(&key);
}
