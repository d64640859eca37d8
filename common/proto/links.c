/* links.c - interprets and encodes the link fields of a record (docs/internals/formats.md). */
#include "common/proto/links.h"

#include <errno.h>

#include "common/proto/key_class.h"

#define ID_LEN 8u

uint32_t record_n_links(const struct record *r)
{
    if (!record_is_live(r))
        return 0;
    if (r->links.role == LINK_COPY)
        return (uint32_t)r->links.id;
    return (uint32_t)(r->links.ids.len / ID_LEN) + (r->links.role != LINK_INTERNAL_HOME);
}

struct alias record_alias(const struct record *r)
{
    if (!record_is_alias(r))
        return (struct alias){0};
    return (struct alias){r->rdev, r->links.group, r->links.id, r->links.home};
}

bool record_has_link(const struct record *r, uint64_t group, uint64_t id)
{
    if (!record_is_home(r) || r->links.group != group)
        return false;
    for (struct cursor c = cursor_of(r->links.ids); cursor_left(&c) > 0;) {
        if (cursor_u64(&c) == id)
            return true;
    }
    return false;
}

void link_internal_key(struct buf *out, uint64_t group, struct span home)
{
    key_derive(out, KEY_HOME, group, key_placed_as(home));
}

struct record record_as_alias(const struct record *r, const struct alias *a)
{
    struct record alias = record_tombstone(r);

    alias.flags = 0;
    alias.rdev = a->file;
    alias.generation = record_generation(r);
    alias.links =
        (struct links){.role = LINK_ALIAS, .group = a->group, .id = a->id, .home = a->home};
    return alias;
}

struct record record_as_stand_in(const struct record *copy)
{
    struct alias nowhere = {copy->rdev, copy->links.group, 1, span_str("?")};
    struct record alias = record_as_alias(copy, &nowhere);

    alias.mtime_ns = 0;
    return alias;
}

int record_relink(struct record *home, struct relink change, struct buf *ids)
{
    for (struct cursor c = cursor_of(home->links.ids); cursor_left(&c) > 0;) {
        uint64_t id = cursor_u64(&c);

        if (id != change.dropped)
            buf_u64(ids, id);
    }
    if (change.added != 0 && ids->len < ID_LEN * LINKS_MAX)
        buf_u64(ids, change.added);
    if (ids->err < 0)
        return -ENOMEM;
    if (change.ctime_ns != 0)
        home->ctime_ns = change.ctime_ns;
    if (ids->len > 0)
        home->links.ids = buf_span(ids);
    else if (home->links.role == LINK_INTERNAL_HOME)
        *home = record_tombstone(home);
    else
        home->links = (struct links){0};
    return 0;
}

void links_encode(struct buf *out, const struct links *l)
{
    buf_u8(out, (uint8_t)l->role);
    buf_u64(out, l->group);
    if (l->role == LINK_ALIAS) {
        buf_u64(out, l->id);
        buf_bytes16(out, l->home);
    } else if (l->role == LINK_COPY) {
        buf_u32(out, (uint32_t)l->id);
    } else {
        buf_bytes32(out, l->ids);
    }
}

struct links links_decode(struct cursor *c)
{
    struct links l = {.role = (enum link_role)cursor_u8(c)};

    l.group = cursor_u64(c);
    if (l.role == LINK_ALIAS) {
        l.id = cursor_u64(c);
        l.home = cursor_bytes16(c);
    } else if (l.role == LINK_COPY) {
        l.id = cursor_u32(c);
    } else {
        l.ids = cursor_bytes32(c);
    }
    if (l.role == LINK_NONE)
        c->err = -EBADMSG;
    return l;
}

bool alias_is_well_formed(const struct alias *a)
{
    enum key_class class = key_class_of(a->home);

    return a->file != 0 && a->group != 0 && a->id != 0 && key_check_stored(a->home) == 0 &&
           (class == KEY_USER || class == KEY_HOME);
}

bool links_are_well_formed(const struct record *r)
{
    const struct links *l = &r->links;
    struct alias alias = record_alias(r);

    if (l->role == LINK_NONE)
        return true;
    if (!record_is_live(r) || r->generation == 0)
        return false;
    if (l->role == LINK_ALIAS)
        return alias_is_well_formed(&alias) && r->size == 0 && r->attrs.len == 0;
    if (l->role == LINK_COPY)
        return l->group != 0 && l->id > 1;
    return record_is_home(r) && l->group != 0 && l->ids.len > 0 && l->ids.len % ID_LEN == 0 &&
           l->ids.len <= ID_LEN * LINKS_MAX;
}
