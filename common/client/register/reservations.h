/*
 * reservations.h - what this process knows of the keys that it has just written or prepared, so
 * that their next write takes one round (docs/internals/registers.md, One-round writes). Shared by
 * its clients, and bounded: any entry may be evicted at any time. Any thread; times are monotonic.
 */
#ifndef KVFS_COMMON_CLIENT_REGISTER_RESERVATIONS_H
#define KVFS_COMMON_CLIENT_REGISTER_RESERVATIONS_H

#include "common/proto/record.h"

#define RESERVATION_US 250000U /* how long one lasts, from its PREPARE */
#define CONTENDED_US 2000000U  /* how long a concurrent writer suspends reservations */
#define RESERVATIONS_MAX 4096U
#define RESERVED_BYTES_MAX (8U << 20)

struct reservations;

/* The outcome of a PREPARE, for one ACCEPT. */
struct reservation {
    struct ballot ballot; /* not used yet; none: there is no reservation */
    uint64_t prepared_us;
    struct record_copy cur; /* chosen */
    struct value value;     /* all of a small value, or empty */
};

/* False once the cluster's time has left the ballot's second, which gives a version its date. */
static inline bool reservation_is_current(struct ballot b, uint64_t time_us)
{
    return ballot_time_us(b.counter) / 1000000 >= time_us / 1000000;
}

/* Estimates both limits from two readings of the wall clock, for a caller that prepares ahead. */
static inline bool reservation_has_expired(uint64_t prepared_us, uint64_t now_us)
{
    return now_us / 1000000 != prepared_us / 1000000 || now_us - prepared_us >= RESERVATION_US;
}

struct key_history {
    uint64_t last_id; /* of the last write that is known to be stored; 0: none */
    bool repeated;    /* that was within RESERVATION_US */
    bool contended;
};

struct reservation_counts {
    uint64_t n_stepped, n_prepared; /* writes stored in one round: after a write, after a read */
    uint64_t n_refused;             /* attempts at that */
};

/* contended_us: usually CONTENDED_US; it affects only speed. NULL: out of memory. */
struct reservations *reservations_new(uint64_t contended_us);
void reservations_free(struct reservations *t); /* accepts NULL */

/* Copies r, unless the key is contended. */
void reservations_put(struct reservations *t, struct span key, const struct reservation *r,
                      uint64_t now_us);
/* Removes the key's reservation. The caller finishes *out, which is empty if there was none. */
struct key_history reservations_take(struct reservations *t, struct span key, uint64_t now_us,
                                     struct reservation *out);
/* Returns the ballot of the key's reservation, which stays; none if there is none. */
struct ballot reservations_peek(struct reservations *t, struct span key, uint64_t now_us);
void reservation_fini(struct reservation *r);
/* Drops a reservation that this version has overtaken. */
void reservations_note_read(struct reservations *t, struct span key, struct ballot version);
void reservations_note_stored(struct reservations *t, struct span key, uint64_t id,
                              uint64_t now_us);
void reservations_note_conflict(struct reservations *t, struct span key, uint64_t now_us);
/* Notes whether writers queue for the key. A queue suspends reservations, as a conflict does. */
void reservations_note_queue(struct reservations *t, struct span key, bool has_queue,
                             uint64_t now_us);
bool reservations_has_queue(struct reservations *t, struct span key, uint64_t now_us);
/* Adds to the counts, and returns their totals. */
struct reservation_counts reservations_count(struct reservations *t, struct reservation_counts add);

#endif
