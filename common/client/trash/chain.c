/*
 * chain.c - follows each key's chain from its present record down its entries, newest first. An
 * entry that the chain passes over is of a write that has failed, or of an attempt that has lost.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/client/trash/scan_impl.h"
#include "common/proto/trash/stating.h"

struct trash_scan *trash_scan_new(const struct trash_query *q)
{
    struct trash_scan *s = calloc(1, sizeof(*s));

    if (s == NULL)
        return NULL;
    s->query = *q;
    s->reach.room = UINT64_MAX;
    buf_add_span(&s->prefix, q->prefix);
    s->query.prefix = s->query.start_at = (struct span){0};
    if (q->extent == TRASH_OF_NAME)
        buf_u8(&s->prefix, 0);
    if (q->start_at.len > 0) {
        buf_add_span(&s->position, key_rules(KEY_TRASH)->prefix);
        buf_add_span(&s->position, q->start_at);
    }
    if (s->prefix.err == 0 && s->position.err == 0)
        return s;
    trash_scan_free(s);
    return NULL;
}

void trash_scan_free(struct trash_scan *s)
{
    if (s == NULL)
        return;
    pages_fini(s);
    buf_fini(&s->prefix);
    buf_fini(&s->position);
    buf_fini(&s->directory);
    buf_fini(&s->reach.absent);
    buf_fini(&s->chain.name);
    record_copy_fini(&s->chain.now);
    free(s);
}

const struct trash_reach *trash_scan_reach(const struct trash_scan *s)
{
    return &s->reach;
}

struct read_args trash_entry_read_args(struct span key, const struct record *rec, uint64_t length)
{
    /* Repair may give the entry a better version meanwhile, but no other value. */
    return (struct read_args){.key = key,
                              .want_value = true,
                              .length = min_u64(length, rec->size),
                              .pin = rec->version,
                              .pin_value = record_value_id(rec),
                              .raw = true};
}

/* --- events ----------------------------------------------------------------------------------- */

static bool report(struct chain *ch, enum trash_fate fate, const struct removal *removal,
                   struct trash_event *out)
{
    struct removal last = record_removal(&ch->now.rec);

    *out = (struct trash_event){.fate = fate,
                                .name = buf_span(&ch->name),
                                .group = ch->group,
                                .is_last = !ch->has_reported,
                                .now = &ch->now.rec,
                                .removal = *removal,
                                .time_us = stamp_time_us(removal->stamp),
                                .is_doubtful = !ch->is_confirmed && removal->stamp >= last.stamp};
    ch->has_reported = true;
    return true;
}

static bool report_row(struct trash_scan *s, enum trash_fate fate, struct trash_event *out)
{
    report(&s->chain, fate, &s->row.entry.removal, out);
    out->author = s->row.entry.author;
    out->entry = &s->row.entry;
    out->entry_key = s->row.key;
    s->has_row = false;
    return true;
}

static bool report_unstated(struct chain *ch, struct trash_event *out)
{
    const struct record *dead = &ch->now.rec;
    struct removal removal = {.kind = REMOVAL_DELETED,
                              .who = {.uid = dead->uid, .pid = dead->gid},
                              .stamp = stamp_make(ballot_time_us(dead->version.counter), 0)};

    ch->owes_unstated = false;
    return report(ch, TRASH_UNSTATED, &removal, out);
}

/* row: the entry of the removal that they repeat, or NULL. */
static bool report_repetition(struct chain *ch, const struct trash_row *row,
                              struct trash_event *out)
{
    struct removal removal = row != NULL ? row->entry.removal : ch->awaited;

    removal.stamp = ch->awaited.repeated;
    removal.state = removal.repeated = ch->awaited.repeated = 0;
    report(ch, TRASH_REPEATED, &removal, out);
    out->author = row != NULL ? row->entry.author : (struct span){0};
    return true;
}

