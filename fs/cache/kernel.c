/* kernel.c - tracks and revokes what the kernel has cached. */
#include "fs/cache/table.h"

#include <sys/param.h>

#include "common/base/clock.h"
#include "fs/base/subtree.h"

#define NAME_TIMEOUT_S 60u
#define UNSURE_DIR_TIMEOUT_S 1u
#define NAME_MARGIN_S 1u /* the kernel counts from when it has the reply, and rounds up */

void kernel_set_ops(struct inode_table *t, struct kernel_ops ops)
{
    pthread_mutex_lock(&t->lock);
    t->kernel = ops;
    pthread_mutex_unlock(&t->lock);
}

struct kernel_state kernel_state(struct inode_table *t, struct inode *in)
{
    struct kernel_state k;

    pthread_mutex_lock(&t->lock);
    k = in->kernel;
    pthread_mutex_unlock(&t->lock);
    return k;
}

/* --- names --- */

unsigned kernel_grant_name(struct inode_table *t, struct inode *in, const struct cache_mark *mark,
                           enum found_source source)
{
    uint64_t now_us = clock_awake_us();
    unsigned seconds = 0;

    pthread_mutex_lock(&t->lock);
    /* No change says that a directory without a marker has gone with its last key. */
    if (inode_is_named(in) && mark_vouches_locked(t, mark, source) &&
        (in->kind == INODE_FILE || (in->attrs.found.facts & FOUND_MARKER)))
        seconds = NAME_TIMEOUT_S;
    else if (in->kind == INODE_DIR && t->epoch != 0) /* the keys in it are asked for anyway */
        seconds = UNSURE_DIR_TIMEOUT_S;
    if (seconds > 0) {
        in->kernel.name = NAME_CACHED;
        in->kernel.name_until_us =
            MAX(in->kernel.name_until_us, now_us + (seconds + NAME_MARGIN_S) * UINT64_C(1000000));
    }
    pthread_mutex_unlock(&t->lock);
    return seconds;
}

/* A revoked name counts: the revocation may be waiting, or a lookup may have overtaken it. */
bool kernel_may_have_name(struct inode_table *t, struct inode *in)
{
    struct kernel_state k = kernel_state(t, in);

    return k.name != NAME_UNCACHED && clock_awake_us() < k.name_until_us;
}

static void revoke_key_locked(struct inode_table *t, struct span key, uint64_t id,
                              enum revoke_when when)
{
    struct span prefix = span_of(key.data, key.len - 1);
    const struct inode *parent;
    struct buf name = {0};
    bool is_dir;

    while (prefix.len > 0 && !key_is_marker(prefix))
        prefix.len--;
    parent = table_find_locked(t, prefix, INODE_DIR);
    if (parent != NULL && t->kernel.revoke_name != NULL &&
        subtree_name(key_of(t->root), &name, prefix, key, &is_dir) == 0)
        t->kernel.revoke_name(t->kernel.arg, parent->id, buf_span(&name), id, when);
    buf_fini(&name);
}

void kernel_revoke_name_locked(struct inode_table *t, struct inode *in, enum name_doubt doubt)
{
    /* An older kernel unhashes the name, and whoever has it open then sees it as deleted. */
    bool harmless = t->kernel.expires_names || (in->kind == INODE_FILE && in->file == NULL);

    if (in->kernel.name != NAME_CACHED || (doubt == NAME_MAY_BE_WRONG && !harmless))
        return;
    in->kernel.name = NAME_REVOKED;
    if (clock_awake_us() < in->kernel.name_until_us)
        revoke_key_locked(t, key_of(in), in->id, doubt == NAME_IS_ALIAS ? REVOKE_SOON : REVOKE_NOW);
}

bool kernel_is_granted_again(struct inode_table *t, uint64_t id)
{
    struct inode *in = inode_get(t, id);
    bool granted = in != NULL && kernel_state(t, in).name == NAME_CACHED;

    inode_put(t, in);
    return granted;
}

void kernel_revoke_misplaced(struct inode_table *t, struct inode *in, struct span key)
{
    pthread_mutex_lock(&t->lock);
    if (in->kernel.name != NAME_UNCACHED)
        revoke_key_locked(t, key, 0, REVOKE_NOW);
    pthread_mutex_unlock(&t->lock);
}

void kernel_await_names(struct inode_table *t)
{
    if (t->kernel.await_names != NULL)
        t->kernel.await_names(t->kernel.arg);
}

void kernel_expire_name(struct inode_table *t, struct inode *dir)
{
    if (!kernel_may_have_name(t, dir))
        return;
    pthread_mutex_lock(&t->lock);
    dir->kernel.name = NAME_REVOKED;
    revoke_key_locked(t, key_of(dir), 0, REVOKE_NOW);
    pthread_mutex_unlock(&t->lock);
    kernel_await_names(t);
}

