/*
 * repair.c - the engine of repair: its parts, which peers are back, and its progress.
 *
 *   recovery.[ch]     until this node votes
 *   migration.[ch]    its part of a move; driver.[ch]: from one layout to the next
 *   comparison.[ch]   one for each peer, except during a move
 *   bulk_copy.[ch]    the bulk copy of those three; rescue.[ch]: one key of it
 *   handover.[ch]     whether a migration can do without a key that full disks hold up
 *   room.[ch]         whether this node's disk has room for that key
 *   mending.[ch]      keys that differ, and those that are damaged here
 *   tree_repair.[ch]  the blocks of one value, for a rescue or a heal
 *   tombstones.[ch]   old ones that may be dropped; dead_scan.[ch]: those that listings skip
 *   parent_scan.[ch]  the parent records of keys that may lack them
 *
 * All but the recovery begin when the node votes.
 */
#include "node/repair/repair.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/client/round/prober.h"
#include "node/repair/comparison.h"
#include "node/repair/dead_scan.h"
#include "node/repair/driver.h"
#include "node/repair/mending.h"
#include "node/repair/migration.h"
#include "node/repair/parent_scan.h"
#include "node/repair/recovery.h"
#include "node/repair/tombstones.h"
#include "node/replica/era.h"

#define TOMBSTONE_AGE_DEFAULT_US 86400000000u

struct repair {
    struct repair_opts opts;
    struct repair_part part;
    struct work work;
    struct pace pace;
    void (*on_idle)(void *arg); /* given to repair_stop() */
    void *on_idle_arg;

    struct recovery *recovery;
    struct op *greeting; /* HELLO to this node itself, under way */
    struct mending *mending;
    struct tombstones *tombstones;
    struct dead_scan *dead_scan;
    struct parent_scan *parent_scan;
    struct copy_totals copied;
    struct room room;
    const struct layout *first_compared; /* in which comparisons began after the start */

    /* These belong to one layout, as do the comparisons in part.peers. */
    const struct layout *layout; /* NULL before the first probe */
    unsigned n_peers;
    struct driver *driver; /* NULL: none of them has begun */
    struct migration *migration;
    struct comparisons comparisons;

    pthread_mutex_t lock;
    struct repair_progress progress; /* lock; for other threads */
    struct peer_copies *copies;      /* lock; likewise, by node */
    unsigned n_copies;               /* lock */
};

/* --- progress --------------------------------------------------------------------------------- */

/* Returns since when every compared peer was found the same; 0: one of them never was. */
static uint64_t all_same_us(const struct repair *rp)
{
    uint64_t least = UINT64_MAX;

    for (unsigned i = 0; i < rp->n_peers; i++) {
        const struct comparison *c = rp->part.peers[i].comparison;

        if (c != NULL && comparison_same_us(c) < least)
            least = comparison_same_us(c);
    }
    return least == UINT64_MAX ? 0 : least;
}

static uint64_t all_compared_us(const struct repair *rp)
{
    uint64_t least = UINT64_MAX;

    for (unsigned i = 0; i < rp->n_peers; i++) {
        const struct repair_peer *peer = &rp->part.peers[i];

        if (peer->whole && peer->comparison != NULL &&
            comparison_ended_us(peer->comparison) < least)
            least = comparison_ended_us(peer->comparison);
    }
    return least;
}

static bool is_behind_any(const struct repair *rp)
{
    for (unsigned i = 0; i < rp->n_peers; i++) {
        const struct repair_peer *peer = &rp->part.peers[i];

        if (peer->whole && peer->comparison != NULL && comparison_is_behind(peer->comparison))
            return true;
    }
    return false;
}

/* Other peers also have the keys that this node lacks, and are not compared while it copies. */
static void publish_copies_locked(struct repair *rp)
{
    bool is_behind = is_behind_any(rp);

    for (unsigned i = 0; i < rp->n_copies; i++) {
        const struct repair_peer *peer = &rp->part.peers[i];

        rp->copies[i] = peer->whole ? peer->copies : (struct peer_copies){0};
        if (is_behind)
            copies_doubt(&rp->copies[i]);
        rp->progress.n_failing += rp->copies[i].state == COPIES_FAILING;
    }
    if (rp->layout != NULL)
        rp->progress.n_missing = copies_n_missing(rp->copies, rp->n_copies, rp->layout->ring);
}

