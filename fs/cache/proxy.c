/* proxy.c - makes proxies, and leads from them to their principals. */
#include "fs/cache/proxy.h"

#include "fs/cache/table.h"

static void bind_locked(struct inode *principal, struct inode *proxy)
{
    principal->refs++;
    principal->proxy = proxy;
    proxy->principal = principal;
}

/* It is INODE_STALE, so that no search by key or number finds it. */
struct inode *proxy_provide_locked(struct inode_table *t, struct inode *principal)
{
    struct inode *proxy = principal->proxy;

    if (proxy != NULL)
        return proxy;
    proxy = table_add_locked(t, t->next_id++, key_of(principal), INODE_FILE);
    if (proxy == NULL)
        return NULL;
    proxy->state = INODE_STALE;
    proxy->attrs.found = principal->attrs.found;
    proxy->kernel.content_id = principal->kernel.content_id;
    table_renumber_locked(t, proxy);
    bind_locked(principal, proxy);
    return proxy;
}

struct inode *inode_restore_proxy(struct inode_table *t, struct inode *principal, uint64_t id)
{
    struct inode *proxy;

    table_lock(t);
    proxy = table_get_locked(t, id);
    if (proxy != NULL && proxy != principal && principal->proxy == NULL &&
        proxy->kind == INODE_FILE && proxy->state == INODE_STALE && proxy->file == NULL &&
        proxy->principal == NULL && proxy->proxy == NULL)
        bind_locked(principal, proxy);
    return table_ref_and_unlock(t, principal->proxy == proxy ? proxy : NULL);
}

struct inode *inode_get_for(struct inode_table *t, struct caller *who, uint64_t id)
{
    struct inode *in = inode_get(t, id);

    who->proxy = in != NULL && in->id != id ? in->proxy : NULL;
    return in;
}

struct inode *inode_resolve(struct inode_table *t, struct caller *who, struct inode *in)
{
    struct inode *principal = in->principal;

    who->proxy = principal != NULL ? in : NULL;
    if (principal == NULL)
        return in;
    inode_ref(t, principal);
    inode_put(t, in);
    return principal;
}

struct inode *inode_get_proxy(struct inode_table *t, struct inode *in)
{
    if (in->proxy == NULL)
        return NULL;
    table_lock(t);
    return table_ref_and_unlock(t, in->proxy);
}

struct inode *inode_find_file(struct inode_table *t, struct span key)
{
    struct inode *found;

    table_lock(t);
    found = table_find_locked(t, key, INODE_FILE);
    for (struct inode *in = NULL;
         found == NULL && (in = table_next_locked(t, in, key, INODE_FILE));)
        if (in->state == INODE_MOVED && in->proxy != NULL && in->attrs.found.group == 0)
            found = in;
    return table_ref_and_unlock(t, found);
}
