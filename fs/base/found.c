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
    return mode & MODE_VESTIGE ? FOUND_VESTIGE : FOUND_MARKER;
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
