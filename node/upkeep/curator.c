/* curator.c - the steps of both threads. */
#include "node/upkeep/curator.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/cluster/cluster_catalog.h"
#include "common/cluster/cluster_cut.h"
#include "common/proto/snapshot/tiers.h"
#include "node/replica/snapshot_keys.h"
#include "node/upkeep/stepper.h"

#define LOOK_US 1000000u     /* at this node's own copy of the catalog */
#define REFRESH_US 10000000u /* of the catalog, from a quorum */
#define RETRY_US 60000000u   /* of a scheduled snapshot; it doubles, up to ... */
#define RETRY_MAX_US (16 * (uint64_t)RETRY_US)
#define SURVEY_US 5000000u /* at least, between two surveys */
#define STEP_REST 4u       /* a step is followed by a pause of so many times its duration */
#define SURVEY_REST 100u   /* likewise for a whole survey */

struct curator {
    struct replica *replica;
    struct cluster *cluster;
    struct clock *clock;
    unsigned self;

    pthread_mutex_t lock;
    struct catalog catalog; /* lock; only the follower changes it, and reads it without */
    _Atomic uint64_t held_bytes, n_failed;

    struct stepper *follower;
    struct waiter *follower_waiter;
    struct ballot own_version; /* of the catalog in this store, at the last refresh */
    uint64_t look_us, refresh_us, survey_us;
    bool erasing;
    struct buf erased_to;
    struct space_survey survey;
    uint64_t survey_busy_us;

    struct stepper *scheduler;
    struct waiter *scheduler_waiter;
    struct tier_name tried;      /* by this node or another, and not seen complete yet */
    uint64_t retry_us, pause_us; /* for that one */
};

static uint64_t now_us(const struct curator *c)
{
    return c->clock->mono_us(c->clock);
}

/* --- following the catalog -------------------------------------------------------------------- */

static struct ballot own_version(struct curator *c)
{
    struct record_copy rec = {0};
    struct reply value = REPLY_NONE;
    struct ballot version;

    (void)replica_peek(c->replica, CATALOG_KEY, &rec, &value);
    version = rec.rec.version;
    record_copy_fini(&rec);
    reply_fini(&value);
    return version;
}

static bool is_creating(const struct catalog *catalog)
{
    for (unsigned i = 0; i < catalog->n; i++)
        if (catalog->snaps[i].state == SNAP_CREATING)
            return true;
    return false;
}

/* True if this node's own store says that the cluster has never had a snapshot. */
static bool knows_of_none(struct curator *c, struct ballot version)
{
    return ballot_is_none(version) && c->catalog.bytes.len == 0 &&
           layout_is_replica(cluster_layout(c->cluster), CATALOG_KEY, c->self) &&
           replica_has_snapshots(c->replica) != 1;
}

/* A replica of the catalog sees each change in its store. The other nodes have to ask. */
static void refresh(struct curator *c)
{
    struct ballot version = own_version(c);
    struct catalog fresh;

    c->look_us = now_us(c) + LOOK_US;
    if (ballot_cmp(version, c->own_version) == 0 && now_us(c) < c->refresh_us)
        return;
    if (knows_of_none(c, version)) { /* that seek may cross many dropped keys */
        c->refresh_us = now_us(c) + REFRESH_US;
        return;
    }
    if (cluster_read_catalog(c->cluster, c->follower_waiter, &fresh, NULL) < 0)
        return;
    c->own_version = version;
    c->refresh_us = now_us(c) + (is_creating(&fresh) ? LOOK_US : REFRESH_US);
    c->erasing = true;
    pthread_mutex_lock(&c->lock);
    catalog_fini(&c->catalog);
    c->catalog = fresh;
    pthread_mutex_unlock(&c->lock);
    stepper_wake(c->scheduler);
}

static void survey(struct curator *c)
{
    uint64_t start_us = now_us(c);
    int ret = c->catalog.n > 0 ? replica_measure_snapshots(c->replica, &c->survey) : 1;

    c->survey_busy_us += now_us(c) - start_us;
    if (ret == 0)
        return;
    if (ret == 1)
        c->held_bytes = c->catalog.n > 0 ? c->survey.n_bytes : 0;
    space_survey_fini(&c->survey);
    c->survey_us = c->catalog.n > 0 ? now_us(c) + SURVEY_US + SURVEY_REST * c->survey_busy_us : 0;
    c->survey_busy_us = 0;
}

static uint64_t follow(void *arg)
{
    struct curator *c = arg;
    uint64_t start_us;

    if (replica_format(c->replica) < 3)
        return LOOK_US;
    if (now_us(c) >= c->look_us)
        refresh(c);
    start_us = now_us(c);
    if (c->erasing) {
        c->erasing = replica_erase_snapshots(c->replica, &c->catalog, &c->erased_to) > 0;
        return now_us(c) - start_us;
    }
    if (start_us >= c->survey_us)
        survey(c);
    return c->survey.pos.len > 0 || c->survey.phase != SPACE_OF_LIVE
               ? STEP_REST * (now_us(c) - start_us)
               : LOOK_US;
}

/* --- the schedule ----------------------------------------------------------------------------- */

static int remove_expired(void *ctx, struct catalog *catalog)
{
    const struct curator *c = ctx;
    unsigned n = catalog->n;

    for (struct snap *s; (s = tiers_expired(catalog, cluster_now(c->cluster).now_us)) != NULL;)
        catalog_remove(catalog, s);
    return catalog->n < n ? 0 : -EALREADY;
}

