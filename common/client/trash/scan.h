/*
 * scan.h - reads the removals of the names with a prefix (docs/internals/trash.md); see core.h.
 *
 * A scan merges the pages of all nodes that respond, takes the best copy of each entry, and follows
 * each key's chain from its present record. So it leaves out the entries of failed writes, and
 * reports those that are missing. It recalls no delegation, and settles nothing. Its memory does
 * not grow with the number of entries. One thread at a time.
 *
 *     while ((got = trash_scan_next(s, &event)) != 0)
 *         if (got == -EAGAIN) fetch a page with client_scan_trash(); else use the event;
 *
 * cluster_trash.h does that for callers that may block.
 */
#ifndef KVFS_COMMON_CLIENT_TRASH_SCAN_H
#define KVFS_COMMON_CLIENT_TRASH_SCAN_H

#include "common/client/register/register.h"
#include "common/proto/trash/entry.h"

#define TRASH_IS_UNDECIDED                                                                         \
    "this cluster has no trash yet: finish its upgrade with 'kvctl trash keep 1d' or 'kvctl "      \
    "trash off'"

enum trash_extent {
    TRASH_OF_PREFIX,
    TRASH_OF_NAME,      /* only `prefix` itself, and the internal homes that derive from it */
    TRASH_OF_DIRECTORY, /* the names in it, and a TRASH_DIRECTORY for each level below */
};

struct trash_query {
    struct span prefix;   /* of users' keys; copied, as is the next */
    struct span start_at; /* the first name; empty: the first of all */
    enum trash_extent extent;
    uint64_t since_us; /* earlier removals are left out */
    /*
     * Also walk the present records, so that a key is reported even if all its entries are missing.
     * That costs as much as listing the prefix. Not with TRASH_OF_DIRECTORY.
     */
    bool is_thorough;
    bool accepts_partial; /* go on although the nodes that respond do not cover the ring */
    uint32_t page_rows;   /* 0: as many as is efficient */
    uint64_t group;       /* see trash_reach.hides_homes; 0: none */
};

enum trash_fate {
    TRASH_KEPT, /* it has an entry with contents */
    TRASH_BARE, /* one without: a rename, an expiry, --no-trash, no room, or the trash is off */
    /*
     * The chain names it, but it has no entry: that was evicted, excluded, emptied or lost, or is
     * older than the token. Unless it is the key's last, `removal` has only the stamp.
     */
    TRASH_MISSING,
    /* The last of some removals in quick succession, which have no entries. It lacks `state`. */
    TRASH_REPEATED,
    TRASH_UNSTATED, /* by a client of 0.11.0; it has no contents, and perhaps no entry */
    /* It has an entry, but the chain is broken before it, so its write may have failed. */
    TRASH_UNPROVEN,
    TRASH_DIRECTORY, /* no removal: `name` is a directory, which or below which some entry is */
};

/*
 * One removal. They come by name, then those of its internal homes, and for each key the newest
 * first. All is borrowed until the scan's next call.
 */
struct trash_event {
    enum trash_fate fate;
    struct span name; /* a user's key */
    uint64_t group;   /* not 0: the key is the internal home of this group (links.h) */
    bool is_last;     /* of its key: no removal is newer */
    /* The key's newest record, which may have an intent or be an alias. Version none: unknown. */
    const struct record *now;
    struct removal removal;
    uint64_t time_us;
    /* For actor_decode(). Empty: not known, but removal.who may be. */
    struct span author;
    bool is_doubtful; /* no majority of the replicas has told of it */
    /* If it has an entry; otherwise NULL and empty: */
    const struct trash_entry *entry;
    struct span entry_key;
};

/* What the pages so far have shown. */
struct trash_reach {
    /* The nodes keep nothing older for this token, and may lack what came before. */
    uint64_t begins_us;
    uint64_t room;      /* each would keep the contents of a further removal up to this size */
    struct buf absent;  /* the nodes that have failed to send a page, each by buf_u32() */
    uint64_t n_damaged; /* rows that could not be read */
    bool hides_homes; /* the token has a prefix, and gets no internal home but the query's group */
};

struct trash_scan;

struct trash_scan *trash_scan_new(const struct trash_query *q); /* NULL: out of memory */
void trash_scan_free(struct trash_scan *s);                     /* accepts NULL */
/* 1: an event; 0: the end; -EAGAIN: a page must be fetched first; -ENOMEM. Never blocks. */
int trash_scan_next(struct trash_scan *s, struct trash_event *out);
const struct trash_reach *trash_scan_reach(const struct trash_scan *s);

/*
 * Fetches the next page. -EHOSTDOWN: the nodes that respond do not cover the ring. -ENOMEDIUM: the
 * cluster has no trash yet, as TRASH_IS_UNDECIDED says. -EACCES: the prefix is beyond the token's.
 */
struct op *client_scan_trash(struct client *c, struct trash_scan *s, op_done_fn *done, void *arg);

/* Returns the read that gets `length` bytes of a kept entry, and its pinned value. Borrows key. */
struct read_args trash_entry_read_args(struct span key, const struct record *rec, uint64_t length);

#endif
