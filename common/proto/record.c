/*
 * record.c - encodes and decodes what a replica stores of a key besides the value's bytes.
 *
 * The encoding is a fixed part, three lists (recent ids, attributes, chunk checksums) and a
 * checksum; docs/internals/formats.md has the byte table. In every format version the first four
 * bytes are magic and version, and the last eight are the checksum. So a record of a newer version
 * can be told from a damaged one.
 *
 * The checksum covers the key, which the record does not contain: a record found under another key
 * (in a mixed-up store, or in the answer to another question) is damaged. It is the hash of two
 * hashes, the key's and the bytes', and so needs neither memory nor a copy on a path that every
 * read and write takes.
 */
#include "common/proto/record.h"

#include <assert.h>
#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/hash.h"
#include "common/proto/links.h"
#include "common/proto/rename_note.h"

#define RECORD_FORMAT_MAX 3u
#define RECORD_MAGIC_LEN 4u /* with the format version */
#define RECORD_SUM_LEN 8u
#define RECORD_FIXED_LEN 85u /* from the magic to n_recent */
#define CHUNK_SUM_LEN 8u
#define RECORD_HAS_NOTES 4u /* in the encoded flags of format 2 */

static const uint8_t record_magic[] = {'K', 'V', 'R'};

_Static_assert(RECORD_FIXED_LEN + 8u * RECENT_MAX + 4u + ATTRS_LEN_MAX + 4u + NOTES_LEN_MAX + 4u +
                       8u * LINKS_MAX + 8u + CHUNK_SUM_LEN * (VALUE_SIZE_LIMIT / CHUNK_SIZE) +
                       RECORD_SUM_LEN <=
                   RECORD_LEN_MAX,
               "the largest record is within its limit");
_Static_assert(ATTR_NAME_LEN_MAX <= UINT8_MAX, "the length of an attribute's name is one byte");

bool record_same_write(const struct record *a, const struct record *b)
{
    return a->seq == b->seq && a->n_recent > 0 && b->n_recent > 0 && a->recent[0] == b->recent[0];
}

bool record_same_value(const struct record *a, const struct record *b)
{
    return a->size == b->size && span_eq(a->sums, b->sums) && block_ref_eq(a->root, b->root);
}

uint64_t record_value_id(const struct record *r)
{
    if (record_is_tree(r))
        return block_ref_hash(r->root) ^ hash_fmix64(r->size);
    return r->sums.len > 0 ? hash_xxh3(r->sums) : 0;
}

uint64_t record_generation(const struct record *r)
{
    return r->generation != 0 ? r->generation : (record_value_id(r) ^ hash_fmix64(r->rdev)) | 1;
}

uint64_t record_state_id(const struct record *r)
{
    const uint64_t state[] = {record_generation(r),
                              record_value_id(r),
                              hash_xxh3(r->attrs),
                              r->mode,
                              r->uid,
                              r->gid,
                              (uint64_t)r->mtime_ns,
                              (uint64_t)r->ctime_ns,
                              (uint64_t)r->atime_ns,
                              (uint64_t)r->expires_ns};

    return hash_xxh3(span_of(state, sizeof(state)));
}

uint64_t record_renumbered(const struct record *r, uint64_t number)
{
    uint64_t ino = hash_fmix64(r->rdev ^ hash_fmix64(number)) | UINT64_C(1) << 32;

    if (S_ISCHR(r->mode) || S_ISBLK(r->mode))
        return ino >> 32 << 32 | (uint32_t)r->rdev;
    return r->rdev != 0 ? ino : 0;
}

struct record record_tombstone(const struct record *r)
{
    struct record dead = {.version = r->version,
                          .flags = RECORD_TOMBSTONE,
                          .seq = r->seq,
                          .n_recent = r->n_recent,
                          .mtime_ns = r->mtime_ns,
                          .generation = r->notes.len > 0, /* selects format 2 */
                          .notes = r->notes};

    memcpy(dead.recent, r->recent, sizeof dead.recent);
    return dead;
}

uint64_t record_n_chunks(uint64_t size)
{
    return size / CHUNK_SIZE + (size % CHUNK_SIZE != 0);
}

static uint64_t checksum(struct span key, struct span bytes)
{
    uint64_t key_sum = hash_xxh3(key), bytes_sum = hash_xxh3(bytes);
    uint8_t both[16];

    for (unsigned i = 0; i < 8; i++) {
        both[i] = (uint8_t)(key_sum >> (8 * i));
        both[8 + i] = (uint8_t)(bytes_sum >> (8 * i));
    }
    return hash_xxh3(span_of(both, sizeof(both)));
}

