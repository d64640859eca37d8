/* found.c - describes and compares results. */
#include "fs/base/found.h"

#include "common/base/hash.h"
#include "common/proto/rename_note.h"

static void note_renames(struct span notes, struct found *out)
{
    struct cursor c = cursor_of(notes);
    struct note n;

    while (note_next(&c, &n)) {
        if (n.kind == NOTE_RECEIPT && out->arrival == 0)
            out->arrival = hash_fmix64(n.id.counter) ^ ballot_owner(n.id);
        else if (n.kind == NOTE_FORWARD && out->departure == 0)
            out->departure = n.file;
    }
}

static unsigned facts_of_marker(uint32_t mode)
{
    return mode & MODE_SOFT_DELETED ? FOUND_SOFT_DELETED : FOUND_MARKER;
}

struct found found_of_record(const struct attr_defaults *d, const struct record *r,
                             enum inode_kind kind, enum found_source source)
{
    struct found f = {
        .kind = kind, .source = source, .version = r->version, .group = r->links.group};

    if (record_is_live(r))
        f.meta = meta_of_record(d, r, kind == INODE_DIR);
    f.facts = (kind == INODE_DIR ? facts_of_marker(r->mode) : 0) |
              (r->attrs.len == 0 ? FOUND_NO_XATTRS : 0);
    note_renames(r->notes, &f);
    return f;
}

struct found found_of_file_entry(const struct attr_defaults *d, const struct entry *e)
{
    return (struct found){.meta = meta_of_entry(d, e, false),
                          .version = e->version,
                          .group = e->group,
                          .facts = e->no_xattrs ? FOUND_NO_XATTRS : 0};
}

struct found found_of_dir_entry(const struct attr_defaults *d, const struct entry *e, bool marker)
{
    struct found f = {.kind = INODE_DIR, .facts = !marker || e->no_xattrs ? FOUND_NO_XATTRS : 0};

    f.meta = marker ? meta_of_entry(d, e, true) : meta_of_implicit_dir(d, e->mtime_ns);
    if (marker) {
        f.facts |= facts_of_marker(e->mode);
        f.version = e->version;
    }
    return f;
}

enum found_source found_source_of(bool followed, bool lone)
{
    if (lone)
        return SOURCE_ONE;
    return followed ? SOURCE_FEED : SOURCE_QUORUM;
}

static bool has_changed(uint64_t rename, uint64_t later)
{
    return later != 0 && later != rename;
}

bool found_is_same_file(const struct found *file, const struct found *later)
{
    const struct meta *a = &file->meta, *b = &later->meta;

    if ((a->mode & S_IFMT) != (b->mode & S_IFMT))
        return false;
    if (file->kind == INODE_DIR && a->ino == 0)
        return true;
    if (a->ino != 0)
        return a->ino == b->ino;
    if (b->ino != 0) /* its first link gives it one */
        return a->generation == b->generation;
    return a->generation == b->generation || (!has_changed(file->arrival, later->arrival) &&
                                              !has_changed(file->departure, later->departure));
}

bool found_is_newer(const struct found *a, const struct found *than)
{
    int order = ballot_cmp(a->version, than->version);

    if (a->key_serial != than->key_serial)
        return a->key_serial > than->key_serial;
    /* A single replica may hold a version that no majority ever will. */
    return order > 0 || (order < 0 && than->source == SOURCE_ONE && a->source != SOURCE_ONE);
}

uint64_t found_file_id(const struct found *f)
{
    uint64_t number = f->meta.ino | f->meta.rdev;

    return number != 0 ? number : f->meta.generation;
}

uint64_t found_content_id(const struct found *f)
{
    bool known = f->meta.value_id != 0 || f->meta.size == 0;

    return known ? f->meta.value_id + f->meta.generation : 0;
}

void found_encode(struct buf *out, const struct found *f)
{
    const struct meta *m = &f->meta;

    buf_u8(out, (uint8_t)f->kind);
    buf_u8(out, (uint8_t)f->facts);
    buf_u64(out, f->group);
    buf_u64(out, f->arrival);
    buf_u64(out, f->departure);
    buf_u32(out, m->mode);
    buf_u32(out, m->uid);
    buf_u32(out, m->gid);
    buf_u32(out, m->n_links);
    buf_u64(out, m->rdev);
    buf_u64(out, m->size);
    buf_u64(out, m->hole_len);
    buf_u64(out, m->ino);
    buf_u64(out, m->value_id);
    buf_u64(out, m->generation);
    buf_u64(out, (uint64_t)m->mtime_ns);
    buf_u64(out, (uint64_t)m->ctime_ns);
    buf_u64(out, (uint64_t)m->atime_ns);
}

struct found found_decode(struct cursor *c)
{
    struct found f = {.source = SOURCE_QUORUM};
    struct meta *m = &f.meta;

    f.kind = cursor_u8(c) == INODE_DIR ? INODE_DIR : INODE_FILE;
    f.facts = cursor_u8(c);
    f.group = cursor_u64(c);
    f.arrival = cursor_u64(c);
    f.departure = cursor_u64(c);
    m->mode = cursor_u32(c);
    m->uid = cursor_u32(c);
    m->gid = cursor_u32(c);
    m->n_links = cursor_u32(c);
    m->rdev = cursor_u64(c);
    m->size = cursor_u64(c);
    m->hole_len = cursor_u64(c);
    m->ino = cursor_u64(c);
    m->value_id = cursor_u64(c);
    m->generation = cursor_u64(c);
    m->n_uploads = S_ISREG(m->mode) ? generation_n_uploads(m->generation) : 0;
    m->mtime_ns = (int64_t)cursor_u64(c);
    m->ctime_ns = (int64_t)cursor_u64(c);
    m->atime_ns = (int64_t)cursor_u64(c);
    return f;
}
