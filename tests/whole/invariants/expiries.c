/* expiries.c - measures each ttl in true time, whatever the clocks of the nodes say. */
#include "tests/whole/invariants/mirror.h"

#include "common/base/id_map.h"
#include "common/client/register/expiry.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/sched/replaces.h"

/* By expires_ns, which follows a file through renames, links, journals and backups. */
static struct id_map dated_us, due_us;

REPLACES(expiry_after);
int64_t __wrap_expiry_after(struct time_reading now, uint64_t ttl_ms)
{
    int64_t expires_ns = __real_expiry_after(now, ttl_ms);
    uint64_t id = (uint64_t)expires_ns, until_us = vt_now() + ttl_ms * VT_MS;

    if (id != 0 && (id_map_get(&due_us, id) == 0 || until_us < id_map_get(&due_us, id))) {
        (void)id_map_set(&dated_us, id, vt_now());
        (void)id_map_set(&due_us, id, until_us);
    }
    return expires_ns;
}

void check_expiry(const struct version *v)
{
    uint64_t id, since_us, until_us, error_us;

    if (v->rec.expires_ns != 0)
        REQUIRE(EXPIRY, id_map_get(&due_us, (uint64_t)v->rec.expires_ns) != 0,
                "%s has an expiry time that no ttl has set: %s", show_ballot(v->ballot),
                show_key(v->key));
    if (!is_live(v->parent) || !record_expired_as(&v->parent->rec, &v->rec))
        return;
    id = (uint64_t)v->parent->rec.expires_ns;
    since_us = id_map_get(&dated_us, id);
    until_us = id_map_get(&due_us, id);
    error_us = world_expiry_error_us(since_us);
    tally_add(TOPIC_WORLD, "an expiry that must be on time", error_us != VT_NEVER);
    REQUIRE(EXPIRY, vt_now() >= earlier_by(until_us, error_us),
            "%s expires a key %.6f s before its ttl of %.3f s has passed: %s",
            v->proposer->machine->name, (double)(until_us - vt_now()) / 1e6,
            (double)(until_us - since_us) / 1e6, show_key(v->key));
}
