/* merge.c - a three-way merge of a mutation's base, its result, and another client's record. */
#include "common/client/journal/merge.h"

#include <assert.h>
#include <errno.h>
#include <sys/stat.h>

#include "common/base/minmax.h"
#include "common/proto/attrs/acl.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/attrs/overwrite.h"
#include "common/proto/attrs/ctime.h"
#include "common/proto/rename_note.h"

void merge_fini(struct merge *mg)
{
    buf_fini(&mg->attrs);
    extents_fini(&mg->extents);
    *mg = (struct merge){0};
}

static bool is_same_file(const struct record *a, const struct record *b)
{
    return record_is_live(a) && record_is_live(b) && record_file_id(a) == record_file_id(b);
}

static bool changes_value(const struct delta *d)
{
    return d->flags != 0 || d->written.n > 0;
}

/* --- the value --- */

/* Copies [from, to) of a patch, moved by `shift` modulo 2^64. Its gaps are zeros. */
static int copy_range(const struct patch *p, size_t *next, uint64_t from, uint64_t to,
                      uint64_t shift, struct extents *out)
{
    int err;

    if (from >= to)
        return 0;
    err = extents_put(out, (struct extent){.offset = from + shift, .length = to - from});
    while (*next < p->n_extents && extent_end(&p->extents[*next]) <= from)
        ++*next;
    for (size_t i = *next; err == 0 && i < p->n_extents && p->extents[i].offset < to; i++) {
        struct extent part = extent_clip(p->extents[i], from, to);

        part.offset += shift;
        err = extents_put(out, part);
    }
    return err;
}

/* Repeats the mutation's writes on a value of another size. Appended bytes move to its end. */
static int repeat_writes(const struct mutation *m, uint64_t their_size, struct merge *out)
{
    const struct delta *d = m->delta;
    uint64_t old_size = m->before->size, keep = their_size, size;
    uint64_t shift = d->flags & DELTA_APPENDS ? their_size - old_size : 0;
    size_t next = 0;
    int err = 0;

    if (shift != 0 && (d->flags & DELTA_RESIZES)) /* it is not known which bytes were appended */
        return -ESTALE;
    for (size_t i = 0; err == 0 && i < d->written.n; i++) {
        uint64_t from = d->written.at[i].offset, to = extent_end(&d->written.at[i]);

        assert(to <= m->patch.size);
        err = copy_range(&m->patch, &next, from, min_u64(to, old_size), 0, &out->extents);
        if (err == 0)
            err = copy_range(&m->patch, &next, max_u64(from, old_size), to, shift, &out->extents);
    }
    if (d->flags & DELTA_TRUNCATES)
        keep = min_u64(keep, d->truncated_to);
    size = d->flags & DELTA_RESIZES ? max_u64(keep, m->patch.size) : keep;
    if (out->extents.n > 0)
        size = max_u64(size, extent_end(&out->extents.at[out->extents.n - 1]));
    out->patch = (struct patch){keep, size, out->extents.at, out->extents.n};
    return err;
}

static int merge_value(const struct mutation *m, const struct record *theirs, struct merge *out)
{
    bool is_overwritten = record_generation(theirs) != record_generation(m->before);

    if (!is_overwritten && record_same_value(m->before, theirs)) {
        out->taken = MERGED_ATTRIBUTES;
        out->patch = m->patch;
        return 0;
    }
    out->taken = MERGED_DATA;
    if (!is_same_file(m->before, m->after) || (m->delta->flags & DELTA_REPLACES) ||
        (changes_value(m->delta) && is_overwritten))
        return -ESTALE;
    return repeat_writes(m, theirs->size, out);
}

/* --- attributes --- */

