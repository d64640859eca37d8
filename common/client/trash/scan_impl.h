/*
 * scan_impl.h - the inside of a scan: pages.c fetches and merges the nodes' rows, and chain.c turns
 * those into events.
 */
#ifndef KVFS_COMMON_CLIENT_TRASH_SCAN_IMPL_H
#define KVFS_COMMON_CLIENT_TRASH_SCAN_IMPL_H

#include "common/client/trash/scan.h"
#include "common/proto/snapshot/view_page.h"

/* The best copy of one row. It borrows from the pages, until the next fetch. */
struct trash_row {
    struct span key;
    struct trash_place place; /* with STAMP_MAX, the row is its key's present record */
    struct record rec;
    struct trash_entry entry;
    bool is_confirmed; /* of a present record: a majority has its last removal */
};

struct source {
    enum { SOURCE_OPEN, SOURCE_AT_END, SOURCE_ABSENT } state;
    struct value page;
    struct cursor rest;
    struct view_row row; /* the next one; without a key, the page is used up */
    struct buf next;     /* where the page after it begins */
};

/* Where the chain of the present key stands. */
struct chain {
    enum { CHAIN_NONE, CHAIN_WHOLE, CHAIN_BROKEN } state;
    struct buf name;
    uint64_t group;
    struct record_copy now;
    bool is_confirmed, has_reported;
    bool owes_unstated;     /* `now` is such a tombstone, which no event has told of yet */
    struct removal awaited; /* the next to be reported; its stamp is 0 if there is none */
};

struct trash_scan {
    struct trash_query query;
    struct buf prefix; /* as it is sent */
    struct trash_reach reach;

    const struct layout *layout; /* of the sources; NULL: nothing was fetched yet */
    struct source *sources;      /* by node */
    struct buf position;         /* the last row that was taken */

    struct trash_row row;
    bool has_row;
    struct chain chain;
    struct buf directory; /* the last that was reported */
};

/* Sets s->row to the next one. 1, 0 at the end, -EAGAIN or -ENOMEM. */
int pages_next_row(struct trash_scan *s);
void pages_fini(struct trash_scan *s);

#endif
