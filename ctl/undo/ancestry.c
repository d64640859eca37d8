/*
 * ancestry.c - the marker that *held* a removed name is the first one that was removed after it, or
 * else the live one. A marker that was removed before may have held it too, as a soft-deleted one.
 */
#include "ctl/undo/ancestry.h"

#include <errno.h>

#include "common/proto/attrs/marker.h"
#include "common/proto/attrs/rights.h"
#include "common/proto/trash/stating.h"
#include "ctl/archive/member.h"

#define CLOCK_ERROR_US UINT64_C(5000000) /* between two clients, generously */

struct level {
    size_t len;          /* of its key */
    struct buf removals; /* an array of struct pick, the newest first; each has some rights */
    uint64_t gone_us;    /* unless 0, it has had no marker since then at the latest */
    struct cut_row live; /* in the source; not live: there is none */
    /* What the target has, or gets by the plan. */
    struct cut_row target;
    bool is_loaded, is_visited;
    const struct record *passed; /* a marker than which `target` is known to be no more open */
};

static size_t n_levels(const struct ancestry *a)
{
    return a->levels.len / sizeof(struct level);
}

static struct level *level_at(const struct ancestry *a, size_t i)
{
    return (struct level *)(void *)a->levels.data + i;
}

static struct level *deepest(const struct ancestry *a)
{
    return level_at(a, n_levels(a) - 1);
}

static size_t n_removals(const struct level *l)
{
    return l->removals.len / sizeof(struct pick);
}

static struct pick *removal_at(const struct level *l, size_t i)
{
    return (struct pick *)(void *)l->removals.data + i;
}

static void leave(struct ancestry *a)
{
    struct level *l = deepest(a);

    for (size_t i = 0; i < n_removals(l); i++)
        pick_fini(removal_at(l, i));
    buf_fini(&l->removals);
    row_fini(&l->live);
    row_fini(&l->target);
    a->levels.len -= sizeof(*l);
    a->path.len = n_levels(a) > 0 ? deepest(a)->len : 0;
}

/* Leaves a level for each directory at or above the name. */
static int enter(struct ancestry *a, struct span name)
{
    while (a->path.len > 0 && !span_has_prefix(name, buf_span(&a->path)))
        leave(a);
    for (size_t len = a->path.len + 1; len <= name.len; len++) {
        if (name.data[len - 1] != '/')
            continue;
        buf_add(&a->levels, &(struct level){.len = len}, sizeof(struct level));
        if (a->levels.err < 0 || buf_set(&a->path, span_of(name.data, len)) < 0)
            return -ENOMEM;
    }
    return 0;
}

void ancestry_fini(struct ancestry *a)
{
    while (n_levels(a) > 0)
        leave(a);
    buf_fini(&a->levels);
    buf_fini(&a->path);
}

/* --- what is known of a directory --- */

static int add_removal(void *level, const struct trash_event *e)
{
    struct level *l = level;
    struct record substitute;
    struct pick *added;
    int rc;

    if (e->is_last && !ballot_is_none(e->now->version) && !record_is_live(e->now))
        l->gone_us = ballot_time_us(e->now->version.counter);
    buf_add(&l->removals, &(struct pick){0}, sizeof(struct pick));
    if (l->removals.err < 0)
        return l->removals.err;
    added = removal_at(l, n_removals(l) - 1);
    rc = pick_set(added, e);
    if (rc < 0 || added->has_record)
        return rc;
    substitute = member_substitute(e->name).rec;
    substitute.version.counter = 1;
    substitute.rdev = e->removal.stamp;
    return row_set(&added->saved, e->name, &substitute);
}

int ancestry_note_removal(struct ancestry *a, const struct trash_event *e)
{
    int rc = enter(a, e->name);

    return rc < 0 ? rc : add_removal(deepest(a), e);
}

int ancestry_note_marker(struct ancestry *a, struct span dir, const struct cut_row *live)
{
    int rc = enter(a, dir);

    return rc < 0 || live == NULL ? rc : row_set(&deepest(a)->live, dir, &live->rec.rec);
}

int ancestry_note_planned(struct ancestry *a, struct span dir, const struct cut_row *saved)
{
    int rc = enter(a, dir);

    if (rc < 0)
        return rc;
    deepest(a)->is_loaded = deepest(a)->is_visited = true;
    return row_set(&deepest(a)->target, dir, &saved->rec.rec);
}

/* A token can neither see nor change the directories above its prefix. */
static int load_source(struct ancestry *a, struct level *l, struct span dir)
{
    int rc = past_read(a->past, dir, 0, &l->live);

    if (rc == 0)
        rc = past_of_name(a->past, dir, add_removal, l);
    if (rc == -EACCES)
        *a->past->err = (struct err){0};
    return rc == -EACCES ? 0 : rc;
}

