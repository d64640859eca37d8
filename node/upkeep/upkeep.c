/* upkeep.c - this node's repair engine and its scrub, and the way from one to the other. */
#include "node/upkeep/upkeep.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/log.h"
#include "node/upkeep/cleanup.h"
#include "node/upkeep/move_watch.h"
#include "node/upkeep/reaper.h"
#include "node/upkeep/redating.h"
#include "node/upkeep/stepper.h"

/* At most so many notes are on their way to the loop. What is dropped will be found again. */
#define NOTES_MAX 65536u
#define NOTES_FEW (NOTES_MAX / 8)

struct upkeep {
    struct upkeep_opts opts;
    struct replica *replica;
    struct client *client;
    struct repair *repair;
    struct stepper *collector, *redater, *expiry;
    struct cleanup cleanup;
    struct redating redating;
    struct expirer expirer;
    struct waiter *expiring; /* of its batches */
    struct move_watch *moves;
    /* Set by upkeep_start(), while other threads run already: */
    _Atomic(struct cluster *) cluster;
    _Atomic(struct scrub *) scrub;
    _Atomic(struct stepper *) cleaner, marker, mover;
    _Atomic(struct curator *) curator;
    _Atomic(struct reaper *) reaper;
    _Atomic unsigned n_notes;
};

/* --- from other threads to the loop ----------------------------------------------------------- */

enum note_kind { NOTE_INDEXED, NOTE_DAMAGED, NOTE_TOMBSTONE, NOTE_LAYOUT };

struct note {
    struct loop_job job;
    struct upkeep *up;
    enum note_kind kind;
    struct ballot version;
    size_t key_len;
    uint8_t key[];
};

static void note_free(struct note *n)
{
    atomic_fetch_sub(&n->up->n_notes, 1);
    free(n);
}

static void take_note(struct loop_job *job)
{
    struct note *n = container_of(job, struct note, job);
    struct span key = span_of(n->key, n->key_len);

    switch (n->kind) {
    case NOTE_INDEXED:
        repair_indexed(n->up->repair);
        break;
    case NOTE_DAMAGED:
        repair_damaged(n->up->repair, key);
        break;
    case NOTE_TOMBSTONE:
        repair_tombstone(n->up->repair, key, n->version);
        break;
    case NOTE_LAYOUT:
        repair_layout_proposed(n->up->repair);
        break;
    }
    note_free(n);
}

static void post_note(struct upkeep *up, enum note_kind kind, struct span key,
                      struct ballot version)
{
    struct cluster *cluster = atomic_load(&up->cluster);
    struct note *n;

    if (cluster == NULL || atomic_load(&up->n_notes) >= NOTES_MAX)
        return;
    n = malloc(sizeof(*n) + key.len);
    if (n == NULL)
        return;
    *n = (struct note){.up = up, .kind = kind, .version = version, .key_len = key.len};
    n->job.fn = take_note;
    if (key.len > 0)
        memcpy(n->key, key.data, key.len);
    atomic_fetch_add(&up->n_notes, 1);
    if (!cluster_post(cluster, &n->job))
        note_free(n);
}

void upkeep_damaged(void *arg, struct span key)
{
    log_event(LOG_LEVEL_ERROR, "damaged", "key=%s", log_quote(key.data, key.len));
    post_note(arg, NOTE_DAMAGED, key, BALLOT_NONE);
}

void upkeep_marker(void *arg, struct span key, bool moving)
{
    struct upkeep *up = arg;

    if (move_watch_note(up->moves, key, moving))
        stepper_wake(atomic_load(&up->mover));
}

static void on_indexed(void *arg)
{
    post_note(arg, NOTE_INDEXED, span_of(NULL, 0), BALLOT_NONE);
}

static bool hand_over(void *arg, struct span key, struct ballot version)
{
    struct upkeep *up = arg;
    bool has_room = atomic_load(&up->n_notes) < NOTES_FEW && repair_has_room(up->repair);

    if (has_room)
        post_note(up, NOTE_TOMBSTONE, key, version);
    return has_room;
}

/* Real tombstones are left to the reaper. */
static void on_maybe_dead(void *arg, struct span key, const struct record *rec)
{
    if (record_is_live(rec))
        (void)hand_over(arg, key, rec->version);
}

static uint64_t old_counter(void *arg)
{
    const struct upkeep *up = arg;

    return repair_old_counter(up->repair);
}

/* --- the guest of the cluster ----------------------------------------------------------------- */

static void self_state(void *arg, unsigned node, struct message *hello)
{
    const struct upkeep *up = arg;

    replica_fill_hello(up->replica, node, hello);
}

