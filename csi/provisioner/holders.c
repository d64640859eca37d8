/* holders.c - as for a standby, a holder is dead once its tenancy is unchanged for a lease. */
#include "csi/provisioner/holders.h"

#include <errno.h>
#include <time.h>

#include "common/cluster/tenancies.h"

#define POLL_NS 200000000L

struct search {
    struct tenancies io;
    struct span key;
};

static int revoke_if_dead(void *arg, struct span tree, const struct stored_tenancy *found)
{
    uint64_t until_us = clock_now_us() + found->tenancy.lease_ms * UINT64_C(1000);
    struct stored_tenancy now = *found;
    struct search *s = arg;

    if (!span_has_prefix(tree, s->key)) /* a tree above the volume is not the driver's to revoke */
        return 0;
    while (now.tenancy.state != TENANCY_REVOKED && clock_now_us() < until_us) {
        int err;

        (void)nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, NULL);
        err = tenancies_read(&s->io, tree, &now);
        if (err < 0)
            return err == -ENOENT ? 0 : err;
        if (now.seq != found->seq && now.tenancy.state != TENANCY_REVOKED)
            return err_set(&s->io.why, -EBUSY, "%.*s is still mounted by process %u on %s",
                           (int)tree.len, (const char *)tree.data, now.tenancy.pid,
                           now.tenancy.host);
    }
    return tenancies_revoke(&s->io, tree, &now);
}

int holders_revoke_dead(const struct directory *dir, struct err *why)
{
    struct search s = {{.cluster = dir->cluster}, span_str(dir->key)};
    int err = tenancies_visit(&s.io, s.key, revoke_if_dead, &s);

    return err < 0 ? err_set(why, err, "%s", s.io.why.msg) : 0;
}
