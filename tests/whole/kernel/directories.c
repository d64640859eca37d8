/* directories.c - listings, after fs/fuse/readdir.c of Linux. */
#include "tests/whole/kernel/internal.h"

#include <assert.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

struct listed {
    struct fuse_entry_out entry; /* only from READDIRPLUS */
    struct span dirent;          /* the rest, as it was sent */
    uint64_t next_offset;
    bool is_dir, is_dots;
    char name[NAME_CAP];
};

/* The buffer of one getdents(2). */
struct batch {
    struct open_file *file;
    struct buf *names;
    unsigned n, n_max;
    bool is_at_end;
};

static void parse(struct cursor *c, bool is_plus, struct listed *out)
{
    struct fuse_dirent head;

    out->entry.nodeid = 0;
    if (is_plus)
        memcpy(&out->entry, cursor_bytes(c, sizeof(out->entry)).data, sizeof(out->entry));
    memcpy(&head, c->pos, FUSE_NAME_OFFSET);
    out->dirent = cursor_bytes(c, FUSE_DIRENT_SIZE(&head));
    out->next_offset = head.off;
    (void)snprintf(out->name, sizeof(out->name), "%.*s", (int)head.namelen,
                   (const char *)out->dirent.data + FUSE_NAME_OFFSET);
    if (head.namelen == 0 || strcspn(out->name, "/") != head.namelen)
        vt_fail("the mount lists the illegal name \"%s\"", out->name);
    out->is_dir = S_ISDIR(head.type << 12);
    out->is_dots = strcmp(out->name, ".") == 0 || strcmp(out->name, "..") == 0;
}

static void emit(struct batch *b, const struct listed *e)
{
    b->file->position = e->next_offset;
    if (e->is_dots)
        return;
    buf_addf(b->names, "%s%s", e->name, e->is_dir ? "/" : "");
    buf_u8(b->names, 0);
    b->n++;
}

/* fuse_direntplus_link() */
static void cache_name(struct dentry *dir, const struct listed *e, uint64_t version)
{
    struct dentry *d;

    while ((d = dentry_claim(dir, e->name))->state == DENTRY_HASHED &&
           (d->inode == NULL || d->inode->id != e->entry.nodeid)) {
        dentry_invalidate(d);
        dentry_unref(d);
    }
    if (d->state == DENTRY_HASHED) {
        kinode_unref(kinode_get(dir->inode->kernel, &e->entry, version));
        dentry_set_timeout(d, &e->entry);
    } else {
        (void)dentry_splice(&d, &e->entry, version);
    }
    dentry_unref(d);
}

/* fuse_add_dirent_to_cache(), and fuse_readdir_cache_end() if e is NULL. */
static void extend_cached_listing(const struct open_file *f, const struct listed *e)
{
    struct cached_text *text = &f->inode->text;

    if (!(f->open_flags & FOPEN_CACHE_DIR) || text->is_complete || text->end != f->position)
        return;
    text->is_complete = e == NULL;
    if (e != NULL) {
        buf_add_span(&text->bytes, e->dirent);
        text->end = e->next_offset;
    }
}

/* fuse_readdir_cached(). False: the cache lacks the file's position. */
static bool read_cached(struct batch *b)
{
    const struct open_file *f = b->file;
    bool is_found = f->position == 0;
    struct cursor c;
    struct listed e;

    if (!(f->open_flags & FOPEN_CACHE_DIR) || !f->inode->text.is_complete)
        return false;
    for (c = cursor_of(buf_span(&f->inode->text.bytes)); cursor_left(&c) > 0 && b->n < b->n_max;) {
        parse(&c, false, &e);
        if (is_found)
            emit(b, &e);
        is_found |= e.next_offset == f->position;
    }
    b->is_at_end = is_found && b->n == 0;
    return is_found;
}

/* fuse_readdir_uncached(): names that do not fit the batch are cached, and asked for again. */
static int read_uncached(struct batch *b)
{
    struct open_file *f = b->file;
    struct fuse_read_in args = {f->handle, f->position, PAGE_LEN, .flags = (uint32_t)f->flags};
    bool is_plus = f->task->kernel->agreed.flags & FUSE_DO_READDIRPLUS;
    uint64_t version = f->task->kernel->attr_version;
    struct buf page = {0};
    struct kernel_request rq = {
        is_plus ? FUSE_READDIRPLUS : FUSE_READDIR, f->inode, {BYTES_OF(args)}, .data = &page};
    int err = kernel_call(f->task, rq);
    struct listed e;

    b->is_at_end = err == 0 && page.len == 0;
    if (b->is_at_end)
        extend_cached_listing(f, NULL);
    if (page.len == 0)
        return err;
    for (struct cursor c = cursor_of(buf_span(&page)); cursor_left(&c) > 0;) {
        parse(&c, is_plus, &e);
        if (b->n < b->n_max) {
            extend_cached_listing(f, &e);
            emit(b, &e);
        }
        if (e.entry.nodeid != 0 && !e.is_dots)
            cache_name(f->dentry, &e, version);
    }
    buf_fini(&page);
    return err;
}

/* iterate_dir() */
int sys_readdir(struct open_file *f, unsigned n_max, struct buf *out)
{
    struct batch b = {f, out, .n_max = n_max};
    int err = n_max == 0 ? -EINVAL : dentry_is_dir(f->dentry) ? 0 : -ENOTDIR;

    call_begin(f->task, SYSCALL_UNKNOWN);
    while (err == 0 && b.n == 0 && !b.is_at_end) {
        rw_lock(&f->inode->lock, false);
        if (f->inode->is_removed)
            err = -ENOENT;
        else if (!read_cached(&b))
            err = read_uncached(&b);
        rw_unlock(&f->inode->lock);
    }
    return err < 0 ? err : (int)b.n;
}

struct stall {
    struct kinode *dir; /* referenced and locked */
    uint64_t us;
};

static void end_stall(void *arg)
{
    struct stall *s = arg;

    vt_sleep(s->us);
    rw_unlock(&s->dir->lock);
    kinode_unref(s->dir);
    free(s);
}

void kernel_stall_listing(struct open_file *f, uint64_t stall_us)
{
    struct stall *s = malloc(sizeof(*s));

    assert(s != NULL);
    *s = (struct stall){kinode_ref(f->inode), stall_us};
    rw_lock(&s->dir->lock, false);
    vt_spawn_in(f->task->kernel->process, "listing", end_stall, s);
}

int sys_list(struct task *t, const char *path, struct buf *out)
{
    struct open_file *f;
    int n = sys_open(t, path, O_RDONLY | O_DIRECTORY, &f);

    if (n < 0)
        return n;
    do
        n = sys_readdir(f, UINT_MAX, out);
    while (n > 0);
    (void)sys_close(f, false);
    return n;
}

int sys_sync_directory(struct task *t, const char *path)
{
    struct open_file *f;
    int err = sys_open(t, path, O_RDONLY | O_DIRECTORY, &f);

    if (err < 0)
        return err;
    err = sys_fsync(f);
    (void)sys_close(f, false);
    return err;
}
