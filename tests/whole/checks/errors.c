/* errors.c - the table of errors in docs/guide/mount.md, as conditions. */
#include "tests/whole/checks/errors.h"

#include <errno.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/base/text.h"
#include "tests/whole/checks/discards.h"
#include "tests/whole/checks/history.h"
#include "tests/whole/checks/lapses.h"
#include "tests/whole/checks/staging.h"
#include "tests/whole/checks/verdict.h"
#include "tests/whole/faults/faults.h"
#include "tests/whole/machines/disk.h"
#include "tests/whole/machines/mounts.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/trees/trees.h"

/* --- errors --- */

/* mount.md, Errors: "A call that finds no quorum fails". http.md, Errors: 503. */
static bool is_outage(const struct attempt *a)
{
    if (a->session != NULL)
        return may_have_lacked_quorum(a->session->seat, a->since_us);
    return episode_touches(&world.outage, a->since_us) ||
           episode_touches(&a->gateway->impaired, a->since_us);
}

/* outages.md: "With `hard`, a call waits for up to an hour", which is longer than any run. */
static bool must_wait(const struct session *s)
{
    return s != NULL && s->seat->mode == MODE_HARD && s->state == SESSION_MOUNTED;
}

static uint64_t back_to_start_of(const struct episode *e, uint64_t us)
{
    return episode_touches(e, us) ? min_u64(e->begun_us, us) : us;
}

/* mount.md, Errors: the disks "were full when the nodes last responded". */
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

/* operating.md, A full disk: writes fail, as does what needs more of the reserve than is left. */
static bool is_lack_of_room(const struct attempt *a)
{
    if (!episode_touches(&world.full, room_known_us(a)))
        return false;
    /* writebehind.md: "barriers and new changes fail. [...] Even deletions fail then". */
    if (a->effect == STORES || (a->session != NULL && mode_is_write_behind(a->session->seat->mode)))
        return true;
    return disks_shortages().of_reserve_us >= a->since_us ||
           (a->effect == READS && disks_shortages().of_value_us >= a->since_us);
}

/* limits.md, Open files: an old version is freed if "most of its replicas restarted". */
static bool may_quorum_have_restarted(uint64_t since_us)
{
    unsigned n_started = 0;

    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        n_started += n->started_us > since_us;
    return n_started > world.replicas_min / 2;
}

/*
 * limits.md, Open files: readers "get `ESTALE` only if the nodes have freed that version", as when
 * "the nodes' disks ran low". http.md, Limits says the same of downloads. configuration.md on a
 * short `--block-lease`: "open files and uploads may lose data".
 */
static bool may_have_freed_blocks(const struct attempt *a)
{
    uint64_t since_us = a->file.since_us;
    /* A mount's reader follows writes in place, but a download does not. */
    enum file_fate fate = a->session != NULL ? FILE_OVERWRITTEN : FILE_WRITTEN;

    return a->effect != LOOKS_UP &&
           file_has_met(a->file, fate, NULL, earlier_by(since_us, world.timeout_s * VT_S)) &&
           (world.block_lease_s != 0 ||
            episode_touches(&world.full, earlier_by(since_us, FULL_AFTERMATH_US)) ||
            may_quorum_have_restarted(since_us));
}

/* The same sentence of configuration.md: uploads are renewed too rarely for a short lease. */
static bool may_have_lost_upload(const struct attempt *a)
{
    return a->session != NULL && a->effect != LOOKS_UP && has_upload_expired(a->session, a->file);
}

/* verbs: separated by spaces. */
static bool is_call_of(const struct attempt *a, const char *verbs)
{
    struct span what = span_str(a->what), verb = text_until(&what, ' ');

    for (struct span rest = span_str(verbs); rest.len > 0;)
        if (span_eq(text_until(&rest, ' '), verb))
            return true;
    return false;
}

static bool may_release_lock(const struct attempt *a)
{
    return a->locked_us != 0 && is_call_of(a, "unlock close lock trylock");
}

/* writebehind.md, Barriers. A write is one if its descriptor has O_SYNC, which is unknown here. */
static bool may_be_barrier(const struct attempt *a)
{
    return may_release_lock(a) ||
           is_call_of(
               a, "fsync fdatasync ioctl write writev append appendv fallocate copy_file_range");
}

/*
 * writebehind.md: "The next barrier fails with `ESTALE` after a conflict, and with `EIO` after data
 * was lost. Each error is reported only once".
 */
static bool takes_setback(const struct attempt *a, int err)
{
    struct session *s = a->session;

    if (s == NULL || !mode_is_write_behind(s->seat->mode) || (err != -EIO && err != -ESTALE) ||
        !may_be_barrier(a) || s->n_reported_setbacks == s->n_setbacks)
        return false;
    s->n_reported_setbacks++;
    return true;
}

/* mount.md, When a flush fails: "Each open descriptor of the file gets an error once". */
static bool may_report_loss(const struct attempt *a, int err)
{
    const struct session *s = a->session;

    /* mount.md, Locks: a release "first flushes the guarded changes", and reports their errors. */
    if (err == -ESTALE && may_release_lock(a) && trees_have_orphan(s))
        return true;
    if (s == NULL || s->n_setbacks == 0)
        return false;
    if (may_release_lock(a) && has_discarded_since(s, a->since_us, err))
        return true;
    return a->effect != LOOKS_UP && discard_explains(s, a->file, err);
}

/*
 * mount.md, Losing a lock: "its guarded writes fail with `EIO`". In a container, kvfs "treats them
 * all as the holder of the lock". failover.md: for a lost tree, "that covers every process".
 */
