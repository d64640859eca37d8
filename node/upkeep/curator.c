/* curator.c - the steps of both tasks. */
#include "node/upkeep/curator.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/cluster/cluster_catalog.h"
#include "common/cluster/cluster_cut.h"
#include "common/proto/snapshot/tiers.h"
#include "node/replica/snapshot_keys.h"

#define LOOK_US 1000000u     /* at this node's own copy of the catalog */
#define REFRESH_US 10000000u /* of the catalog, from a quorum */
#define RETRY_US 60000000u   /* of a scheduled snapshot; it doubles, up to ... */
#define RETRY_MAX_US (16 * (uint64_t)RETRY_US)
#define SURVEY_US 5000000u /* at least, between two surveys */
#define STEP_REST 4u       /* a step is followed by a pause of so many times its duration */
#define SURVEY_REST 100u   /* likewise for a whole survey */

struct curator {
    struct curator_opts opts;

    pthread_mutex_t lock;
    struct catalog catalog; /* lock; only the follower changes it, and reads it without */
    struct id_map sole;     /* lock; of the last survey */
    _Atomic uint64_t held_bytes, n_failed;

    /* The follower's: */
    struct ballot own_version; /* of the catalog in this store, at the last refresh */
    uint64_t look_us, refresh_us, survey_us;
    bool erasing;
    struct buf erased_to;
    struct space_survey survey;
    uint64_t survey_busy_us;

    /* The scheduler's: */
    struct tier_name tried;      /* by this node or another, and not seen complete yet */
    uint64_t retry_us, pause_us; /* for that one */
};

static uint64_t now_us(const struct curator *c)
{
    return c->opts.clock->mono_us(c->opts.clock);
}

/* --- following the catalog -------------------------------------------------------------------- */

static struct ballot own_version(struct curator *c)
{
    struct record_copy rec = {0};
    struct reply value = REPLY_NONE;
    struct ballot version;

    (void)replica_peek(c->opts.replica, CATALOG_KEY, &rec, &value);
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
           layout_is_replica(cluster_layout(c->opts.cluster), CATALOG_KEY, c->opts.self) &&
           replica_has_snapshots(c->opts.replica) != 1;
}

/* A replica of the catalog sees each change in its store. The other nodes have to ask. */
static int refresh(struct curator *c, struct waiter *w, struct err *why)
{
    struct ballot version = own_version(c);
    struct catalog fresh;
    int err;

    c->look_us = now_us(c) + LOOK_US;
    if (ballot_cmp(version, c->own_version) == 0 && now_us(c) < c->refresh_us)
        return 0;
    if (knows_of_none(c, version)) { /* that seek may cross many dropped keys */
        c->refresh_us = now_us(c) + REFRESH_US;
        return 0;
    }
    err = cluster_read_catalog(c->opts.cluster, w, &fresh, why);
    if (err < 0)
        return err;
    c->own_version = version;
    c->refresh_us = now_us(c) + (is_creating(&fresh) ? LOOK_US : REFRESH_US);
    c->erasing = true;
    pthread_mutex_lock(&c->lock);
    catalog_fini(&c->catalog);
    c->catalog = fresh;
    pthread_mutex_unlock(&c->lock);
    bg_task_wake(c->opts.scheduler);
    return 0;
}

static void publish_survey(struct curator *c)
{
    c->held_bytes = c->catalog.n > 0 ? c->survey.n_bytes : 0;
    pthread_mutex_lock(&c->lock);
    id_map_fini(&c->sole);
    c->sole = c->survey.sole;
    pthread_mutex_unlock(&c->lock);
    c->survey.sole = (struct id_map){0};
}

static int survey(struct curator *c)
{
    uint64_t start_us = now_us(c);
    int ret = c->catalog.n > 0 ? replica_measure_snapshots(c->opts.replica, &c->survey) : 1;

    c->survey_busy_us += now_us(c) - start_us;
    if (ret == 0)
        return 0;
    if (ret == 1)
        publish_survey(c);
    space_survey_fini(&c->survey);
    c->survey_us = c->catalog.n > 0 ? now_us(c) + SURVEY_US + SURVEY_REST * c->survey_busy_us : 0;
    c->survey_busy_us = 0;
    return ret < 0 ? ret : 0;
}

static bool is_surveying(const struct curator *c)
{
    return c->survey.pos.len > 0 || c->survey.phase != SPACE_OF_LIVE;
}

int curator_follow(struct curator *c, struct waiter *w, struct bg_step *step)
{
    uint64_t start_us;
    int err = 0, ret = 0;

    step->pause_us = LOOK_US;
    if (replica_format(c->opts.replica) < 3)
        return BG_IDLE;
    if (now_us(c) >= c->look_us)
        err = refresh(c, w, &step->why);
    start_us = now_us(c);
    if (c->erasing) {
        ret = replica_erase_snapshots(c->opts.replica, &c->catalog, &c->erased_to);
        c->erasing = ret > 0;
        step->n_done += c->erasing ? (uint64_t)ret : 0;
        step->pause_us = now_us(c) - start_us;
    } else {
        if (start_us >= c->survey_us)
            ret = survey(c);
        if (is_surveying(c))
            step->pause_us = STEP_REST * (now_us(c) - start_us);
    }
    if (err < 0 || ret < 0)
        return err < 0 ? err : ret;
    return c->erasing || is_surveying(c) ? BG_WORKING : BG_IDLE;
}

