/* cache.c - inodes, names and path walks, after fs/namei.c and fs/fuse/dir.c of Linux. */
#include "tests/whole/kernel/internal.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define TRIES_MAX 2U /* a call by path is repeated once after ESTALE */

/* Holds a reference of its inode, and one of its directory. */
struct name {
    struct list link;
    struct kinode *inode;
    char text[NAME_CAP];
};

void rw_lock(struct rw_lock *l, bool is_exclusive)
{
    while (is_exclusive ? l->n_holders != 0 : l->n_holders < 0)
        (void)vt_wait(&l->waiters, VT_NEVER);
    l->n_holders += is_exclusive ? -1 : 1;
}

void rw_unlock(struct rw_lock *l)
{
    l->n_holders += l->n_holders < 0 ? 1 : -1;
    vt_wake(&l->waiters);
}

/* --- inodes --- */

struct kinode *kinode_find(const struct kernel *k, uint64_t id)
{
    for (struct list *at = k->inodes.next; at != &k->inodes; at = at->next)
        if (container_of(at, struct kinode, link)->id == id)
            return container_of(at, struct kinode, link);
    return NULL;
}

static struct file_info info_of(const struct fuse_attr *attr)
{
    return (struct file_info){attr->ino, attr->size, attr->mode, attr->nlink,
                              (int64_t)attr->ctime * 1000000000 + attr->ctimensec};
}

void kinode_update(struct kernel *k, struct kinode *in, const struct fuse_attr *attr,
                   uint64_t version)
{
    if (in->attr_version > version || in->n_extenders > 0)
        return;
    in->info = info_of(attr);
    in->attr_version = ++k->attr_version;
}

void kinode_set_size(struct kernel *k, struct kinode *in, uint64_t size)
{
    in->info.size = size;
    in->attr_version = ++k->attr_version;
}

struct kinode *kinode_get(struct kernel *k, const struct fuse_entry_out *e, uint64_t version)
{
    struct kinode *in = kinode_find(k, e->nodeid);

    if (in == NULL) {
        in = calloc(1, sizeof(*in));
        assert(in != NULL);
        in->id = e->nodeid;
        list_init(&in->names);
        list_insert(&k->inodes, &in->link);
    }
    in->n_lookups++;
    kinode_update(k, in, &e->attr, version);
    return kinode_ref(in);
}

struct kinode *kinode_ref(struct kinode *in)
{
    in->n_refs++;
    return in;
}

void kinode_unref(struct kernel *k, struct kinode *in)
{
    struct fuse_forget_in forget;

    if (in == NULL || --in->n_refs > 0)
        return;
    forget = (struct fuse_forget_in){.nlookup = in->n_lookups};
    kernel_send(k, FUSE_FORGET, in->id, BYTES_OF(forget));
    list_remove(&in->link);
    free(in);
}

int kinode_refresh(struct task *t, struct kinode *in, const struct open_file *f,
                   struct file_info *out)
{
    struct fuse_getattr_in args = {f != NULL ? FUSE_GETATTR_FH : 0,
                                   .fh = f != NULL ? f->handle : 0};
    uint64_t version = t->kernel->attr_version;
    struct fuse_attr_out reply;
    int err = kernel_call(t, (struct kernel_request){
                                 FUSE_GETATTR, in, {BYTES_OF(args)}, .out = &reply, sizeof(reply)});

    if (err == 0)
        kinode_update(t->kernel, in, &reply.attr, version);
    if (err == 0 && out != NULL)
        *out = info_of(&reply.attr);
    return err;
}

/* --- names --- */

static struct name *name_find(const struct kinode *dir, const char *text)
{
    for (struct list *at = dir->names.next; at != &dir->names; at = at->next)
        if (strcmp(container_of(at, struct name, link)->text, text) == 0)
            return container_of(at, struct name, link);
    return NULL;
}

static void name_free(struct kernel *k, struct kinode *dir, struct name *n)
{
    list_remove(&n->link);
    kinode_unref(k, n->inode);
    kinode_unref(k, dir);
    free(n);
}

/* Forgets the names below the directory that nothing uses. The caller has a reference. */
static void evict_below(struct kernel *k, struct kinode *dir)
{
    for (struct list *at = dir->names.next, *next; at != &dir->names; at = next) {
        struct name *n = container_of(at, struct name, link);

        next = at->next;
        evict_below(k, n->inode);
        if (n->inode->n_refs == 1)
            name_free(k, dir, n);
    }
}

