/* history.c - compares what a read returns with the changes that it may and must see. */
#include "tests/whole/checks/history.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/base/text.h"
#include "tests/whole/checks/discards.h"
#include "tests/whole/checks/errors.h"
#include "tests/whole/checks/lapses.h"

#define CHANGES_MAX 65536U
#define MAGIC UINT32_C(0x5346564b)

static struct change *changes[CHANGES_MAX];
static uint32_t n_changes;
static uint64_t n_log_checks;

static double seconds(uint64_t us)
{
    return us == VT_NEVER ? -1 : (double)us / 1e6;
}

static const char *name_of(const struct session *s)
{
    return s != NULL ? s->seat->machine->name : "HTTP";
}

/* --- the bytes of a change --- */

static uint64_t word_at(const struct change *c, size_t offset)
{
    return offset == 0 ? (uint64_t)c->id << 32 | MAGIC : rng_mix((uint64_t)c->id << 32 | offset);
}

void change_encode(const struct change *c, struct buf *out)
{
    uint8_t *at = buf_reserve(out, c->len + sizeof(uint64_t));

    assert(at != NULL);
    for (size_t offset = 0; offset < c->len; offset += sizeof(uint64_t)) {
        uint64_t word = word_at(c, offset);

        memcpy(at + offset, &word, sizeof(word));
    }
    out->len += c->len;
}

/* Returns the change of the object whose first word the bytes begin with, or NULL. */
static struct change *identify(const void *object, struct span bytes)
{
    uint64_t head = 0;
    struct change *c;

    if (bytes.len >= sizeof(head))
        memcpy(&head, bytes.data, sizeof(head));
    c = (uint32_t)head == MAGIC && head >> 32 < n_changes ? changes[head >> 32] : NULL;
    return c != NULL && c->object == object ? c : NULL;
}

/* The same if they begin with all of it. */
static struct change *decode(const void *object, struct span bytes)
{
    static struct buf expected;
    struct change *c = identify(object, bytes);

    if (c == NULL)
        return NULL;
    buf_clear(&expected);
    change_encode(c, &expected);
    return span_has_prefix(bytes, buf_span(&expected)) ? c : NULL;
}

static bool is_start_of(struct span bytes, const struct change *c)
{
    static struct buf whole;

    buf_clear(&whole);
    change_encode(c, &whole);
    return span_has_prefix(buf_span(&whole), bytes);
}

/* --- the life of a change --- */

static struct change *change_new(const void *object, struct change **newest, struct session *by,
                                 size_t len)
{
    struct change *c = malloc(sizeof(*c));

    assert(c != NULL && n_changes < CHANGES_MAX && len >= CHANGE_LEN_MIN);
    *c = (struct change){.id = n_changes,
                         .len = len,
                         .object = object,
                         .older = *newest,
                         .by = by,
                         .n_setbacks = by != NULL ? by->n_setbacks : 0,
                         .begun_us = vt_now(),
                         .shown_us = VT_NEVER,
                         .stored_us = VT_NEVER,
                         .current_us = vt_now(),
                         .absent_us = VT_NEVER};
    return *newest = changes[n_changes++] = c;
}

static void confirm(struct change *c)
{
    const struct area *a = c->by != NULL ? c->by->seat->area : NULL;

    if (a != NULL && a->kind == AREA_EXCLUSIVE)
        REQUIRE(FAILOVER, a->latest == c->by || c->begun_us < a->latest->mounted_us,
                "%s confirms change %u, which began after %s had taken %s", name_of(c->by), c->id,
                name_of(a->latest), a->dir);
    c->stored_us = min_u64(c->stored_us, vt_now());
}

/* outages.md, What the mount discards. writebehind.md, Lost data: that affects other files too. */
static void show(struct change *c)
{
    if (c->by->upset_us >= c->begun_us || (c->has_failed && c->n_setbacks != c->by->n_setbacks &&
                                           discard_explains(c->by, c->file, -EIO)))
        return;
    c->shown_us = vt_now();
    list_insert(&c->by->unflushed, &c->link);
}

void change_keep(struct change *c, struct file_ref file)
{
    struct buf key = {0};

    buf_add_span(&key, file.key);
    c->file = (struct file_ref){buf_span(&key), file.since_us};
    c->has_failed = true;
    show(c);
}

void change_acknowledge(struct change *c)
{
    if (c->by == NULL || !mode_is_write_behind(c->by->seat->mode))
        change_note_fsync(c);
    else if (c->shown_us == VT_NEVER)
        show(c);
}