/* Takes a result of the prober. What an answering peer is now must be stored here, durably. */
static void on_hello(void *arg, unsigned node, const struct hello_result *res)
{
    struct upkeep *up = arg;
    const struct layout *l = client_layout(up->client);
    const char *id = node < l->n_nodes ? l->nodes[node].id : "?";
    int err = 0;

    if (res->err == 0 && node != up->opts.self)
        err = replica_learn(up->replica, node, &res->answer);
    if (err != 0)
        log_event(LOG_LEVEL_ERROR, "cannot-store-incarnation", "node=%s error=%s",
                  log_quote(id, strlen(id)), log_quote(strerror(-err), strlen(strerror(-err))));
    replica_check_mark(up->replica, node, res->err == 0 ? &res->answer : NULL);
    if (replica_freshness(up->replica) == FRESHNESS_CHECKING)
        stepper_wake(atomic_load(&up->marker));
    repair_on_hello(up->repair, node, res);
}

static void reindex(void *arg)
{
    struct upkeep *up = arg;
    struct scrub *scrub = atomic_load(&up->scrub);

    if (scrub != NULL)
        scrub_reindex(scrub);
}

void upkeep_layout(void *arg, enum layout_event event)
{
    struct upkeep *up = arg;
    struct cluster *cluster = atomic_load(&up->cluster);

    if (cluster == NULL)
        return;
    switch (event) {
    case LAYOUT_INSTALLED:
        stepper_wake(atomic_load(&up->cleaner));
        if (replica_index_needed(up->replica))
            reindex(up);
        break;
    case LAYOUT_PROPOSED:
        post_note(up, NOTE_LAYOUT, span_of(NULL, 0), BALLOT_NONE);
        break;
    case LAYOUT_MISSED:
        cluster_seek_layout(cluster);
        break;
    case LAYOUT_REACHED:
        cluster_wake(cluster);
        break;
    }
}

static int guest_start(void *arg, struct client *client, struct transport *transport)
{
    struct upkeep *up = arg;
    struct repair_opts opts = {
        .self = up->opts.self,
        .client = client,
        .transport = transport,
        .clock = up->opts.clock,
        .replica = up->replica,
        .reindex = reindex,
        .reindex_arg = up,
        .tombstone_age_us = up->opts.tombstone_age_us,
        .accept_data_loss = up->opts.accept_data_loss,
        .reinstate = up->opts.reinstate,
        .joins = up->opts.cfg->cluster_id != 0,
    };

    up->client = client;
    up->expirer = (struct expirer){.replica = up->replica,
                                   .health = client_health(client),
                                   .clock = up->opts.clock,
                                   .self = up->opts.self};
    return repair_new(&opts, &up->repair);
}

static void guest_stop(void *arg, void (*idle)(void *idle_arg), void *idle_arg)
{
    struct upkeep *up = arg;

    repair_stop(up->repair, idle, idle_arg);
    if (repair_idle(up->repair))
        idle(idle_arg);
}

void upkeep_guest(struct upkeep *up, struct replica *replica, struct cluster_opts *out)
{
    up->replica = replica;
    up->cleanup =
        (struct cleanup){.replica = replica, .clock = up->opts.clock, .self = up->opts.self};
    out->self_state = self_state;
    out->on_hello = on_hello;
    out->guest_start = guest_start;
    out->guest_stop = guest_stop;
    out->arg = up;
}

/* --- life ------------------------------------------------------------------------------------- */

int upkeep_new(const struct upkeep_opts *opts, struct upkeep **out)
{
    struct upkeep *up = calloc(1, sizeof(*up));

    if (up == NULL)
        return -ENOMEM;
    up->opts = *opts;
    up->moves = move_watch_new();
    if (up->moves == NULL || waiter_new(&up->expiring) < 0 ||
        waiter_new(&up->redating.waiter) < 0) {
        waiter_free(up->expiring);
        move_watch_free(up->moves);
        free(up);
        return -ENOMEM;
    }
    *out = up;
    return 0;
}

static uint64_t collect(void *replica)
{
    return replica_collect(replica);
}

static uint64_t clean_up(void *cleanup)
{
    return cleanup_step(cleanup);
}

static uint64_t redate(void *redating)
{
    return redating_step(redating);
}

static struct op *start_expiring(struct client *c, void *batch, op_done_fn *done, void *arg)
{
    return client_expire(c, batch, done, arg);
}

static uint64_t expire(void *arg)
{
    struct upkeep *up = arg;
    struct cluster *cluster = atomic_load(&up->cluster);
    uint64_t pause_us = expirer_step(&up->expirer, cluster_now(cluster));
    struct err why;

    if (up->expirer.batch.keys.len > 0) /* what is left will be found again */
        (void)cluster_run(cluster, start_expiring, &up->expirer.batch, up->expiring, &why);
    return pause_us;
}

static uint64_t complete_moves(void *arg)
{
    struct upkeep *up = arg;

    return move_watch_step(up->moves, atomic_load(&up->cluster));
}

static uint64_t save_marks(void *arg)
{
    struct upkeep *up = arg;
    bool has_news;
    uint64_t pause_us = replica_save_marks(up->replica, &has_news);

    if (has_news)
        cluster_wake(atomic_load(&up->cluster));
    return pause_us;
}

