/* pick.c - judges a removal by its fate, and compares its version with a live one. */
#include "ctl/undo/pick.h"

#include <errno.h>

#include "common/activity/runs.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/attrs/overwrite.h"
#include "ctl/archive/member.h"
#include "ctl/snapshot/differences.h"

static enum obstacle obstacle_of(const struct trash_event *e)
{
    switch (e->fate) {
    case TRASH_KEPT:
        return OBSTACLE_NONE;
    case TRASH_BARE: /* an alias needs no contents */
        if (!e->entry->has_record)
            return OBSTACLE_MISSING;
        return e->entry->links.role == LINK_ALIAS ? OBSTACLE_NONE : OBSTACLE_BARE;
    case TRASH_REPEATED:
        return OBSTACLE_REPEATED;
    case TRASH_UNSTATED:
        return OBSTACLE_UNSTATED;
    case TRASH_UNPROVEN:
        return OBSTACLE_UNPROVEN;
    default:
        return OBSTACLE_MISSING;
    }
}

int pick_set(struct pick *p, const struct trash_event *e)
{
    struct run_author author;
    struct record rec;

    run_author_of(e, &author);
    pick_fini(p);
    *p = (struct pick){.kind = e->removal.kind,
                       .obstacle = obstacle_of(e),
                       .stamp = e->removal.stamp,
                       .time_us = e->time_us,
                       .is_by_mount = author.is_known && author.actor.kind == CLIENT_MOUNT,
                       .has_record = e->entry != NULL && e->entry->has_record,
                       .was_linked = e->group != 0};
    if (!p->has_record)
        return 0;
    rec = e->entry->rec;
    rec.expires_ns = e->entry->expires_ns;
    if (e->entry->links.role == LINK_ALIAS)
        rec.links = e->entry->links;
    p->was_linked |= e->entry->links.role != LINK_NONE;
    return row_set(&p->saved, e->entry_key, &rec);
}

void pick_fini(struct pick *p)
{
    row_fini(&p->saved);
    *p = (struct pick){0};
}

/* True if `b` has each attribute of `a` that a restore keeps. */
static bool has_attrs_of(const struct record *a, const struct record *b)
{
    struct span name, value, other;
    enum attr_kind kind;

    for (size_t pos = 0; attr_next(a->attrs, &pos, &kind, &name, &value) == 1;)
        if (member_keeps_attr(kind, name, value) &&
            (attr_find(b->attrs, kind, name, &other) != 0 || !span_eq(value, other)))
            return false;
    return true;
}

int pick_is_back(struct past *h, struct span name, const struct cut_row *saved,
                 const struct cut_row *live, bool *out)
{
    const struct record *a = &saved->rec.rec, *b = &live->rec.rec;
    const struct name_pair pair = {.name = name, .live = live, .saved = saved};
    int rc;

    *out = !record_is_alias(a) && !cut_row_is_denied(live) && a->size == b->size &&
           a->mode == b->mode && a->uid == b->uid && a->gid == b->gid &&
           (key_is_marker(name) || a->mtime_ns == b->mtime_ns) && a->expires_ns == b->expires_ns &&
           member_device(a) == member_device(b) && has_attrs_of(a, b) && has_attrs_of(b, a);
    if (!*out || record_value_id(a) == record_value_id(b))
        return 0;
    rc = differences_same_value(h->cluster, &pair, out, h->err);
    if (rc != -ESTALE && rc != -EBADMSG) /* the attempt to restore it will report those */
        return rc;
    *h->err = (struct err){0};
    *out = false;
    return 0;
}
