/*
 * retention.h - which entries this node keeps (docs/internals/trash.md): its durable copy of the
 * policy, and its *horizon*, before which all entries are dead.
 *
 * Any thread may ask, also under a key's lock; no question blocks. Changes block on the disk.
 */
#ifndef KVFS_NODE_REPLICA_TRASH_RETENTION_H
#define KVFS_NODE_REPLICA_TRASH_RETENTION_H

#include "common/proto/message.h"
#include "common/proto/trash/policy.h"
#include "node/store/store.h"

enum keeping { KEEP_NOTHING, KEEP_AUTHOR, KEEP_CONTENTS };

/* Why a node has erased entries before their time. The numbers are stored. */
enum shortage : uint8_t {
    SHORTAGE_NONE,
    SHORTAGE_DISK,
    SHORTAGE_MEMORY,
    SHORTAGE_ENTRIES,
    N_SHORTAGES,
};

struct retention;

/* Borrows the store, and blocks on it. 0 or -errno. */
int retention_open(struct store *s, struct retention **out);
void retention_close(struct retention *t); /* accepts NULL */

/* --- questions --- */

/* Returns what to keep of a removal of this user's key, whose contents have so many bytes. */
enum keeping retention_decide(struct retention *t, struct span name, uint64_t time_us,
                              uint64_t size);
/* Returns the largest size of which that would keep the contents, unless they are excluded. */
uint64_t retention_room(struct retention *t);
/* True if such an entry is erased, or is to be: it is neither stored, copied nor shown. */
bool retention_is_dead(struct retention *t, struct span name, uint64_t time_us);
/* Returns the time before which all entries are dead; 0: the cluster has no trash yet. */
uint64_t retention_horizon_us(struct retention *t);
/* Counts an entry that could not be stored, although its write was. */
void retention_note_failure(struct retention *t);
/* Lowers old_us, before which a tombstone may be dropped, if the key's removals are still kept. */
uint64_t retention_tombstones_before_us(struct retention *t, struct span key, uint64_t old_us);
/* These two are of the policy; 0: it is undecided. */
uint64_t retention_serial(struct retention *t);
uint64_t retention_keep_us(struct retention *t);

struct retention_report {
    struct trash_policy policy; /* with this node's horizon */
    struct buf rules;           /* owns those of the policy */
    enum shortage shortage;     /* the last one of this node ... */
    uint64_t shortened_us;      /* ... and when it was */
    bool omits_contents;
    uint64_t n_failures;
};
/* The caller finishes out->rules in either case. 0 or -ENOMEM. */
int retention_report(struct retention *t, struct retention_report *out);

/* --- changes: they take effect even if the store fails, and return its error --- */

/* Takes a policy, unless this node has a later one. Copies it, and lowers no horizon. */
int retention_install(struct retention *t, const struct trash_policy *p);
/* The cluster is new. Takes the default, unless a peer has shown that it is not. */
int retention_found(struct retention *t, uint64_t now_us);
/* Gives up that default, unless the store has had an entry. */
int retention_unfound(struct retention *t);
/* Raises the horizon. Without is_durable that is stored only along with the next change. */
int retention_raise(struct retention *t, uint64_t horizon_us, bool is_durable);
/* The same for a shortage of this node, which is logged. */
int retention_shorten(struct retention *t, uint64_t horizon_us, enum shortage why, uint64_t now_us);
/* Brings back a horizon that wrong clocks have put in the future. */
int retention_bring_back(struct retention *t, uint64_t latest_us);
/* From now on contents are kept only up to this size. Not durable; never blocks. */
void retention_limit(struct retention *t, uint64_t size_max);

/* --- peers --- */

void retention_describe(struct retention *t, struct extensions *hello); /* never blocks */
/* Takes a peer's response to HELLO. is_new: this node's store began empty, so it may join in. */
int retention_hear(struct retention *t, const struct answer *hello, bool is_new);
struct retention_news {
    uint64_t serial, horizon_us; /* the highest */
};
/* Returns what peers have said since the last call. Never blocks. */
struct retention_news retention_take_news(struct retention *t);

const char *shortage_name(enum shortage why);

#endif
