/* proxy.c - makes proxies, and leads from them to their principals. */
#include "fs/cache/proxy.h"

#include "fs/cache/table.h"

void proxy_bind_locked(struct inode *principal, struct inode *proxy)
{
    principal->refs++;
    proxy->proxy = principal->proxy;
    principal->proxy = proxy;
    proxy->principal = principal;
}

void proxy_unbind_locked(struct inode *proxy)
{
    struct inode *newer = proxy->principal;

    while (newer->proxy != proxy)
        newer = newer->proxy;
    newer->proxy = proxy->proxy;
    proxy->principal->refs--;
}

/* It is INODE_STALE, so that no search by key or number finds it. */
static struct inode *add_locked(struct inode_table *t, struct inode *principal)
{
    struct inode *proxy = table_add_locked(t, t->next_id++, key_of(principal), INODE_FILE);

    if (proxy == NULL)
        return NULL;
    proxy->state = INODE_STALE;
    proxy->attrs.found = principal->attrs.found;
    proxy->kernel.content_id = principal->kernel.content_id;
    table_renumber_locked(t, proxy);
    proxy_bind_locked(principal, proxy);
    return proxy;
}

/* Returns the proxy to which the name leads, or NULL. */
static struct inode *current_locked(const struct inode *principal)
{
    struct inode *proxy = principal->proxy;

    while (proxy != NULL && (proxy->kernel.has_preimage || proxy->nlookup == 0))
        proxy = proxy->proxy;
    return proxy;
}

struct inode *proxy_provide_locked(struct inode_table *t, struct inode *principal)
{
    struct inode *proxy = current_locked(principal);

    return proxy != NULL ? proxy : add_locked(t, principal);
}

/* Those who have opened the file since its overwrite must share their mappings and local locks. */
bool proxy_keeps_name_locked(const struct inode *principal)
{
    const struct inode *proxy = current_locked(principal);

    return principal->is_parted &&
           (principal->kernel.has_preimage || (proxy != NULL && proxy->refs > 0));
}

void proxy_restore_locked(struct inode *principal, struct inode *proxy)
{
    if (principal == NULL || proxy == NULL || principal->principal != NULL)
        return;
    if (proxy == principal)
        principal->is_parted = true;
    else if (proxy->kind == INODE_FILE && proxy->state == INODE_STALE && proxy->file == NULL &&
             proxy->principal == NULL && proxy->proxy == NULL)
        proxy_bind_locked(principal, proxy);
}

struct inode *inode_restore_proxy(struct inode_table *t, struct inode *principal, uint64_t id)
{
    struct inode *proxy;

    table_lock(t);
    proxy = table_get_locked(t, id);
    proxy_restore_locked(principal, proxy);
    return table_ref_and_unlock(t, proxy != NULL && proxy->principal == principal ? proxy : NULL);
}

struct inode *inode_get_for(struct inode_table *t, struct caller *who, uint64_t id)
{
    struct inode *in = inode_get(t, id);
    struct inode *proxy = in != NULL && in->id != id ? inode_peek(t, id) : NULL;

    caller_use_proxy(who, proxy);
    inode_put(t, proxy);
    return in;
}

struct inode *inode_resolve(struct inode_table *t, struct caller *who, struct inode *in)
{
    struct inode *principal = in->principal;

    caller_use_proxy(who, principal != NULL ? in : NULL);
    if (principal == NULL)
        return in;
    inode_ref(t, principal);
    inode_put(t, in);
    return principal;
}

struct inode *inode_next_proxy(struct inode_table *t, struct inode *in, struct inode *after)
{
    struct inode *next;

    if (in->proxy == NULL)
        return NULL;
    table_lock(t);
    next = table_ref_and_unlock(t, (after != NULL ? after : in)->proxy);
    inode_put(t, after);
    return next;
}

struct inode *inode_find_file(struct inode_table *t, struct span key)
{
    struct inode *found;

    table_lock(t);
    found = table_find_locked(t, key, INODE_FILE);
    for (struct inode *in = NULL;
         found == NULL && (in = table_next_locked(t, in, key, INODE_FILE));)
        if (in->state == INODE_MOVED && (in->proxy != NULL || in->is_parted) &&
            in->attrs.found.group == 0)
            found = in;
    return table_ref_and_unlock(t, found);
}
