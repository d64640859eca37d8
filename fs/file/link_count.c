/*
 * link_count.c - lets the kernel learn the link count of an open file that other clients change.
 *
 * The kernel lowers its own count when a name is removed, and at 0 link(2) fails without a request.
 * So the lookup before a removal must deliver the true count. But the kernel ignores every reply
 * that a sync of the pages or the size has overtaken. Syncs therefore give way to lookups, and a
 * removal whose lookup may have been overtaken all the same is sent back to repeat it.
 */
#include "fs/file/internal.h"

#include <sys/param.h>

#include "common/base/hash.h"

#define DELIVERY_US 200000U  /* from the reply to a lookup until its caller has run again */
#define WALK_MAX_US 2000000U /* from the start of a removal's path walk to its request */

static bool count_matters(const struct file *f, const struct meta *view)
{
    return view->n_links > 1 || f->entry.inode->has_lost_link;
}

/* A lower size would make the kernel drop dirty pages, and a new one would expose stale ones. */
static bool may_repeat_size(const struct kernel_state *k)
{
    return k->mode != 0 && k->size_max != UINT64_MAX &&
           (k->size_max == k->size_min || k->size_max == k->size_peak);
}

bool link_count_postpones_sync(const struct caller *who, struct file *f, struct inode *in,
                               enum sync_what what, const struct kernel_state *k, struct meta *view)
{
    if (!count_matters(f, view))
        return false;
    if (what == SYNC_UNASKED) { /* only once, so that lookups cannot keep the pages stale */
        in->has_given_way =
            !in->has_given_way && clock_now_us() < f->links.looked_up_us + DELIVERY_US;
        return in->has_given_way;
    }
    if (who->call != CALL_LOOKUP || !may_repeat_size(k))
        return false;
    view->size = MIN(view->size, k->size_max); /* no program sees it, since stat asks again */
    f->links.looked_up_us = clock_now_us();
    return true;
}

static bool may_be_within_walk(const struct caller *who, uint64_t event_us)
{
    return event_us != 0 && who->begun_us < event_us + WALK_MAX_US;
}

/*
 * The kernel repeats a call only once, so a second refusal would reach the program. The second try
 * may take any time, and find another file, so the mount keeps each refusal until then.
 */
static bool begin_refusal(const struct caller *who, struct fs *fs, uint64_t name)
{
    struct refused_removal *r = &fs->refused_removals[name % REFUSED_REMOVALS_MAX];
    uint64_t last_us = fs->walk_refused_us;
    uint64_t refused_us = clock_now_us() - 1; /* differs from that of any later -ESTALE */

    if (may_be_within_walk(who, last_us) ||
        !atomic_compare_exchange_strong(&fs->walk_refused_us, &last_us, refused_us))
        return false;
    r->at_us = refused_us;
    r->name = name;
    return true;
}

/* True if this is the second try of a refused removal. */
static bool end_refusal(struct fs *fs, uint64_t name)
{
    struct refused_removal *r = &fs->refused_removals[name % REFUSED_REMOVALS_MAX];
    uint64_t refused_us = r->at_us;

    if (!atomic_compare_exchange_strong(&r->name, &name, 0))
        return false;
    (void)atomic_compare_exchange_strong(&fs->walk_refused_us, &refused_us, 0);
    return true;
}

int file_check_link_count(struct caller *who, struct file *f, struct span key)
{
    struct link_delivery *d = &f->links;
    struct file_status status = file_status(f);
    uint64_t name = hash_xxh3(key) ^ (uint64_t)who->pid;

    if (end_refusal(f->fs, name) || !status.in_use || status.meta.n_links <= 1 ||
        !may_be_within_walk(who, d->synced_us) || may_be_within_walk(who, f->fs->walk_refused_us))
        return 0;
    /* This leaves no sync that could overtake the next lookup too. */
    (void)file_sync_kernel(f->fs, who, f, SYNC_SIZE, &status.meta);
    if (!begin_refusal(who, f->fs, name))
        return 0;
    d->looked_up_us = clock_now_us();
    who->repeats_lookup = true;
    return -ESTALE;
}
