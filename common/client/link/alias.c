/*
 * alias.c - replaces a dangling alias by a tombstone. A link id never returns to its home, so
 * anybody may do that at any time. A forward keeps the file within reach of those who opened it by
 * this name.
 */
#include "common/client/link/link.h"

#include "common/client/register/write.h"

static struct record tombstone_of(const struct dangling *d, const struct record *alias,
                                  struct buf *notes)
{
    struct record r = *alias;

    notes_add_forward(notes, d->alias.file, d->alias.home, alias->notes);
    r.notes = buf_span(notes);
    r.mtime_ns = d->deleted_ns;
    return record_tombstone(&r);
}

int dangling_hide(const struct dangling *d, struct record_copy *alias)
{
    struct buf notes = {0};
    struct record dead = tombstone_of(d, &alias->rec, &notes);
    int err = notes.err < 0 ? notes.err : record_replace(alias, &dead);

    buf_fini(&notes);
    return err;
}

static int remove_edit(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    const struct dangling *d = ctx;

    (void)cur_value;
    if (!record_is_alias_of(cur, &d->alias))
        return LINKS_CHANGED;
    next->rec = tombstone_of(d, cur, next->notes);
    return next->notes->err;
}

struct op *dangling_remove(struct client *c, struct span key, struct dangling *d,
                           uint32_t timeout_ms, write_done_fn *done, void *arg)
{
    struct write_args args = {
        .key = key, .edit = remove_edit, .ctx = d, .thrifty = true, .timeout_ms = timeout_ms};

    return write_begin(c, &args, done, arg);
}