/* Takes a step with the key's next entry, or with NULL after its last. True: it has an event. */
static bool follow(struct trash_scan *s, const struct trash_row *row, struct trash_event *out)
{
    struct chain *ch = &s->chain;
    uint64_t stamp = row != NULL ? row->place.stamp : 0;
    bool is_unstated = row != NULL && row->entry.is_unstated;
    bool is_awaited = !is_unstated && stamp != 0 && stamp == ch->awaited.stamp;

    if (ch->owes_unstated && !(is_unstated && stamp > ch->awaited.stamp))
        return report_unstated(ch, out);
    ch->owes_unstated = false;
    if (ch->awaited.repeated != 0 && (is_awaited || ch->awaited.stamp > stamp))
        return report_repetition(ch, is_awaited ? row : NULL, out);
    if (ch->awaited.stamp > stamp) {
        report(ch, TRASH_MISSING, &ch->awaited, out);
        ch->awaited = (struct removal){0};
        ch->state = CHAIN_BROKEN;
        return true;
    }
    if (is_awaited) {
        ch->awaited = (struct removal){.stamp = row->entry.removal.previous,
                                       .repeated = row->entry.removal.previous_repeated};
        return report_row(s, row->entry.has_contents ? TRASH_KEPT : TRASH_BARE, out);
    }
    if (row != NULL && (is_unstated || ch->state == CHAIN_BROKEN))
        return report_row(s, is_unstated ? TRASH_UNSTATED : TRASH_UNPROVEN, out);
    if (row != NULL)
        s->has_row = false;
    else
        ch->state = CHAIN_NONE;
    return false;
}

/* Without its present record, as after its tombstone was dropped, no entry of a key is proven. */
static int begin_key(struct trash_scan *s)
{
    struct chain *ch = &s->chain;
    bool is_head = s->row.place.stamp == STAMP_MAX;

    ch->group = s->row.place.group;
    if (buf_set(&ch->name, s->row.place.name) < 0 ||
        record_replace(&ch->now, is_head ? &s->row.rec : &(struct record){0}) < 0)
        return -ENOMEM;
    ch->state = is_head ? CHAIN_WHOLE : CHAIN_BROKEN;
    ch->is_confirmed = is_head && s->row.is_confirmed;
    ch->has_reported = false;
    ch->owes_unstated = tombstone_is_unstated(&ch->now.rec);
    ch->awaited = record_removal(&ch->now.rec);
    s->has_row = !is_head;
    return 0;
}

static bool is_of_chain(const struct trash_scan *s)
{
    return s->has_row && s->row.place.group == s->chain.group &&
           span_eq(s->row.place.name, buf_span(&s->chain.name));
}

/* Returns the directory that the row stands for; empty: it is not rolled up. */
static struct span directory_of(const struct trash_scan *s)
{
    struct span name = s->row.place.name;
    const uint8_t *slash = NULL;

    if (s->query.extent == TRASH_OF_DIRECTORY && name.len > s->prefix.len)
        slash = memchr(name.data + s->prefix.len, '/', name.len - s->prefix.len);
    return span_of(name.data, slash != NULL ? (size_t)(slash - name.data) + 1 : 0);
}

/* 1: it is new. */
static int take_directory(struct trash_scan *s, struct span dir, struct trash_event *out)
{
    static const struct record unknown;

    s->has_row = false;
    if (span_eq(dir, buf_span(&s->directory)))
        return 0;
    if (buf_set(&s->directory, dir) < 0)
        return -ENOMEM;
    *out = (struct trash_event){
        .fate = TRASH_DIRECTORY, .name = buf_span(&s->directory), .now = &unknown};
    return 1;
}

int trash_scan_next(struct trash_scan *s, struct trash_event *out)
{
    int ret = 0;

    while (ret == 0) {
        if (!s->has_row && (ret = pages_next_row(s)) < 0)
            break;
        s->has_row |= ret == 1;
        if (s->chain.state != CHAIN_NONE)
            ret = follow(s, is_of_chain(s) ? &s->row : NULL, out) &&
                  out->time_us >= s->query.since_us;
        else if (!s->has_row)
            break;
        else if (directory_of(s).len > 0)
            ret = take_directory(s, directory_of(s), out);
        else
            ret = begin_key(s);
    }
    return ret;
}
