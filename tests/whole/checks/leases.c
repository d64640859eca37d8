/* leases.c - checks each revocation against the lease's renewals and its holder's reach. */
#include "tests/whole/checks/leases.h"

#include <stdlib.h>

#include "tests/whole/checks/reach.h"
#include "tests/whole/checks/verdict.h"
#include "tests/whole/invariants/findings.h"
#include "tests/whole/machines/disk.h"
#include "tests/whole/report/tally.h"

/*
 * locks.md, Failures: "If the renewals stop for 15 s", other mounts may take the locks. These are
 * shares of that time, in percent. The last renewal may precede an outage by 2 s of 15.
 */
#define UNCHANGED_MIN 90U
#define OUT_OF_REACH_MIN 70U

struct lease {
    struct lease *older;
    struct buf key;
    const struct session *holder;
    enum { LEASE_HELD, LEASE_REVOKED, LEASE_RETURNED } state;
    struct buf renewals_us; /* when each seq from 1 on was first proposed */
    uint64_t revoked_seq;
    uint64_t replaced_us; /* by the holder's next lease, or VT_NEVER */
    struct timeline out_of_reach;
};

static struct lease *newest;

static uint64_t share_of_lease_us(unsigned percent)
{
    return world.lock_lease_s * VT_S * percent / 100;
}

static uint64_t n_renewals(const struct lease *l)
{
    return l->renewals_us.len / sizeof(uint64_t);
}

static bool is_relied_on(const struct lease *l)
{
    return l->state != LEASE_RETURNED && l->replaced_us == VT_NEVER &&
           l->holder->process->state != VT_ENDED;
}

static struct lease *find_lease(struct span key)
{
    struct lease *l = newest;

    while (l != NULL && !span_eq(buf_span(&l->key), key))
        l = l->older;
    return l;
}

/* A write-behind mount has a second lease, by which it bars those of 0.11.0. */
static struct lease *add_lease(const struct session *holder, struct span key)
{
    struct lease *added = malloc(sizeof(*added));

    assert(added != NULL);
    for (struct lease *l = newest; l != NULL; l = l->older)
        if (l->holder == holder && l->replaced_us == VT_NEVER &&
            !mode_is_write_behind(holder->seat->mode))
            l->replaced_us = vt_now();
    *added = (struct lease){newest, .holder = holder, .replaced_us = VT_NEVER};
    buf_add_span(&added->key, key);
    return newest = added;
}

static void note_renewal(struct lease *l, uint64_t seq)
{
    while (n_renewals(l) < seq)
        buf_u64(&l->renewals_us, vt_now());
    if (l->state == LEASE_REVOKED && seq > l->revoked_seq) /* a renewal has won the race */
        l->state = LEASE_HELD;
}

static void check_revocation(const struct lease *l, uint64_t seq)
{
    const struct seat *seat = l->holder->seat;
    const char *holder = seat->machine->name;
    uint64_t renewed_us = ((const uint64_t *)(const void *)l->renewals_us.data)[seq - 2];
    uint64_t away_us = timeline_overlap(&l->out_of_reach, renewed_us).total_us;

    /* The leases of an exclusive mount also end with its tenancy, which has other replicas. */
    if (seat->area->kind == AREA_EXCLUSIVE) {
        renewed_us = earlier_by(renewed_us, share_of_lease_us(100));
        away_us += timeline_overlap(reach_in_doubt(seat), renewed_us).total_us;
    }
    REQUIRE(ATOMIC, vt_now() - renewed_us >= share_of_lease_us(UNCHANGED_MIN),
            "the lease of %s is revoked %.1f s after a renewal", holder,
            (double)(vt_now() - renewed_us) / 1e6);
    /* A creation that has failed leaves a lease that nobody renews. */
    REQUIRE(AVAILABLE, away_us >= (seq == 2 ? 1 : share_of_lease_us(OUT_OF_REACH_MIN)),
            "%s loses its lease after only %.1f s out of reach", holder, (double)away_us / 1e6);
    tally_add(TOPIC_TOTAL, "leases of running mounts that were revoked", 1);
}

void leases_note_proposal(const struct session *by, struct span key, const struct record *rec)
{
    struct lease *l = find_lease(key);

    if (l == NULL && by != NULL && record_is_live(rec))
        l = add_lease(by, key);
    if (l == NULL)
        return;
    if (record_is_live(rec)) {
        note_renewal(l, rec->seq);
    } else if (l->state == LEASE_HELD && by == l->holder) {
        l->state = LEASE_RETURNED;
    } else if (l->state == LEASE_HELD && rec->seq >= n_renewals(l) && rec->seq >= 2) {
        assert(rec->seq <= n_renewals(l) + 1);
        if (is_relied_on(l) && l->holder->state == SESSION_MOUNTED)
            check_revocation(l, rec->seq);
        l->state = LEASE_REVOKED;
        l->revoked_seq = rec->seq;
    }
}

void leases_sample(uint64_t previous_us)
{
    bool lacks_room = world.full.depth > 0 && disks_shortages().of_reserve_us != 0;

    for (struct lease *l = newest; l != NULL; l = l->older)
        if (is_relied_on(l) &&
            (lacks_room || may_lack_quorum_of(l->holder->seat, buf_span(&l->key))))
            timeline_add(&l->out_of_reach, previous_us);
}

bool may_have_lost_lease(const struct seat *s, uint64_t since_us)
{
    for (const struct lease *l = newest; l != NULL; l = l->older)
        if (l->holder == s->session && l->state == LEASE_REVOKED && l->replaced_us >= since_us)
            return true;
    /* A standby revokes the tenancy first, and the holder may notice before its leases follow. */
    return s->session != NULL && has_lost_tenancy(s->session->process);
}
