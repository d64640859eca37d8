/* space.c - refreshes the estimates of free space, and checks changes against them. */
#include "fs/space/space.h"

#include <errno.h>
#include <stdlib.h>

#include "common/base/minmax.h"
#include "common/client/usage/room.h"
#include "common/client/usage/disks.h"
#include "common/cluster/cluster_usage.h"

#define QUERY_TIMEOUT_MS 1000U
#define STATFS_TIMEOUT_MS 300U /* df must not hang with the cluster */
#define REFRESH_US 500000U     /* in the background, while the mount writes under a quota */
#define STALE_US 1000000U      /* near a limit, an older estimate admits nothing */
#define BEHIND_STALE_US 20000U /* with write-behind: a batch takes more room than it sends */
#define REPLICA_LAG_US 250000U /* a replica beyond the quorum may store a write this much later */

/* A limit is near if less than this is left, or if QUOTA_WARNING_PERCENT of it are used. */
#define NEAR_BYTES (INT64_C(64) << 20)
#define NEAR_KEYS 1000

#define COMMIT_PASSES_MAX 8U /* for one change, while other threads keep writing */

#define DISK_MARGIN (UINT64_C(1) << 20) /* for records and other writers: the mount refuses first */
#define JOURNAL_MARGIN (UINT64_C(8) << 20) /* a write-behind batch is briefly stored twice */
#define BLOCK_SIZE 4096U
#define KEYS_LEFT_UNLIMITED 1000000000U

/* One request for the usage of the mount's quotas. */
struct refresh {
    struct quota_query query;
    struct report_coverage coverage;
    uint64_t begun_us;
    uint64_t announced_serial; /* health_quotas() at that time */
};

struct space {
    struct cluster *cluster;
    const struct subtree *subtree;
    space_commit_fn *commit;
    void *commit_arg;
    uint64_t disk_margin, disk_max_age_us;
    _Atomic uint64_t unsent_bytes; /* of all holds */

    atomic_bool is_refreshing; /* whoever sets this owns the next two */
    struct refresh background;
    struct run_args background_args;

    pthread_mutex_t lock; /* guards the rest; innermost */
    struct estimate estimate;
    struct list holds;
    uint64_t reported_us;            /* when the last successful refresh began */
    uint64_t tried_us, tried_serial; /* of the last refresh, even if it failed */
};

struct space *space_new(struct cluster *cluster, const struct subtree *subtree,
                        struct policy policy, space_commit_fn *commit, void *commit_arg)
{
    struct space *s = calloc(1, sizeof(*s));

    if (s == NULL)
        return NULL;
    s->cluster = cluster;
    s->subtree = subtree;
    s->commit = commit;
    s->commit_arg = commit_arg;
    s->disk_margin = DISK_MARGIN + (policy.defers_changes ? JOURNAL_MARGIN : 0);
    s->disk_max_age_us = policy.defers_changes ? BEHIND_STALE_US : STALE_US;
    s->background_args = (struct run_args){cluster_query_quotas, &s->background.query};
    pthread_mutex_init(&s->lock, NULL);
    list_init(&s->holds);
    return s;
}

void space_free(struct space *s)
{
    if (s == NULL)
        return;
    estimate_fini(&s->estimate);
    pthread_mutex_destroy(&s->lock);
    free(s);
}

static uint64_t minus_or_zero(uint64_t a, uint64_t b)
{
    return a - min_u64(a, b);
}

/* --- the disks -------------------------------------------------------------------------------- */

/* Returns the room that is spoken for, but does not show on the disks yet. */
static uint64_t promised_bytes(struct space *s)
{
    uint64_t behind = cluster_cache_status(s->cluster, NULL, NULL).memory_bytes;

    /* A small file takes room in the journal, a node's log and its table, and for compaction. */
    return s->disk_margin + s->unsent_bytes + 4 * behind;
}

static bool fits_disks(struct space *s, struct span key, uint64_t n_bytes)
{
    return disks_room_for(cluster_health(s->cluster), key) >= promised_bytes(s) + n_bytes;
}

/* Asks the replicas whose figure is stale. Those with less room than `needed` reclaim some. */
static void refresh_disks(struct space *s, struct caller *who, struct span key, uint64_t needed)
{
    struct disk_query query = {.key = key, .max_age_us = s->disk_max_age_us, .needed = needed};
    struct err ignored;

    (void)cluster_run(s->cluster, cluster_query_disks, &query, who->waiter, &ignored);
}