/* --- the schedule ----------------------------------------------------------------------------- */

static int remove_expired(void *ctx, struct catalog *catalog)
{
    const struct curator *c = ctx;
    unsigned n = catalog->n;

    for (struct snap *s; (s = tiers_expired(catalog, cluster_now(c->opts.cluster).now_us)) != NULL;)
        catalog_remove(catalog, s);
    return catalog->n < n ? 0 : -EALREADY;
}

/* Returns 0 only if this node has created it. */
static int take(struct curator *c, enum tier tier, const char *name, struct waiter *w,
                struct err *why)
{
    struct capture_args args = {.snap = {.tier = tier, .name = span_str(name)}};
    int err = cluster_capture(c->opts.cluster, &args, w, why);

    if (err == 0) {
        log_event(LOG_LEVEL_INFO, "snapshot-created", "name=%s keys=%" PRIu64, name,
                  args.snap.n_keys);
    } else if (err != -EEXIST && err != -EINTR) {
        c->n_failed++;
        log_event(LOG_LEVEL_WARN, "snapshot-failed", "name=%s error=%s", name, log_text(why->msg));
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

static int take_unless_tried(struct curator *c, enum tier tier, uint64_t time_us, struct waiter *w,
                             struct bg_step *step)
{
    struct tier_name name = tier_name_at(tier, time_us);
    int err;

    if (strcmp(name.text, c->tried.text) == 0 && now_us(c) < c->retry_us)
        return BG_UNCHANGED;
    err = take(c, tier, name.text, w, &step->why);
    step->n_done += err == 0;
    note_attempt(c, name);
    if (err == 0)
        c->tried = (struct tier_name){0};
    else if (err == -ENOSPC)
        c->retry_us = now_us(c) + RETRY_MAX_US;
    return err == -EEXIST ? BG_IDLE : err;
}

int curator_schedule(struct curator *c, struct waiter *w, struct bg_step *step)
{
    struct time_reading time = cluster_now(c->opts.cluster);
    enum tier due;
    bool expired;
    int err = 0;

    step->pause_us = LOOK_US;
    if (time.basis == TIME_OWN_CLOCK || !replica_votes(c->opts.replica))
        return BG_IDLE;
    step->pause_us = RETRY_US;
    pthread_mutex_lock(&c->lock);
    expired = tiers_expired(&c->catalog, time.now_us) != NULL;
    due = tiers_due(&c->catalog, time.now_us);
    follow_attempts_locked(c, time.now_us);
    pthread_mutex_unlock(&c->lock);
    if (expired)
        err = cluster_change_catalog(c->opts.cluster, (struct catalog_change){remove_expired, c}, w,
                                     NULL);
    if (due != TIER_MANUAL)
        return take_unless_tried(c, due, time.now_us, w, step);
    return err == -EALREADY ? BG_IDLE : err;
}

/* --- life ------------------------------------------------------------------------------------- */

struct curator *curator_new(const struct curator_opts *opts)
{
    struct curator *c = calloc(1, sizeof(*c));

    if (c != NULL) {
        c->opts = *opts;
        pthread_mutex_init(&c->lock, NULL);
    }
    return c;
}

void curator_free(struct curator *c)
{
    if (c == NULL)
        return;
    buf_fini(&c->erased_to);
    space_survey_fini(&c->survey);
    id_map_fini(&c->sole);
    catalog_fini(&c->catalog);
    pthread_mutex_destroy(&c->lock);
    free(c);
}

struct curator_report curator_report(struct curator *c)
{
    struct curator_report report = {0};
    uint64_t time_us = cluster_now(c->opts.cluster).now_us;

    report.held_bytes = c->held_bytes;
    report.n_failed = c->n_failed;
    pthread_mutex_lock(&c->lock);
    for (unsigned i = 0; i < c->catalog.n; i++)
        report.n_complete += c->catalog.snaps[i].state == SNAP_COMPLETE;
    report.overdue_us = tiers_overdue_us(&c->catalog, time_us);
    pthread_mutex_unlock(&c->lock);
    return report;
}

void curator_sole_json(struct curator *c, struct json *j, struct span scope)
{
    json_begin(j, '{');
    if (c != NULL) {
        pthread_mutex_lock(&c->lock);
        for (size_t i = 0; i < c->catalog.n; i++) {
            const struct snap *s = &c->catalog.snaps[i];
            char name[CATALOG_NAME_LEN_MAX + 1];
            uint64_t n_bytes = id_map_get(&c->sole, s->number);

            if (n_bytes == 0 || !span_has_prefix(s->prefix, scope))
                continue;
            (void)snprintf(name, sizeof(name), "%.*s", (int)s->name.len, s->name.data);
            field_number(j, name, n_bytes);
        }
        pthread_mutex_unlock(&c->lock);
    }
    json_end(j, '}');
}
