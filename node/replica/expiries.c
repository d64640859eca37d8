/* expiries.c - reads the store's index, and tells its reader of rows that are added behind it. */
#include "node/replica/expiries.h"

#include "common/client/keys/expire.h"
#include "node/replica/present.h"
#include "node/replica/replica_impl.h"
#include "node/store/expiry_row.h"

int expiries_list(struct replica *r, struct span after, int64_t until_ns, unsigned cap,
                  struct buf *out)
{
    struct store *s = r->opts.store;
    struct buf before = {0};
    int n;

    expiry_row_add(&before, until_ns + 1, (struct span){0});
    n = before.err < 0 ? before.err : s->ops->expiries_list(s, after, buf_span(&before), cap, out);
    buf_fini(&before);
    return n;
}

bool expiries_confirm(struct replica *r, struct span row)
{
    struct store *s = r->opts.store;
    struct span key = expiry_row_key(row);
    struct present p = PRESENT_NONE;
    unsigned slot = promises_lock(r->promises, key);
    bool stale = present_load(r, key, false, &p) == 0 && p.state != PRESENT_DAMAGED_RECORD &&
                 (p.rec.expires_ns == 0 || p.rec.expires_ns != expiry_row_time(row));

    if (stale && replica_is_certain(r)) /* or the row may belong to a put that is yet to show */
        (void)s->ops->expiries_drop(s, row);
    promises_unlock(r->promises, slot);
    present_fini(&p);
    return !stale;
}

void expiries_note_doubt(struct replica *r, const struct record *rec)
{
    if (expiry_is_marked(rec->expires_ns))
        atomic_store(&r->has_doubtful_expiry, true);
}

void expiries_note(struct replica *r, const struct record *rec)
{
    int64_t earliest = atomic_load(&r->earliest_expiry_ns);

    expiries_note_doubt(r, rec);
    while (rec->expires_ns != 0 && (earliest == 0 || rec->expires_ns < earliest) &&
           !atomic_compare_exchange_weak(&r->earliest_expiry_ns, &earliest, rec->expires_ns))
        continue;
}

bool expiries_take_doubt(struct replica *r)
{
    return atomic_exchange(&r->has_doubtful_expiry, false);
}

int64_t expiries_take_earliest(struct replica *r)
{
    int64_t earliest = atomic_exchange(&r->earliest_expiry_ns, 0);

    return earliest != 0 ? earliest : INT64_MAX;
}
