/* removal.c - encodes the note of a removal (docs/internals/formats.md), and extends the chain. */
#include "common/proto/removal.h"

#include <string.h>

#include "common/proto/rename_note.h"

#define STREAK_KEPT 4U /* so many removals of a streak have entries */
#define STREAK_PAUSE_US 10000000U
#define LEAD_MAX_US (86400 * UINT64_C(1000000)) /* a stamp further ahead is of wrong clocks */

enum { HAS_REMOVAL = 1, HAS_HOLDER = 2, KEEPS_NOTHING = 4, FLAGS_KNOWN = 7 };

const char *removal_verb(enum removal_kind kind)
{
    static const char *const verbs[N_REMOVAL_KINDS] = {
        [REMOVAL_NONE] = "removed",          [REMOVAL_DELETED] = "deleted",
        [REMOVAL_OVERWRITTEN] = "overwrote", [REMOVAL_REPLACED] = "replaced",
        [REMOVAL_RENAMED] = "renamed",       [REMOVAL_EXPIRED] = "deleted"};

    return verbs[kind];
}

void removal_encode(struct buf *out, const struct removal *r)
{
    size_t program_len = strnlen(r->who.program, PROGRAM_NAME_MAX);

    buf_u8(out, (r->kind != REMOVAL_NONE ? HAS_REMOVAL : 0) |
                    (r->held_since_us != 0 ? HAS_HOLDER : 0) |
                    (r->keeps_nothing ? KEEPS_NOTHING : 0));
    if (r->kind != REMOVAL_NONE) {
        buf_u8(out, r->kind);
        buf_u8(out, r->n_in_streak);
        buf_u64(out, r->stamp);
        buf_u64(out, r->state);
        buf_u64(out, r->repeated);
        buf_u64(out, r->previous);
        buf_u64(out, r->previous_repeated);
        buf_u64(out, r->who.client);
        buf_u32(out, r->who.uid);
        buf_u32(out, r->who.pid);
        buf_u8(out, (uint8_t)program_len);
        buf_add(out, r->who.program, program_len);
    }
    if (r->held_since_us != 0) {
        buf_u64(out, r->held_since_us);
        buf_u64(out, r->rights);
    }
}

static bool is_stamp(uint64_t stamp)
{
    return stamp % 2 == 1 && stamp_time_us(stamp) > 0 && stamp < STAMP_MAX;
}

static bool take_removal(struct cursor *c, struct removal *r)
{
    struct span program;

    r->kind = cursor_u8(c);
    r->n_in_streak = cursor_u8(c);
    r->stamp = cursor_u64(c);
    r->state = cursor_u64(c);
    r->repeated = cursor_u64(c);
    r->previous = cursor_u64(c);
    r->previous_repeated = cursor_u64(c);
    r->who.client = cursor_u64(c);
    r->who.uid = cursor_u32(c);
    r->who.pid = cursor_u32(c);
    program = cursor_bytes(c, cursor_u8(c));
    if (program.len > PROGRAM_NAME_MAX || (program.len > 0 && memchr(program.data, 0, program.len)))
        return false;
    if (program.len > 0)
        memcpy(r->who.program, program.data, program.len);
    return r->kind != REMOVAL_NONE && r->kind < N_REMOVAL_KINDS && is_stamp(r->stamp) &&
           r->previous < r->stamp && (r->repeated == 0 || r->repeated > r->stamp);
}

bool removal_decode(struct span bytes, struct removal *out)
{
    struct cursor c = cursor_of(bytes);
    unsigned flags = cursor_u8(&c);
    struct removal r = {.keeps_nothing = flags & KEEPS_NOTHING};

    if ((flags & ~(unsigned)FLAGS_KNOWN) || ((flags & HAS_REMOVAL) && !take_removal(&c, &r)))
        return false;
    if (flags & HAS_HOLDER) {
        r.held_since_us = cursor_u64(&c);
        r.rights = cursor_u64(&c);
    }
    if (c.err != 0 || cursor_left(&c) != 0 || (r.held_since_us != 0) != !!(flags & HAS_HOLDER))
        return false;
    *out = r;
    return true;
}

struct removal record_removal(const struct record *r)
{
    struct removal removal = {0};
    struct note n;

    for (struct cursor c = cursor_of(r->notes); note_next(&c, &n);)
        if (n.kind == NOTE_REMOVAL)
            (void)removal_decode(n.key, &removal);
    return removal;
}

/* It goes last, since 0.11.0 takes the first forward for the latest rename. */
void notes_with_removal(struct buf *out, struct span notes, const struct removal *removal)
{
    struct buf bytes = {0};
    unsigned n_forwards = 0;
    struct note n;

    for (struct cursor c = cursor_of(notes); note_next(&c, &n);)
        if (n.kind != NOTE_REMOVAL && (n.kind != NOTE_FORWARD || n_forwards++ < FORWARDS_MAX))
            note_add(out, &n);
    removal_encode(&bytes, removal);
    note_add(out, &(struct note){.kind = NOTE_REMOVAL, .key = buf_span(&bytes)});
    if (bytes.err < 0)
        out->err = bytes.err;
    buf_fini(&bytes);
}

bool remover_is_same(const struct remover *a, const struct remover *b)
{
    return a->client == b->client && a->uid == b->uid && strcmp(a->program, b->program) == 0;
}

static uint64_t stamp_above(uint64_t stamp, uint64_t floor)
{
    return stamp > floor ? stamp : (floor + 2) | 1U;
}

struct removal removal_after(const struct removal *last, struct removal next, bool has_streaks)
{
    uint64_t last_stamp = removal_last_stamp(last);
    struct removal same = *last;

    next.n_in_streak = 1;
    next.previous = next.previous_repeated = next.held_since_us = next.rights = 0;
    if (last->kind != REMOVAL_NONE &&
        stamp_time_us(last_stamp) <= stamp_time_us(next.stamp) + LEAD_MAX_US) {
        next.stamp = stamp_above(next.stamp, last_stamp);
        next.previous = last->stamp;
        next.previous_repeated = last->repeated;
    }
    if (next.repeated != 0)
        next.repeated = stamp_above(next.repeated, next.stamp);
    if (!has_streaks || next.previous == 0 || next.kind != last->kind ||
        !remover_is_same(&next.who, &last->who) ||
        stamp_time_us(next.stamp) > stamp_time_us(last_stamp) + STREAK_PAUSE_US)
        return next;
    if (last->n_in_streak < STREAK_KEPT) {
        next.n_in_streak = last->n_in_streak + 1;
        return next;
    }
    same.repeated = removal_last_stamp(&next);
    return same;
}
