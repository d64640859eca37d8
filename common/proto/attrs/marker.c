/* marker.c - encodes the claim and the origin of a directory move (docs/internals/formats.md). */
#include "common/proto/attrs/marker.h"

#include <errno.h>
#include <sys/stat.h>

#include "common/proto/attrs/acl.h"
#include "common/proto/keypath.h"

static bool find(const struct record *marker, const char *name, struct cursor *out)
{
    struct span value;

    if (!record_is_live(marker) || attr_find(marker->attrs, ATTR_XATTR, span_str(name), &value) < 0)
        return false;
    *out = cursor_of(value);
    return true;
}

static bool is_directory(struct span key)
{
    return key_is_marker(key) && key_check(key) == 0;
}

bool marker_attr_is_right(enum attr_kind kind, struct span name)
{
    return kind == ATTR_XATTR && (span_has_prefix(name, span_str("system.")) ||
                                  span_has_prefix(name, span_str("security.")));
}

void marker_add_rights(struct buf *out, struct span attrs)
{
    struct span name, value;
    enum attr_kind kind;

    for (size_t pos = 0; attr_next(attrs, &pos, &kind, &name, &value) == 1;)
        if (marker_attr_is_right(kind, name))
            attr_add(out, kind, name, value);
}

struct record marker_soft_deleted(const struct record *marker, struct span attrs)
{
    return (struct record){.mode = marker->mode | MODE_SOFT_DELETED,
                           .uid = marker->uid,
                           .gid = marker->gid,
                           .rdev = marker->rdev,
                           .mtime_ns = marker->mtime_ns,
                           .ctime_ns = marker->ctime_ns,
                           .atime_ns = marker->atime_ns,
                           .attrs = attrs};
}

struct move_claim marker_claim(struct span key, const struct record *marker)
{
    struct move_claim claim = {0};
    struct cursor c;

    if (!find(marker, CLAIM_ATTR, &c))
        return (struct move_claim){0};
    claim.id = cursor_u64(&c);
    claim.committed = cursor_u8(&c) != 0;
    claim.to = cursor_bytes(&c, cursor_left(&c));
    if (c.err != 0 || claim.id == 0 || !is_directory(claim.to) || span_has_prefix(claim.to, key))
        return (struct move_claim){0};
    (void)xattr_find(marker->attrs, SUCCESSOR_ATTR, &claim.successor);
    return claim;
}

struct move_origin marker_origin(const struct record *marker)
{
    struct move_origin origin = {0};
    struct cursor c;

    if (!find(marker, ORIGIN_ATTR, &c))
        return (struct move_origin){0};
    origin.number = cursor_u64(&c);
    origin.from = cursor_bytes(&c, cursor_left(&c));
    if (c.err != 0 || origin.number == 0 || marker->rdev != 0 || !is_directory(origin.from))
        return (struct move_origin){0};
    (void)xattr_find(marker->attrs, SUCCESSOR_ATTR, &origin.replaced);
    return origin;
}

struct record marker_decode(struct span key, struct span encoded)
{
    struct record r;

    if (record_decode(encoded, key, &r) < 0)
        return (struct record){.flags = RECORD_TOMBSTONE};
    return (struct record){.mode = r.mode,
                           .uid = r.uid,
                           .gid = r.gid,
                           .rdev = r.rdev,
                           .mtime_ns = r.mtime_ns,
                           .ctime_ns = r.ctime_ns,
                           .atime_ns = r.atime_ns,
                           .attrs = r.attrs,
                           .expires_ns = r.expires_ns};
}

bool marker_is_moving(struct span key, const struct record *rec)
{
    return is_directory(key) && (marker_claim(key, rec).id != 0 || marker_origin(rec).number != 0);
}

/* Takes value, which is empty for none. */
static int set_only(struct span attrs, const char *name, struct buf *value, struct span successor,
                    struct buf *out)
{
    int err = value->err;

    buf_set(out, attrs);
    xattr_remove(out, CLAIM_ATTR);
    xattr_remove(out, ORIGIN_ATTR);
    xattr_remove(out, SUCCESSOR_ATTR);
    if (err == 0)
        err = value->len > 0 ? xattr_set(out, name, buf_span(value)) : out->err;
    buf_fini(value);
    if (err < 0 || successor.len == 0)
        return err;
    return successor.len <= ATTR_VALUE_LEN_MAX ? xattr_set(out, SUCCESSOR_ATTR, successor)
                                               : -ENOSPC;
}

int marker_set_claim(struct span attrs, struct move_claim claim, struct buf *out)
{
    struct buf value = {0};

    if (claim.id != 0) {
        buf_u64(&value, claim.id);
        buf_u8(&value, claim.committed);
        buf_add_span(&value, claim.to);
    }
    return set_only(attrs, CLAIM_ATTR, &value, claim.successor, out);
}

int marker_set_origin(struct span attrs, struct move_origin origin, struct buf *out)
{
    struct buf value = {0};

    if (origin.number != 0) {
        buf_u64(&value, origin.number);
        buf_add_span(&value, origin.from);
    }
    return set_only(attrs, ORIGIN_ATTR, &value, origin.replaced, out);
}

bool marker_is_inheritable(const struct record *marker)
{
    return (marker->mode & S_ISGID) || xattr_find(marker->attrs, ACL_DEFAULT_ATTR, NULL);
}