/* Returns 0 only if this node has created it. */
static int take(struct curator *c, enum tier tier, const char *name)
{
    struct capture_args args = {.snap = {.tier = tier, .name = span_str(name)}};
    struct err why;
    int err = cluster_capture(c->cluster, &args, c->scheduler_waiter, &why);

    if (err == 0) {
        log_event(LOG_LEVEL_INFO, "snapshot-created", "name=%s keys=%" PRIu64, name,
                  args.snap.n_keys);
    } else if (err != -EEXIST && err != -EINTR) {
        c->n_failed++;
        log_event(LOG_LEVEL_WARN, "snapshot-failed", "name=%s error=%s", name,
                  log_quote(why.msg, strlen(why.msg)));
    }
    return err;
}

/* The attempts of other nodes count too, or each node would repeat their failure. */
static void note_attempt(struct curator *c, struct tier_name name)
{
    bool again = strcmp(name.text, c->tried.text) == 0;

    if (again && now_us(c) < c->retry_us)
        return;
    c->tried = name;
    c->pause_us = again ? min_u64(2 * c->pause_us, RETRY_MAX_US) : RETRY_US;
    c->retry_us = now_us(c) + c->pause_us;
}

static void follow_attempts_locked(struct curator *c, uint64_t time_us)
{
    for (enum tier t = TIER_HOURLY; t < N_TIERS; t++) {
        struct tier_name name = tier_name_at(t, time_us);
        const struct snap *s = catalog_find(&c->catalog, span_str(name.text));

        if (s != NULL && s->state == SNAP_CREATING) {
            note_attempt(c, name);
            return;
        }
        if (s != NULL && strcmp(name.text, c->tried.text) == 0)
            c->tried = (struct tier_name){0};
    }
}

static void take_unless_tried(struct curator *c, enum tier tier, uint64_t time_us)
{
    struct tier_name name = tier_name_at(tier, time_us);
    int err;

    if (strcmp(name.text, c->tried.text) == 0 && now_us(c) < c->retry_us)
        return;
    err = take(c, tier, name.text);
    note_attempt(c, name);
    if (err == 0)
        c->tried = (struct tier_name){0};
    else if (err == -ENOSPC)
        c->retry_us = now_us(c) + RETRY_MAX_US;
}

/* Runs after each refresh of the catalog. */
static uint64_t schedule(void *arg)
{
    struct curator *c = arg;
    struct time_reading time = cluster_now(c->cluster);
    enum tier due;
    bool expired;

    if (time.basis == TIME_OWN_CLOCK || !replica_votes(c->replica))
        return LOOK_US;
    pthread_mutex_lock(&c->lock);
    expired = tiers_expired(&c->catalog, time.now_us) != NULL;
    due = tiers_due(&c->catalog, time.now_us);
    follow_attempts_locked(c, time.now_us);
    pthread_mutex_unlock(&c->lock);
    if (expired)
        (void)cluster_change_catalog(c->cluster, (struct catalog_change){remove_expired, c},
                                     c->scheduler_waiter, NULL);
    if (due != TIER_MANUAL)
        take_unless_tried(c, due, time.now_us);
    return RETRY_US;
}

/* --- life ------------------------------------------------------------------------------------- */

int curator_start(struct replica *r, struct cluster *cluster, struct clock *clock, unsigned self,
                  struct curator **out)
{
    struct curator *c = calloc(1, sizeof(*c));
    int err;

    if (c == NULL)
        return -ENOMEM;
    c->replica = r;
    c->cluster = cluster;
    c->clock = clock;
    c->self = self;
    pthread_mutex_init(&c->lock, NULL);
    err = waiter_new(&c->follower_waiter);
    if (err == 0)
        err = waiter_new(&c->scheduler_waiter);
    if (err == 0)
        err = stepper_start("kv-schedule", schedule, c, &c->scheduler);
    if (err == 0)
        err = stepper_start("kv-snapshots", follow, c, &c->follower);
    if (err == 0) {
        *out = c;
        return 0;
    }
    stepper_stop(c->scheduler);
    curator_free(c);
    return err;
}

void curator_stop(struct curator *c)
{
    if (c == NULL)
        return;
    waiter_interrupt(c->follower_waiter);
    waiter_interrupt(c->scheduler_waiter);
    stepper_stop(c->follower);
    stepper_stop(c->scheduler);
}

void curator_free(struct curator *c)
{
    if (c == NULL)
        return;
    stepper_free(c->follower);
    stepper_free(c->scheduler);
    waiter_free(c->follower_waiter);
    waiter_free(c->scheduler_waiter);
    buf_fini(&c->erased_to);
    space_survey_fini(&c->survey);
    catalog_fini(&c->catalog);
    pthread_mutex_destroy(&c->lock);
    free(c);
}

struct curator_report curator_report(struct curator *c)
{
    struct curator_report report = {0};
    uint64_t time_us;

    if (c == NULL)
        return report;
    time_us = cluster_now(c->cluster).now_us;
    report.held_bytes = c->held_bytes;
    report.n_failed = c->n_failed;
    pthread_mutex_lock(&c->lock);
    for (unsigned i = 0; i < c->catalog.n; i++)
        report.n_complete += c->catalog.snaps[i].state == SNAP_COMPLETE;
    report.overdue_us = tiers_overdue_us(&c->catalog, time_us);
    pthread_mutex_unlock(&c->lock);
    return report;
}