static int load(struct ancestry *a, struct level *l)
{
    struct span dir = span_of(a->path.data, l->len);
    struct buf target = {0};
    int rc = past_has_name(a->past, dir) ? 0 : load_source(a, l, dir);

    l->is_loaded = true;
    if (rc < 0 || a->into.len == 0)
        return rc < 0 ? rc : row_set(&l->target, dir, &l->live.rec.rec);
    buf_add_span(&target, a->into);
    buf_add_span(&target, dir);
    rc = target.err < 0 ? target.err : past_read(a->past, buf_span(&target), 0, &l->target);
    buf_fini(&target);
    return rc;
}

/* --- the marker that held a name --- */

struct holder {
    const struct record *rec; /* NULL: the directory was implicit */
    bool is_substitute, is_soft_deleted;
};

static struct holder holder_of(const struct pick *removal, bool is_soft_deleted)
{
    return (struct holder){&removal->saved.rec.rec, !removal->has_record, is_soft_deleted};
}

static struct holder find_holder(const struct level *l, uint64_t time_us)
{
    const struct record *live = record_is_live(&l->live.rec.rec) ? &l->live.rec.rec : NULL;
    size_t n_later = 0, end = n_removals(l);
    const struct pick *before;

    while (n_later < end) {
        size_t middle = n_later + (end - n_later) / 2;

        if (removal_at(l, middle)->time_us >= time_us)
            n_later = middle + 1;
        else
            end = middle;
    }
    if (n_later > 0)
        return holder_of(removal_at(l, n_later - 1), false);
    before = n_removals(l) > 0 ? removal_at(l, 0) : NULL;
    if (live != NULL && (before == NULL || before->is_by_mount || before->kind == REMOVAL_RENAMED ||
                         marker_held_since_us(live) <= time_us))
        return (struct holder){live, .is_soft_deleted = (live->mode & MODE_SOFT_DELETED) != 0};
    if (before == NULL ||
        (live == NULL && l->gone_us != 0 && l->gone_us + CLOCK_ERROR_US < time_us))
        return (struct holder){0};
    return holder_of(before, true);
}

int marker_is_as_closed(const struct record *marker, const struct record *old, bool *out)
{
    struct buf gate = {0};
    int rc;

    ceilings_add_dir(&gate, old, LEVEL_TOP, LEVEL_TOP);
    ceilings_pass(&gate, LEVEL_TOP, marker);
    *out = gate.len == 0;
    rc = gate.err;
    buf_fini(&gate);
    return rc;
}

/* Returns 1 if the target's marker is too open. The same directory may have been opened since. */
static int check(struct level *l, uint64_t time_us)
{
    const struct record *target = &l->target.rec.rec, *held = find_holder(l, time_us).rec;
    bool is_closed = true;
    int rc = 0;

    if (held != NULL && held != l->passed && record_is_live(target) &&
        (held->rdev == 0 || held->rdev != target->rdev))
        rc = marker_is_as_closed(target, held, &is_closed);
    if (is_closed && record_is_live(target))
        l->passed = held;
    return rc < 0 ? rc : !is_closed;
}

/* A marker that is soft-deleted is stored again: a read would delete it while it has no entries. */
static int visit(struct ancestry *a, struct level *l, uint64_t time_us)
{
    const struct record *target = &l->target.rec.rec;
    struct parent p = {span_of(a->path.data, l->len),
                       .live = record_is_live(target) ? &l->target : NULL};
    struct holder held =
        p.live != NULL ? (struct holder){target, .is_soft_deleted = true} : find_holder(l, time_us);
    struct cut_row saved = {0};
    int rc = 0;

    if (p.live == NULL && (held.rec == NULL || held.rec->mode == 0))
        return 0;
    if (p.live == NULL || key_is_soft_deleted(p.dir, target->mode)) {
        struct record rec = member_without_value(held.rec);

        rec.version = held.rec->version;
        rec.rdev = held.rec->rdev;
        rec.expires_ns = 0;
        rec.mode |= held.is_soft_deleted ? MODE_SOFT_DELETED : 0;
        rc = row_set(&saved, p.dir, &rec);
        p.saved = &saved;
        p.is_substitute = held.is_substitute;
    }
    l->is_visited = true;
    if (rc == 0)
        rc = a->visit(a->ctx, &p);
    if (rc == 0 && p.live == NULL)
        rc = row_set(&l->target, p.dir, &saved.rec.rec);
    row_fini(&saved);
    return rc;
}

int ancestry_prepare(struct ancestry *a, struct span name, uint64_t time_us)
{
    int rc = enter(a, name);
    size_t n_above = rc == 0 ? n_levels(a) - key_is_marker(name) : 0;

    for (size_t i = 0; rc == 0 && i < n_above; i++) {
        rc = level_at(a, i)->is_loaded ? 0 : load(a, level_at(a, i));
        if (rc == 0)
            rc = check(level_at(a, i), time_us);
    }
    for (size_t i = 0; rc == 0 && i < n_above; i++)
        rc = level_at(a, i)->is_visited ? 0 : visit(a, level_at(a, i), time_us);
    return rc;
}
