/*
 * views.h - snapshots for a store that has none of its own: whatever changes while a view is open
 * is kept here as it was when the view was opened.
 *
 * It works because all changes go through one process. A writer announces each change of a key, and
 * reports afterwards what was there before. A walk reads the store as it is now, a page at a time,
 * and replaces what has changed since its view was opened by what is kept here. A change that is
 * under way when a view is opened may fall on either side of it.
 *
 * Any thread. What is kept is bounded. Beyond the bound, the view that needs most loses what lies
 * behind its walk, which then cannot go back; if that is nothing, the view is discarded.
 */
#ifndef KVFS_NODE_STORE_REDIS_VIEWS_H
#define KVFS_NODE_STORE_REDIS_VIEWS_H

#include "common/base/buf.h"
#include "common/base/list.h"

struct views;
struct view;

/* One change of one key, from views_begin() to views_end(). The caller provides the memory. */
struct views_change {
    struct list entries;
    bool wants_value;  /* set by views_begin(): some view needs the old value, too ... */
    struct span value; /* ... which the caller puts here if it is inline */
};

int views_new(size_t bytes_max, struct views **out);
void views_free(struct views *vs); /* all views are closed */

struct view *views_open(struct views *vs); /* NULL without memory */
struct view *views_open_with_values(struct views *vs);
void views_close(struct views *vs, struct view *v);

/*
 * Call before the change. True: some view needs the record that is there until then. Never blocks.
 */
bool views_begin(struct views *vs, struct span key, struct views_change *c);
enum views_outcome {
    VIEWS_CHANGED,   /* before: the old record, empty if there was none */
    VIEWS_UNCHANGED, /* it certainly did not happen */
    VIEWS_UNKNOWN,   /* nobody can tell */
};
/* Call after the change. */
void views_end(struct views *vs, struct views_change *c, enum views_outcome outcome,
               struct span before);

/*
 * Finds the first key from `from` on (above: behind it) that was changed since v was opened, and
 * waits if the change is still under way. Returns 1, with copies in *key and *before (empty if the
 * key was absent); 0: there is none; -EIO: nobody can tell what was there; -ENOBUFS: v was
 * discarded, or what it knew there.
 */
int views_next(struct views *vs, struct view *v, struct span from, bool above, struct buf *key,
               struct buf *before);
/* The same for one key of a view with values: 1, and copies of what it had; or 0: no change. */
int views_get(struct views *vs, struct view *v, struct span key, struct buf *before,
              struct value *value);

#endif
