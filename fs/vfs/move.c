/* move.c - moves one key to another name. */
#include "fs/vfs/move.h"

#include <errno.h>

#include "common/proto/rename_note.h"

/* True if b is a copy of a that nobody has changed since. (The times of a directory may differ:
 * they change when something is made in it.) */
static bool is_copy(const struct record *a, const struct record *b, bool dir)
{
    bool same_times = a->mtime_ns == b->mtime_ns && a->ctime_ns == b->ctime_ns;
    /* The copy of a large value may be stored in other blocks. */
    bool same_value = record_is_tree(b) ? record_generation(a) == record_generation(b)
                                        : record_value_id(a) == record_value_id(b);

    return a->size == b->size && a->mode == b->mode && a->uid == b->uid && a->gid == b->gid &&
           a->rdev == b->rdev && (same_times || (dir && a->rdev != 0)) &&
           span_eq(a->attrs, b->attrs) && same_value;
}

bool move_may_take(const struct move *m, const struct record *source)
{
    return m->source_id == 0 || m->source_id == record_file_id(source);
}

bool move_may_replace(const struct move *m, const struct record *source,
                      const struct record *target)
{
    return m->over == MOVE_OVER_ANY ||
           (m->over == MOVE_OVER_KNOWN && record_file_id(target) == m->target_id) ||
           (m->over == MOVE_OVER_COPY && is_copy(source, target, prefix_is_marker(m->from)));
}

void move_set_times(const struct move *m, const struct record *target, struct record *moved)
{
    if (prefix_is_marker(m->from) && record_is_live(target) && is_copy(moved, target, true) &&
        target->ctime_ns > moved->ctime_ns) {
        moved->mtime_ns = target->mtime_ns;
        moved->ctime_ns = target->ctime_ns;
    } else if (m->over != MOVE_OVER_COPY) { /* moving a directory does not change what is in it */
        moved->ctime_ns = attr_now_ns();
    }
}

struct renaming {
    const struct move *move;
    struct moved result; /* of the last try */
};

static int check_source(void *ctx, const struct record *source)
{
    const struct move *m = ((struct renaming *)ctx)->move;

    if (!move_may_take(m, source))
        return -ESTALE;
    return m->only_version && ballot_cmp(source->version, m->version) != 0 ? -ECANCELED : 0;
}

static int edit_target(void *ctx, const struct record *source, const struct record *target,
                       struct record *next)
{
    struct renaming *r = ctx;

    r->result = (struct moved){.file.from_value_id = record_value_id(source),
                               .replaced = record_is_live(target),
                               .file_id = record_file_id(source)};
    if (r->result.replaced)
        r->result.replaced_id = record_file_id(target);
    if (r->result.replaced && !move_may_replace(r->move, source, target))
        return -EEXIST;
    move_set_times(r->move, target, next);
    return 0;
}

int key_move(struct fs *fs, struct caller *who, const struct move *m, struct moved *out)
{
    struct renaming r = {.move = m};
    struct rename_args args = {
        .from = m->from, .to = m->to, .check = check_source, .edit = edit_target, .ctx = &r};
    struct cache_mark mark = cache_mark(fs->inodes, m->to, m->to);
    struct write_result res = {0};
    int err;

    if (format1_moves(fs))
        return format1_key_move(fs, who, m, out);
    err = core_rename(fs, who, &args, &res);
    if (err == 0 && res.rec_is != WRITE_SUPERSEDED) {
        r.result.file.to =
            found_of_record(&fs->defaults, &res.rec.rec, INODE_FILE, SOURCE_WRITE);
        r.result.file.snapshot = snapshot_ref(res.snapshot);
    }
    r.result.file.mark = mark;
    if (err == 0)
        *out = r.result;
    write_result_fini(&res);
    return err;
}
