/*
 * membership.h - the newest layout that this process knows. Any thread; no I/O.
 *
 * Every layout stays valid until membership_free(), so a round or request simply borrows the one
 * in which it began. Changes are rare, and layouts share their equal rings.
 */
#ifndef KVFS_COMMON_RING_MEMBERSHIP_H
#define KVFS_COMMON_RING_MEMBERSHIP_H

#include "common/base/list.h"
#include "common/ring/layout.h"

struct membership;

/* Borrows the first layout. 0 or -ENOMEM. */
int membership_new(const struct layout *first, struct membership **out);
void membership_free(struct membership *m); /* NULL is allowed */

const struct layout *membership_layout(const struct membership *m); /* takes no lock */
/*
 * Takes an encoded layout that the cluster has chosen. Returns 1 if it is now the newest, 0 if it
 * is not newer, -EMEDIUMTYPE if it is of another cluster, or an error of layout_decode().
 *
 * A hand-written cluster.json may number the nodes differently from the cluster. State that is
 * indexed by number must therefore be reset where the id or the address changes.
 */
int membership_adopt(struct membership *m, struct span encoded);

/*
 * Which cluster is ours? The first of these that exists decides, so that one wrong address in a
 * cluster.json never leads into another cluster:
 *
 *   1. the id of an adopted layout, or a pinned one: that of the node's store or of the file;
 *   2. the id that a majority of the file's nodes vouch for in their answers;
 *   3. any whose layout has, or once had, a majority of the file's addresses.
 */
uint64_t membership_cluster(const struct membership *m);       /* by 1; else 0 */
void membership_pin(struct membership *m, uint64_t cluster);   /* 0 changes nothing */
void membership_vouch(struct membership *m, uint64_t cluster); /* 0: there is no majority */

/*
 * Lets a node veto layouts. The check runs under the lock, for each newer layout, even one that is
 * refused as not ours. Its error is returned by membership_adopt(). NULL: no check.
 */
typedef int membership_check_fn(void *arg, const struct layout *l, bool ours);
void membership_set_check(struct membership *m, membership_check_fn *check, void *arg);
/* True if `offered` has, or once had, a majority of the addresses of `file`: rule 3 above. */
bool layout_descends_from(const struct layout *offered, const struct layout *file);

struct membership_watcher {
    /* Called after each adoption, on its thread and under a lock: it may only wake a loop. */
    void (*changed)(struct membership_watcher *w);
    struct list link;
};
void membership_watch(struct membership *m, struct membership_watcher *w);
void membership_unwatch(struct membership *m, struct membership_watcher *w);

#endif
