/* write_inherit.c - the step of a WRITE that gives a new file the rights that it inherits. */
#include <errno.h>

#include "common/client/names/inherit.h"
#include "common/client/register/write.h"

static void on_found(void *arg, int err, const struct err *why)
{
    struct write_op *w = arg;

    if (!write_end_sub(w, err, why))
        return;
    w->heritage.is_known = true;
    write_judge(w);
}

static int apply(struct write_op *w)
{
    struct draft *d = &w->at.draft;
    struct span own = d->rec.attrs;
    int err =
        inherit_apply(&w->heritage.dir.rec, buf_span(&w->op.key), &d->rec, &w->heritage.attrs);

    if (err == 0 && d->value_id != NULL)
        d->value_id =
            w->heritage.attrs.data + (d->rec.attrs.len - own.len) + (d->value_id - own.data);
    return err;
}

/* A key that was stored without file attributes is not new. One that replaces a symlink is. */
static bool makes_file(const struct write_op *w)
{
    const struct record *cur = &w->at.cur.rec;

    return w->at.draft.rec.mode == 0 && (!record_is_live(cur) || cur->mode != 0);
}

int write_inherit(struct write_op *w)
{
    struct inheritance *in = w->at.draft.inherits;

    if (in == NULL || !makes_file(w))
        return 0;
    if (w->heritage.is_known)
        return record_is_live(&w->heritage.dir.rec) ? apply(w) : 0;
    if (inherit_is_needless(in, buf_span(&w->op.key)))
        return 0;
    w->sub = inherit_find(&w->op, in, &w->heritage.dir, on_found, w);
    if (w->sub == NULL)
        return -ENOMEM;
    value_fini(&w->at.draft.value);
    round_drop(&w->op);
    op_wake_at(&w->op, UINT64_MAX);
    return WRITE_JUDGES_AGAIN;
}
