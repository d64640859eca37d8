/* errors.c - the table of errors in docs/guide/mount.md, as conditions. */
#include "tests/whole/checks/errors.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/base/text.h"
#include "tests/whole/checks/history.h"
#include "tests/whole/checks/verdict.h"
#include "tests/whole/faults/faults.h"
#include "tests/whole/machines/disk.h"
#include "tests/whole/report/tally.h"

#define CONTENTION_TIMEOUTS 12U /* after which a writer gets EBUSY */
#define TIMEOUT_SLACK_US VT_S

static uint64_t timeout_us(void)
{
    return world.timeout_s * VT_S;
}

static uint64_t earlier_by(uint64_t us, uint64_t span_us)
{
    return us > span_us ? us - span_us : 0;
}

static bool says(struct span details, const char *text)
{
    return memmem(details.data, details.len, text, strlen(text)) != NULL;
}

bool may_have_lacked_quorum(const struct seat *s, uint64_t since_us)
{
    return episode_touches(&world.outage, since_us) || episode_touches(&s->cut_off, since_us);
}

bool may_have_lost_lease(const struct seat *s, uint64_t since_us)
{
    return may_have_lacked_quorum(s, earlier_by(since_us, world.lock_lease_s * VT_S));
}

bool were_disks_known_full(uint64_t since_us)
{
    uint64_t filled_by_us = earlier_by(since_us, EPISODE_AFTERMATH_US);
    unsigned n_with_room = 0;

    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        n_with_room += n->role != NODE_UNUSED && disk_filled_us(n->disk) > filled_by_us;
    return n_with_room <= 1 && !episode_touches(&world.outage, filled_by_us);
}

/* --- errors --- */

static bool is_any_link_slow(uint64_t since_us)
{
    for (const struct seat *s = world.seats; s < world.seats + world.n_seats; s++)
        if (episode_touches(&s->slow, since_us))
            return true;
    return episode_touches(&world.slow_node, since_us);
}

static bool is_outage(const struct attempt *a)
{
    if (a->session != NULL)
        return may_have_lacked_quorum(a->session->seat, a->since_us);
    return episode_touches(&world.outage, a->since_us) ||
           episode_touches(&a->gateway->impaired, a->since_us);
}

/* The calls of a hard mount wait for longer than any run lasts. */
static bool must_wait(const struct session *s)
{
    return s != NULL && s->seat->mode == MODE_HARD && s->state == SESSION_MOUNTED;
}

static uint64_t back_to_start_of(const struct episode *e, uint64_t us)
{
    return episode_touches(e, us) ? min_u64(e->begun_us, us) : us;
}

/* In an outage, a mount admits writes by the room that the nodes reported last. */
static uint64_t room_known_us(const struct attempt *a)
{
    uint64_t us = a->since_us;

    if (a->session == NULL || a->effect != STORES || !is_outage(a))
        return us;
    us = back_to_start_of(&world.outage, back_to_start_of(&a->session->seat->cut_off, us));
    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        us = back_to_start_of(&n->impaired, us);
    return us;
}

static bool is_lack_of_room(const struct attempt *a)
{
    if (!episode_touches(&world.full, room_known_us(a)))
        return false;
    /* Write-behind fails its deletions and barriers too, and all changes depend on earlier ones. */
    if (a->effect == STORES || (a->session != NULL && mode_is_write_behind(a->session->seat->mode)))
        return true;
    return disks_shortages().of_reserve_us >= a->since_us ||
           (a->effect == READS && disks_shortages().of_value_us >= a->since_us);
}

/*
 * A file's next fsync reports discarded data with the error of that time. Files change their names,
 * but stay in their workload's directory.
 */
static bool may_report_discard(const struct attempt *a, int err)
{
    char area[16], workload[32], key[64], error[32];

    if (sscanf(a->what, "fsync %15[^/]/%31[^/]", area, workload) != 2)
        return false;
    (void)snprintf(key, sizeof(key), "key=%s/%s/", area, workload);
    (void)snprintf(error, sizeof(error), " error=%s ", strerrorname_np(-err));
    for (struct span rest = buf_span(&a->session->discards); rest.len > 0;) {
        struct span line = text_until(&rest, '\n');

        if (says(line, key) && says(line, error))
            return true;
    }
    return false;
}

/* Nodes free a replaced value early with short leases, on full disks, or at a restart. */
static bool may_have_freed_blocks(const struct attempt *a)
{
    return world.block_lease_s != 0 || episode_touches(&world.full, a->since_us) ||
           episode_touches(&world.outage, a->since_us);
}

static bool is_explained(const struct attempt *a, int err)
{
    const struct session *s = a->session;

    if (may_report_discard(a, err))
        return true;
    switch (-err) {
    case EHOSTDOWN:
        return is_outage(a) && !must_wait(s);
    case EBUSY:
        return vt_now() - a->since_us >= CONTENTION_TIMEOUTS * timeout_us();
    case ENOSPC:
        return is_lack_of_room(a);
    case EIO:
        return (faults_include(DAMAGES_DATA) && is_outage(a)) ||
               (s != NULL && (s->n_setbacks > 0 || may_have_lost_lease(s->seat, a->since_us)));
    case EROFS:
        return s != NULL && s->has_lost_tree;
    case ENOTCONN:
    case EINTR:
        return s != NULL && (s->state > SESSION_MOUNTED || s->has_lost_tree);
    default:
        return (s != NULL && s->n_setbacks > 0) || may_have_freed_blocks(a);
    }
}

