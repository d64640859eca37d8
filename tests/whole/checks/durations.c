/*
 * durations.c - checks how long a mount takes to answer one request of the kernel.
 *
 * mount.md, Errors: "Each step of a call has its own `timeout`, so a call can take longer to fail
 * if the quorum comes and goes. It also waits while a transfer makes progress, or while other
 * writers have their turns." With `hard`, the time of outages does not count either.
 */
#include <string.h>

#include "common/base/minmax.h"
#include "common/proto/key_class.h"
#include "tests/whole/checks/errors.h"
#include "tests/whole/checks/lapses.h"
#include "tests/whole/checks/verdict.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/workloads/program.h"

#define SLACK_US VT_S
#define TAKE_OVER_US (2 * VT_S) /* for which an abandoned rename stands still */
#define ROUND_TRIPS_MAX 60U     /* of the longest calls, which rename directories */

struct answered {
    const struct session *session;
    struct file_ref file;
    const char *request;
    uint64_t sent_us;
};

static uint64_t timeout_us(void)
{
    return world.timeout_s * VT_S;
}

/*
 * What another mount has left half done is taken over only after a wait. mount.md, Renaming a
 * directory: "the cluster completes or undoes it within seconds". locks.md, Failures: a request
 * "may have to wait the full 15 s".
 */
static bool may_await_silent_mount(const struct answered *r)
{
    uint64_t since_us = earlier_by(r->sent_us, world.lock_lease_s * VT_S);

    for (const struct seat *s = world.seats; s < world.seats + world.n_seats; s++)
        if (s != r->session->seat && may_have_lacked_quorum(s, since_us))
            return true;
    return world.n_abandoned > 0;
}

/* The same holds if an outage has interrupted the mount's own rename of a directory on the path. */
static bool may_await_own_rename(const struct answered *r)
{
    uint64_t since_us = earlier_by(r->sent_us, TAKE_OVER_US);
    struct key marker = key_of("%.*s/", (int)r->file.key.len, (const char *)r->file.key.data);

    if (!may_have_lacked_quorum(r->session->seat, since_us))
        return false;
    for (struct span dir = span_str(marker.text); dir.len > 0; dir = key_parent(dir))
        if (was_being_renamed(dir, r->sent_us))
            return true;
    return false;
}

/*
 * mount.md, Errors: "Each step of a call has its own `timeout`". A quorum needs the node that is
 * late if another is down, or if there are fewer than three copies. Both count as an outage.
 */
static bool may_have_had_late_quorum(uint64_t since_us)
{
    return episode_touches(&world.disruption, since_us) ||
           (episode_touches(&world.outage, since_us) &&
            episode_touches(&world.lagging_node, since_us));
}

/*
 * mount.md, Renaming a directory: "kvfs must rename every file below the directory", for which it
 * takes turns with others, and "calls inside the directory wait until the rename is complete".
 */
static bool has_awaited_turns_of_rename(const struct answered *r)
{
    uint64_t due_us = r->sent_us + timeout_us();
    struct key marker;

    if (vt_now() <= due_us)
        return false;
    marker = key_of("%.*s/", (int)r->file.key.len, (const char *)r->file.key.data);
    return has_taken_turns_below(span_str(marker.text), r->session, due_us) &&
           (strncmp(r->request, "RENAME", strlen("RENAME")) == 0 ||
            was_being_renamed(span_str(marker.text), due_us));
}

static unsigned count_timeouts(const struct answered *r)
{
    const struct seat *seat = r->session->seat;

    if (may_have_had_late_quorum(r->sent_us) || has_awaited_turns_of_rename(r) ||
        file_has_met(r->file, FILE_WRITTEN, r->session, r->sent_us + timeout_us()))
        return CONTENTION_TIMEOUTS;
    if (!may_have_lacked_quorum(seat, r->sent_us) && !episode_touches(&world.full, r->sent_us))
        return 1;
    return 1 + timeline_overlap(reach_gains(seat), r->sent_us).n_periods;
}

/* limits.md: "A call that flushes several files [...] can take a second longer to fail". */
static uint64_t spread_us(const struct answered *r)
{
    bool may_release_lock = r->session->has_locked && strstr("FLUSH SETLK RELEASE", r->request);

    return may_release_lock && may_have_lacked_quorum(r->session->seat, r->sent_us) ? VT_S : 0;
}

static uint64_t limit_us(const struct answered *r)
{
    const struct seat *seat = r->session->seat;
    uint64_t us = count_timeouts(r) * timeout_us() + spread_us(r);
    auto recalls = timeline_overlap(lapses_stalled_recalls(), r->sent_us);

    us += timeline_overlap(&world.slow_transfers, r->sent_us).total_us;
    /* writebehind.md: the wait for a recall does not count, and restarts the timeout. */
    us += recalls.total_us + recalls.n_periods * timeout_us();
    if (seat->mode == MODE_HARD)
        us += timeline_overlap(reach_in_doubt(seat), r->sent_us).total_us;
    if (may_await_silent_mount(r))
        us += strstr(r->request, "LK") != NULL ? world.lock_lease_s * VT_S : TAKE_OVER_US;
    else if (may_await_own_rename(r))
        us += TAKE_OVER_US;
    return us;
}

void vet_duration(const struct session *s, struct file_ref file, const char *request,
                  uint64_t sent_us)
{
    const struct seat *seat = s->seat;
    uint64_t work_us = ROUND_TRIPS_MAX * (net_weather.delay_us + world.sync_us);
    uint64_t took_us = vt_now() - sent_us, allowed_us, lost_us;

    tally_add(TOPIC_EXCUSE, "requests", 1);
    if (strcmp(request, "SETLKW") == 0 || seat->paused.ended_us >= sent_us ||
        seat->paused.depth > 0 || s->state != SESSION_MOUNTED) {
        tally_add(TOPIC_EXCUSE, "requests that may take any time", 1);
        return;
    }
    allowed_us = limit_us(&(struct answered){s, file, request, sent_us});
    tally_add(TOPIC_EXCUSE, "requests that may take over `timeout` and 2 s",
              allowed_us > timeout_us() + TAKE_OVER_US);
    REQUIRE(PROGRESS, took_us <= allowed_us + max_u64(SLACK_US, work_us),
            "%s of %.*s on %s takes %.1f s, of which %.1f s are explained", request,
            (int)file.key.len, (const char *)file.key.data, seat->machine->name,
            (double)took_us / 1e6, (double)allowed_us / 1e6);
    lost_us = timeline_overlap(reach_lost(seat), sent_us).longest_us;
    allowed_us = (1 + timeline_overlap(reach_gains(seat), sent_us).n_periods) * timeout_us() +
                 timeline_overlap(&world.slow_transfers, sent_us).total_us +
                 spread_us(&(struct answered){s, file, request, sent_us});
    if (seat->mode != MODE_HARD && lost_us > 0)
        REQUIRE(AVAILABLE, lost_us <= allowed_us + SLACK_US,
                "%s on %s waits %.1f s without a quorum", request, seat->machine->name,
                (double)lost_us / 1e6);
}

void vet_local_read(const struct session *s, uint64_t sent_us)
{
    uint64_t lost_us = timeline_overlap(reach_lost(s->seat), sent_us).longest_us;

    REQUIRE(AVAILABLE,
            lost_us <= EPISODE_AFTERMATH_US || episode_touches(&s->seat->paused, sent_us),
            "a read of its own appends on %s waits %.1f s without a quorum", s->seat->machine->name,
            (double)lost_us / 1e6);
}
