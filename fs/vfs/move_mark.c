/* move_mark.c - notes in the marker of a directory that it is being moved. */
#include "fs/vfs/move_mark.h"

#include <errno.h>

#include "common/base/limits.h"
#include "fs/vfs/dir_claim.h"

#define TRIES_MAX 16

/* --- reading ---------------------------------------------------------------------------------- */

int marker_read(struct fs *fs, struct caller *who, struct span prefix, struct record_copy *out)
{
    struct read_args args = {.key = prefix};
    struct read_result res = {0};
    int err = core_read(fs, who, &args, &res);

    if (err == 0) {
        record_copy_fini(out);
        *out = res.rec;
        res.rec = (struct record_copy){0};
    }
    read_result_fini(&res);
    return err;
}

bool move_mark_of(const struct record *marker, uint64_t *number, struct span *from)
{
    struct span value;
    struct cursor c;

    if (!record_is_live(marker) ||
        attr_find(marker->attrs, ATTR_XATTR, span_str(MOVE_ATTR), &value) < 0)
        return false;
    c = cursor_of(value);
    *number = cursor_u64(&c);
    *from = cursor_bytes(&c, cursor_left(&c));
    return c.err == 0 && prefix_is_marker(*from) && from->len <= KEY_LEN_MAX;
}

static bool is_rest_of(const struct record *marker, uint64_t number)
{
    struct span from;
    uint64_t told;

    return move_mark_of(marker, &told, &from) && told == number;
}

/* Returns 1 if another directory is still moving to the one that has this marker, else 0, or an
 * error. */
static int is_taken(struct fs *fs, struct caller *who, const struct record *marker)
{
    struct record_copy source = {0};
    struct span from;
    uint64_t number;
    int err;

    if (!move_mark_of(marker, &number, &from))
        return 0;
    err = marker_read(fs, who, from, &source);
    if (err == 0)
        err = record_is_live(&source.rec) && source.rec.rdev == number;
    record_copy_fini(&source);
    return err;
}

int move_mark_is_rest(struct fs *fs, struct caller *who, struct span from, struct span to)
{
    struct record_copy marker = {0}, source = {0};
    int err = marker_read(fs, who, to, &marker);
    struct span told;
    uint64_t number;

    if (err == 0 && move_mark_of(&marker.rec, &number, &told)) {
        err = marker_read(fs, who, from, &source);
        if (err == 0)
            err = record_is_live(&source.rec) && source.rec.rdev == number;
    }
    record_copy_fini(&source);
    record_copy_fini(&marker);
    return err;
}

/* --- the old name ----------------------------------------------------------------------------- */

struct numbering {
    const struct fs *fs;
    const struct record *seen;
};

static int number_edit(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    const struct numbering *n = ctx;
    const struct fs *fs = n->fs;
    struct meta m = record_is_live(cur) ? meta_of_record(&fs->defaults, cur, true)
                                        : meta_of_implicit_dir(&fs->defaults, attr_now_ns());
    uint64_t number = meta_new(m.mode, 0, m.uid, m.gid, 0).ino;

    (void)cur_value;
    if (record_is_live(cur) ? cur->rdev != 0 : cur->seq != n->seen->seq)
        return -EALREADY;
    if (number == 0)
        return -EIO; /* no random numbers */
    m.ino = number;
    next->same_value = record_is_live(cur);
    if (next->same_value) {
        next->rec.rdev = number;
    } else {
        meta_to_record(&m, &next->rec);
        next->rec.attrs = span_of(NULL, 0);
    }
    return 0;
}

int move_mark_source(struct fs *fs, struct caller *who, struct span from, struct record_copy *out)
{
    struct numbering n = {fs, &out->rec};
    struct write_args args = {.key = from, .edit = number_edit, .ctx = &n};
    int err = marker_read(fs, who, from, out);

    while (err == 0 && (!record_is_live(&out->rec) || out->rec.rdev == 0)) {
        struct write_result res = {0};
        struct found found;

        if (out->rec.flags & RECORD_TOMBSTONE) /* it may just have been moved */
            err = key_find_dir(fs, who, from, READ_MAJORITY, &found);
        if (err == 0)
            err = core_write(fs, who, &args, &res);
        if (err == -EALREADY) /* another mount was faster: this is its marker */
            err = 0;
        if (err == 0) {
            record_copy_fini(out);
            *out = res.rec;
            res.rec = (struct record_copy){0};
        }
        write_result_fini(&res);
    }
    return err;
}

/* --- the new name ----------------------------------------------------------------------------- */