/* Nothing is compared during a recovery or a move. */
static void serve_requests(struct repair *rp)
{
    struct pass_request *request = &rp->comparisons.request;

    if (rp->driver == NULL || rp->layout->next != NULL)
        return;
    pass_begin(request);
    for (unsigned i = 0; i < rp->n_peers; i++) {
        const struct comparison *c = rp->part.peers[i].comparison;

        if (c != NULL)
            request->serving = min_u64(request->serving, comparison_served(c));
    }
    pass_end(request);
}

static void publish(void *arg)
{
    struct repair *rp = arg;
    struct mending_counts m = mending_get(rp->mending);
    struct repair_progress p = {
        .n_behind = m.n_behind,
        .n_unreadable = m.n_unreadable,
        .n_mended = m.n_mended + rp->copied.n_caught_up,
        .keys_copied = rp->copied.n_keys,
        .bytes_copied = rp->copied.n_bytes,
        .n_compared = rp->comparisons.n_done,
        .n_healed = m.n_healed,
        .n_failed = m.n_failed + rp->copied.n_failed,
        .n_dropped = tombstones_n_dropped(rp->tombstones),
        .is_catching_up = rp->comparisons.copying != NULL,
        .last_same_us = all_same_us(rp),
        .all_compared_us = all_compared_us(rp),
    };

    mending_name_unreadable(rp->mending, p.unreadable);
    recovery_progress(rp->recovery, &p);
    if (rp->migration != NULL)
        migration_report(rp->migration, &p);
    if (rp->comparisons.copying != NULL) {
        p.n_behind += comparison_n_behind(rp->comparisons.copying);
        comparison_note_missed(rp->comparisons.copying);
    }
    pthread_mutex_lock(&rp->lock);
    rp->progress = p;
    publish_copies_locked(rp);
    pthread_mutex_unlock(&rp->lock);
    serve_requests(rp);
}

void repair_get_progress(struct repair *rp, struct repair_progress *out)
{
    pthread_mutex_lock(&rp->lock);
    *out = rp->progress;
    pthread_mutex_unlock(&rp->lock);
}

struct peer_copies repair_get_copies(struct repair *rp, unsigned peer)
{
    struct peer_copies c = {0};

    pthread_mutex_lock(&rp->lock);
    if (peer < rp->n_copies)
        c = rp->copies[peer];
    pthread_mutex_unlock(&rp->lock);
    if (replica_n_refusals(rp->opts.replica) != c.n_refusals)
        copies_doubt(&c);
    return c;
}

bool *repair_find_needed(struct repair *rp, const struct layout *l)
{
    struct repair_progress p;
    bool *needed, *voting;

    repair_get_progress(rp, &p);
    if (p.n_missing == 0 && p.n_failing == 0 && !p.is_catching_up)
        return NULL;
    needed = calloc(2 * (size_t)l->n_nodes, sizeof(*needed));
    if (needed == NULL)
        return NULL;
    voting = needed + l->n_nodes;
    for (unsigned i = 0; i < l->n_nodes; i++)
        voting[i] = health_fit(client_health(rp->opts.client), i);
    copies_find_needed(l->ring, rp->opts.self, voting, needed);
    return needed;
}

void repair_hide_keys(struct repair_progress *p)
{
    p->unreadable[0] = '\0';
    if (p->key_failure[0] != '\0')
        memcpy(p->recovering ? p->waits_for : p->move_waits_for, p->key_failure, WAITS_FOR_LEN);
}

uint64_t repair_old_counter(const struct repair *rp)
{
    return repair_old_counter_of(&rp->opts);
}

/* --- how the parts work together -------------------------------------------------------------- */

