/* displacement.c - compares the addresses of cluster.json with those of a layout. */
#include "common/ring/displacement.h"

#include <errno.h>
#include <string.h>

static const struct member *entry_of(const struct config *c, const char *id)
{
    int node = config_find(c, id);

    return node >= 0 ? &c->layout->nodes[node] : NULL;
}

static bool was_address(const struct layout *l, const struct member *entry)
{
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (l->nodes[i].addr_hash == entry->addr_hash && strcmp(l->nodes[i].id, entry->id) == 0)
            return true;
    for (unsigned i = 0; i < l->n_former_addrs; i++)
        if (l->former_addrs[i] == entry->addr_hash)
            return true;
    return false;
}

bool config_displaces(const struct config *c, const struct layout *l, enum former_addresses former)
{
    unsigned n_named = 0, n_different = 0;
    bool leads_outside = false;

    for (unsigned i = 0; i < l->n_nodes; i++) {
        const struct member *entry = entry_of(c, l->nodes[i].id);

        if (!layout_is_member(l, i))
            continue;
        leads_outside |= entry == NULL || entry->addr_hash != config_locate(c, l, i)->addr_hash;
        n_named += entry != NULL;
        n_different += entry != NULL && entry->addr_hash != l->nodes[i].addr_hash &&
                       (former == FORMER_DIFFER || !was_address(l, entry));
    }
    return leads_outside && n_different > n_named / 2;
}

int config_find_stray(const struct config *c, const struct layout *l)
{
    for (unsigned i = 0; i < l->n_nodes; i++) {
        const struct member *entry = entry_of(c, l->nodes[i].id);

        if (layout_is_member(l, i) && (entry == NULL || entry->addr_hash != l->nodes[i].addr_hash))
            return (int)i;
    }
    return -ENOENT;
}