static bool attrs_are_well_formed(struct span attrs)
{
    enum attr_kind kind;
    struct span name, value;
    size_t pos = 0;
    int more;

    if (attrs.len > ATTRS_LEN_MAX)
        return false;
    do
        more = attr_next(attrs, &pos, &kind, &name, &value);
    while (more == 1);
    return more == 0;
}

static bool is_bare(const struct record *r)
{
    return r->flags == 0 && r->seq == 0 && r->n_recent == 0 && r->size == 0 && r->mode == 0 &&
           r->uid == 0 && r->gid == 0 && r->rdev == 0 && r->mtime_ns == 0 && r->ctime_ns == 0 &&
           r->atime_ns == 0 && r->attrs.len == 0 && r->generation == 0 && r->version.epoch == 0;
}

static uint32_t fields_of(const struct record *r)
{
    return (r->links.role != LINK_NONE ? FIELD_LINKS : 0) |
           (r->expires_ns != 0 ? FIELD_EXPIRY : 0) | (r->entry.len > 0 ? FIELD_ENTRY : 0);
}

/* Returns the oldest format that can hold the record, which is the one that it is encoded in. */
static int format_of(const struct record *r)
{
    if (fields_of(r) != 0 || notes_count(r->notes, NOTE_EFFECT) > 0)
        return 3;
    return r->generation != 0 || r->version.epoch != 0 ? 2 : 1;
}

static bool value_is_well_formed(const struct record *r)
{
    if (r->size > VALUE_SIZE_LIMIT)
        return false;
    if (!record_is_tree(r))
        return r->sums.len == CHUNK_SUM_LEN * record_n_chunks(r->size);
    return r->generation != 0 && r->size > 0 && r->sums.len == 0 &&
           (block_is_hole(r->root) || r->root.level == block_root_level(r->size));
}

/* The rules that record.h gives for the fields: encoding asserts them, decoding enforces them. */
static bool is_well_formed(const struct record *r)
{
    if (ballot_is_none(r->version) && !is_bare(r))
        return false;
    if (r->flags & ~(uint32_t)(RECORD_TOMBSTONE | RECORD_TREE))
        return false;
    if ((r->flags & RECORD_TOMBSTONE) && (r->size != 0 || r->attrs.len != 0))
        return false;
    if (r->notes.len > 0 && (r->generation == 0 || !notes_are_well_formed(r->notes) ||
                             (!record_is_live(r) && notes_count(r->notes, NOTE_INTENT) > 0)))
        return false;
    if (r->expires_ns != 0 &&
        (r->expires_ns < 0 || !record_is_live(r) || record_is_alias(r) || r->generation == 0))
        return false;
    if (r->entry.len > 0 &&
        (r->entry.len > NOTES_LEN_MAX || r->notes.len > 0 || r->generation == 0))
        return false;
    return r->n_recent <= RECENT_MAX && value_is_well_formed(r) &&
           attrs_are_well_formed(r->attrs) && links_are_well_formed(r);
}

void record_encode(struct buf *out, struct span key, const struct record *r)
{
    size_t start = out->len;
    int format = format_of(r);

    assert(is_well_formed(r));
    buf_reserve(out, RECORD_FIXED_LEN + 8u * r->n_recent + 4 + r->attrs.len + 4 + r->sums.len +
                         RECORD_SUM_LEN);
    buf_add(out, record_magic, sizeof(record_magic));
    buf_u8(out, (uint8_t)format);
    buf_u32(out, r->flags | (r->notes.len > 0 ? RECORD_HAS_NOTES : 0));
    buf_u64(out, r->version.counter);
    buf_u64(out, r->version.proposer);
    buf_u64(out, r->seq);
    buf_u64(out, r->size);
    buf_u32(out, r->mode);
    buf_u32(out, r->uid);
    buf_u32(out, r->gid);
    buf_u64(out, r->rdev);
    buf_u64(out, (uint64_t)r->mtime_ns);
    buf_u64(out, (uint64_t)r->ctime_ns);
    buf_u64(out, (uint64_t)r->atime_ns);
    buf_u8(out, r->n_recent);
    for (unsigned i = 0; i < r->n_recent; i++)
        buf_u64(out, r->recent[i]);
    buf_bytes32(out, r->attrs);
    buf_bytes32(out, r->sums);
    if (format >= 2) {
        buf_u32(out, r->version.epoch);
        buf_u64(out, r->generation);
    }
    if (record_is_tree(r))
        block_ref_encode(out, r->root);
    if (r->notes.len > 0)
        buf_bytes32(out, r->notes);
    if (format >= 3)
        buf_u32(out, fields_of(r));
    if (fields_of(r) & FIELD_LINKS)
        links_encode(out, &r->links);
    if (fields_of(r) & FIELD_EXPIRY)
        buf_u64(out, (uint64_t)r->expires_ns);
    if (fields_of(r) & FIELD_ENTRY)
        buf_bytes32(out, r->entry);
    if (out->err == 0)
        buf_u64(out, checksum(key, span_of(out->data + start, out->len - start)));
}

