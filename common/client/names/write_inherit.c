/* write_inherit.c - the step of a WRITE that gives a new file the rights that it inherits. */
#include <errno.h>

#include "common/client/names/inherit.h"
#include "common/client/names/ceilings.h"
#include "common/client/register/write.h"
#include "common/proto/attrs/rights.h"

static void on_found(void *arg, int err, const struct err *why)
{
    struct write_op *w = arg;

    if (!write_end_sub(w, err, why))
        return;
    w->heritage.state = w->heritage.state == HERITAGE_UNKNOWN ? HERITAGE_HAS_DIRS : HERITAGE_KNOWN;
    write_judge(w);
}

static int apply(struct write_op *w)
{
    struct draft *d = &w->at.draft;
    struct span own = d->rec.attrs;
    int err = inherit_apply(&w->heritage.dir.rec, buf_span(&w->op.key), &w->heritage.ceilings, 0,
                            &d->rec, &w->heritage.attrs);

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

/* Each try of a write may have other ceilings, as when a copy finds its source changed. */
static int take_ceilings(struct write_heritage *h, struct span ceilings)
{
    if (!span_eq(ceilings, buf_span(&h->given))) {
        h->state = HERITAGE_UNKNOWN;
        buf_set(&h->given, ceilings);
        buf_set(&h->ceilings, ceilings);
    }
    if (h->state == HERITAGE_UNKNOWN && !ceilings_have_dirs(ceilings))
        h->state = HERITAGE_HAS_DIRS;
    return h->given.err < 0 ? h->given.err : h->ceilings.err;
}

int write_inherit(struct write_op *w)
{
    struct inheritance *in = w->at.draft.inherits;
    struct write_heritage *h = &w->heritage;
    int err;

    if (in == NULL || !makes_file(w))
        return 0;
    err = take_ceilings(h, w->at.draft.ceilings);
    if (err < 0)
        return err;
    if (h->state == HERITAGE_UNKNOWN)
        w->sub = ceilings_make_dirs(&w->op, &h->ceilings, on_found, w);
    else if (h->state == HERITAGE_HAS_DIRS && !inherit_is_needless(in, buf_span(&w->op.key)))
        w->sub = inherit_find(&w->op, in, &h->dir, on_found, w);
    else
        return record_is_live(&h->dir.rec) || h->ceilings.len > 0 ? apply(w) : 0;
    if (w->sub == NULL)
        return -ENOMEM;
    value_fini(&w->at.draft.value);
    round_drop(&w->op);
    op_wake_at(&w->op, UINT64_MAX);
    return WRITE_JUDGES_AGAIN;
}