static bool may_have_lost_lock(const struct attempt *a)
{
    const struct session *s = a->session;

    if (s == NULL)
        return false;
    if (s->seat->area->kind == AREA_EXCLUSIVE)
        return may_have_lost_lease(s->seat, s->started_us);
    if (a->effect == LOOKS_UP)
        return false;
    if (s->seat->kernel.hides_callers && s->has_locked)
        return may_have_lost_lease(s->seat, s->started_us);
    return a->locked_us != 0 && may_have_lost_lease(s->seat, a->locked_us);
}

/* limits.md: "a read fails with `EIO` if the only copies in reach are damaged". */
static bool may_reach_only_damage(const struct attempt *a)
{
    return a->effect != LOOKS_UP && episode_touches(&world.damage, a->since_us) && is_outage(a);
}

/* outages.md, Stopping kvfs: "It gives running calls 5 s to finish". */
static bool is_ending(const struct session *s)
{
    return s != NULL && s->state > SESSION_MOUNTED;
}

static bool is_explained(const struct attempt *a, int err)
{
    const struct session *s = a->session;

    if (may_report_loss(a, err))
        return true;
    switch (-err) {
    case EHOSTDOWN:
        return is_outage(a) && !must_wait(s);
    case EBUSY: /* mount.md, Many writers: "has not got its turn after one minute" */
        return vt_now() - a->since_us >= CONTENTION_TIMEOUTS * VT_S * world.timeout_s &&
               !must_wait(s);
    case ENOSPC:
        return is_lack_of_room(a);
    case EIO:
        return may_reach_only_damage(a) || may_have_lost_lock(a) || is_ending(s);
    case EROFS:
        return false;
    case ENOTCONN:
    case EINTR: /* failover.md: "The mount logs `tree-lost` and exits" */
        return is_ending(s) || (s != NULL && s->has_lost_tree);
    default:
        return may_have_freed_blocks(a) || may_have_lost_upload(a);
    }
}

/* The report shows how wide the excuses are. */
static void count_excuses(const struct attempt *a)
{
    tally_add(TOPIC_EXCUSE, "calls", 1);
    tally_add(TOPIC_EXCUSE, "calls that may get ESTALE", is_explained(a, -ESTALE));
    tally_add(TOPIC_EXCUSE, "calls that may get EIO", is_explained(a, -EIO));
    tally_add(TOPIC_EXCUSE, "calls of a mount that may have lost its locks",
              a->session != NULL && may_have_lost_lease(a->session->seat, a->since_us));
}

int vet_error(const struct attempt *a, int err)
{
    count_excuses(a);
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
        REQUIRE(DOCUMENTED_ERRORS, is_explained(a, err) || takes_setback(a, err),
                "%s fails with %s, which no fault explains", a->what, strerrorname_np(-err));
        break;
    case ESTALE:
        if (!is_explained(a, err) && !takes_setback(a, err))
            return err;
        break;
    default:
        return err;
    }
    tally_add(TOPIC_ERROR, strerrorname_np(-err), 1);
    return EXCUSED;
}

/* --- log events --- */

static bool is_one_of(const char *name, const char *names)
{
    size_t len = strlen(name);

    for (const char *at = names; (at = strstr(at, name)) != NULL; at += len)
        if (at[-1] == ' ' && at[len] == ' ')
            return true;
    return false;
}

static bool is_on_superseded_disk(void)
{
    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        if (n->machine == vt_process()->machine)
            return n->age == DISK_SUPERSEDED;
    return false;
}

/*
 * operating.md, When cluster.json differs: programs with different rings "log `ring-differs`".
 * Until it learns the layout, an empty node goes by a newer cluster.json than others have read.
 */
static bool may_have_other_ring(struct span details)
{
    struct span name = text_until(&details, ' ');

    (void)text_until(&name, '=');
    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        if (episode_touches(&n->wiped, vt_now()) && text_is(name, n->machine->name))
            return world.has_changed_ring;
    return false;
}

/* Empty for a key in quotes, such as the home of a linked file, whose names may be anywhere. */
static struct span key_of_conflict(struct span details)
{
    struct span key = text_until(&details, ' ');

    (void)text_until(&key, '=');
    return span_has_prefix(key, span_str("\"")) ? (struct span){0} : key;
}

void vet_event(const char *name, struct span details)
{
    struct session *s = session_of_thread();

    if (is_one_of(name, " key-lost displaced store-damaged "
                        "ring-changed subdir-removed unexpected-transition ") ||
        (strcmp(name, "superseded") == 0 && !is_on_superseded_disk()) ||
        (strcmp(name, "ring-differs") == 0 && !may_have_other_ring(details)) ||
        (is_one_of(name, " reverted key-outdated ") && !faults_include(REVERTS_DISKS)) ||
        (strcmp(name, "damaged") == 0 && !faults_include(DAMAGES_DATA)))
        violate(DOCUMENTED_ERRORS, "the event %s is logged, which no fault explains", name);
    if (s != NULL && strcmp(name, "tree-lost") == 0) {
        REQUIRE(FAILOVER, may_have_lost_lease(s->seat, s->started_us),
                "%s loses its tree, although nobody has revoked its lease", s->seat->machine->name);
        s->has_lost_tree = true;
    }
    if (strcmp(name, "write-conflict") != 0)
        return;
    REQUIRE(SAFE_TO_SHARE, s != NULL && may_have_lapsed(s, 0),
            "%s has a conflict, although nothing has kept a mount from flushing",
            vt_process()->machine->name);
    s->n_setbacks++;
    history_note_upset(s, key_of_conflict(details));
}