/* Queued data counts for more than it will take, so a writer waits for it rather than fail. */
static int drain_deferred(struct space *s, struct caller *who)
{
    struct keycache_status queue = cluster_cache_status(s->cluster, NULL, NULL);

    if (queue.memory_bytes == 0 || queue.err == -ENOSPC)
        return 0;
    return cluster_barrier(s->cluster, BARRIER_DRAINS, who->waiter, &who->why);
}

int space_check_disks(struct space *s, struct caller *who, struct span key, uint64_t n_bytes)
{
    int err;

    if (fits_disks(s, key, n_bytes + DISKS_AMPLE_ROOM))
        return 0;
    refresh_disks(s, who, key, 0);
    if (fits_disks(s, key, n_bytes))
        return 0;
    err = drain_deferred(s, who);
    if (err < 0)
        return err;
    refresh_disks(s, who, key, promised_bytes(s) + n_bytes);
    if (fits_disks(s, key, n_bytes))
        return 0;
    return disks_refuse(cluster_health(s->cluster), key, &who->why);
}

/* --- refreshing the quotas -------------------------------------------------------------------- */

/* Returns how long a stored change may take to show in a node's report. */
static uint64_t report_lag_us(const struct layout *l)
{
    return ring_is_full(l->ring) ? REPLICA_LAG_US : 2 * quota_sync_period_us(layout_n_members(l));
}

static struct refresh refresh_begin(struct space *s, uint32_t timeout_ms)
{
    uint64_t now_us = clock_now_us();
    uint64_t unstored_us = cluster_cache_status(s->cluster, NULL, NULL).age_us;
    uint64_t lag_us = unstored_us + report_lag_us(cluster_layout(s->cluster));

    return (struct refresh){
        .query = {.prefix = subtree_root(s->subtree),
                  .node = MESSAGE_NODE_NONE,
                  .timeout_ms = timeout_ms},
        .coverage = {.until_us = minus_or_zero(now_us, lag_us), .is_all_stored = unstored_us == 0},
        .begun_us = now_us,
        .announced_serial = health_quotas(cluster_health(s->cluster)),
    };
}

static void install_locked(struct space *s, struct refresh *r)
{
    /* A node that has just started has not read the table yet. */
    bool lacks_table = !r->query.counted && r->query.table.serial < s->estimate.quotas.serial;
    struct estimate next;

    if (lacks_table || r->begun_us < s->reported_us || estimate_init(&next, &r->query.table) < 0)
        return;
    for (struct list *l = s->holds.next; l != &s->holds; l = l->next) {
        const struct space_hold *hold = container_of(l, struct space_hold, link);

        estimate_add_pending(&next, buf_span(&hold->key), hold->usage);
    }
    r->coverage.is_counted = r->query.counted;
    estimate_inherit(&next, &s->estimate, r->coverage);
    estimate_fini(&s->estimate);
    s->estimate = next;
    s->reported_us = r->begun_us;
}

static void refresh_end(struct space *s, struct refresh *r, int err)
{
    pthread_mutex_lock(&s->lock);
    if (err == 0)
        install_locked(s, r);
    s->tried_us = clock_now_us();
    s->tried_serial = max_u64(s->tried_serial, r->announced_serial);
    pthread_mutex_unlock(&s->lock);
    usage_table_fini(&r->query.table);
}

static void refresh_now(struct space *s, struct caller *who, uint32_t timeout_ms)
{
    struct refresh r = refresh_begin(s, timeout_ms);
    struct err ignored;
    int err = cluster_run(s->cluster, cluster_query_quotas, &r.query, who->waiter, &ignored);

    refresh_end(s, &r, err);
}

static void on_refreshed(void *arg, int err, const struct err *why)
{
    struct space *s = arg;

    (void)why;
    refresh_end(s, &s->background, err);
    s->is_refreshing = false;
}

static void refresh_in_background(struct space *s)
{
    if (atomic_exchange(&s->is_refreshing, true))
        return;
    s->background = refresh_begin(s, QUERY_TIMEOUT_MS);
    if (cluster_run_async(s->cluster, &s->background_args, on_refreshed, s) < 0)
        s->is_refreshing = false;
}

/* --- checking the quotas ---------------------------------------------------------------------- */

enum fit { FIT_NO_QUOTA, FIT_EASILY, FIT_NEAR_LIMIT, FIT_NOT };