/* A large cluster does not hurry after each new layout, or every node would ask all its peers. */
static void compare_all(struct repair *rp)
{
    for (unsigned i = 0; i < rp->n_peers; i++) {
        struct comparison *c = rp->part.peers[i].comparison;

        if (c == NULL || !rp->part.peers[i].whole)
            continue;
        if (rp->first_compared == rp->layout ||
            layout_n_members(rp->layout) <= PROBER_SMALL_CLUSTER)
            comparison_hurry(c);
        else
            comparison_schedule(c);
    }
}

static void on_greeted(void *arg, struct hello_result *res)
{
    struct repair *rp = arg;

    (void)res; /* health has heard the answer already */
    rp->greeting = NULL;
    work_end(&rp->work);
}

/*
 * This node's own client has heard, like all others, that the node recovers, and would leave it out
 * of writes until the next probe.
 */
static void greet_self(struct repair *rp)
{
    struct hello_args args = {.node = rp->opts.self,
                              .self = rp->opts.self,
                              .incarnation = replica_incarnation(rp->opts.replica),
                              .state = NODE_WHOLE,
                              .timeout_ms = REPAIR_TIMEOUT_MS};

    rp->greeting = client_hello(rp->opts.client, &args, on_greeted, rp);
    if (rp->greeting != NULL)
        work_begin(&rp->work);
}

static void on_room(void *arg)
{
    struct repair *rp = arg;

    for (unsigned i = 0; i < rp->n_peers; i++) {
        if (rp->part.peers[i].comparison != NULL)
            comparison_go_on(rp->part.peers[i].comparison);
    }
}

static void on_old_tombstone(void *arg, struct span key, struct ballot version)
{
    struct repair *rp = arg;

    tombstones_add(rp->tombstones, key, version);
}

static bool on_difference(void *arg, struct span key, uint64_t size, bool is_lacking)
{
    struct repair *rp = arg;

    return mending_add(rp->mending, key, size, is_lacking);
}

static uint64_t count_mended(void *arg)
{
    const struct repair *rp = arg;

    return mending_get(rp->mending).n_mended + rp->copied.n_caught_up;
}

/* --- layouts ---------------------------------------------------------------------------------- */

static void end_epoch(struct repair *rp)
{
    driver_close(rp->driver);
    rp->driver = NULL;
    migration_close(rp->migration);
    rp->migration = NULL;
    for (unsigned i = 0; i < rp->n_peers; i++) {
        comparison_close(rp->part.peers[i].comparison);
        rp->part.peers[i].comparison = NULL;
    }
}

static int make_comparisons(struct repair *rp)
{
    struct comparison_opts opts = {
        .part = &rp->part,
        .layout = rp->layout,
        .all = &rp->comparisons,
        .found = on_difference,
        .n_mended = count_mended,
        .arg = rp,
    };
    int err = 0;

    if (rp->first_compared == NULL)
        rp->first_compared = rp->layout;
    for (opts.peer = 0; opts.peer < rp->n_peers && err == 0; opts.peer++) {
        if (opts.peer != rp->opts.self && layout_shares(rp->layout, rp->opts.self, opts.peer))
            err = comparison_new(&opts, &rp->part.peers[opts.peer].comparison);
        else
            rp->part.peers[opts.peer].copies = (struct peer_copies){0};
    }
    return err;
}

/* Begins what a voting member does in the layout. Without memory, the next probe tries again. */
static void begin_epoch(struct repair *rp)
{
    const struct layout *l = rp->layout;
    int err = driver_new(&rp->part, l, &rp->driver);

    /* During a move, anti-entropy would copy what the migration does a second time. */
    if (err == 0)
        err = l->next != NULL ? migration_new(&rp->part, l, &rp->migration) : make_comparisons(rp);
    if (err < 0)
        end_epoch(rp);
    compare_all(rp);
    publish(rp);
}

static void update_epoch(struct repair *rp)
{
    if (!recovery_is_done(rp->recovery) || !layout_is_member(rp->layout, rp->opts.self))
        end_epoch(rp);
    else if (rp->driver == NULL)
        begin_epoch(rp);
    if (rp->migration != NULL)
        migration_poll(rp->migration);
    if (rp->driver == NULL)
        return;
    driver_poll(rp->driver);
    dead_scan_poll(rp->dead_scan);
    parent_scan_poll(rp->parent_scan);
}

