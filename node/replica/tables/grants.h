/*
 * grants.h - the delegations that this node has granted (docs/internals/delegations.md).
 *
 *   take --> HELD --another client comes--> RECALLED --return--> gone
 *   HELD or RECALLED --no renewal, or no return in time--> EXPIRED --drop--> gone
 *
 * The table is in memory. Any thread; one mutex, under which nothing blocks.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_GRANTS_H
#define KVFS_NODE_REPLICA_TABLES_GRANTS_H

#include "common/activity/actor.h"
#include "common/base/clock.h"
#include "common/proto/message.h"

#define GRANTS_MAX 16384U
#define RECALL_LIMIT_US 60000000U /* after which no renewal counts */

struct grants;

enum grant_state { GRANT_HELD, GRANT_RECALLED, GRANT_EXPIRED };

struct granted_dir {
    struct buf prefix, journal;
    enum grant_state state;
    uint64_t holder, serial;
    uint32_t epoch;
    uint64_t granted_us, expiry_us;
    uint64_t recalled_us, told_us; /* when the recall began, and was last announced */
    char token[TOKEN_NAME_MAX + 1];
    struct actor_text name, recaller;
};

/* Who sends a request. */
struct requester {
    const struct actor *actor; /* NULL: a node, or unknown */
    uint64_t holder;           /* its EXT_HOLDER, or 0 */
    bool is_trusted;           /* it may act for any holder, whatever that one's token */
    uint32_t epoch;
};

/* Tells the holder. is_new: of the first time. Called under the mutex. */
typedef void recall_fn(void *arg, const struct granted_dir *g, const struct requester *by,
                       bool is_new);

struct grants *grants_new(struct clock *clock, recall_fn *recall, void *arg); /* or NULL */
void grants_free(struct grants *t);                                           /* accepts NULL */

/* --- for holders --- */

/* 0; -EBUSY: another mount's overlaps, or a later one of this mount; -ENOSPC; -ENOMEM. */
int grants_take(struct grants *t, const struct requester *by, struct claim claim,
                struct span journal);
/* One of an earlier epoch is recalled. */
enum claim_state grants_renew(struct grants *t, const struct requester *by, struct claim claim);
/* Sets *recaller if it was recalled. */
void grants_return(struct grants *t, const struct requester *by, struct claim claim,
                   struct actor_text *recaller);

/* --- for others; the first two set *holder if they return true --- */

/* Recalls what others hold at or above the key. False: there is nothing. */
bool grants_recall(struct grants *t, const struct requester *by, struct span key,
                   struct actor_text *holder);
bool grants_recall_all(struct grants *t, const struct requester *by, struct actor_text *holder);
/* Appends the first prefix that others hold in what remains of a listing, if there is any. */
void grants_find_next(struct grants *t, const struct requester *by, struct span prefix,
                      struct span start_after, struct buf *out);

/* --- expiry --- */

/*
 * Expires all that were due delay_us ago. Returns the holder of one that has expired, and sets its
 * journal. Otherwise returns 0, and sets *due_us to when it will not; UINT64_MAX: there are none.
 */
uint64_t grants_expire(struct grants *t, uint64_t delay_us, struct buf *journal, uint64_t *due_us);
void grants_drop_expired(struct grants *t, uint64_t holder, struct span journal);

/* --- status --- */

struct grant_counts {
    uint64_t n_held;                           /* in any state */
    uint64_t n_granted, n_recalled, n_expired; /* since the start */
};
struct grant_counts grants_counts(struct grants *t);
bool grants_predate(struct grants *t, uint32_t epoch); /* true if any is of an earlier one */
/* In the order of their prefixes, under the mutex. */
void grants_each(struct grants *t, void (*visit)(void *arg, const struct granted_dir *g),
                 void *arg);

#endif
