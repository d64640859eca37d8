/* list.h - a settled listing of the keys with a prefix (docs/internals/names.md); see core.h. */
#ifndef KVFS_COMMON_CLIENT_LISTING_LIST_H
#define KVFS_COMMON_CLIENT_LISTING_LIST_H

#include "common/client/round/core.h"

struct scope;

struct list_args {
    /* start_after: a position in key order, exclusive; need not be an existing key */
    struct span prefix, start_after;
    bool delimiter; /* group what follows the next '/' into one prefix */
    /* Millions of keys may have been deleted between two live ones. With may_pause, the page ends
     * with what it has, be that nothing, once half of the time is over; `more` is set then. */
    bool may_pause;
    /* Ask the quorum of the key `prefix` first: after a write of that, other nodes may lag. */
    bool marker_first;
    uint32_t limit;      /* 1..LIST_LIMIT_MAX */
    uint32_t timeout_ms; /* restarts whenever the listing has advanced by a page of the nodes */
    const struct scope *scope; /* as in read_args; such an alias is listed without attributes */
    bool as_keys;              /* as in read_args */
    bool at_rest;              /* for cluster.h without a cache: use client_list_at_rest() */
    bool is_passive;           /* as in read_args */
    /* Asks only whether the prefix is a directory, even while its last file is being removed. */
    bool probes;
    bool identifies_values; /* keys get entry_identify_value() */
    bool accepts_cached;    /* a mount's key cache may answer, even without write-behind */
    /*
     * Takes the newest that the responding nodes have, be that one node. Names may be missing or
     * deleted, and attributes outdated or absent, so the result must not be cached or acted on.
     */
    bool without_quorum;
    /* The page is wanted only for a cache, so one with an alias is PAGE_UNCACHEABLE. */
    bool is_ahead;
    /* Lists nothing. `more` tells whether there is any record, even a tombstone. */
    bool seeks_any_record;
};

struct list_result {
    int err; /* 0: the listing is complete and settled; else -EHOSTDOWN, ... */
    struct err why;
    unsigned n;
    /*
     * n encoded entries (read them with entry_next()): live keys and prefixes in byte order. No
     * name is listed both as a key and as a prefix. ENTRY_DAMAGED: a key, live or not, that too
     * many replicas find damaged for the others to settle it. The feed reports changes of an entry
     * that has a `home` under that key.
     */
    struct buf entries;
    bool more;
    struct buf next; /* if more: start_after of the next page */
    bool followed;   /* as in read_result */
    bool cached;     /* a cache had it at hand */
};
typedef void list_done_fn(void *arg, struct list_result *res);
struct op *client_list(struct client *c, const struct list_args *args, list_done_fn *done,
                       void *arg);
void list_result_fini(struct list_result *r);

#endif
