/* entry.c - lays an entry out as a record (docs/internals/formats.md). */
#include "common/proto/trash/entry.h"

#include "common/proto/attrs/marker.h"
#include "common/proto/links.h"

/* In the order of their worth, so that the flags can rank the copies of an entry. */
enum { HAS_AUTHOR = 1, HAS_RECORD = 2, HAS_CONTENTS = 4, IS_UNSTATED = 8, FLAGS_KNOWN = 15 };

static unsigned flags_of(const struct trash_entry *e)
{
    return (e->author.len > 0 ? HAS_AUTHOR : 0) | (e->has_record ? HAS_RECORD : 0) |
           (e->has_contents ? HAS_CONTENTS : 0) | (e->is_unstated ? IS_UNSTATED : 0);
}

static void encode_facts(struct buf *out, const struct trash_entry *e, const struct record *old)
{
    struct buf removal = {0};

    removal_encode(&removal, &e->removal);
    buf_u8(out, (uint8_t)flags_of(e));
    buf_bytes16(out, buf_span(&removal));
    buf_bytes16(out, e->author);
    buf_bytes16(out, e->to);
    buf_u64(out, old->size);
    buf_u64(out, (uint64_t)old->expires_ns);
    buf_u64(out, e->held_since_us);
    buf_u8(out, (uint8_t)old->links.role);
    if (old->links.role != LINK_NONE) {
        buf_u64(out, old->links.group);
        buf_u64(out, old->links.id);
        buf_bytes16(out, old->links.home);
    }
    if (removal.err < 0)
        out->err = removal.err;
    buf_fini(&removal);
}

void trash_entry_encode(struct buf *out, struct span key, const struct trash_entry *e)
{
    const struct record *old = e->has_record ? &e->rec : &(struct record){0};
    struct buf facts = {0}, rights = {0};
    struct record rec = {
        .version = {.counter = stamp_time_us(e->removal.stamp), .proposer = flags_of(e) + 1},
        .mode = old->mode,
        .uid = old->uid,
        .gid = old->gid,
        .rdev = old->rdev,
        .mtime_ns = old->mtime_ns,
        .ctime_ns = old->ctime_ns,
        .atime_ns = old->atime_ns,
        .generation = record_generation(old)};

    encode_facts(&facts, e, old);
    rec.entry = buf_span(&facts);
    if (e->has_contents) {
        rec.flags = old->flags & RECORD_TREE;
        rec.size = old->size;
        rec.sums = old->sums;
        rec.root = old->root;
        rec.attrs = old->attrs;
    } else if (key_is_marker(key_placed_as(key))) {
        marker_add_rights(&rights, old->attrs);
        rec.attrs = buf_span(&rights);
    }
    if (facts.err < 0 || rights.err < 0)
        out->err = facts.err < 0 ? facts.err : rights.err;
    else
        record_encode(out, key, &rec);
    buf_fini(&facts);
    buf_fini(&rights);
}

bool trash_entry_of(const struct record *rec, struct trash_entry *out)
{
    struct cursor c = cursor_of(rec->entry);
    unsigned flags = cursor_u8(&c);
    struct trash_entry e = {.has_record = flags & HAS_RECORD,
                            .has_contents = flags & HAS_CONTENTS,
                            .is_unstated = flags & IS_UNSTATED,
                            .rec = *rec};

    if (!removal_decode(cursor_bytes16(&c), &e.removal) || e.removal.kind == REMOVAL_NONE)
        return false;
    e.rec.entry = (struct span){0};
    e.author = cursor_bytes16(&c);
    e.to = cursor_bytes16(&c);
    e.size = cursor_u64(&c);
    e.expires_ns = (int64_t)cursor_u64(&c);
    e.held_since_us = cursor_u64(&c);
    e.links.role = (enum link_role)cursor_u8(&c);
    if (e.links.role != LINK_NONE) {
        e.links.group = cursor_u64(&c);
        e.links.id = cursor_u64(&c);
        e.links.home = cursor_bytes16(&c);
    }
    if (c.err != 0 || cursor_left(&c) != 0 || flags != flags_of(&e) || e.expires_ns < 0 ||
        e.links.role > LINK_COPY || (e.has_contents && (!e.has_record || e.size != rec->size)) ||
        (e.to.len > 0 && key_check_stored(e.to) < 0) ||
        (e.links.role == LINK_ALIAS && key_check_stored(e.links.home) < 0))
        return false;
    *out = e;
    return true;
}