/* Starts a stepper that other threads wake, and makes up for a wake-up before it was published. */
static int start_shared(const char *name, step_fn *step, void *arg, _Atomic(struct stepper *) *out)
{
    struct stepper *s;
    int err = stepper_start(name, step, arg, &s);

    if (err < 0)
        return err;
    atomic_store(out, s);
    stepper_wake(s);
    return 0;
}

static int start_steppers(struct upkeep *up)
{
    int err = start_shared("kv-cleanup", clean_up, &up->cleanup, &up->cleaner);

    if (err == 0)
        err = start_shared("kv-marks", save_marks, up, &up->marker);
    if (err == 0)
        err = start_shared("kv-moves", complete_moves, up, &up->mover);
    up->redating.replica = up->replica;
    up->redating.cluster = atomic_load(&up->cluster);
    if (err == 0)
        err = stepper_start("kv-redate", redate, &up->redating, &up->redater);
    if (err == 0)
        err = stepper_start("kv-expire", expire, up, &up->expiry);
    return err < 0 ? err : stepper_start("kv-collect", collect, up->replica, &up->collector);
}

int upkeep_start(struct upkeep *up, struct cluster *cluster)
{
    struct scrub_opts opts = {
        .replica = up->replica,
        .clock = up->opts.clock,
        .period_us = up->opts.scrub_period_us,
        .on_indexed = on_indexed,
        .old_counter = old_counter,
        .on_tombstone = on_maybe_dead,
        .arg = up,
    };
    struct reaper_opts reaping = {
        .replica = up->replica,
        .cluster = cluster,
        .clock = up->opts.clock,
        .self = up->opts.self,
        .age_us = up->opts.tombstone_age_us,
        .hand_over = hand_over,
        .arg = up,
    };
    struct curator *curator = NULL;
    struct reaper *reaper = NULL;
    struct scrub *scrub;
    int err;

    atomic_store(&up->cluster, cluster);
    err = scrub_new(&opts, &scrub);
    if (err == 0)
        atomic_store(&up->scrub, scrub);
    if (err == 0)
        err = curator_start(up->replica, cluster, up->opts.clock, up->opts.self, &curator);
    atomic_store(&up->curator, curator);
    if (err == 0)
        err = reaper_start(&reaping, &reaper);
    atomic_store(&up->reaper, reaper);
    return err < 0 ? err : start_steppers(up);
}

void upkeep_stop(struct upkeep *up)
{
    struct scrub *scrub = up == NULL ? NULL : atomic_load(&up->scrub);

    if (scrub == NULL)
        return;
    scrub_stop(scrub);
    reaper_stop(atomic_load(&up->reaper));
    curator_stop(atomic_load(&up->curator));
    stepper_stop(atomic_load(&up->cleaner));
    stepper_stop(atomic_load(&up->marker));
    (void)replica_save_marks(up->replica, &(bool){false}); /* what peers have told it since */
    move_watch_interrupt(up->moves);
    stepper_stop(atomic_load(&up->mover));
    waiter_interrupt(up->expiring);
    stepper_stop(up->expiry);
    stepper_stop(up->collector);
    waiter_interrupt(up->redating.waiter);
    stepper_stop(up->redater);
}

void upkeep_free(struct upkeep *up)
{
    if (up == NULL)
        return;
    scrub_free(atomic_load(&up->scrub));
    reaper_free(atomic_load(&up->reaper));
    curator_free(atomic_load(&up->curator));
    stepper_free(atomic_load(&up->cleaner));
    stepper_free(atomic_load(&up->marker));
    stepper_free(atomic_load(&up->mover));
    move_watch_free(up->moves);
    stepper_free(up->expiry);
    waiter_free(up->expiring);
    expirer_fini(&up->expirer);
    stepper_free(up->collector);
    stepper_free(up->redater);
    waiter_free(up->redating.waiter);
    redating_fini(&up->redating);
    cleanup_fini(&up->cleanup);
    repair_free(up->repair);
    free(up);
}

void upkeep_get(struct upkeep *up, struct repair_progress *repair, struct scrub_progress *scrub)
{
    struct scrub *s = atomic_load(&up->scrub);
    int err = up->cleanup.err;

    repair_get_progress(up->repair, repair);
    repair->n_dropped += reaper_n_dropped(atomic_load(&up->reaper));
    if (err < 0)
        (void)snprintf(repair->move_waits_for, sizeof(repair->move_waits_for),
                       "cannot erase moved keys: %s", strerror(-err));
    *scrub = (struct scrub_progress){0};
    if (s != NULL)
        scrub_get_progress(s, scrub);
}

const struct expirer *upkeep_expirer(const struct upkeep *up)
{
    return &up->expirer;
}

struct curator_report upkeep_snapshots(struct upkeep *up)
{
    return curator_report(atomic_load(&up->curator));
}