void change_note_fsync(struct change *c)
{
    if (c->by != NULL && c->by->upset_us >= c->begun_us)
        return;
    c->shown_us = vt_now();
    confirm(c);
}

void history_note_flush(struct session *s, uint64_t begun_us)
{
    while (!list_empty(&s->unflushed)) {
        struct change *c = container_of(s->unflushed.next, struct change, link);

        if (c->shown_us > begun_us)
            return;
        list_remove(&c->link);
        confirm(c);
    }
}

/* file: NULL for all. */
static void forget_unflushed(struct session *s, const struct file_ref *file)
{
    for (struct list *l = s->unflushed.next, *next; l != &s->unflushed; l = next) {
        struct change *c = container_of(l, struct change, link);

        next = l->next;
        if (file == NULL || (c->has_failed && may_be_one_file(c->file, *file))) {
            list_remove(&c->link);
            c->shown_us = VT_NEVER;
        }
    }
}

void history_note_setback(struct session *s, struct file_ref file)
{
    s->n_setbacks++;
    forget_unflushed(s, &file);
}

void history_note_upset(struct session *s, struct span key)
{
    s->upset_us = vt_now();
    buf_add_span(&world.upset_keys, key);
    buf_u8(&world.upset_keys, '\n');
    forget_unflushed(s, NULL);
}

bool history_has_upset(const char *dir)
{
    for (struct span rest = buf_span(&world.upset_keys); rest.len > 0;) {
        struct span key = text_until(&rest, '\n');

        if (span_has_prefix(key, span_str(dir)) || span_has_prefix(span_str(dir), key))
            return true;
    }
    return false;
}

/* --- what a read must see, and what it proves --- */

/* Returns from when all clients must see it. They recall what write-behind has deferred. */
static uint64_t public_us(const struct change *c)
{
    if (c->has_failed || may_have_lapsed(c->by, c->begun_us))
        return c->stored_us;
    return min_u64(c->stored_us, c->shown_us);
}

static bool is_own(const struct view *v, const struct change *c)
{
    return v->by != NULL && c->by == v->by;
}

static bool must_see(const struct view *v, const struct change *c)
{
    return public_us(c) < v->horizon_us || (is_own(v, c) && c->shown_us < v->begun_us);
}

/* A mount shows its own changes before the cluster has them. */
static void note_seen(const struct view *v, struct change *c)
{
    if (c->is_refused)
        violate(DOCUMENTED_ERRORS, "%s has change %u, which full disks had refused", v->key, c->id);
    if (v->copied_us != 0)
        REQUIRE(v->guarantee, c->begun_us < v->copied_us, "%s has change %u, which began later",
                v->key, c->id);
    else if (!is_own(v, c))
        c->stored_us = min_u64(c->stored_us, vt_now());
}

/* --- registers --- */

struct change *register_begin(struct register_model *r, struct session *by, size_t len)
{
    r->n_changes++;
    return change_new(r, &r->newest, by, len);
}

static bool precedes(const struct change *a, const struct change *b)
{
    return public_us(a) < b->current_us ||
           (a->by != NULL && a->by == b->by && a->shown_us < b->begun_us);
}

/*
 * mount.md, Overwriting a file: it is hidden "for at most 10 s", or until a sync. limits.md, In a
 * container: "An unlock can publish another program's unfinished overwrite". Below a delegation,
 * overwrites are not atomic, and with write-behind any barrier publishes them.
 */
bool may_have_published(const struct session *s, uint64_t begun_us, uint64_t until_us)
{
    return until_us > begun_us + 9 * VT_S || episode_touches(&s->sync, begun_us) ||
           (s->seat->kernel.hides_callers && s->has_locked) || has_held_delegation(s, begun_us);
}

static bool may_be_split(const struct change *c)
{
    return c->written_us != 0 &&
           may_have_published(c->by, c->begun_us, min_u64(c->written_us, vt_now()));
}

/* limits.md, Overwrites: a stopped kvfs "publishes what has been written so far". */
static bool may_be_cut_short(const struct change *c, const struct view *v)
{
    if (may_be_split(c) && public_us(c) >= v->horizon_us)
        return true;
    return c->by->has_got_signal && c->shown_us == VT_NEVER;
}