static int follow_layout(struct repair *rp)
{
    const struct layout *l = repair_layout(&rp->part);
    struct repair_peer *peers;
    struct peer_copies *copies;

    if (l == rp->layout)
        return 0;
    end_epoch(rp);
    peers = calloc(l->n_nodes, sizeof(*peers));
    copies = calloc(l->n_nodes, sizeof(*copies));
    if (peers == NULL || copies == NULL || recovery_set_layout(rp->recovery, l) < 0) {
        free(peers);
        free(copies);
        return -ENOMEM;
    }
    for (unsigned i = 0; i < l->n_nodes; i++) {
        if (i < rp->n_peers)
            peers[i] = rp->part.peers[i];
        else
            peers[i].voted_us = repair_now_us(&rp->part); /* for all that is known */
    }
    free(rp->part.peers);
    rp->part.peers = peers;
    rp->n_peers = l->n_nodes;
    rp->layout = l;
    pthread_mutex_lock(&rp->lock);
    free(rp->copies);
    rp->copies = copies;
    rp->n_copies = l->n_nodes;
    pthread_mutex_unlock(&rp->lock);
    publish(rp);
    return 0;
}

/* --- events ----------------------------------------------------------------------------------- */

static void on_recovered(void *arg)
{
    struct repair *rp = arg;

    greet_self(rp);
    mending_begin(rp->mending);
    update_epoch(rp);
}

static void note_peer(struct repair *rp, unsigned node, const struct hello_result *res)
{
    struct repair_peer *p = &rp->part.peers[node];
    bool was_whole = p->whole;

    p->whole = res->err == 0 && res->answer.recovering != NODE_RECOVERING;
    p->busy = p->whole && res->answer.busy;
    p->full = p->whole && extension_is_set(&res->answer.ext, EXT_DISK_FULL);
    if (p->whole != was_whole) {
        copies_doubt(&p->copies);
        publish(rp);
    }
    if (!p->whole)
        return;
    if (p->comparison != NULL && (!was_whole || p->incarnation != res->answer.incarnation))
        comparison_hurry(p->comparison);
    if (p->incarnation != 0 ? p->incarnation != res->answer.incarnation
                            : replica_has_replacement(rp->opts.replica, node))
        parent_scan_repeat(rp->parent_scan, node, res->answer.incarnation);
    p->epoch = res->answer.epoch;
    p->incarnation = res->answer.incarnation;
    p->voted_us = repair_now_us(&rp->part);
}

/* Takes this node's response to its own probe. */
static void note_room(struct repair *rp, const struct answer *a)
{
    uint64_t kib;
    bool is_known = a->disk_total > 0 && extension_get(&a->ext, EXT_DISK_ROOM, &kib);

    room_report(&rp->room,
                is_known ? replica_plain_len(rp->opts.replica, kib << 10) : ROOM_UNLIMITED);
    if (!room_has_returned(&rp->room, repair_now_us(&rp->part)))
        return;
    for (unsigned i = 0; i < rp->n_peers; i++)
        if (rp->part.peers[i].comparison != NULL)
            comparison_resume(rp->part.peers[i].comparison);
}

void repair_on_hello(struct repair *rp, unsigned node, const struct hello_result *res)
{
    if (rp->work.stopped || follow_layout(rp) < 0 || node >= rp->n_peers ||
        !layout_is_member(rp->layout, rp->opts.self))
        return;
    era_follow_time(rp->opts.replica, client_time(rp->opts.client));
    note_peer(rp, node, res);
    if (node == rp->opts.self && res->err == 0)
        note_room(rp, &res->answer);
    recovery_on_hello(rp->recovery, node, res);
    update_epoch(rp);
}

void repair_indexed(struct repair *rp)
{
    compare_all(rp);
}

struct pass_request *repair_request(struct repair *rp)
{
    return &rp->comparisons.request;
}