static bool is_near_limit(struct usage_row quota, struct usage more)
{
    quota.used = usage_plus(quota.used, more);
    return quota.used.bytes + NEAR_BYTES > quota.limit.bytes ||
           quota.used.keys + NEAR_KEYS > quota.limit.keys ||
           quota_percent(&quota) >= QUOTA_WARNING_PERCENT;
}

static enum fit fit_by_estimate(struct space *s, const struct usage_change *change, struct err *why)
{
    const struct usage_row *q = NULL;
    enum fit fit = FIT_NO_QUOTA;

    pthread_mutex_lock(&s->lock);
    while (fit != FIT_NOT && (q = estimate_next(&s->estimate, change, q)) != NULL) {
        struct usage_row total = estimate_total(&s->estimate, q);

        if (quota_check_room(&total, change->amount, why) < 0)
            fit = FIT_NOT;
        else if (fit != FIT_NEAR_LIMIT)
            fit = is_near_limit(total, change->amount) ? FIT_NEAR_LIMIT : FIT_EASILY;
    }
    pthread_mutex_unlock(&s->lock);
    return fit;
}

enum urgency { REFRESH_NOT_DUE, REFRESH_IN_BACKGROUND, REFRESH_NOW };

static enum urgency urgency_of(struct space *s, enum fit fit)
{
    uint64_t serial = health_quotas(cluster_health(s->cluster)), age_us;
    enum urgency urgency = REFRESH_NOT_DUE;

    pthread_mutex_lock(&s->lock);
    age_us = clock_now_us() - s->tried_us;
    if (fit == FIT_NOT || serial > s->tried_serial || (fit == FIT_NEAR_LIMIT && age_us > STALE_US))
        urgency = REFRESH_NOW;
    else if (age_us > REFRESH_US && (fit != FIT_NO_QUOTA || serial > s->estimate.quotas.serial))
        urgency = REFRESH_IN_BACKGROUND;
    pthread_mutex_unlock(&s->lock);
    return urgency;
}

static enum fit find_fit(struct space *s, struct caller *who, const struct usage_change *change)
{
    struct err ignored;
    enum fit fit = fit_by_estimate(s, change, &ignored);

    switch (urgency_of(s, fit)) {
    case REFRESH_NOW:
        refresh_now(s, who, QUERY_TIMEOUT_MS);
        return fit_by_estimate(s, change, &who->why);
    case REFRESH_IN_BACKGROUND:
        refresh_in_background(s);
        break;
    case REFRESH_NOT_DUE:
        break;
    }
    return fit;
}

int space_check_quotas(struct space *s, struct caller *who, const struct usage_change *change)
{
    bool grows = change->amount.bytes > 0 || change->amount.keys > 0;
    enum fit fit = grows ? find_fit(s, who, change) : FIT_EASILY;

    for (unsigned i = 0; fit == FIT_NOT && i < COMMIT_PASSES_MAX; i++) {
        bool has_committed = s->commit(s->commit_arg, who);

        fit = fit_by_estimate(s, change, &who->why); /* another thread may have committed */
        if (!has_committed)
            break;
    }
    return fit == FIT_NOT ? -EDQUOT : 0;
}

int space_check_name(struct space *s, struct caller *who, const struct usage_change *change)
{
    int err = space_check_quotas(s, who, change);

    return err < 0 ? err : space_check_disks(s, who, change->key, 0);
}

bool space_is_near_quota(struct space *s, struct span key)
{
    struct err ignored;

    return fit_by_estimate(s, &(struct usage_change){.key = key}, &ignored) >= FIT_NEAR_LIMIT;
}

bool space_enters_quota(struct space *s, struct caller *who, struct span from, struct span to)
{
    return find_fit(s, who, &(struct usage_change){.key = to, .from = from}) != FIT_NO_QUOTA;
}

/* --- statfs ----------------------------------------------------------------------------------- */

static uint64_t left_of(int64_t limit, int64_t used)
{
    return limit == QUOTA_NO_LIMIT ? UINT64_MAX : minus_or_zero((uint64_t)limit, (uint64_t)used);
}

