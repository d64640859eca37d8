/* member.c - encodes and decodes what a backup adds to the pax format. */
#include "ctl/archive/member.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/base64.h"
#include "common/base/hash.h"
#include "common/proto/attrs/acl.h"
#include "common/proto/attrs/overwrite.h"
#include "common/proto/keypath.h"

/* A member's format is 1 plus these bits. Archives that use none stay readable by 0.2.0. */
enum member_fields { HAS_COPY_OF = 1, HAS_EXPIRY = 2, MEMBER_FIELDS = HAS_COPY_OF | HAS_EXPIRY };

bool member_is_root(struct span key, const struct record *rec)
{
    return span_eq(key, span_str(ROOT_KEY)) && S_ISDIR(rec->mode) && rec->size == 0;
}

struct tar_member member_substitute(struct span key)
{
    return (struct tar_member){
        .key = key,
        .rec = {.mode = S_IFDIR | S_IRWXU, .uid = geteuid(), .gid = getegid()},
        .is_above = true,
        .is_substitute = true,
    };
}

struct record member_without_value(const struct record *dir)
{
    return (struct record){
        .mode = dir->mode,
        .uid = dir->uid,
        .gid = dir->gid,
        .mtime_ns = dir->mtime_ns,
        .ctime_ns = dir->ctime_ns,
        .atime_ns = dir->atime_ns,
        .expires_ns = dir->expires_ns,
        .attrs = dir->attrs,
    };
}

bool member_has_acl(const struct record *rec)
{
    return xattr_find(rec->attrs, ACL_ACCESS_ATTR, NULL) ||
           xattr_find(rec->attrs, ACL_DEFAULT_ATTR, NULL);
}

static bool is_users_xattr(struct span name)
{
    static const char *const spaces[] = {"user.", "security.", "trusted.", "system.posix_acl_"};

    for (size_t i = 0; i < sizeof(spaces) / sizeof(spaces[0]); i++)
        if (span_has_prefix(name, span_str(spaces[i])))
            return memchr(name.data, 0, name.len) == NULL;
    return false;
}

bool member_keeps_attr(enum attr_kind kind, struct span name, struct span value)
{
    if (kind == ATTR_XATTR)
        return is_users_xattr(name);
    for (size_t i = 0; i < value.len; i++)
        if (iscntrl(value.data[i])) /* a content type ends up in an HTTP header */
            return false;
    return kind == ATTR_CONTENT_TYPE;
}

uint32_t member_device(const struct record *rec)
{
    return S_ISCHR(rec->mode) || S_ISBLK(rec->mode) ? (uint32_t)rec->rdev : 0;
}

int member_encode(struct buf *out, const struct tar_member *m)
{
    struct buf bytes = {0};
    struct span name, value;
    enum attr_kind kind;
    int rc;

    buf_u8(&bytes,
           1 + (m->copy_of.len > 0 ? HAS_COPY_OF : 0) + (m->rec.expires_ns != 0 ? HAS_EXPIRY : 0));
    buf_bytes16(&bytes, m->key);
    buf_u64(&bytes, m->rec.size);
    buf_u32(&bytes, m->rec.mode);
    buf_u32(&bytes, m->rec.uid);
    buf_u32(&bytes, m->rec.gid);
    buf_u32(&bytes, member_device(&m->rec));
    buf_u64(&bytes, (uint64_t)m->rec.mtime_ns);
    buf_u64(&bytes, (uint64_t)m->rec.ctime_ns);
    buf_u64(&bytes, (uint64_t)m->rec.atime_ns);
    buf_bytes16(&bytes, m->symlink);
    if (m->copy_of.len > 0)
        buf_bytes16(&bytes, m->copy_of);
    if (m->rec.expires_ns != 0)
        buf_u64(&bytes, (uint64_t)m->rec.expires_ns);
    for (size_t pos = 0; attr_next(m->rec.attrs, &pos, &kind, &name, &value) == 1;)
        if (member_keeps_attr(kind, name, value))
            attr_add(&bytes, kind, name, value);
    buf_u64(&bytes, hash_xxh3(buf_span(&bytes)));
    base64_encode(out, buf_span(&bytes));
    rc = bytes.err != 0 ? bytes.err : out->err;
    buf_fini(&bytes);
    return rc;
}

static bool attrs_are_valid(struct span attrs)
{
    struct span name, value;
    enum attr_kind kind;
    size_t pos = 0;
    int more;

    do
        more = attr_next(attrs, &pos, &kind, &name, &value);
    while (more == 1 && member_keeps_attr(kind, name, value));
    return more == 0 && attrs.len <= ATTRS_LEN_MAX;
}

