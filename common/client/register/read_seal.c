/*
 * read_seal.c - the first READ of a key on an exclusive mount (seals.h).
 *
 * It asks every replica for a promise. If all give it and have the same record, then none holds a
 * write of the predecessor, and none will accept one. Otherwise a WRITE must settle the key.
 *
 * An absent marker "p/" is settled only before "p" is created, because its tombstone may never be
 * dropped.
 */
#include "common/client/register/read.h"
#include "common/client/register/seals.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/rename_note.h"

void read_begin_seal(struct read_op *rd, struct round *r)
{
    struct client *c = rd->op.c;

    rd->seals =
        ballot_is_none(rd->pin) && !seals_cover(c->opts.seals, buf_span(&rd->op.key), rd->tried_us);
    if (!rd->seals)
        return;
    if (ballot_is_none(rd->ballot))
        rd->ballot = client_ballot(c, rd->op.layout->epoch);
    for (unsigned i = 0; i < r->n_votes; i++)
        if (health_fit(c->opts.health, r->legs[i].node))
            read_send(rd, r, i, false);
}

bool read_awaits_promises(struct read_op *rd, const struct round *r)
{
    if (!rd->seals || !round_awaits(r))
        return false;
    op_wake_at(&rd->op, round_hedge_us(r));
    return true;
}

static bool is_unanimous(const struct read_op *rd, const struct round *r)
{
    for (unsigned i = 0; i < r->n_votes; i++)
        if (!rd->holds[i].agrees || !r->legs[i].ans.promised)
            return false;
    return ballot_cmp(rd->ballot, rd->res.rec.rec.version) > 0;
}

bool read_finish_seal(struct read_op *rd, const struct round *r)
{
    const struct client_opts *opts = &rd->op.c->opts;
    const struct record *rec = &rd->res.rec.rec;
    struct span key = buf_span(&rd->op.key);
    struct note intent;

    if (!rd->seals)
        return true;
    if (is_unanimous(rd, r)) {
        seals_add(opts->seals, key, rec, transport_now_us(opts->transport));
        return rd->raw || !record_intent(rec, &intent);
    }
    /* Each lookup would otherwise leave a marker's tombstone, which is never dropped. */
    return key_is_marker(key) && ballot_is_none(rec->version) &&
           !rd->alias.args.seals_absent_marker;
}
