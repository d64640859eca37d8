/*
 * removal.h - what the record of a name says about the last time that the name lost a file, its
 * contents or a directory (docs/internals/trash.md). Pure.
 *
 * The writer states each *removal*. It is one of the record's notes, so it stays with the name
 * through every later write, and it names the removal before it. That *chain* tells which entries
 * of the trash are of chosen writes, and which are missing.
 */
#ifndef KVFS_COMMON_PROTO_REMOVAL_H
#define KVFS_COMMON_PROTO_REMOVAL_H

#include "common/proto/record.h"

#define PROGRAM_NAME_MAX 15U
#define RELAYED_LEN_MAX 143U

/* The numbers are stored. */
enum removal_kind : uint8_t {
    REMOVAL_NONE,
    REMOVAL_DELETED,
    REMOVAL_OVERWRITTEN, /* the file stays, with other contents */
    REMOVAL_REPLACED,    /* by another file */
    REMOVAL_RENAMED,
    REMOVAL_EXPIRED,
    N_REMOVAL_KINDS,
};

/* Whom a removal names. It is all the writer's own claim. */
struct remover {
    uint64_t client;   /* a signature (actor.h); 0: unknown */
    uint32_t uid, pid; /* both are unknown if pid is 0; the uid also if it is UINT32_MAX */
    char program[PROGRAM_NAME_MAX + 1]; /* of the process; any bytes but NUL; empty: unknown */
};

/* For whom a write is made. {0}: for the client itself, which names no process. */
struct authorship {
    struct remover who;
    bool is_other;      /* the write only completes what some other client has begun */
    bool keeps_nothing; /* the trash is to keep no contents */
    /* A gateway's client, as actor_relay() has encoded it. */
    uint8_t relayed_len;
    uint8_t relayed[RELAYED_LEN_MAX];
};

/*
 * A *stamp* names a removal among those of its key, where each is above the one before. It is the
 * cluster's time, and some random bits. It is odd, so that no entry's key ends in '/'.
 */
#define STAMP_RANDOM_BITS 11U
#define STAMP_MAX UINT64_MAX /* no removal has it */

static inline uint64_t stamp_make(uint64_t time_us, uint64_t random)
{
    const uint64_t latest_us = UINT64_C(15) << 49; /* in 2237; leaves room for higher stamps */

    time_us = time_us < latest_us ? time_us : latest_us;
    return time_us << STAMP_RANDOM_BITS | (random % ((1U << STAMP_RANDOM_BITS) - 2)) | 1U;
}

static inline uint64_t stamp_time_us(uint64_t stamp)
{
    return stamp >> STAMP_RANDOM_BITS;
}

/* {0}: the record says nothing. */
struct removal {
    enum removal_kind kind; /* REMOVAL_NONE: only the last two fields count */
    bool keeps_nothing;
    uint8_t n_in_streak; /* removals of this kind and remover, each soon after the last */
    struct remover who;
    uint64_t stamp;
    uint64_t state; /* record_state_id() of what it has destroyed */
    /* Unless 0, the stamp of the last of some later removals like it, which have no entries. */
    uint64_t repeated;
    uint64_t previous, previous_repeated; /* `stamp` and `repeated` of the one before; or 0 */
    /* Of a live marker: since when it has held the name with these rights (stating.h). */
    uint64_t held_since_us, rights;
};

/* Returns the stamp of the last removal, with or without an entry; 0: there was none. */
static inline uint64_t removal_last_stamp(const struct removal *r)
{
    return r->repeated != 0 ? r->repeated : r->stamp;
}

struct removal record_removal(const struct record *r);
/* Appends `notes` with this removal in place of theirs, and without forwards that no longer fit. */
void notes_with_removal(struct buf *out, struct span notes, const struct removal *removal);
/*
 * Returns the removal that follows `last`. Of `next` it takes kind, keeps_nothing, who, state,
 * repeated and the stamp, which it raises if need be. With has_streaks, the fifth of a streak and
 * all later ones only set `repeated` in `last`.
 */
struct removal removal_after(const struct removal *last, struct removal next, bool has_streaks);
bool remover_is_same(const struct remover *a, const struct remover *b); /* whatever the pids */

void removal_encode(struct buf *out, const struct removal *r);
/* Decodes a removal that fills `bytes`. False: it is malformed. */
bool removal_decode(struct span bytes, struct removal *out);

const char *removal_verb(enum removal_kind kind); /* "deleted" */

#endif