/*
 * Opens the frame that all format versions share. Checks magic and checksum before the version,
 * which it returns.
 */
static int open_frame(struct span bytes, struct span key, struct cursor *out)
{
    struct cursor end;
    unsigned format;

    if (bytes.len < RECORD_MAGIC_LEN + RECORD_SUM_LEN ||
        memcmp(bytes.data, record_magic, sizeof(record_magic)) != 0)
        return -EBADMSG;
    end = cursor_of(span_of(bytes.data + bytes.len - RECORD_SUM_LEN, RECORD_SUM_LEN));
    if (cursor_u64(&end) != checksum(key, span_of(bytes.data, bytes.len - RECORD_SUM_LEN)))
        return -EBADMSG;
    format = bytes.data[sizeof(record_magic)];
    if (format == 0 || format > RECORD_FORMAT_MAX)
        return format == 0 ? -EBADMSG : -EPROTO;
    *out = cursor_of(
        span_of(bytes.data + RECORD_MAGIC_LEN, bytes.len - RECORD_MAGIC_LEN - RECORD_SUM_LEN));
    return (int)format;
}

int record_decode(struct span bytes, struct span key, struct record *out)
{
    struct record r = {0};
    struct cursor c;
    int format = open_frame(bytes, key, &c);
    uint32_t fields;

    if (format < 0)
        return format;
    r.flags = cursor_u32(&c);
    r.version.counter = cursor_u64(&c);
    r.version.proposer = cursor_u64(&c);
    r.seq = cursor_u64(&c);
    r.size = cursor_u64(&c);
    r.mode = cursor_u32(&c);
    r.uid = cursor_u32(&c);
    r.gid = cursor_u32(&c);
    r.rdev = cursor_u64(&c);
    r.mtime_ns = (int64_t)cursor_u64(&c);
    r.ctime_ns = (int64_t)cursor_u64(&c);
    r.atime_ns = (int64_t)cursor_u64(&c);
    r.n_recent = cursor_u8(&c);
    if (r.n_recent > RECENT_MAX)
        return -EBADMSG;
    for (unsigned i = 0; i < r.n_recent; i++)
        r.recent[i] = cursor_u64(&c);
    r.attrs = cursor_bytes32(&c);
    r.sums = cursor_bytes32(&c);
    if (format >= 2) {
        r.version.epoch = cursor_u32(&c);
        r.generation = cursor_u64(&c);
    }
    if (record_is_tree(&r))
        r.root = block_ref_decode(&c);
    if (r.flags & RECORD_HAS_NOTES)
        r.notes = cursor_bytes32(&c);
    if (r.notes.len > 0)
        r.flags &= ~RECORD_HAS_NOTES;
    fields = format >= 3 ? cursor_u32(&c) : 0;
    if (fields & ~(uint32_t)(FIELDS_KNOWN | FIELD_ENTRY))
        return -EPROTO;
    if (fields & FIELD_LINKS)
        r.links = links_decode(&c);
    if (fields & FIELD_EXPIRY)
        r.expires_ns = (int64_t)cursor_u64(&c);
    if (fields & FIELD_ENTRY)
        r.entry = cursor_bytes32(&c);
    if (c.err != 0 || cursor_left(&c) != 0 || !is_well_formed(&r) || format != format_of(&r) ||
        fields != fields_of(&r))
        return -EBADMSG;
    *out = r;
    return 0;
}

int64_t record_expiry_in(struct span bytes, struct span key)
{
    struct record r;

    if (bytes.len < RECORD_MAGIC_LEN || bytes.data[sizeof(record_magic)] < 3)
        return 0;
    return record_decode(bytes, key, &r) == 0 ? r.expires_ns : 0;
}