static void merge_xattrs(struct span base, struct span ours, struct span theirs, struct buf *out)
{
    struct span name, value, other;
    enum attr_kind kind;

    buf_add_span(out, theirs);
    for (size_t pos = 0; attr_next(base, &pos, &kind, &name, &value) == 1;)
        if (attr_find(ours, kind, name, &other) < 0)
            (void)attr_remove(out, kind, name);
    for (size_t pos = 0; attr_next(ours, &pos, &kind, &name, &value) == 1;) {
        if (attr_find(base, kind, name, &other) == 0 && span_eq(other, value))
            continue;
        (void)attr_remove(out, kind, name);
        attr_add(out, kind, name, value);
    }
}

/* Privileges that one side has granted do not extend to the other side's contents or owner. */
static void limit_privileges(const struct record *base, const struct record *side, bool has_written,
                             struct merge *out)
{
    if (!has_written && side->uid == base->uid && side->gid == base->gid)
        return;
    out->rec.mode &= attr_drop_privileges(out->rec.mode) | side->mode;
    if (!xattr_find(side->attrs, CAPABILITY_ATTR, NULL))
        (void)xattr_remove(&out->attrs, CAPABILITY_ATTR);
}

#define PICK(field) (ours->field != base->field ? ours->field : theirs->field)

/* A file that both sides have changed differs from what either has seen, so its ctime must too. */
static int64_t merged_ctime(const struct mutation *m, const struct record *theirs)
{
    const struct record *base = m->before, *ours = m->after;
    int64_t latest_ns = theirs->ctime_ns > ours->ctime_ns ? theirs->ctime_ns : ours->ctime_ns;

    if (key_is_marker(m->key)) /* a ctime above its mtime would mean that a program has set that */
        return latest_ns;
    if (ours->ctime_ns == base->ctime_ns || theirs->ctime_ns == base->ctime_ns)
        return PICK(ctime_ns);
    return ctime_after(latest_ns, 1, ours->ctime_ns);
}

static int merge_attributes(const struct mutation *m, const struct record *theirs,
                            struct merge *out)
{
    const struct record *base = m->before, *ours = m->after;
    bool we_wrote = changes_value(m->delta), they_wrote = out->taken == MERGED_DATA;
    struct record *rec = &out->rec;

    rec->mode = PICK(mode);
    rec->uid = PICK(uid);
    rec->gid = PICK(gid);
    rec->atime_ns = PICK(atime_ns);
    rec->expires_ns = PICK(expires_ns);
    rec->mtime_ns =
        they_wrote && theirs->mtime_ns > ours->mtime_ns ? theirs->mtime_ns : PICK(mtime_ns);
    rec->ctime_ns = merged_ctime(m, theirs);
    if (record_generation(ours) == record_generation(base))
        rec->generation = record_generation(theirs);
    merge_xattrs(base->attrs, ours->attrs, theirs->attrs, &out->attrs);
    limit_privileges(base, ours, we_wrote, out);
    limit_privileges(base, theirs, they_wrote, out);
    if (we_wrote)
        attrs_drop_integrity(&out->attrs);
    acl_apply_mode(&out->attrs, rec->mode);
    rec->attrs = buf_span(&out->attrs);
    return out->attrs.len > ATTRS_LEN_MAX ? -ESTALE : out->attrs.err;
}

/* --- both --- */

/* Links, moves and the removal of a directory involve other keys as well. */
static bool is_self_contained(const struct mutation *m, const struct record *theirs)
{
    if (key_is_marker(m->key))
        return is_same_file(m->before, m->after) && !marker_is_moving(m->key, theirs) &&
               !key_is_soft_deleted(m->key, theirs->mode);
    return m->before->links.role == LINK_NONE && theirs->links.role == LINK_NONE &&
           !record_is_alias(m->after);
}

int merge_mutation(const struct mutation *m, const struct record *theirs, struct merge *out)
{
    int err;

    merge_fini(out);
    if (m->delta == NULL || !is_same_file(m->before, theirs) || !is_self_contained(m, theirs))
        return -ESTALE;
    out->rec = *m->after;
    err = merge_value(m, theirs, out);
    return err == 0 && is_same_file(m->before, m->after) ? merge_attributes(m, theirs, out) : err;
}
