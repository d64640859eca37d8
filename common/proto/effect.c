/* effect.c - encodes and applies the effect of an intent (docs/internals/formats.md). */
#include "common/proto/effect.h"

#include "common/base/hash.h"

void effect_encode(struct buf *out, const struct effect *e)
{
    buf_u8(out, (uint8_t)e->kind);
    switch (e->kind) {
    case EFFECT_DELETE:
        break;
    case EFFECT_ALIAS:
        buf_u64(out, e->alias.file);
        buf_u64(out, e->alias.group);
        buf_u64(out, e->alias.id);
        buf_bytes16(out, e->alias.home);
        break;
    case EFFECT_REMNANT:
        buf_u32(out, e->remnant.mode);
        buf_u32(out, e->remnant.uid);
        buf_u32(out, e->remnant.gid);
        buf_u64(out, e->remnant.rdev);
        buf_u64(out, (uint64_t)e->remnant.time_ns);
        break;
    case EFFECT_RELINK:
        buf_u64(out, e->relink.dropped);
        buf_u64(out, e->relink.added);
        buf_u64(out, (uint64_t)e->relink.ctime_ns);
        break;
    }
}

bool effect_decode(struct span bytes, struct effect *out)
{
    struct cursor c = cursor_of(bytes);
    struct effect e = {.kind = (enum effect_kind)cursor_u8(&c)};

    switch (e.kind) {
    case EFFECT_ALIAS:
        e.alias.file = cursor_u64(&c);
        e.alias.group = cursor_u64(&c);
        e.alias.id = cursor_u64(&c);
        e.alias.home = cursor_bytes16(&c);
        if (!alias_is_well_formed(&e.alias))
            return false;
        break;
    case EFFECT_REMNANT:
        e.remnant.mode = cursor_u32(&c);
        e.remnant.uid = cursor_u32(&c);
        e.remnant.gid = cursor_u32(&c);
        e.remnant.rdev = cursor_u64(&c);
        e.remnant.time_ns = (int64_t)cursor_u64(&c);
        break;
    case EFFECT_RELINK:
        e.relink.dropped = cursor_u64(&c);
        e.relink.added = cursor_u64(&c);
        e.relink.ctime_ns = (int64_t)cursor_u64(&c);
        break;
    default:
        return false;
    }
    if (c.err != 0 || cursor_left(&c) != 0)
        return false;
    *out = e;
    return true;
}

/* Whoever resolves the intent must arrive at the same record, so its id seeds the generation. */
static struct record as_remnant(const struct record *r, const struct remnant *m, struct ballot id)
{
    struct record left = record_tombstone(r);

    left.flags = 0;
    left.mode = m->mode;
    left.uid = m->uid;
    left.gid = m->gid;
    left.rdev = m->rdev;
    left.mtime_ns = left.ctime_ns = left.atime_ns = m->time_ns;
    left.generation = (hash_fmix64(id.counter) ^ hash_fmix64(~id.proposer)) | 1;
    return left;
}

int effect_apply(const struct effect *e, struct ballot id, struct record *r, struct buf *scratch)
{
    switch (e->kind) {
    case EFFECT_DELETE:
        *r = record_tombstone(r);
        break;
    case EFFECT_ALIAS:
        *r = record_as_alias(r, &e->alias);
        break;
    case EFFECT_REMNANT:
        *r = as_remnant(r, &e->remnant, id);
        break;
    case EFFECT_RELINK:
        return record_is_home(r) ? record_relink(r, e->relink, scratch) : 0;
    }
    return 0;
}
