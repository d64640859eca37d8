/*
 * catalog.h - the list of a cluster's snapshots, and their schedule (docs/guide/snapshots.md).
 * It is the value of one internal key. Pure; times are the cluster's, in microseconds.
 */
#ifndef KVFS_COMMON_PROTO_SNAPSHOT_CATALOG_H
#define KVFS_COMMON_PROTO_SNAPSHOT_CATALOG_H

#include "common/base/err.h"
#include "common/proto/key_class.h"

#define CATALOG_KEY (key_rules(KEY_CATALOG)->prefix)
#define CATALOG_ENTRIES_MAX 1000u
#define CATALOG_NAME_LEN_MAX 64u

/* The numbers of both enums are stored. */
enum tier { TIER_MANUAL, TIER_HOURLY, TIER_DAILY, TIER_WEEKLY, N_TIERS };
enum snap_state { SNAP_CREATING, SNAP_COMPLETE };

/* The spans are borrowed. */
struct snap {
    uint64_t number; /* of its keys; never reused */
    enum snap_state state;
    enum tier tier;
    uint64_t time_us; /* its instant; while it is being created, the last heartbeat */
    uint64_t n_keys, n_bytes;
    struct span name, prefix;
};

/* {0} is empty. */
struct catalog {
    uint64_t last_number;
    uint32_t keep[N_TIERS]; /* how many of each tier; 0: none is made */
    uint64_t scheduled_us;  /* when `keep` was set */
    struct snap *snaps;     /* oldest first */
    unsigned n;
    struct value bytes; /* what the spans of decoded entries borrow from */
};

/* References bytes; none are an empty catalog. 0, -ENOMEM or -EBADMSG. */
int catalog_decode(struct value bytes, struct catalog *out);
void catalog_encode(struct buf *out, const struct catalog *c);
void catalog_fini(struct catalog *c);

/* These return NULL if there is none. */
struct snap *catalog_find(const struct catalog *c, struct span name);
struct snap *catalog_find_number(const struct catalog *c, uint64_t number);
/* Finds a snapshot that can be read. 0, or -ENOENT with the reason in why. */
int catalog_find_complete(const struct catalog *c, struct span name, const struct snap **out,
                          struct err *why);
/* -EEXIST, -EMLINK (too many), -ENOMEM; -ERANGE: the number is not above all earlier ones. */
int catalog_add(struct catalog *c, const struct snap *s);
void catalog_remove(struct catalog *c, struct snap *s);
/* True if the number's snapshot was deleted or given up. That stays so in every later catalog. */
bool catalog_is_dead(const struct catalog *c, uint64_t number);

/* 0, or -EINVAL with the rule in why. */
int snap_check_name(struct span name, struct err *why);
/* True if the snapshot may have keys that begin with this prefix. */
bool snap_overlaps(const struct snap *s, struct span prefix);

/*
 * True if this generation of a snapshot's record is a *fingerprint*: it is equal in all snapshots
 * in which that file has those contents. Releases up to 0.7.0 store an odd, arbitrary number.
 */
static inline bool snap_is_fingerprint(uint64_t generation)
{
    return generation != 0 && generation % 2 == 0;
}

#endif