void repair_asked(struct repair *rp)
{
    compare_all(rp);
    serve_requests(rp);
}

void repair_layout_proposed(struct repair *rp)
{
    if (rp->driver != NULL)
        driver_check(rp->driver);
}

void repair_damaged(struct repair *rp, struct span key)
{
    mending_heal(rp->mending, key);
}

/* A tombstone can only be dropped while all replicas are there. */
void repair_tombstone(struct repair *rp, struct span key, struct ballot version)
{
    const unsigned *replicas;

    if (rp->driver == NULL)
        return;
    replicas = ring_replicas(rp->layout->ring, key);
    for (unsigned i = 0; i < ring_n_replicas(rp->layout->ring); i++) {
        if (replicas[i] != rp->opts.self && !rp->part.peers[replicas[i]].whole)
            return;
    }
    tombstones_add(rp->tombstones, key, version);
}

bool repair_has_room(const struct repair *rp)
{
    return tombstones_has_room(rp->tombstones);
}

/* --- life ------------------------------------------------------------------------------------- */

static int make_parts(struct repair *rp)
{
    struct mending_opts mending = {
        .part = &rp->part, .on_room = on_room, .on_old_tombstone = on_old_tombstone, .arg = rp};
    int err;

    err = recovery_new(&rp->part, on_recovered, rp, &rp->recovery);
    if (err == 0)
        err = mending_new(&mending, &rp->mending);
    if (err == 0)
        err = tombstones_new(&rp->part, &rp->tombstones);
    if (err == 0)
        err = dead_scan_new(&rp->part, &rp->dead_scan);
    if (err == 0)
        err = parent_scan_new(&rp->part, &rp->parent_scan);
    return err;
}

int repair_new(const struct repair_opts *opts, struct repair **out)
{
    struct repair *rp = calloc(1, sizeof(*rp));
    int err;

    if (rp == NULL)
        return -ENOMEM;
    pthread_mutex_init(&rp->lock, NULL);
    rp->opts = *opts;
    if (rp->opts.tombstone_age_us == 0)
        rp->opts.tombstone_age_us = TOMBSTONE_AGE_DEFAULT_US;
    rp->part = (struct repair_part){
        .opts = &rp->opts, .work = &rp->work, .pace = &rp->pace, .changed = publish, .arg = rp};
    rp->part.copied = &rp->copied;
    rp->room = ROOM_INIT;
    rp->part.room = &rp->room;
    err = make_parts(rp);
    if (err < 0) {
        repair_free(rp);
        return err;
    }
    publish(rp);
    if (recovery_is_done(rp->recovery))
        mending_begin(rp->mending);
    *out = rp;
    return 0;
}

static void on_work_over(void *arg)
{
    struct repair *rp = arg;

    rp->on_idle(rp->on_idle_arg);
}

void repair_stop(struct repair *rp, void (*on_idle)(void *arg), void *arg)
{
    assert(!rp->work.stopped);
    rp->on_idle = on_idle;
    rp->on_idle_arg = arg;
    rp->work.on_idle = on_work_over;
    rp->work.arg = rp;
    work_begin(&rp->work); /* so that the work cannot end in the middle of this */
    rp->work.stopped = true;
    recovery_stop(rp->recovery);
    op_cancel(rp->greeting);
    mending_stop(rp->mending);
    tombstones_stop(rp->tombstones);
    dead_scan_stop(rp->dead_scan);
    parent_scan_stop(rp->parent_scan);
    end_epoch(rp);
    rp->work.n--; /* if it is idle now, nobody needs to be told */
}

bool repair_idle(const struct repair *rp)
{
    return rp->work.n == 0;
}

void repair_free(struct repair *rp)
{
    if (rp == NULL)
        return;
    assert(rp->work.n == 0);
    free(rp->part.peers);
    free(rp->copies);
    tombstones_free(rp->tombstones);
    dead_scan_free(rp->dead_scan);
    parent_scan_free(rp->parent_scan);
    mending_free(rp->mending);
    recovery_free(rp->recovery);
    pthread_mutex_destroy(&rp->lock);
    free(rp);
}