void kernel_visit(struct inode_table *t, struct inode *dir)
{
    struct buf path = {0};

    pthread_mutex_lock(&t->lock);
    key_to_path(&path, subtree_relative(key_of(t->root), key_of(dir)));
    if (path.err == 0 && t->kernel.visit != NULL)
        t->kernel.visit(t->kernel.arg, buf_span(&path));
    pthread_mutex_unlock(&t->lock);
    buf_fini(&path);
}

/* --- attributes --- */

bool kernel_grant_attrs(struct inode_table *t, struct inode *in, struct found *shown)
{
    bool granted;

    pthread_mutex_lock(&t->lock);
    granted = in->kind == INODE_DIR && in != t->root && attrs_are_cached_locked(t, in);
    in->kernel.has_attrs |= granted;
    *shown = in->attrs.found;
    pthread_mutex_unlock(&t->lock);
    return granted;
}

void kernel_revoke_attrs_locked(struct inode_table *t, struct inode *in)
{
    if (in->kernel.has_attrs && t->kernel.revoke_attrs != NULL)
        t->kernel.revoke_attrs(t->kernel.arg, in->id);
    in->kernel.has_attrs = false;
}

void kernel_tell(struct inode_table *t, struct inode *in, const struct meta *m)
{
    struct kernel_state *k = &in->kernel;

    pthread_mutex_lock(&t->lock);
    k->size_min = k->mode != 0 ? MIN(k->size_min, m->size) : m->size;
    k->size_max = MAX(k->size_max, m->size);
    k->mode = m->mode;
    k->uid = m->uid;
    k->gid = m->gid;
    pthread_mutex_unlock(&t->lock);
}

bool kernel_has_other_permissions(struct inode_table *t, struct inode *in, const struct meta *m)
{
    struct kernel_state k = kernel_state(t, in);

    return k.mode != m->mode || k.uid != m->uid || k.gid != m->gid;
}

/* --- pages and size --- */

void kernel_fills_pages(struct inode_table *t, struct inode *in)
{
    pthread_mutex_lock(&t->lock);
    in->kernel.has_pages = true;
    pthread_mutex_unlock(&t->lock);
}

void kernel_extended(struct inode_table *t, struct inode *in, uint64_t end)
{
    pthread_mutex_lock(&t->lock);
    in->kernel.size_min = MAX(in->kernel.size_min, end);
    in->kernel.size_max = MAX(in->kernel.size_max, end);
    pthread_mutex_unlock(&t->lock);
}

void kernel_truncated(struct inode_table *t, struct inode *in, uint64_t size)
{
    pthread_mutex_lock(&t->lock);
    in->kernel.size_min = in->kernel.size_max = size;
    if (size == 0)
        in->kernel.stale_from = PAGES_NONE;
    pthread_mutex_unlock(&t->lock);
}

static void pages_changed_locked(struct kernel_state *k, uint64_t from)
{
    if (k->has_pages) {
        k->stale_from = MIN(k->stale_from, from);
        k->n_changes++;
    }
}

void kernel_pages_changed(struct inode_table *t, struct inode *in, uint64_t from)
{
    pthread_mutex_lock(&t->lock);
    pages_changed_locked(&in->kernel, from);
    pthread_mutex_unlock(&t->lock);
}

void kernel_set_content(struct inode_table *t, struct inode *in, uint64_t id, bool same_bytes)
{
    pthread_mutex_lock(&t->lock);
    if (!same_bytes && (id == 0 || id != in->kernel.content_id))
        pages_changed_locked(&in->kernel, 0);
    in->kernel.content_id = id;
    pthread_mutex_unlock(&t->lock);
}

/*
 * The order matters. The last page has zeros after the old end, and a reader would get them if the
 * size grew first, as it does when the kernel learns of both from a reply.
 */
void kernel_sync(struct inode_table *t, struct inode *in, const struct kernel_state *seen,
                 uint64_t size, const uint8_t *last_byte)
{
    const struct kernel_ops *ops = &t->kernel;
    struct kernel_state *k = &in->kernel;

    pthread_mutex_lock(&t->lock);
    if (seen->stale_from == 0)
        k->has_pages = false;
    k->size_min = last_byte != NULL ? size : MIN(size, k->size_min);
    k->size_max = size;
    pthread_mutex_unlock(&t->lock);
    if (ops->drop_pages != NULL) {
        ops->drop_pages(ops->arg, in->id, seen->stale_from);
        if (last_byte != NULL)
            ops->extend(ops->arg, in->id, size, *last_byte);
    }
    pthread_mutex_lock(&t->lock);
    if (k->n_changes == seen->n_changes)
        k->stale_from = PAGES_NONE;
    pthread_mutex_unlock(&t->lock);
}