int vet_error(const struct attempt *a, int err)
{
    switch (-err) {
    case EHOSTDOWN:
    case EBUSY:
        REQUIRE(AVAILABLE, is_explained(a, err), "%s fails with %s, although a quorum is in reach",
                a->what, strerrorname_np(-err));
        break;
    case ENOSPC:
    case EIO:
    case EROFS:
    case ENOTCONN:
    case EINTR:
        REQUIRE(DOCUMENTED_ERRORS, is_explained(a, err),
                "%s fails with %s, which no fault explains", a->what, strerrorname_np(-err));
        break;
    case ESTALE:
        if (!is_explained(a, err))
            return err;
        break;
    default:
        return err;
    }
    tally_add(TOPIC_ERROR, strerrorname_np(-err), 1);
    return EXCUSED;
}

/* --- durations --- */

void vet_duration(const struct session *s, const char *request, uint64_t sent_us)
{
    const struct seat *seat = s->seat;
    uint64_t took_us = vt_now() - sent_us;

    if (strcmp(request, "SETLKW") == 0 || episode_touches(&seat->paused, sent_us) ||
        is_any_link_slow(sent_us) || s->state != SESSION_MOUNTED)
        return;
    if (!may_have_lacked_quorum(seat, sent_us) && !episode_touches(&world.full, sent_us))
        REQUIRE(PROGRESS, took_us <= CONTENTION_TIMEOUTS * timeout_us(),
                "%s on %s takes %.1f s, although a quorum is in reach", request,
                seat->machine->name, (double)took_us / 1e6);
    if (seat->mode != MODE_HARD && seat->silenced.depth > 0 && seat->silenced.begun_us <= sent_us)
        REQUIRE(AVAILABLE, took_us <= timeout_us() + TIMEOUT_SLACK_US,
                "%s on %s takes %.1f s without a quorum", request, seat->machine->name,
                (double)took_us / 1e6);
}

/* --- log events --- */

static struct session *logging_session(void)
{
    for (const struct seat *s = world.seats; s <= world.seats + world.n_seats; s++)
        if (s->session != NULL && s->session->process == vt_process())
            return s->session;
    return NULL;
}

static bool is_one_of(const char *name, const char *names)
{
    size_t len = strlen(name);

    for (const char *at = names; (at = strstr(at, name)) != NULL; at += len)
        if (at[-1] == ' ' && at[len] == ' ')
            return true;
    return false;
}

/* A discard excuses later errors and losses, so it needs a cause of its own. */
static bool is_discard_explained(const struct session *s, struct span details)
{
    if (s->state != SESSION_MOUNTED || s->has_lost_tree)
        return true;
    if (says(details, "cause=overwrite-failed"))
        return s->n_failed_writes > 0;
    if (says(details, "cause=queue-full"))
        return false;
    if (says(details, "cause=unstorable") &&
        (world.block_lease_s != 0 || faults_include(DAMAGES_DATA)))
        return true;
    if (says(details, "cause=file-replaced") && says(details, "quotas/"))
        return true; /* only that workload deletes files that others are writing */
    return may_have_lacked_quorum(s->seat, s->started_us) ||
           episode_touches(&world.full, s->started_us);
}

/* Until it learns the layout, an empty node goes by a newer cluster.json than others have read. */
static bool may_have_other_ring(struct span details)
{
    struct span name = text_until(&details, ' ');

    (void)text_until(&name, '=');
    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        if (episode_touches(&n->wiped, vt_now()) && text_is(name, n->machine->name))
            return world.has_changed_ring;
    return false;
}

void vet_event(const char *name, struct span details)
{
    struct session *s = logging_session();

    if (is_one_of(name, " key-lost key-outdated reverted superseded displaced store-damaged "
                        "ring-changed subdir-removed unexpected-transition ") ||
        (strcmp(name, "ring-differs") == 0 && !may_have_other_ring(details)) ||
        (strcmp(name, "damaged") == 0 && !faults_include(DAMAGES_DATA)))
        violate(DOCUMENTED_ERRORS, "the event %s is logged, which no fault explains", name);
    if (s != NULL && is_one_of(name, " tree-lost tree-lock-lost ")) {
        REQUIRE(FAILOVER, may_have_lost_lease(s->seat, vt_now() - 2 * timeout_us()),
                "%s loses its tree, although a quorum is in reach", s->seat->machine->name);
        s->has_lost_tree = true;
    }
    if (s != NULL && strcmp(name, "not_stored") == 0) {
        buf_addf(&s->discards, "%.*s\n", (int)details.len, (const char *)details.data);
        REQUIRE(DURABLE, is_discard_explained(s, details),
                "%s discards data, which no fault explains: %.*s", s->seat->machine->name,
                (int)details.len, (const char *)details.data);
    }
    if (s != NULL && is_one_of(name, " not_stored write-conflict "))
        history_note_setback(s);
}
