/*
 * holders.c - as for a standby, a holder is dead once its record is unchanged for a lease. Nobody
 * can renew in an outage, so only the time between successful checks in quick succession counts.
 */
#include "csi/provisioner/holders.h"

#include <errno.h>

#include "common/base/hash.h"
#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/base/text.h"
#include "common/cluster/tenancies.h"

#define STEP_MAX_US (UINT64_C(3000) * HOLDERS_PERIOD_MS)
#define LEASE_MAX_MS 3600000U

struct observation {
    uint64_t holder; /* a hash of its record's key */
    uint64_t seq, seen_us, silent_us;
};

struct search {
    const struct directory *dir;
    struct tenancies io;
    struct span before; /* the observations of the previous check */
    struct buf after;
    struct err undecided; /* names a holder in `after` */
};

/* Returns 0 if the holder's lease has expired, -EBUSY if it was renewed, or HOLDERS_UNDECIDED. */
static int observe(struct search *s, struct span key, uint64_t seq, uint64_t lease_ms)
{
    struct observation now = {hash_xxh3(key), seq, clock_now_us(), 0};
    const struct observation *all = (const void *)s->before.data;

    for (size_t i = 0; i < s->before.len / sizeof(*all); i++) {
        if (all[i].holder != now.holder)
            continue;
        if (all[i].seq != seq)
            return -EBUSY;
        now.silent_us = all[i].silent_us + min_u64(now.seen_us - all[i].seen_us, STEP_MAX_US);
    }
    if (now.silent_us >= lease_ms * 1000)
        return 0;
    buf_add(&s->after, &now, sizeof(now));
    return HOLDERS_UNDECIDED;
}

static int check_tenancy(void *arg, struct span tree, const struct stored_tenancy *found)
{
    const struct tenancy *t = &found->tenancy;
    struct search *s = arg;
    int err;

    if (!span_has_prefix(tree, span_str(s->dir->key))) /* a tree above is not the driver's */
        return 0;
    err = t->state == TENANCY_REVOKED ? 0 : observe(s, tree, found->seq, t->lease_ms);
    if (err == 0)
        return tenancies_revoke(&s->io, tree, found);
    err_set(err == -EBUSY ? &s->io.why : &s->undecided, 0,
            "%.*s is still mounted by process %u on %s", (int)tree.len, (const char *)tree.data,
            t->pid, t->host);
    return err == -EBUSY ? err : 0;
}

static int check_user(void *arg, struct ledger_key key, struct ledger_entry *entry)
{
    struct search *s = arg;
    struct ledger ledger = directory_ledger(s->dir);
    struct span rest = buf_span(&entry->text), name;
    uint64_t lease_ms;
    int err;

    if (!text_number(text_until(&rest, '\n'), LEASE_MAX_MS, &lease_ms))
        lease_ms = LEDGER_USER_LEASE_MS;
    name = text_until(&rest, '\n');
    err = observe(s, span_str(key.worker), entry->seq, lease_ms);
    if (err == 0)
        return ledger_remove(&ledger, key, entry->seq, &s->io.why);
    err_set(err == -EBUSY ? &s->io.why : &s->undecided, 0, "%s is still in use on %s", s->dir->key,
            log_quote(name.data, name.len));
    return err == -EBUSY ? err : 0;
}

int holders_check(const struct directory *dir, struct buf *observations, struct err *why)
{
    struct search s = {dir, {.cluster = dir->cluster}, buf_span(observations), {0}, {""}};
    struct ledger ledger = directory_ledger(dir);
    int err = tenancies_visit(&s.io, span_str(dir->key), check_tenancy, &s);

    if (err == 0)
        err = ledger_visit(&ledger, LEDGER_USER, dir->handle, check_user, &s, &s.io.why);
    if (err == 0)
        err = s.after.err;
    buf_fini(observations);
    if (err == 0 && s.after.len > 0) {
        *observations = s.after;
        return err_set(why, HOLDERS_UNDECIDED, "%s", s.undecided.msg);
    }
    buf_fini(&s.after);
    return err < 0 ? err_set(why, err, "%s", s.io.why.msg) : 0;
}