static const struct change *find_cut_short(const struct register_model *r, const struct view *v,
                                           struct span bytes)
{
    for (const struct change *c = r->newest; c != NULL; c = c->older)
        if (c->by != NULL && may_be_cut_short(c, v) && is_start_of(bytes, c))
            return c;
    return NULL;
}

static const struct change *find_successor(const struct register_model *r, const struct view *v,
                                           const struct change *of)
{
    for (const struct change *c = r->newest; c != NULL; c = c->older)
        if (c != of && must_see(v, c) && precedes(of, c))
            return c;
    return NULL;
}

/* True if the bytes are those of `below`, with parts of `above` written over them. */
static bool is_overlay(struct span bytes, const struct change *above, const struct change *below)
{
    static struct buf top, bottom;

    buf_clear(&top);
    buf_clear(&bottom);
    change_encode(above, &top);
    change_encode(below, &bottom);
    for (size_t i = 0; i < bytes.len; i++)
        if (bytes.data[i] != (i < bottom.len ? bottom.data[i] : 0) &&
            (i >= top.len || bytes.data[i] != top.data[i]))
            return false;
    return bytes.len >= bottom.len && bytes.len <= max_u64(top.len, bottom.len);
}

/* The "remaining writes appear as they are flushed", so they land in any concurrent overwrite. */
static const struct change *find_split(const struct register_model *r, const struct view *v,
                                       struct span bytes)
{
    for (const struct change *c = r->newest; c != NULL; c = c->older) {
        if (!may_be_split(c) || find_successor(r, v, c) != NULL)
            continue;
        for (const struct change *other = r->newest; other != NULL; other = other->older)
            if (other != c && !precedes(other, c) && !precedes(c, other) &&
                is_overlay(bytes, c, other))
                return c;
    }
    return NULL;
}

/* Returns the length of the longest run at the offset that a change which the read may see has. */
static size_t match_any(const struct register_model *r, const struct view *v, struct span bytes,
                        size_t at)
{
    static struct buf value;
    size_t longest = 0;

    for (const struct change *c = r->newest; c != NULL; c = c->older) {
        size_t end = at;

        if (find_successor(r, v, c) != NULL)
            continue;
        buf_clear(&value);
        change_encode(c, &value);
        while (end < bytes.len && bytes.data[end] == (end < value.len ? value.data[end] : 0))
            end++;
        longest = max_u64(longest, end - at);
    }
    return longest;
}

/*
 * mount.md, Open files: a reader that races with another mount's overwrite "may read a mix", as on
 * a local disk. Returns that overwrite, unless the mix has outdated bytes.
 */
static const struct change *find_racing(const struct register_model *r, const struct view *v,
                                        struct span bytes)
{
    const struct change *c = r->is_overwritten && v->by != NULL ? r->newest : NULL;

    while (c != NULL && (c->by == NULL || c->by == v->by || public_us(c) < v->horizon_us))
        c = c->older;
    for (size_t at = 0, n; c != NULL && at < bytes.len; at += n)
        if ((n = match_any(r, v, bytes, at)) == 0)
            return NULL;
    return bytes.len >= CHANGE_LEN_MIN ? c : NULL;
}

/*
 * Values are unique, so a history is linearizable unless two changes must each precede the other
 * (Gibbons and Korach, "Testing shared memories", 1997).
 */
const struct change *register_check(const struct register_model *r, const struct view *v,
                                    struct span bytes)
{
    struct change *found = decode(r, bytes);
    const struct change *part = found == NULL ? find_cut_short(r, v, bytes) : NULL;
    bool is_whole = found != NULL && found->len == bytes.len;
    const struct change *c;

    if (part == NULL && !is_whole)
        part = find_split(r, v, bytes);
    if (part == NULL && !is_whole)
        part = find_racing(r, v, bytes);
    if (part != NULL)
        return part;
    REQUIRE(v->copied_us != 0 ? v->guarantee : SAFE_TO_SHARE, is_whole,
            "%s reads %zu bytes of %s that are not one whole change", name_of(v->by), bytes.len,
            v->key);
    note_seen(v, found);
    if ((c = find_successor(r, v, found)) != NULL)
        violate(v->guarantee,
                "%s reads change %u of %s from %.6f on, but change %u had replaced it by %.6f",
                name_of(v->by), found->id, v->key, seconds(v->begun_us), c->id,
                seconds(min_u64(c->stored_us, c->shown_us)));
    verdict_count(v->guarantee);
    if (v->copied_us == 0 && !(is_own(v, found) && found->stored_us == VT_NEVER))
        found->current_us = max_u64(found->current_us, v->horizon_us);
    return found;
}

