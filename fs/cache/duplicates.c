/* duplicates.c - activates inodes, and merges those of one file. */
#include "fs/cache/duplicates.h"

#include <assert.h>

#include "common/base/minmax.h"
#include "fs/cache/table.h"

/* --- activating --- */

static struct candidate next_candidate_locked(struct inode_table *t, const struct inode *in)
{
    struct candidate best = {0};
    struct inode *other = NULL;

    if (in->kind != INODE_FILE || inode_is_gone(in) || activation_of(in) != 0)
        return best;
    while ((other = table_next_numbered_locked(t, other, in->number, INODE_FILE)) != NULL) {
        uint64_t activation = activation_of(other);

        if (activation > in->compared && (best.inode == NULL || activation < best.activation))
            best = (struct candidate){other, activation};
    }
    return best;
}

struct candidate inode_next_candidate(struct inode_table *t, struct inode *in)
{
    struct candidate c;

    table_lock(t);
    c = next_candidate_locked(t, in);
    (void)table_ref_and_unlock(t, c.inode);
    return c;
}

void inode_differs_from(struct inode_table *t, struct inode *in, struct candidate c)
{
    table_lock(t);
    in->compared = max_u64(in->compared, c.activation);
    table_unlock(t);
}

static void activate_locked(struct inode_table *t, struct inode *in)
{
    assert(in->file != NULL);
    if (activation_of(in) == 0)
        entry_of(in->file)->activation = ++t->n_activations;
    table_note_change_locked(t, in);
}

bool inode_activate(struct inode_table *t, struct inode *in)
{
    bool may;

    table_lock(t);
    may = next_candidate_locked(t, in).inode == NULL;
    if (may)
        activate_locked(t, in);
    table_unlock(t);
    return may;
}

bool inode_is_active(struct inode_table *t, const struct inode *in)
{
    bool is;

    table_lock(t);
    is = activation_of(in) != 0;
    table_unlock(t);
    return is;
}

/* --- merging --- */

/* A call on an inode that becomes a proxy would take its file for deleted. */
static bool is_in_use_locked(const struct inode *in)
{
    unsigned n_proxies = 0;

    for (const struct inode *p = in->proxy; p != NULL; p = p->proxy, n_proxies++) {
        if (p->refs > 0)
            return true;
    }
    return in->refs > n_proxies;
}

static void make_proxy_locked(struct inode_table *t, struct inode *in, struct inode *principal)
{
    proxy_bind_locked(principal, in);
    if (in->kernel.has_pages) /* it has missed the principal's changes */
        in->kernel.stale_from = 0;
    table_save_locked(t, in);
}

static void merge_locked(struct inode_table *t, struct inode *in, struct inode *into)
{
    while (in->proxy != NULL) {
        struct inode *proxy = in->proxy;

        proxy_unbind_locked(proxy);
        make_proxy_locked(t, proxy, into);
    }
    in->state = INODE_STALE;
    in->is_parted = false;
    make_proxy_locked(t, in, into);
}

enum merge_result inode_merge(struct inode_table *t, uint64_t id, struct candidate c)
{
    enum merge_result result = MERGE_DONE;
    struct inode *in;

    table_lock(t);
    in = table_get_locked(t, id);
    if (in == NULL || inode_is_gone(in) || activation_of(in) != 0 || inode_is_gone(c.inode) ||
        activation_of(c.inode) != c.activation)
        result = MERGE_OBSOLETE;
    else if (kernel_has_name_locked(in) || is_in_use_locked(in))
        result = MERGE_BUSY;
    if (result == MERGE_DONE) {
        merge_locked(t, in, c.inode);
        table_release_locked(t, in); /* only its proxies may have kept it */
    }
    table_unlock(t);
    return result;
}

/* --- after a hand-over --- */

void inode_activate_inherited(struct inode_table *t, struct inode *in)
{
    table_lock(t);
    in->compared = t->n_activations;
    activate_locked(t, in);
    table_unlock(t);
}
