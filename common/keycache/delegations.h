/*
 * delegations.h - the directories in which a write-behind mount may defer changes and trust its
 * cache (docs/internals/delegations.md). delegations.c has the table, and claims.c the messages.
 *
 *   WANTED --> ASKED --> GRANTED --the feed has caught up--> HELD
 *   ASKED, GRANTED or HELD --denied, recalled, idle or lost--> RETURNING --flushed--> gone
 *
 * The same nodes, the *guards*, have granted all delegations of a mount. Others are shunned.
 *
 * All functions need the cache's mutex, unless they say otherwise.
 */
#ifndef KVFS_COMMON_KEYCACHE_DELEGATIONS_H
#define KVFS_COMMON_KEYCACHE_DELEGATIONS_H

#include "common/base/list.h"
#include "common/keycache/keycache.h"

#define HEAT_KEPT 1024U
#define BANS_KEPT 256U
#define RECALLERS_KEPT 8U

enum delegation_state {
    DELEGATION_WANTED,
    DELEGATION_ASKED,
    DELEGATION_GRANTED,
    DELEGATION_HELD,
    DELEGATION_RETURNING,
};

struct delegation {
    struct list link;
    struct buf prefix;
    enum delegation_state state;
    uint64_t serial; /* as in struct claim; 0 while it is only wanted */
    uint64_t held;   /* since when, by the cache's clock */
    uint64_t used_us;
    uint64_t batch; /* the last that must be stored before it is returned */
    bool is_recalled;
    bool is_forsaken; /* it is renewed no more */
};

enum guarding {
    UNGUARDED,
    GUARDED,
    GUARDS_OUTDATED, /* all is being returned, so that another node can become a guard */
    GUARDS_LOST,     /* likewise, and meanwhile no node is shunned */
};

struct guard {
    uint64_t until_us; /* it is a guard for so long; 0: it is none */
    uint64_t stamp;    /* its EXT_FEED at the last grant */
};

struct delegations {
    struct list all; /* most recently used last */
    unsigned n;
    bool is_closing;
    struct heat {
        uint64_t hash, since_us;
        unsigned points;
    } heat[HEAT_KEPT];
    struct ban {
        uint64_t hash, until_us;
    } bans[BANS_KEPT];
    struct recaller {
        struct buf name;
        uint64_t n_recalls;
    } recallers[RECALLERS_KEPT];

    /* claims.c */
    enum guarding guarding;
    const struct layout *layout; /* by whose nodes the next two go */
    struct guard *guards;
    bool *scratch;
    uint64_t guarded_us;      /* since when */
    uint64_t usable_until_us; /* for all that are held */
    uint64_t last_serial, renew_us;
    uint64_t take_us; /* when the take was sent that is undecided, or awaits the feed; or 0 */
    unsigned n_exchanges;
    bool has_met_old_node;
    struct timer timer;
};

/* d may be freed meanwhile. */
/* NOLINTBEGIN(bugprone-macro-parentheses): it declares d */
#define FOR_EACH_DELEGATION(d, kc)                                                                 \
    for (struct delegation * d, *at_ = container_of((kc)->delegations.all.next, typeof(*d), link); \
         &(d = at_)->link != &(kc)->delegations.all &&                                             \
         (at_ = container_of(d->link.next, typeof(*d), link));)
/* NOLINTEND(bugprone-macro-parentheses) */

/* --- delegations.c --- */

void delegations_init(struct keycache *kc);
void delegations_fini(struct keycache *kc);
/* A delegation covers its own marker only for reading. */
enum purpose { FOR_READING, FOR_CHANGING };
/* Returns since when, by the cache's clock, the mount holds the key; 0: it does not. */
uint64_t delegations_cover(struct keycache *kc, struct span key, enum purpose purpose);
/* Notes that a call in this directory has gone to the cluster, and may want a delegation. */
void delegations_warm(struct keycache *kc, struct span dir, enum purpose purpose);
struct delegation *delegations_find(struct keycache *kc, struct span prefix); /* or NULL */
bool delegations_ban_lasts(struct keycache *kc, struct span prefix);
void delegations_note_recaller(struct keycache *kc, struct span name);

void delegation_ask(struct keycache *kc, struct delegation *d);
void delegation_grant(struct delegation *d);
void delegation_hold(struct keycache *kc, struct delegation *d);
void delegation_deny(struct keycache *kc, struct delegation *d);
void delegation_recall(struct keycache *kc, struct delegation *d);
void delegation_begin_return(struct keycache *kc, struct delegation *d); /* frees a wanted one */
void delegation_free(struct keycache *kc, struct delegation *d);

/* --- claims.c; on the loop, without the mutex --- */

void claims_run(struct keycache *kc); /* sends whatever is due */

#endif