static int decode_fields(struct span fields, struct tar_member *out)
{
    struct cursor c = cursor_of(fields);
    struct tar_member m = {0};
    unsigned has = cursor_u8(&c) - 1U;

    if (has > MEMBER_FIELDS)
        return -EPROTO;
    m.key = cursor_bytes16(&c);
    m.rec.size = cursor_u64(&c);
    m.rec.mode = cursor_u32(&c);
    m.rec.uid = cursor_u32(&c);
    m.rec.gid = cursor_u32(&c);
    m.rec.rdev = cursor_u32(&c);
    m.rec.mtime_ns = (int64_t)cursor_u64(&c);
    m.rec.ctime_ns = (int64_t)cursor_u64(&c);
    m.rec.atime_ns = (int64_t)cursor_u64(&c);
    m.symlink = cursor_bytes16(&c);
    if (has & HAS_COPY_OF) {
        m.copy_of = cursor_bytes16(&c);
        if (key_check(m.copy_of) < 0 || m.rec.size > 0)
            return -EBADMSG;
    }
    if (has & HAS_EXPIRY) {
        m.rec.expires_ns = (int64_t)cursor_u64(&c);
        if (m.rec.expires_ns <= 0)
            return -EBADMSG;
    }
    m.rec.attrs = cursor_bytes(&c, cursor_left(&c));
    if (c.err != 0 || key_check(m.key) < 0 || !attrs_are_valid(m.rec.attrs) ||
        m.rec.rdev != member_device(&m.rec) || (m.symlink.len > 0 && m.symlink.len != m.rec.size))
        return -EBADMSG;
    *out = m;
    return 0;
}

int member_decode(struct span text, struct buf *storage, struct tar_member *out)
{
    struct span fields;
    struct cursor c;

    buf_clear(storage);
    if (base64_decode(storage, text) < 0 || storage->len <= sizeof(uint64_t))
        return storage->err != 0 ? storage->err : -EBADMSG;
    c = cursor_of(buf_span(storage));
    fields = cursor_bytes(&c, storage->len - sizeof(uint64_t));
    return cursor_u64(&c) == hash_xxh3(fields) ? decode_fields(fields, out) : -EBADMSG;
}

/* A snapshot keeps a small value as a tree, whose id is not that of the original. */
static bool integrity_is_of(struct span integrity, const struct record *rec, struct span head)
{
    struct cursor c = cursor_of(integrity);
    struct buf sums = {0};
    uint64_t id;
    bool same;

    (void)cursor_bytes(&c, integrity.len - sizeof(id));
    id = cursor_u64(&c);
    if (id == record_value_id(rec) || head.len != rec->size)
        return id == record_value_id(rec);
    record_sums(&sums, head);
    same = id == record_value_id(&(struct record){.sums = buf_span(&sums)});
    buf_fini(&sums);
    return same;
}

void digests_of_record(struct buf *out, const struct record *rec, struct span head)
{
    struct span integrity, parts;

    if (!xattr_find(rec->attrs, INTEGRITY_ATTR, &integrity) || integrity.len < sizeof(uint64_t) ||
        !integrity_is_of(integrity, rec, head))
        return;
    if (xattr_find(rec->attrs, PARTS_ATTR, &parts))
        attr_add(out, ATTR_XATTR, span_str(PARTS_ATTR), parts);
    attr_add(out, ATTR_XATTR, span_str(INTEGRITY_ATTR), integrity);
}

int digests_decode(struct span text, struct buf *out)
{
    struct span name, value;
    enum attr_kind kind;
    size_t pos = 0;
    int more;

    buf_clear(out);
    if (base64_decode(out, text) < 0)
        return out->err < 0 ? out->err : -EBADMSG;
    more = attr_next(buf_span(out), &pos, &kind, &name, &value);
    if (more == 1 && kind == ATTR_XATTR && span_eq(name, span_str(PARTS_ATTR)))
        more = attr_next(buf_span(out), &pos, &kind, &name, &value);
    return more == 1 && kind == ATTR_XATTR && span_eq(name, span_str(INTEGRITY_ATTR)) &&
                   value.len >= sizeof(uint64_t) && pos == out->len
               ? 0
               : -EBADMSG;
}

/* The length comes first because tar takes a header without a value for an absent one. */
int prefix_encode(struct buf *out, struct span prefix)
{
    struct buf bytes = {0};
    int rc;

    buf_bytes16(&bytes, prefix);
    base64_encode(out, buf_span(&bytes));
    rc = bytes.err < 0 ? bytes.err : out->err;
    buf_fini(&bytes);
    return rc;
}

int prefix_decode(struct span text, struct buf *storage, struct span *out)
{
    struct cursor c;
    struct span prefix;

    buf_clear(storage);
    if (base64_decode(storage, text) < 0)
        return storage->err < 0 ? storage->err : -EBADMSG;
    c = cursor_of(buf_span(storage));
    prefix = cursor_bytes16(&c);
    if (c.err < 0 || cursor_left(&c) > 0 || (prefix.len > 0 && key_check(prefix) < 0))
        return -EBADMSG;
    *out = prefix;
    return 0;
}

void trailer_encode(char block[TAR_BLOCK_LEN], uint64_t checksum)
{
    memset(block, 0, TAR_BLOCK_LEN);
    snprintf(block, TAR_BLOCK_LEN, TRAILER_MAGIC "%016" PRIx64 "\n", checksum);
}