static void show_quotas(const struct estimate *e, struct span key, struct statvfs *st)
{
    const struct usage_change at = {.key = key};
    uint64_t least_bytes = UINT64_MAX, least_keys = UINT64_MAX;

    for (const struct usage_row *q = NULL; (q = estimate_next(e, &at, q)) != NULL;) {
        struct usage used = estimate_total(e, q).used;
        uint64_t bytes = left_of(q->limit.bytes, used.bytes);
        uint64_t keys = left_of(q->limit.keys, used.keys);

        if (bytes < least_bytes) {
            least_bytes = bytes;
            st->f_blocks = ((uint64_t)q->limit.bytes + BLOCK_SIZE - 1) / BLOCK_SIZE;
            st->f_bfree = bytes / BLOCK_SIZE;
            st->f_bavail = min_u64(st->f_bfree, st->f_bavail);
        }
        if (keys < least_keys) {
            least_keys = keys;
            st->f_files = (uint64_t)q->limit.keys;
            st->f_ffree = st->f_favail = keys;
        } else if (least_keys == UINT64_MAX && st->f_files == 0) { /* show the keys in use */
            st->f_files = (uint64_t)used.keys + KEYS_LEFT_UNLIMITED;
            st->f_ffree = st->f_favail = KEYS_LEFT_UNLIMITED;
        }
    }
}

void space_statfs(struct space *s, struct caller *who, struct span key, struct statvfs *out)
{
    struct capacity disks = disks_capacity(cluster_health(s->cluster));

    *out = (struct statvfs){
        .f_bsize = BLOCK_SIZE,
        .f_frsize = BLOCK_SIZE,
        .f_blocks = disks.total / BLOCK_SIZE,
        .f_bfree = disks.free / BLOCK_SIZE,
        .f_bavail = minus_or_zero(disks.room, promised_bytes(s)) / BLOCK_SIZE,
    };
    refresh_now(s, who, STATFS_TIMEOUT_MS);
    pthread_mutex_lock(&s->lock);
    show_quotas(&s->estimate, key, out);
    pthread_mutex_unlock(&s->lock);
}

/* --- counting --------------------------------------------------------------------------------- */

static void count(struct space *s, const struct usage_change *change)
{
    pthread_mutex_lock(&s->lock);
    estimate_add_change(&s->estimate, change, clock_now_us());
    pthread_mutex_unlock(&s->lock);
}

int space_reserve(struct space *s, struct caller *who, const struct usage_change *change)
{
    int err = space_check_name(s, who, change);

    if (err == 0)
        count(s, change);
    return err;
}

void space_release(struct space *s, const struct usage_change *change)
{
    count(s, &(struct usage_change){change->key, change->from, usage_negated(change->amount)});
}

void space_count_rename(struct space *s, const struct usage_change *reserved, struct usage moved,
                        struct usage replaced)
{
    struct span to = reserved->key, from = reserved->from;

    space_release(s, &(struct usage_change){.key = to, .amount = replaced});
    space_release(s, &(struct usage_change){.key = from, .from = to, .amount = moved});
    count(s, &(struct usage_change){to, from, usage_minus(moved, reserved->amount)});
}

/* Without memory for the key nothing is held, which only delays a refusal. */
static void hold_locked(struct space *s, struct space_hold *hold, struct span key,
                        struct pending_usage usage)
{
    if (hold->key.len > 0) {
        estimate_add_pending(&s->estimate, buf_span(&hold->key),
                             (struct pending_usage){usage_negated(hold->usage.dirty),
                                                    usage_negated(hold->usage.committing)});
        list_remove(&hold->link);
    }
    hold->usage = usage;
    if (usage_is_zero(usage.dirty) || key.len == 0 || buf_set(&hold->key, key) < 0) {
        buf_fini(&hold->key);
        return;
    }
    list_insert(&s->holds, &hold->link);
    estimate_add_pending(&s->estimate, key, usage);
}

void space_hold_set(struct space *s, struct space_hold *hold, struct span key,
                    struct pending_usage usage, uint64_t unsent_bytes)
{
    s->unsent_bytes += unsent_bytes - hold->unsent_bytes;
    hold->unsent_bytes = unsent_bytes;
    pthread_mutex_lock(&s->lock);
    hold_locked(s, hold, key, usage);
    pthread_mutex_unlock(&s->lock);
}

void space_hold_commit(struct space *s, struct space_hold *hold, const struct usage_change *change)
{
    struct usage left = usage_minus(hold->usage.dirty, hold->usage.committing);

    pthread_mutex_lock(&s->lock);
    hold_locked(s, hold, change->key, (struct pending_usage){.dirty = left});
    estimate_add_change(&s->estimate, change, clock_now_us());
    pthread_mutex_unlock(&s->lock);
}