void record_sums(struct buf *out, struct span value)
{
    for (size_t off = 0; off < value.len; off += CHUNK_SIZE) {
        size_t n = value.len - off < CHUNK_SIZE ? value.len - off : CHUNK_SIZE;

        buf_u64(out, hash_xxh3(span_of(value.data + off, n)));
    }
}

int record_verify(const struct record *r, uint64_t offset, struct span data)
{
    struct cursor sums;

    if (offset % CHUNK_SIZE != 0 || offset > r->size || data.len > r->size - offset)
        return -EINVAL;
    if (record_is_tree(r) || (data.len % CHUNK_SIZE != 0 && offset + data.len != r->size))
        return -EINVAL;
    assert(r->sums.len == CHUNK_SUM_LEN * record_n_chunks(r->size));
    sums = cursor_of(r->sums);
    (void)cursor_bytes(&sums, CHUNK_SUM_LEN * (offset / CHUNK_SIZE));
    while (data.len > 0) {
        size_t n = data.len < CHUNK_SIZE ? data.len : CHUNK_SIZE;

        if (hash_xxh3(span_of(data.data, n)) != cursor_u64(&sums))
            return -EBADMSG;
        data = span_of(data.data + n, data.len - n);
    }
    return 0;
}

int record_copy(const struct record *r, struct record_copy *out)
{
    struct record_copy copy = {.rec = *r};
    struct span *spans[] = {&copy.rec.attrs,     &copy.rec.sums,       &copy.rec.notes,
                            &copy.rec.links.ids, &copy.rec.links.home, &copy.rec.entry};
    size_t n = sizeof(spans) / sizeof(spans[0]), at = 0;

    for (size_t i = 0; i < n; i++)
        buf_add_span(&copy.own, *spans[i]);
    if (copy.own.err != 0) {
        buf_fini(&copy.own);
        return -ENOMEM;
    }
    for (size_t i = 0; i < n; at += spans[i++]->len)
        spans[i]->data = spans[i]->len > 0 ? copy.own.data + at : NULL;
    *out = copy;
    return 0;
}

int record_replace(struct record_copy *c, const struct record *r)
{
    struct record_copy copy;

    if (record_copy(r, &copy) < 0)
        return -ENOMEM;
    record_copy_fini(c);
    *c = copy;
    return 0;
}

void record_copy_fini(struct record_copy *c)
{
    buf_fini(&c->own);
    *c = (struct record_copy){0};
}

/* A media type has no name; an extended attribute has one, without NUL. */
static bool attr_is_well_formed(unsigned kind, struct span name, struct span value)
{
    if (value.len > ATTR_VALUE_LEN_MAX)
        return false;
    switch (kind) {
    case ATTR_CONTENT_TYPE:
        return name.len == 0;
    case ATTR_XATTR:
        return name.len > 0 && name.len <= ATTR_NAME_LEN_MAX &&
               memchr(name.data, 0, name.len) == NULL;
    default:
        return false;
    }
}

void attr_add(struct buf *list, enum attr_kind kind, struct span name, struct span value)
{
    assert(attr_is_well_formed(kind, name, value));
    buf_u8(list, (uint8_t)kind);
    buf_u8(list, (uint8_t)name.len);
    buf_add_span(list, name);
    buf_bytes32(list, value);
}

int attr_next(struct span list, size_t *pos, enum attr_kind *kind, struct span *name,
              struct span *value)
{
    struct span n, v;
    struct cursor c;
    unsigned k;

    assert(*pos <= list.len);
    if (*pos == list.len)
        return 0;
    c = cursor_of(span_of(list.data + *pos, list.len - *pos));
    k = cursor_u8(&c);
    n = cursor_bytes(&c, cursor_u8(&c));
    v = cursor_bytes32(&c);
    if (c.err != 0 || !attr_is_well_formed(k, n, v))
        return -EBADMSG;
    *pos = list.len - cursor_left(&c);
    *kind = (enum attr_kind)k;
    *name = n;
    *value = v;
    return 1;
}

int attr_find(struct span list, enum attr_kind kind, struct span name, struct span *value)
{
    struct span n, v;
    enum attr_kind k;
    size_t pos = 0;
    int more;

    while ((more = attr_next(list, &pos, &k, &n, &v)) == 1) {
        if (k == kind && span_eq(n, name)) {
            *value = v;
            return 0;
        }
    }
    return more < 0 ? more : -ENODATA;
}
