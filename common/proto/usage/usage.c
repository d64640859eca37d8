/* usage.c - what a record counts for, and what a write adds to that. */
#include "common/proto/usage/usage.h"

#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "common/proto/rename_note.h"

bool usage_subject(struct span key, struct span *out)
{
    enum key_class class = key_class_of(key);

    return (class == KEY_USER || class == KEY_HOME || class == KEY_PART) && key_subject(key, out);
}

/* Each name is a key, and so is an S3 upload. Its parts and internal homes have only bytes. */
static struct usage stored(struct span key, const struct record *rec)
{
    uint64_t hole_len = record_is_tree(rec) ? block_hole_len(rec->root, rec->size) : 0;

    if (!record_is_live(rec))
        return (struct usage){0};
    return (struct usage){(int64_t)(rec->size - hole_len), key_number(key) == 0};
}

struct usage usage_of(struct span key, const struct record *rec)
{
    struct usage u = stored(key, rec);
    struct note intent;

    if (key_is_soft_deleted(key, rec->mode))
        return (struct usage){0};
    if (!record_intent(rec, &intent) || record_effect(rec).kind == EFFECT_RELINK)
        return u;
    return (struct usage){.keys = record_effect(rec).kind == EFFECT_DELETE ? 0 : u.keys};
}

/* A rename that ends at a linked file has claimed an alias and a home, but a new link only one. */
static void find_rename(const struct record *from, const struct record *to, struct demand *d)
{
    struct note first = {0}, n;
    unsigned n_sources = 0;

    for (struct cursor c = cursor_of(to->notes); note_next(&c, &n);) {
        if (n.kind != NOTE_RECEIPT)
            continue;
        if (n_sources == 0)
            first = n;
        n_sources += ballot_cmp(n.id, first.id) == 0;
    }
    if (n_sources == 0 || record_outcome(from, first.id) == RENAME_COMMITTED ||
        !usage_subject(first.key, &d->source))
        return;
    if (n_sources == 1 && (to->links.role == LINK_HOME || to->links.role == LINK_ALIAS))
        d->more_within.keys = d->more.keys;
}

struct demand usage_demand(struct span key, const struct record *from, const struct record *to)
{
    struct usage change = usage_minus(stored(key, to), stored(key, from));
    struct demand d = {.more = {change.bytes > 0 ? change.bytes : 0, change.keys > 0}};
    bool is_marker = key_is_marker(key);

    if (!record_is_tree(to) && to->size < from->size)
        d.more.bytes = 0; /* a sparse file that is cut short has no holes any more */
    if (is_marker && marker_origin(to).number != 0 && marker_origin(from).number == 0) {
        d.source = marker_origin(to).from;
        d.more.bytes = 1; /* keys will follow */
    } else if (key_is_soft_deleted(key, to->mode) ||
               (is_marker && to->mode != 0 && to->rdev == 0)) {
        d.more.keys = 0; /* the directory exists already, and a deletion stores this to keep it */
    } else {
        find_rename(from, to, &d);
    }
    return d;
}
