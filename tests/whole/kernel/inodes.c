/* inodes.c - inodes, their locks and their cached attributes, after fs/fuse/inode.c of Linux. */
#include "tests/whole/kernel/internal.h"

#include <assert.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "common/base/minmax.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/report/trace.h"

static bool has_room(const struct rw_lock *l, bool is_exclusive)
{
    return is_exclusive ? l->n_holders == 0 : l->n_holders >= 0;
}

void rw_lock(struct rw_lock *l, bool is_exclusive)
{
    unsigned turn = l->n_arrived++;

    while (turn != l->n_admitted || !has_room(l, is_exclusive))
        (void)vt_wait(&l->waiters, VT_NEVER);
    l->n_admitted++;
    l->n_holders += is_exclusive ? -1 : 1;
    if (!is_exclusive)
        vt_wake(&l->waiters);
}

bool rw_lock_is_free(const struct rw_lock *l, bool is_exclusive)
{
    return l->n_arrived == l->n_admitted && has_room(l, is_exclusive);
}

void rw_unlock(struct rw_lock *l)
{
    assert(l->n_holders != 0);
    l->n_holders += l->n_holders < 0 ? 1 : -1;
    if (l->n_holders == 0)
        vt_wake(&l->waiters);
}

/* --- attributes --- */

bool kernel_peek_size(const struct kernel *k, uint64_t id, uint64_t *out)
{
    const struct kinode *in = kinode_find(k, id);

    if (in == NULL || in->lock.n_holders < 0)
        return false;
    *out = in->info.size;
    return true;
}

/* time_to_jiffies(): a timeout begins when the kernel applies the reply. */
uint64_t expiry_us(uint64_t seconds, uint32_t ns)
{
    return vt_now() + min_u64(seconds, UINT32_MAX) * VT_S + ns / 1000;
}

static int64_t ns_of(uint64_t seconds, uint32_t ns)
{
    return (int64_t)(seconds * NS_PER_S + ns);
}

static struct file_info info_of(const struct fuse_attr *a)
{
    return (struct file_info){.ino = a->ino,
                              .size = a->size,
                              .n_blocks = a->blocks,
                              .mode = a->mode,
                              .n_links = a->nlink,
                              .uid = a->uid,
                              .gid = a->gid,
                              .rdev = a->rdev,
                              .atime_ns = ns_of(a->atime, a->atimensec),
                              .mtime_ns = ns_of(a->mtime, a->mtimensec),
                              .ctime_ns = ns_of(a->ctime, a->ctimensec)};
}

/* After such a reply, Linux fails all calls on the inode with EIO (fuse_make_bad()). */
static void require_same_type(const struct kinode *in, const struct fuse_attr *attr)
{
    if ((attr->mode & S_IFMT) == 0 || ((attr->mode ^ in->info.mode) & S_IFMT) != 0)
        vt_fail("the mount changes the mode of inode %llu from %o to %o",
                (unsigned long long)in->id, in->info.mode, attr->mode);
}

/* fuse_change_attributes_common(), and what its callers then do to the pages. */
void kinode_set_attrs(struct kinode *in, const struct fuse_attr_out *reply)
{
    uint32_t flags = in->kernel->agreed.flags;
    struct file_info old = in->info;
    bool drops_pages;

    require_same_type(in, &reply->attr);
    in->info = info_of(&reply->attr);
    in->attrs_until_us = in->size_until_us = expiry_us(reply->attr_valid, reply->attr_valid_nsec);
    in->rights_until_us = in->attrs_until_us;
    in->lacks_privileges = false;
    kinode_overtake(in);
    drops_pages =
        old.mtime_ns != in->info.mtime_ns && (S_ISDIR(old.mode) || (flags & FUSE_AUTO_INVAL_DATA));
    if (S_ISREG(old.mode) && old.size != in->info.size) {
        trace(TRACE_REQUESTS, "  inode %llu goes from %llu to %llu bytes by a reply",
              (unsigned long long)in->id, (unsigned long long)old.size,
              (unsigned long long)in->info.size);
        pages_truncate(in, in->info.size, FILE_END); /* even after growth */
        drops_pages = !(flags & FUSE_EXPLICIT_INVAL_DATA);
    }
    if (drops_pages)
        pages_invalidate(in, 0, FILE_END);
}