/* --- logs --- */

struct change *log_begin(struct log_model *l, struct session *by, size_t len)
{
    l->len += len;
    return change_new(l, &l->newest, by, len);
}

/* failover.md: "A delayed write cannot change a file that the new holder has seen". */
static void note_absent(const struct view *v, struct change *c)
{
    if (v->by != NULL && v->by->seat->mode == MODE_EXCLUSIVE && c->by != NULL &&
        c->by->seat->area == v->by->seat->area && c->by->mounted_us < v->by->mounted_us)
        c->absent_us = min_u64(c->absent_us, vt_now());
}

/* True if another client's append may have been stored while this one was not. */
static bool may_be_overtaken(const struct log_model *l, const struct change *own)
{
    for (const struct change *c = l->newest; c != NULL; c = c->older)
        if (c->by != own->by && c->stored_us >= own->begun_us && c->begun_us <= own->stored_us)
            return true;
    return false;
}

/*
 * limits.md, A program reads its own mount's appends: if "the flush fails", or "waits for a very
 * large append", the reader finds them at the end, and "they move to a later offset".
 */
static bool may_have_moved(const struct log_model *l, const struct view *v)
{
    for (const struct change *c = l->newest; v->n_pieces > 1 && c != NULL; c = c->older)
        if (is_own(v, c) && public_us(c) >= v->begun_us &&
            (may_have_lacked_quorum(v->by->seat, c->begun_us) ||
             episode_touches(&world.full, c->begun_us) || (c->is_split && may_be_overtaken(l, c))))
            return true;
    return false;
}

/* The same section: "the reader may reach the end of the file in the middle of an append". */
static bool may_end_with(const struct log_model *l, const struct view *v, struct span rest)
{
    bool meets_flush = false, is_start = false;

    for (const struct change *c = l->newest; c != NULL; c = c->older) {
        meets_flush |= is_own(v, c) && public_us(c) >= v->begun_us;
        is_start |= is_start_of(rest, c);
    }
    return meets_flush && is_start;
}

void log_check(const struct log_model *l, const struct view *v, struct span bytes)
{
    const struct change *latest = NULL; /* of those so far, by when they began */
    uint64_t n_check = ++n_log_checks;

    if (v->horizon_us < l->whole_us || may_have_moved(l, v))
        return;
    for (size_t at = 0; at < bytes.len;) {
        struct span rest = span_of(bytes.data + at, bytes.len - at);
        struct change *c = decode(l, rest);

        if (c == NULL && may_end_with(l, v, rest))
            break;
        if (c == NULL || c->n_check == n_check)
            violate(ATOMIC, "%s reads %s at offset %zu of %zu in %s", name_of(v->by),
                    c == NULL ? "no whole change" : "a change twice", at, bytes.len, v->key);
        if (latest != NULL && public_us(c) < latest->begun_us)
            violate(CONSISTENT, "%s reads change %u after the later change %u in %s",
                    name_of(v->by), c->id, latest->id, v->key);
        if (c->absent_us < v->begun_us)
            violate(FAILOVER, "change %u of %s arrives in %s after its successor has read that",
                    c->id, name_of(c->by), v->key);
        latest = latest == NULL || c->begun_us > latest->begun_us ? c : latest;
        c->n_check = n_check;
        note_seen(v, c);
        at += c->len;
    }
    for (struct change *c = l->newest; c != NULL; c = c->older) {
        if (c->n_check != n_check && must_see(v, c))
            violate(v->guarantee, "%s reads %s from %.6f on, without change %u of %s from %.6f",
                    name_of(v->by), v->key, seconds(v->begun_us), c->id, name_of(c->by),
                    seconds(min_u64(c->stored_us, c->shown_us)));
        if (c->n_check != n_check)
            note_absent(v, c);
    }
    verdict_count(ATOMIC);
    verdict_count(v->guarantee);
}

/* --- counters --- */

void counter_acknowledge(struct counter_model *c, const char *key, uint64_t value)
{
    while (c->is_acknowledged.len <= value)
        buf_u8(&c->is_acknowledged, false);
    REQUIRE(ATOMIC, !c->is_acknowledged.data[value], "two writers have raised %s to %llu", key,
            (unsigned long long)value);
    c->is_acknowledged.data[value] = true;
    c->highest = max_u64(c->highest, value);
}
