/* listing.h - the inside of a listing (listing.c and list_merge.c): one under way. */
#ifndef KVFS_COMMON_CLIENT_LISTING_LISTING_H
#define KVFS_COMMON_CLIENT_LISTING_LISTING_H

#include "common/client/listing/list.h"
#include "common/client/register/hooks.h"

/* A listing can pause only between pages, so settling one must take a fraction of its timeout. */
#define PAGE_DOUBTFUL_MAX 256u

enum item_state {
    ITEM_SHOW,
    ITEM_DOUBTFUL, /* to be settled */
    ITEM_GONE,
};

/* One name of the page. */
struct item {
    struct list_op *list;
    enum item_state state;
    bool is_prefix;
    bool renaming;    /* listed with an intent, or as an alias ... */
    struct ballot version; /* ... in this version */
    bool damaged;     /* too many replicas find it damaged for a READ to settle it now */
    struct buf bytes; /* ITEM_SHOW: the encoded entry; else the key or prefix */
    struct alias via; /* of a doubtful key, as a majority lists it; borrows from the round */
    struct op *sub;   /* settles it, while under way */
};

/* One node's answer, while it is merged. */
struct source {
    unsigned node;
    bool more;
    uint32_t n_left; /* entries announced, but not read yet */
    struct cursor cursor;
    bool have; /* entry is the next one, not merged yet */
    struct entry entry;
};

struct list_op {
    struct op op;     /* op.key is the prefix */
    struct buf after; /* names up to here are done with */
    uint64_t pause_us; /* no page is asked for after this; UINT64_MAX: args.may_pause is not set */
    bool delimiter;
    bool marker_first, as_keys, probes, without_quorum, seeks_any_record; /* see list_args */
    bool identifies_values, is_ahead;                                     /* likewise */
    const struct scope *scope;
    unsigned limit;
    unsigned ask; /* how many names to ask for at a time */
    list_done_fn *done;
    void *arg;

    unsigned n_nodes;
    unsigned *nodes;
    bool *answered; /* scratch, by node index */
    unsigned tries;
    unsigned n_repeats; /* of pages that a rename overtook */
    struct {
        struct ballot newest;  /* among the keys below the prefix that were deleted or doubtful */
        struct ballot covered; /* what `newest` was when this pass began */
        unsigned n_passes;     /* after the first */
    } deletions;               /* see list_repeat_if_emptied() */
    bool merging; /* enough nodes have answered; late answers are ignored */

    struct source *sources;
    unsigned n_sources;
    bool exhausted; /* this page reached the end of every source */
    struct buf merged;   /* the last name of this page; becomes `after` when the page is taken */
    unsigned n_doubtful; /* items of this page */
    unsigned n_settled;  /* doubtful items of the pages taken so far */
    unsigned n_full_pages; /* still to be asked for with MSG_NO_SKIP */
    unsigned full_run;     /* what n_full_pages was last set to */
    struct item *items;
    unsigned n_items, next_item, n_subs;
    int ending; /* the error to end with as soon as no settling is under way; 0: none */
    struct list_result res;
};

/* As client_list(), but seals no key (list_seal.c). */
struct op *listing_begin(struct client *c, const struct list_args *args, list_done_fn *done,
                      void *arg);

/* --- list_merge.c: merging the nodes' answers ------------------------------------------------- */

/* Returns the name that an entry stands for: its key or its common prefix. */
struct span list_entry_name(const struct entry *e);
/* True if a vestige under this key is left out. If not, a READ decides whether it still counts. */
bool list_hides_vestige(const struct list_op *l, struct span key);
/* Steps to the source's next entry. -EBADMSG: the answer ends before the last one announced. */
int list_source_next(struct source *s);
/*
 * Merges l->sources into l->items, in order of names, up to the horizon (listing.c) or until there
 * are as many as are still wanted, or as many doubtful ones as a page may have. Returns 0, -EBADMSG
 * (a source is damaged) or -ENOMEM.
 */
int list_merge(struct list_op *l);

/* --- read_children.c -------------------------------------------------------------------------- */

void read_children(struct read_op *rd); /* a register hook: a settled listing decides */

#endif