void name_drop(struct kernel *k, struct kinode *dir, const char *name)
{
    struct name *n = name_find(dir, name);

    if (n != NULL) {
        evict_below(k, n->inode);
        name_free(k, dir, n);
    }
}

/* A directory has only one name, so a lookup that finds it elsewhere moves that. */
static void drop_alias(struct kernel *k, const struct kinode *in)
{
    for (struct list *d = k->inodes.next; d != &k->inodes; d = d->next) {
        struct kinode *dir = container_of(d, struct kinode, link);

        for (struct list *at = dir->names.next; at != &dir->names; at = at->next) {
            if (container_of(at, struct name, link)->inode == in) {
                name_free(k, dir, container_of(at, struct name, link));
                return;
            }
        }
    }
}

void name_add(struct kernel *k, struct kinode *dir, const char *name, struct kinode *in)
{
    struct name *n = name_find(dir, name);

    if (n != NULL && n->inode == in)
        return;
    name_drop(k, dir, name);
    if (S_ISDIR(in->info.mode))
        drop_alias(k, in);
    n = malloc(sizeof(*n));
    assert(n != NULL && strlen(name) < sizeof(n->text));
    n->inode = kinode_ref(in);
    (void)snprintf(n->text, sizeof(n->text), "%s", name);
    list_insert(&kinode_ref(dir)->names, &n->link);
}

/* --- walking --- */

static int ask(struct task *t, struct kinode *dir, const char *name, struct kinode **out)
{
    uint64_t version = t->kernel->attr_version;
    struct fuse_entry_out e;
    int err = kernel_call(
        t, (struct kernel_request){FUSE_LOOKUP, dir, {name_bytes(name)}, .out = &e, sizeof(e)});

    if (err == 0)
        *out = kinode_get(t->kernel, &e, version);
    return err;
}

/* Any error or other inode only invalidates the name. */
static struct kinode *revalidate(struct task *t, struct kinode *dir, const char *name)
{
    const struct name *n = name_find(dir, name);
    struct kinode *cached = n != NULL ? kinode_ref(n->inode) : NULL, *found = NULL;
    bool is_valid = cached != NULL && ask(t, dir, name, &found) == 0 && found == cached;

    kinode_unref(t->kernel, found);
    if (is_valid)
        return cached;
    n = name_find(dir, name);
    if (n != NULL && n->inode == cached)
        name_drop(t->kernel, dir, name);
    kinode_unref(t->kernel, cached);
    return NULL;
}

int name_look_up(struct task *t, struct kinode *dir, const char *name, bool is_dir_locked,
                 struct kinode **out)
{
    int err;

    *out = revalidate(t, dir, name);
    if (*out != NULL)
        return 0;
    if (!is_dir_locked)
        rw_lock(&dir->lock, false);
    err = ask(t, dir, name, out);
    if (err == 0)
        name_add(t->kernel, dir, name, *out);
    if (!is_dir_locked)
        rw_unlock(&dir->lock);
    return err;
}

int walk_to_parent(struct task *t, const char *path, struct place *out)
{
    struct kinode *dir = kinode_ref(t->kernel->root);

    for (const char *slash; (slash = strchr(path, '/')) != NULL; path = slash + 1) {
        struct kinode *next;
        char name[NAME_CAP];
        int err;

        (void)snprintf(name, sizeof(name), "%.*s", (int)(slash - path), path);
        err = name_look_up(t, dir, name, false, &next);
        kinode_unref(t->kernel, dir);
        if (err < 0)
            return err;
        dir = next;
    }
    *out = (struct place){dir, path};
    return 0;
}

int walk(struct task *t, const char *path, struct kinode **out)
{
    struct place at;
    int err = walk_to_parent(t, path, &at);

    if (err < 0)
        return err;
    if (at.name[0] == '\0') { /* the root, or a path that ends in '/' */
        *out = at.dir;
        return 0;
    }
    err = name_look_up(t, at.dir, at.name, false, out);
    kinode_unref(t->kernel, at.dir);
    return err;
}

void call_begin(struct task *t, enum syscall_class call)
{
    t->call = call;
    t->open_call = 0;
}

bool call_repeats(struct task *t, int err, unsigned *n_tries)
{
    if (err == -ESTALE && ++*n_tries < TRIES_MAX)
        return true;
    if (rng_chance(&vt_rng, t->kernel->opts.evictions))
        evict_below(t->kernel, t->kernel->root);
    return false;
}
