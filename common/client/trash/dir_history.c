/* dir_history.c - a marker's record says since when it has had its rights, its entry until when. */
#include "common/client/trash/dir_history.h"

#include <sys/stat.h>

#include "common/base/minmax.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/keypath.h"
#include "common/proto/trash/stating.h"

/*
 * A file's removal may be dated after that of its directory, by another clock or a late write. For
 * this long, the end of a marker therefore does not lift its rights.
 */
#define LATE_US UINT64_C(60000000)

struct span dir_history_key(struct span dir)
{
    return dir.len > 0 ? dir : span_str(ROOT_KEY);
}

static struct dir_period period_of(const struct record *marker, enum period_kind kind,
                                   uint64_t since_us, uint64_t until_us)
{
    struct dir_period p = {.kind = kind,
                           .since_us = since_us,
                           .until_us = until_us,
                           .mode = marker->mode,
                           .uid = marker->uid,
                           .gid = marker->gid,
                           .mtime_ns = marker->mtime_ns,
                           .ctime_ns = marker->ctime_ns,
                           .atime_ns = marker->atime_ns};

    if (marker->attrs.len > 0)
        buf_add_span(&p.attrs, marker->attrs);
    return p;
}

static void note_removal(struct dir_history *h, uint64_t time_us)
{
    h->last_removal_us = max_u64(h->last_removal_us, time_us);
    if (h->present.kind == PERIOD_IMPLICIT || h->present.since_us == 0)
        h->present.since_us = max_u64(h->present.since_us, time_us);
}

int dir_history_begin(struct dir_history *h, const struct record *present)
{
    struct removal last = record_removal(present);
    /* Reads and seals store tombstones too, but it takes two writes to make and remove a marker. */
    uint64_t written_us = present->seq >= 2 ? ballot_time_us(present->version.counter) : 0;

    /* The end of a soft-deleted marker is no removal, so only the tombstone's version dates it. */
    h->present = record_is_live(present)
                     ? period_of(present, PERIOD_LIVE, marker_held_since_us(present), UINT64_MAX)
                     : period_of(&(struct record){0}, PERIOD_IMPLICIT, written_us, UINT64_MAX);
    /* Only a removal takes a directory's own rights away, so it has never had any. */
    if (record_is_live(present) && present->mode == 0 && last.stamp == 0)
        h->present.since_us = 0;
    note_removal(h, stamp_time_us(removal_last_stamp(&last)));
    return h->present.attrs.err;
}

/* Even the entry of a write that has failed shows a marker that was there until then. */
int dir_history_add(struct dir_history *h, const struct trash_event *e)
{
    struct dir_period p;

    if (e->group != 0)
        return 0;
    note_removal(h, e->time_us);
    if (e->entry == NULL || !e->entry->has_record || e->entry->held_since_us == 0)
        return 0;
    p = period_of(&e->entry->rec, PERIOD_REMOVED, e->entry->held_since_us, e->time_us);
    if (p.attrs.err == 0)
        buf_add(&h->removed, &p, sizeof(p));
    if (p.attrs.err == 0 && h->removed.err == 0)
        return 0;
    buf_fini(&p.attrs);
    return -ENOMEM;
}

static struct dir_period *removed_of(const struct dir_history *h)
{
    return (void *)h->removed.data;
}

static size_t n_removed(const struct dir_history *h)
{
    return h->removed.len / sizeof(struct dir_period);
}

void dir_history_fini(struct dir_history *h)
{
    for (size_t i = 0; i < n_removed(h); i++)
        buf_fini(&removed_of(h)[i].attrs);
    buf_fini(&h->removed);
    buf_fini(&h->present.attrs);
    *h = (struct dir_history){0};
}

const struct dir_period *dir_history_period(const struct dir_history *h, size_t i)
{
    if (i == 0)
        return &h->present;
    return i <= n_removed(h) ? &removed_of(h)[i - 1] : NULL;
}

/* Returns the first period that has not ended before the time. */
static const struct dir_period *first_after(const struct dir_history *h, uint64_t time_us)
{
    size_t low = 0, high = n_removed(h);

    while (low < high) {
        size_t middle = high - (high - low) / 2;

        if (dir_history_period(h, middle)->until_us >= time_us)
            low = middle;
        else
            high = middle - 1;
    }
    return dir_history_period(h, low);
}

unsigned dir_history_at(const struct dir_history *h, uint64_t time_us,
                        const struct dir_period *out[PERIODS_AT_MAX])
{
    const struct dir_period *p = first_after(h, time_us), *last = dir_history_period(h, 1);

    if (p->kind != PERIOD_IMPLICIT || p->since_us == 0 || time_us > p->since_us + LATE_US) {
        out[0] = p;
        return p->kind != PERIOD_UNKNOWN && p->since_us <= time_us;
    }
    if (last == NULL || last->until_us != h->last_removal_us)
        return 0;
    out[0] = last;
    out[1] = p;
    return 2;
}

struct record dir_period_marker(const struct dir_period *p)
{
    return (struct record){.mode = p->mode,
                           .uid = p->uid,
                           .gid = p->gid,
                           .mtime_ns = p->mtime_ns,
                           .ctime_ns = p->ctime_ns,
                           .atime_ns = p->atime_ns,
                           .attrs = buf_span(&p->attrs)};
}

struct rights dir_period_rights(const struct dir_period *p)
{
    struct record marker = dir_period_marker(p);

    return (p->mode & ~MODE_SOFT_DELETED) != 0 ? acl_rights_of(&marker)
                                               : (struct rights){.mode = ACCESSPERMS};
}
