/*
 * ballot.h - ballots and their order. A ballot names one attempt of one proposer to write and, once
 * accepted, the version that it wrote.
 */
#ifndef KVFS_COMMON_PROTO_BALLOT_H
#define KVFS_COMMON_PROTO_BALLOT_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/buf.h"

struct ballot {
    uint64_t counter;
    uint64_t proposer;
    uint32_t epoch; /* of the layout in which it was proposed */
};

#define BALLOT_NONE ((struct ballot){0})    /* the version of a key never written */
#define BALLOT_PROPOSER_MAX UINT64_MAX      /* no client uses it: a floor is (counter, this) */
/*
 * Nodes refuse higher counters and clients ignore them. No clock or era produces one, and believing
 * one would use up the counters that remain.
 */
#define BALLOT_COUNTER_MAX (UINT64_C(1) << 63)
#define BALLOT_TEXT_LEN 34 /* "%016x-%016x" and NUL */

/* Orders by epoch, then by counter, then by proposer: <0, 0, >0. */
static inline int ballot_cmp(struct ballot a, struct ballot b)
{
    if (a.epoch != b.epoch)
        return a.epoch < b.epoch ? -1 : 1;
    if (a.counter != b.counter)
        return a.counter < b.counter ? -1 : 1;
    return a.proposer < b.proposer ? -1 : a.proposer > b.proposer;
}

static inline struct ballot ballot_max(struct ballot a, struct ballot b)
{
    return ballot_cmp(a, b) >= 0 ? a : b;
}

static inline bool ballot_is_none(struct ballot b)
{
    return b.counter == 0 && b.proposer == 0;
}

/*
 * The low bits of a proposer are its step, 0 in a ballot that is prepared. No ballot lies between
 * two steps, so whoever has stored a write under one may use the next without a PREPARE.
 */
#define BALLOT_STEP_MAX UINT64_C(0xff)

static inline uint64_t ballot_owner(struct ballot b)
{
    return b.proposer & ~BALLOT_STEP_MAX;
}

/*
 * The low bits of a counter are a time in microseconds, and those above it are its era. Counters
 * never fall, so a cluster whose counters have run ahead of the clock returns to the present by
 * entering the next era (docs/internals/registers.md, Clocks). The era is 0 unless that has
 * happened.
 */
#define BALLOT_ERA_LEN (UINT64_C(1) << 53) /* until the year 2255 */
#define BALLOT_TIME_MAX_US (BALLOT_ERA_LEN - 1)
/* Counters that lead the clock by less are left for the clock to catch up with. */
#define BALLOT_LEAD_MAX_US (300 * UINT64_C(1000000))

static inline uint64_t ballot_era_start(uint64_t counter)
{
    return counter & ~BALLOT_TIME_MAX_US;
}

static inline uint64_t ballot_time_us(uint64_t counter)
{
    return counter & BALLOT_TIME_MAX_US;
}

/*
 * Returns a counter above `seen`: the present time in its era, if that is far enough. It is even in
 * that case and odd otherwise, so a version tells whether it is the time of its write. Records of
 * format 1 may come from writers that do not follow this rule.
 */
static inline uint64_t ballot_next_counter(uint64_t seen, uint64_t now_us)
{
    uint64_t time_us = now_us < BALLOT_TIME_MAX_US ? now_us : BALLOT_TIME_MAX_US;
    uint64_t even = ballot_era_start(seen) + (time_us & ~UINT64_C(1));

    return even > seen ? even : (seen + 1) | 1;
}

static inline bool ballot_is_from_clock(struct ballot b)
{
    return b.counter % 2 == 0;
}

/*
 * Writes the text used in ETags, logs and JSON: counter and proposer as 16 hex digits each, joined
 * by '-'. These two identify a ballot, but do not order it against one of another epoch.
 */
void ballot_text(struct ballot b, char out[BALLOT_TEXT_LEN]);
/* Parses exactly that text, as a ballot of epoch 0; 0 or -EINVAL. */
int ballot_parse(const char *s, struct ballot *out);

/* What a version of a key adds to a digest, which is the XOR of these. Version none: 0. */
uint64_t digest_of(struct span key, struct ballot version);
uint64_t digest_of_hash(uint64_t key_hash, struct ballot version); /* by hash_xxh3() of the key */

#endif