/* fuse_change_attributes() */
static void update(struct kinode *in, const struct fuse_attr_out *reply, uint64_t version)
{
    require_same_type(in, &reply->attr);
    if (in->attr_version <= version && !in->is_resizing)
        kinode_set_attrs(in, reply);
}

void kinode_overtake(struct kinode *in)
{
    in->attr_version = ++in->kernel->attr_version;
}

/* fuse_invalidate_attr() */
void kinode_expire(struct kinode *in)
{
    in->attrs_until_us = in->size_until_us = in->rights_until_us = 0;
}

/* fuse_update_ctime() */
void kinode_expire_ctime(struct kinode *in)
{
    in->attrs_until_us = 0;
}

/* fuse_write_update_attr() */
void kinode_note_write(struct kinode *in, uint64_t end)
{
    in->info.size = max_u64(in->info.size, end);
    kinode_overtake(in);
    in->attrs_until_us = in->size_until_us = 0;
}

/* fuse_dir_changed() */
void kinode_note_new_entries(struct kinode *dir)
{
    kinode_expire(dir);
    pages_invalidate(dir, 0, FILE_END);
}

/* fuse_do_getattr(): the caller gets the reply even if that was overtaken. */
static int ask(struct task *t, struct kinode *in, struct fuse_getattr_in args,
               struct file_info *out)
{
    uint64_t version = t->kernel->attr_version;
    struct fuse_attr_out reply = {0};
    int err;

    in->lacks_acl = false;
    err = kernel_call(t,
                      (struct kernel_request){FUSE_GETATTR, in, {BYTES_OF(args)}, REPLY_IN(reply)});
    if (err < 0)
        return err;
    update(in, &reply, version);
    *out = info_of(&reply.attr);
    return 0;
}

/* fuse_update_get_attr(), for a statx(2) like that of ls: no read expires what it asks for. */
int kinode_stat(struct task *t, struct kinode *in, struct file_info *out)
{
    bool is_cached = vt_now() < in->attrs_until_us && !t->kernel->is_disconnected;

    tally_add(TOPIC_REQUEST, "cached: attributes", is_cached);
    if (!is_cached)
        return ask(t, in, (struct fuse_getattr_in){0}, out);
    *out = in->info;
    return 0;
}

/* fuse_perm_getattr() */
int kinode_refresh(struct task *t, struct kinode *in)
{
    struct file_info unused;

    return ask(t, in, (struct fuse_getattr_in){0}, &unused);
}

/* fuse_update_attributes() */
int kfile_update_size(struct open_file *f)
{
    struct fuse_getattr_in args = {FUSE_GETATTR_FH, .fh = f->handle};
    struct file_info unused;

    return vt_now() < f->inode->size_until_us ? 0 : ask(f->task, f->inode, args, &unused);
}

/* --- lifetime --- */

struct kinode *kinode_find(const struct kernel *k, uint64_t id)
{
    for (struct list *at = k->inodes.next; at != &k->inodes; at = at->next)
        if (container_of(at, struct kinode, link)->id == id)
            return container_of(at, struct kinode, link);
    return NULL;
}

/* fuse_iget() */
struct kinode *kinode_get(struct kernel *k, const struct fuse_entry_out *e, uint64_t version)
{
    struct fuse_attr_out attrs = {e->attr_valid, e->attr_valid_nsec, .attr = e->attr};
    struct kinode *in = kinode_find(k, e->nodeid);

    if (in == NULL) {
        in = malloc(sizeof(*in));
        assert(in != NULL);
        *in = (struct kinode){.kernel = k, .id = e->nodeid, .info = info_of(&e->attr)};
        list_insert(&k->inodes, &in->link);
    }
    in->n_lookups++;
    in->lacks_acl = false;
    update(kinode_ref(in), &attrs, version);
    return in;
}

struct kinode *kinode_ref(struct kinode *in)
{
    in->n_refs++;
    return in;
}

/* fuse_evict_inode(): FUSE keeps no inode without a user. */
void kinode_unref(struct kinode *in)
{
    if (in == NULL || --in->n_refs > 0)
        return;
    kernel_queue_forget(in->kernel, in->id, in->n_lookups);
    list_remove(&in->link);
    pages_free(in);
    free(in);
}