int marker_set_attr(struct span list, const char *which, struct span to, struct buf *out)
{
    struct span name, value;
    enum attr_kind kind;
    size_t pos = 0;
    int err;

    buf_clear(out);
    while ((err = attr_next(list, &pos, &kind, &name, &value)) > 0) {
        if (kind != ATTR_XATTR || !span_eq(name, span_str(which)))
            attr_add(out, kind, name, value);
    }
    if (to.len > 0)
        attr_add(out, ATTR_XATTR, span_str(which), to);
    return err < 0 ? err : out->len > ATTRS_LEN_MAX ? -ENOSPC : out->err;
}

struct claim {
    const struct record *source;
    const struct record *there; /* the marker that the claim may replace; not live: none */
    struct span attrs;
};

static int claim_edit(void *ctx, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    const struct claim *c = (const struct claim *)ctx;

    (void)cur_value;
    if (record_is_live(cur) != record_is_live(c->there) ||
        (record_is_live(cur) && !record_same_write(cur, c->there)))
        return -ECANCELED;
    next->rec.mode = c->source->mode;
    next->rec.uid = c->source->uid;
    next->rec.gid = c->source->gid;
    next->rec.rdev = 0; /* programs take two directories with one number for the same */
    next->rec.mtime_ns = c->source->mtime_ns;
    next->rec.atime_ns = c->source->atime_ns;
    next->rec.ctime_ns = attr_now_ns();
    next->rec.attrs = c->attrs;
    return 0;
}

static int claim(struct fs *fs, struct caller *who, struct span from, struct span to,
                 const struct record *source, const struct record *there)
{
    struct claim c = {.source = source, .there = there};
    struct write_args args = {.key = to, .edit = claim_edit, .ctx = &c};
    struct buf attrs = {0}, told = {0};
    struct write_result res = {0};
    int err;

    buf_u64(&told, source->rdev);
    buf_add_span(&told, from);
    err = told.err;
    if (err == 0)
        err = marker_set_attr(source->attrs, MOVE_ATTR, buf_span(&told), &attrs);
    c.attrs = buf_span(&attrs);
    if (err == 0)
        err = core_write(fs, who, &args, &res);
    write_result_fini(&res);
    buf_fini(&told);
    buf_fini(&attrs);
    return err;
}

/* Looks at the marker of `to`, and claims it. -ECANCELED: it has changed in between. */
static int mark_target_once(struct fs *fs, struct caller *who, struct span from, struct span to,
                            const struct record *source, bool noreplace)
{
    struct record_copy there = {0};
    int err = marker_read(fs, who, to, &there);

    if (err == 0 && is_rest_of(&there.rec, source->rdev))
        goto out;
    if (err == 0)
        err = dir_claim_of(to, &there.rec).id != 0 ? -ENOTEMPTY : is_taken(fs, who, &there.rec);
    if (err > 0)
        err = -ENOTEMPTY;
    if (err == 0)
        err = fs_check_empty(fs, who, to);
    if (err == 0 && noreplace)
        err = -EEXIST;
    if (err == 0 || err == -ENOENT)
        err = claim(fs, who, from, to, source, &there.rec);
out:
    record_copy_fini(&there);
    return err;
}

int move_mark_target(struct fs *fs, struct caller *who, struct span from, struct span to,
                     const struct record *source, bool noreplace)
{
    int err = -ECANCELED;

    for (int i = 0; i < TRIES_MAX && err == -ECANCELED; i++)
        err = mark_target_once(fs, who, from, to, source, noreplace);
    return err == -ECANCELED ? -EBUSY : err;
}

struct arrival {
    const struct record *source;
    bool unmark;
    struct buf attrs; /* of the last try */
};

static int arrival_edit(void *ctx, const struct record *cur, struct value cur_value,
                        struct draft *next)
{
    struct arrival *a = (struct arrival *)ctx;
    int err;

    (void)cur_value;
    if (!is_rest_of(cur, a->source->rdev))
        return cur->rdev == a->source->rdev ? -EALREADY : -ENOENT;
    err = marker_set_attr(cur->attrs, MOVE_ATTR, span_of(NULL, 0), &a->attrs);
    if (a->unmark)
        next->rec.attrs = buf_span(&a->attrs);
    next->rec.rdev = a->source->rdev;
    next->same_value = true;
    return err;
}

int move_mark_done(struct fs *fs, struct caller *who, struct span to, const struct record *source,
                   bool unmark)
{
    struct arrival a = {.source = source, .unmark = unmark};
    struct write_args args = {.key = to, .edit = arrival_edit, .ctx = &a};
    struct write_result res = {0};
    int err = core_write(fs, who, &args, &res);

    write_result_fini(&res);
    buf_fini(&a.attrs);
    return err;
}
