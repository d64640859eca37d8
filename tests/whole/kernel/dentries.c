/* dentries.c - the cache of names, after fs/dcache.c of Linux. */
#include "tests/whole/kernel/internal.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

static struct dentry *dentry_at(struct list *link)
{
    return container_of(link, struct dentry, link);
}

bool dentry_is_dir(const struct dentry *d)
{
    return d->inode != NULL && S_ISDIR(d->inode->info.mode);
}

bool dentry_contains(const struct dentry *ancestor, const struct dentry *d)
{
    while (d != NULL && d != ancestor)
        d = d->parent;
    return d != NULL;
}

/* --- lifetime --- */

struct dentry *dentry_new(struct dentry *parent, const char *name)
{
    struct dentry *d = malloc(sizeof(*d));

    assert(d != NULL);
    *d = (struct dentry){.parent = parent, .name = strdup(name), DENTRY_UNHASHED, .n_refs = 1};
    assert(d->name != NULL);
    list_init(&d->children);
    if (parent != NULL)
        list_insert(&dentry_ref(parent)->children, &d->link);
    return d;
}

struct dentry *dentry_ref(struct dentry *d)
{
    d->n_refs++;
    return d;
}

/* dput(): even an expired name stays, and keeps its inode. */
void dentry_unref(struct dentry *d)
{
    while (d != NULL && --d->n_refs == 0 && d->state != DENTRY_HASHED) {
        struct dentry *parent = d->parent;

        if (d->inode != NULL)
            d->inode->dentry = NULL;
        kinode_unref(d->inode);
        list_remove(&d->link);
        free(d->name);
        free(d);
        d = parent;
    }
}

/* shrink_dcache_parent() */
void dentry_shrink(struct dentry *dir, unsigned per_mille)
{
    for (struct list *at = dir->children.next, *next; at != &dir->children; at = next) {
        struct dentry *d = dentry_ref(dentry_at(at));

        next = at->next;
        dentry_shrink(d, per_mille);
        if (d->n_refs == 1 && rng_chance(&vt_rng, per_mille))
            d->state = DENTRY_UNHASHED;
        dentry_unref(d);
    }
}

/* d_invalidate() */
void dentry_invalidate(struct dentry *d)
{
    if (d->state == DENTRY_UNHASHED)
        return;
    d->state = DENTRY_UNHASHED;
    vt_wake(&d->parent->lookup_waiters);
    dentry_shrink(d, 1000);
}

/* --- finding --- */

static struct dentry *find_child(const struct dentry *dir, const char *name)
{
    for (struct list *at = dir->children.next; at != &dir->children; at = at->next)
        if (dentry_at(at)->state != DENTRY_UNHASHED && strcmp(dentry_at(at)->name, name) == 0)
            return dentry_at(at);
    return NULL;
}

/* d_lookup() */
struct dentry *dentry_find(const struct dentry *dir, const char *name)
{
    struct dentry *d = find_child(dir, name);

    return d != NULL && d->state == DENTRY_HASHED ? d : NULL;
}

/* d_alloc_parallel(): only one task at a time looks up a name that is not cached. */
struct dentry *dentry_claim(struct dentry *dir, const char *name)
{
    struct dentry *d;

    while ((d = find_child(dir, name)) != NULL && d->state == DENTRY_IN_LOOKUP)
        (void)vt_wait(&dir->lookup_waiters, VT_NEVER);
    if (d != NULL)
        return dentry_ref(d);
    d = dentry_new(dir, name);
    d->state = DENTRY_IN_LOOKUP;
    return d;
}

/* --- changing --- */

/* fuse_change_entry_timeout() */
void dentry_set_timeout(struct dentry *d, const struct fuse_entry_out *e)
{
    d->until_us = expiry_us(e->entry_valid, e->entry_valid_nsec);
}

static void place_at(struct dentry *d, struct dentry *parent, char *name)
{
    assert(name != NULL);
    d->parent = parent;
    d->name = name;
    d->state = DENTRY_HASHED;
    list_move(&parent->children, &d->link);
}

/* __d_move(): the name takes its timeout and its children along. */
void dentry_move(struct dentry *d, struct dentry *target, bool exchanges)
{
    struct dentry *old_parent = d->parent;
    char *old_name = d->name;

    if (exchanges) {
        place_at(d, target->parent, target->name);
        place_at(target, old_parent, old_name);
        return;
    }
    place_at(d, dentry_ref(target->parent), strdup(target->name));
    dentry_invalidate(target);
    dentry_unref(old_parent);
    free(old_name);
}

/* __d_unalias(): a move between directories needs two locks, for which it cannot wait. */
static int adopt_alias(struct dentry **d, struct dentry *alias)
{
    if (dentry_contains(alias, *d))
        return -ELOOP;
    if (alias->parent != (*d)->parent &&
        (!rw_lock_is_free(&alias->inode->kernel->rename_lock, true) ||
         !rw_lock_is_free(&alias->parent->inode->lock, false)))
        return -ESTALE;
    dentry_move(dentry_ref(alias), *d, false);
    dentry_unref(*d);
    *d = alias;
    return 0;
}

/* d_splice_alias() */
int dentry_splice(struct dentry **d, const struct fuse_entry_out *e, uint64_t version)
{
    struct kinode *in = e->nodeid != 0 ? kinode_get((*d)->parent->inode->kernel, e, version) : NULL;
    int err = 0;

    assert((*d)->inode == NULL);
    dentry_invalidate(*d);
    if (in != NULL && in->dentry != NULL) {
        err = adopt_alias(d, in->dentry);
        kinode_unref(in);
    } else {
        (*d)->inode = in;
        (*d)->state = DENTRY_HASHED;
        if (in != NULL && S_ISDIR(in->info.mode))
            in->dentry = *d;
    }
    dentry_set_timeout(*d, e);
    return err;
}
