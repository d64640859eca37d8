/* upkeep.c - the table of background tasks, and the way from them to the repair engine. */
#include "node/upkeep/upkeep.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/client/journal/journal.h"
#include "common/proto/key_class.h"
#include "node/replica/collector.h"
#include "node/replica/eviction.h"
#include "node/replica/sharding/sharder.h"
#include "node/replica/tables/grants.h"
#include "node/upkeep/cleanup.h"
#include "node/upkeep/lifecycle.h"
#include "node/upkeep/quota_sync.h"
#include "node/upkeep/reaper.h"
#include "node/upkeep/redating.h"
#include "node/upkeep/rehoming.h"
#include "node/upkeep/task_times.h"
#include "node/upkeep/trash_task.h"
#include "node/upkeep/watchlist.h"

/* At most so many notes are on their way to the loop. What is dropped will be found again. */
#define NOTES_MAX 65536u
#define NOTES_FEW (NOTES_MAX / 8)
#define BACKOFF_MAX_US 60000000u
#define CLEANUP_BACKOFF_MAX_US 4000000u /* a ring change waits for the cleanup */
#define LIFECYCLE_BACKOFF_MAX_US 900000000u /* each try lists a prefix again */
#define MOVE_DELAY_US 1000000u          /* most moves are over by then */
/* A journal's replicas begin in turn, since concurrent replays would spoil each other's writes. */
#define REPLAY_STAGGER_US 250000u
#define REPLAY_TURNS 4u
#define SWEEP_RETRY_US 1000000u
#define SWEEP_BUSY_REST 4u /* times the duration of a step */
#define REPAIR_LOOK_US 10000000u /* after a start, all peers that are up have responded by then */
#define DAY_US (86400 * UINT64_C(1000000))
#define SCRUB_LIMIT_PERIODS 3u

enum {
    SCRUB,
    SCHEDULE,
    SNAPSHOTS,
    REAP,
    CLEANUP,
    MARKS,
    MOVES,
    JOURNALS,
    REDATE,
    EXPIRE,
    COLLECT,
    QUOTAS,
    LINKS,
    SWEEP,
    TURNS,
    BACKUPS,
    REPAIR,
    TASK_TIMES,
    DELEGATIONS,
    TRASH,
    PARITY,
    LIFECYCLE,
    N_TASKS
};

struct upkeep {
    struct upkeep_opts opts;
    struct replica *replica;
    struct client *client;
    struct repair *repair;
    _Atomic(struct cluster *) cluster; /* set by upkeep_start(), while other threads run already */
    _Atomic unsigned n_notes;
    _Atomic uint64_t run; /* see struct pass_count; 0 until somebody needs it */

    struct bg_task tasks[N_TASKS];
    struct waiter *waiters[N_TASKS]; /* of their calls to the cluster */
    uint64_t limits_us[N_TASKS];
    struct task_times task_times;
    uint64_t repaired_us; /* monotonic: when the task `repair` last finished */
    struct scrub scrub;
    struct snapshot_tasks *snapshot_tasks;
    struct reaper *reaper;
    struct cleanup cleanup;
    struct watchlist *moves, *journals;
    struct replayer {
        struct client *client;
        struct span journal; /* this and the next are of its present work */
        uint64_t holder;
    } of_abandoned, of_expired;
    struct redating redating;
    struct expirer expirer;
    struct quota_sync quota_sync;
    struct pass_request expire_request, quotas_request;
    struct rehoming rehoming;
    struct trash_task trash;
    struct sharder sharder;
    struct lifecycle lifecycle;
    struct backup_cache *backups;
};

/* --- from other threads to the loop ----------------------------------------------------------- */

enum note_kind { NOTE_INDEXED, NOTE_DAMAGED, NOTE_TOMBSTONE, NOTE_LAYOUT, NOTE_ASKED };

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
    case NOTE_ASKED:
        repair_asked(n->up->repair);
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
    log_event(EVENT_DAMAGED, "key=%s", log_quote(key.data, key.len));
    post_note(arg, NOTE_DAMAGED, key, BALLOT_NONE);
}

void upkeep_work(void *arg, struct span key, bool unfinished)
{
    struct upkeep *up = arg;
    bool is_journal = key_class_of(key) == KEY_JOURNAL;

    if (span_eq(key, EXPIRY_RULES_KEY)) {
        bg_task_wake(&up->tasks[LIFECYCLE]);
        return;
    }
    if (is_journal) /* its time begins anew, also if this node has missed the last batch's end */
        (void)watchlist_note(up->journals, key, false);
    if (watchlist_note(is_journal ? up->journals : up->moves, key, unfinished))
        bg_task_wake(&up->tasks[is_journal ? JOURNALS : MOVES]);
}

bool upkeep_knows_move(struct upkeep *up, struct span key)
{
    return watchlist_covers(up->moves, key);
}

void upkeep_quotas(void *arg)
{
    struct upkeep *up = arg;

    up->quota_sync.is_stale = true;
    bg_task_wake(&up->tasks[QUOTAS]);
}

void upkeep_grant(void *up)
{
    bg_task_wake(&((struct upkeep *)up)->tasks[DELEGATIONS]);
}

bool upkeep_is_dead_key(void *arg, struct span key)
{
    struct upkeep *up = arg;

    /* upkeep_start() sets the cluster after it has made the tasks. */
    if (atomic_load(&up->cluster) == NULL || up->snapshot_tasks == NULL)
        return false;
    return key_class_of(key) == KEY_SNAPSHOT &&
           snapshot_tasks_is_dead(up->snapshot_tasks, key_number(key));
}

static void on_indexed(void *arg)
{
    bg_task_wake(&((struct upkeep *)arg)->tasks[QUOTAS]);
    bg_task_wake(&((struct upkeep *)arg)->tasks[LINKS]);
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
        log_event(EVENT_CANNOT_STORE_INCARNATION, "node=%s error=%s", log_text(id),
                  log_text(strerror(-err)));
    replica_check_mark(up->replica, node, res->err == 0 ? &res->answer : NULL);
    if (replica_freshness(up->replica) == FRESHNESS_CHECKING)
        bg_task_wake(&up->tasks[MARKS]);
    repair_on_hello(up->repair, node, res);
}

static void reindex(void *arg)
{
    struct upkeep *up = arg;

    up->scrub.indexed = false;
    bg_task_wake(&up->tasks[SCRUB]);
}

void upkeep_layout(void *arg, enum layout_event event)
{
    struct upkeep *up = arg;
    struct cluster *cluster = atomic_load(&up->cluster);

    if (cluster == NULL)
        return;
    switch (event) {
    case LAYOUT_INSTALLED:
        bg_task_wake(&up->tasks[CLEANUP]);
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
        .has_quarantined = up->opts.has_quarantined,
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
    out->has_passive_guest = true; /* repair recalls only to complete an unfinished write */
    out->guest_start = guest_start;
    out->guest_stop = guest_stop;
    out->arg = up;
}

/* --- the tasks -------------------------------------------------------------------------------- */

static int verify(void *up, struct bg_step *step)
{
    return scrub_step(&((struct upkeep *)up)->scrub, step);
}

static int schedule(void *arg, struct bg_step *step)
{
    struct upkeep *up = arg;

    return snapshot_tasks_schedule(up->snapshot_tasks, up->waiters[SCHEDULE], step);
}

static int follow_catalog(void *arg, struct bg_step *step)
{
    struct upkeep *up = arg;

    return snapshot_tasks_maintain(up->snapshot_tasks, up->waiters[SNAPSHOTS], step);
}

static int reap(void *up, struct bg_step *step)
{
    return reaper_step(((struct upkeep *)up)->reaper, step);
}

static int clean_up(void *up, struct bg_step *step)
{
    return cleanup_step(&((struct upkeep *)up)->cleanup, step);
}

static int save_marks(void *arg, struct bg_step *step)
{
    struct upkeep *up = arg;
    bool has_news;
    int result = replica_save_marks(up->replica, &has_news, step);

    if (has_news)
        cluster_wake(up->cluster);
    return result;
}

static int complete_move(void *arg, struct span key, struct err *why)
{
    struct upkeep *up = arg;
    struct await_args args = {.key = key, .role = AWAIT_IF_ABANDONED};
    int err = cluster_await_move(up->cluster, &args, up->waiters[MOVES], why);

    if (err < 0 && err != -EBUSY && err != -EINTR)
        log_event(EVENT_MOVE_INCOMPLETE, "key=%s reason=%s",
                  log_quote(key.data, key.len), log_text(why->msg));
    return err;
}

static int complete_moves(void *up, struct bg_step *step)
{
    return watchlist_step(((struct upkeep *)up)->moves, complete_move, up, step);
}

/* A replay passes the delegations of the batch's own mount, and recalls any other. */
static struct op *start_replay(struct client *c, void *replayer, op_done_fn *done, void *arg)
{
    const struct replayer *r = replayer;

    (void)c;
    client_act_for(r->client, key_journal_writer(r->journal));
    return journal_replay(r->client, r->journal, done, arg);
}

static struct op *start_settling(struct client *c, void *replayer, op_done_fn *done, void *arg)
{
    const struct replayer *r = replayer;

    (void)c;
    client_act_for(r->client, r->holder);
    return journal_settle(r->client, r->journal, done, arg);
}

static void log_failed_replay(struct span key, int err, const struct err *why)
{
    struct span tree = key_tree(key);

    if (err < 0 && err != -EINTR)
        log_event(EVENT_REPLAY_FAILED, "tree=%s reason=%s", log_quote(tree.data, tree.len),
                  log_text(why->msg));
}

static int replay_journal(void *arg, struct span key, struct err *why)
{
    struct upkeep *up = arg;
    int err;

    up->of_abandoned.journal = key;
    err = cluster_run(up->cluster, start_replay, &up->of_abandoned, up->waiters[JOURNALS], why);
    log_failed_replay(key, err, why);
    return err == -EILSEQ ? 0 : err;
}

/* After a failure others get in all the same: they may have to free the disks. */
static void settle_journal(void *arg, struct span key, uint64_t holder)
{
    struct upkeep *up = arg;
    struct err why;
    int err;

    up->of_expired.journal = key;
    up->of_expired.holder = holder;
    err = cluster_run(up->cluster, start_settling, &up->of_expired, up->waiters[DELEGATIONS], &why);
    log_failed_replay(key, err, &why);
}

static int expire_delegations(void *arg, struct bg_step *step)
{
    struct upkeep *up = arg;

    step->pause_us = replica_expire_delegations(up->replica, settle_journal, up);
    step->n_done = grants_counts(replica_grants(up->replica)).n_expired;
    return BG_IDLE;
}

static int replay_journals(void *up, struct bg_step *step)
{
    return watchlist_step(((struct upkeep *)up)->journals, replay_journal, up, step);
}

static int redate(void *up, struct bg_step *step)
{
    return redating_step(&((struct upkeep *)up)->redating, step);
}

static struct op *start_expiring(struct client *c, void *batch, op_done_fn *done, void *arg)
{
    return client_expire(c, batch, done, arg);
}

/* A key that is left will be found again. */
static int expire_due(struct upkeep *up, struct bg_step *step)
{
    struct expire_batch *batch = &up->expirer.batch;
    int err;

    step->pause_us = expirer_step(&up->expirer, cluster_now(up->cluster));
    step->has_finished = up->expirer.state == EXPIRER_CAUGHT_UP;
    if (batch->keys.len == 0 && up->expirer.err < 0)
        return up->expirer.err;
    if (batch->keys.len == 0)
        return up->expirer.state == EXPIRER_BEHIND ? BG_WORKING : BG_IDLE;
    err = cluster_run(up->cluster, start_expiring, batch, up->waiters[EXPIRE], &step->why);
    step->n_done += batch->n_expired;
    if (err == 0 && batch->n_failed > 0)
        err = err_set(&step->why, -EIO, "keys that could not be deleted: %u", batch->n_failed);
    return err < 0 ? err : BG_WORKING;
}

static int expire(void *arg, struct bg_step *step)
{
    struct upkeep *up = arg;
    int result;

    if (up->expirer.own.pos.len == 0)
        pass_begin(&up->expire_request);
    result = expire_due(up, step);
    if (result < 0)
        pass_spoil(&up->expire_request);
    else if (step->has_finished)
        pass_end(&up->expire_request);
    return result;
}

static int collect(void *up, struct bg_step *step)
{
    return replica_collect(((struct upkeep *)up)->replica, step);
}

static int follow_quotas(void *arg, struct bg_step *step)
{
    struct upkeep *up = arg;
    int result;

    pass_begin(&up->quotas_request);
    if (pass_is_wanted(&up->quotas_request))
        up->quota_sync.is_stale = true;
    result = quota_sync_step(&up->quota_sync, step);
    if (step->has_finished)
        pass_end(&up->quotas_request);
    return result;
}

static int follow_backups(void *arg, struct bg_step *step)
{
    struct upkeep *up = arg;

    return backup_cache_step(up->backups, up->replica, up->cluster, up->waiters[BACKUPS], step);
}

static int tend_trash(void *up, struct bg_step *step)
{
    return trash_task_step(&((struct upkeep *)up)->trash, step);
}

static int tend_parity(void *up, struct bg_step *step)
{
    return sharder_step(&((struct upkeep *)up)->sharder, step);
}

static int apply_rules(void *up, struct bg_step *step)
{
    return lifecycle_step(&((struct upkeep *)up)->lifecycle, step);
}

static int rehome(void *up, struct bg_step *step)
{
    return rehoming_step(&((struct upkeep *)up)->rehoming, step);
}

/* A store that recovers may have lost the records of files that are the last copy. */
static int sweep(void *arg, struct bg_step *step)
{
    struct upkeep *up = arg;
    struct store *s = up->opts.store;
    uint64_t start_us = clock_now_us();
    int more = s->ops->sweep != NULL ? s->ops->sweep(s, replica_votes(up->replica)) : 0;

    if (more <= 0) {
        step->pause_us = more == 0 ? BG_UNTIL_WOKEN : SWEEP_RETRY_US;
        return more == -EAGAIN ? BG_WORKING : more;
    }
    step->n_done++;
    if (replica_is_busy(up->replica))
        step->pause_us = SWEEP_BUSY_REST * (clock_now_us() - start_us);
    return BG_WORKING;
}

static int expire_turns(void *arg, struct bg_step *step)
{
    struct upkeep *up = arg;
    struct turn_queues *queues = replica_turns(up->replica);
    uint64_t due_us = turn_queues_expire(queues), now_us = up->opts.clock->mono_us(up->opts.clock);

    step->n_done = turn_queues_counts(queues).n_expired;
    step->pause_us = due_us == UINT64_MAX ? BG_UNTIL_WOKEN : due_us - min_u64(due_us, now_us);
    return BG_IDLE;
}

static void on_earlier_turn(void *arg)
{
    bg_task_wake(&((struct upkeep *)arg)->tasks[TURNS]);
}

/*
 * The engine runs on the loop, so this only follows it. Recoveries, ring changes and peers that are
 * down have their own reports.
 */
static int follow_repair(void *arg, struct bg_step *step)
{
    struct upkeep *up = arg;
    const struct layout *l = replica_layout(up->replica);
    struct repair_progress p;

    repair_get_progress(up->repair, &p);
    step->n_done = p.n_compared;
    step->pause_us = REPAIR_LOOK_US;
    step->has_finished = ring_n_replicas(l->ring) == 1;
    if (step->has_finished || p.recovering || l->phase != LAYOUT_STABLE ||
        p.all_compared_us == UINT64_MAX)
        return BG_IDLE;
    if (p.all_compared_us <= up->repaired_us)
        return BG_WORKING;
    up->repaired_us = up->opts.clock->mono_us(up->opts.clock);
    step->has_finished = true;
    return BG_IDLE;
}

static int save_times(void *up, struct bg_step *step)
{
    return task_times_step(&((struct upkeep *)up)->task_times, step);
}

/* A task whose steps also have other work to do in time does not back off. */
static const struct bg_type types[N_TASKS] = {
    [SCRUB] = {"scrub", "keys", verify, .backoff_max_us = BACKOFF_MAX_US},
    [SCHEDULE] = {"schedule", "snapshots", .step = schedule},
    [SNAPSHOTS] = {"snapshots", "keys", .step = follow_catalog},
    [REAP] = {"reap", "tombstones", reap, .backoff_max_us = BACKOFF_MAX_US},
    [CLEANUP] = {"cleanup", "keys", clean_up, .backoff_max_us = CLEANUP_BACKOFF_MAX_US},
    [MARKS] = {"marks", "checks", .step = save_marks},
    [MOVES] = {"moves", "moves", .step = complete_moves},
    [JOURNALS] = {"journals", "journals", .step = replay_journals},
    [REDATE] = {"redate", "keys", .step = redate},
    [EXPIRE] = {"expire", "keys", .step = expire},
    [COLLECT] = {"collect", "blocks", .step = collect},
    [QUOTAS] = {"quotas", "sums", .step = follow_quotas},
    [LINKS] = {"links", "files", .step = rehome},
    [SWEEP] = {"sweep", "steps", .step = sweep},
    [TURNS] = {"turns", "turns", .step = expire_turns},
    [BACKUPS] = {"backups", "reads", .step = follow_backups},
    [REPAIR] = {"repair", "comparisons", follow_repair, .delay_us = REPAIR_LOOK_US},
    [TASK_TIMES] = {"task-times", "checks", .step = save_times},
    [DELEGATIONS] = {"delegations", "delegations", .step = expire_delegations},
    [TRASH] = {"trash", "entries", .step = tend_trash},
    [PARITY] = {"parity", "blocks", .step = tend_parity},
    [LIFECYCLE] = {"lifecycle", "files", apply_rules, .backoff_max_us = LIFECYCLE_BACKOFF_MAX_US},
};

/* A walk reads less than the scrub, so an operator who allows for a slow disk covers both. */
static void watch_tasks(struct upkeep *up)
{
    uint64_t *limits_us = up->limits_us, walk_us = max_u64(up->opts.scrub_period_us, 7 * DAY_US);

    limits_us[SCRUB] = SCRUB_LIMIT_PERIODS * up->opts.scrub_period_us;
    limits_us[REPAIR] = limits_us[COLLECT] = limits_us[REAP] = limits_us[SNAPSHOTS] = walk_us;
    limits_us[EXPIRE] = limits_us[QUOTAS] = limits_us[LIFECYCLE] = DAY_US;
    up->task_times =
        (struct task_times){up->opts.store, N_TASKS, up->tasks, types, .limits_us = limits_us};
    task_times_load(&up->task_times);
}

/* --- passes on request ------------------------------------------------------------------------ */

static struct pass_request *request_of(struct upkeep *up, unsigned task)
{
    struct pass_request *requests[N_TASKS] = {
        [SCRUB] = &up->scrub.request,
        [SNAPSHOTS] = snapshot_tasks_request(up->snapshot_tasks),
        [REAP] = reaper_request(up->reaper),
        [EXPIRE] = &up->expire_request,
        [COLLECT] = replica_collect_request(up->replica),
        [QUOTAS] = &up->quotas_request,
        [TRASH] = eviction_request(replica_eviction(up->replica)),
        [PARITY] = &up->sharder.request,
        [LIFECYCLE] = &up->lifecycle.request,
        [REPAIR] = repair_request(up->repair),
    };

    return task < N_TASKS ? requests[task] : NULL;
}

int upkeep_passes(struct upkeep *up, struct span task, bool asks, struct pass_count *out)
{
    struct pass_request *request;
    uint64_t run = up->run;
    unsigned i = 0;

    if (up->cluster == NULL || (run == 0 && getrandom(&run, sizeof(run), 0) != sizeof(run)))
        return -EAGAIN;
    (void)atomic_compare_exchange_strong(&up->run, &(uint64_t){0}, run | 1);
    while (i < N_TASKS && !span_eq(task, span_str(types[i].name)))
        i++;
    request = request_of(up, i);
    if (request == NULL)
        return -ENOENT;
    *out = (struct pass_count){.run = up->run, .served = request->served};
    out->asked = asks ? ++request->asked : request->asked;
    if (asks && i == REPAIR)
        post_note(up, NOTE_ASKED, span_of(NULL, 0), BALLOT_NONE);
    else if (asks)
        bg_task_wake(&up->tasks[i]);
    return 0;
}

/* --- life ------------------------------------------------------------------------------------- */

int upkeep_new(const struct upkeep_opts *opts, struct upkeep **out)
{
    struct upkeep *up = calloc(1, sizeof(*up));
    int err;

    if (up == NULL)
        return -ENOMEM;
    up->opts = *opts;
    up->moves = watchlist_new(MOVE_DELAY_US);
    up->journals =
        watchlist_new(JOURNAL_ABANDONED_US + opts->self % REPLAY_TURNS * REPLAY_STAGGER_US);
    up->backups = backup_cache_new(opts->clock);
    err = up->moves == NULL || up->journals == NULL || up->backups == NULL ? -ENOMEM : 0;
    for (unsigned i = 0; i < N_TASKS && err == 0; i++)
        err = waiter_new(&up->waiters[i]);
    if (err < 0)
        upkeep_free(up);
    else
        *out = up;
    return err;
}

int upkeep_start(struct upkeep *up, struct cluster *cluster)
{
    struct snapshot_tasks_opts snapshot_opts = {up->replica, cluster, up->opts.clock, up->opts.self,
                                                .scheduler = &up->tasks[SCHEDULE]};
    struct reaper_opts reaping = {
        .replica = up->replica,
        .cluster = cluster,
        .waiter = up->waiters[REAP],
        .clock = up->opts.clock,
        .self = up->opts.self,
        .age_us = up->opts.tombstone_age_us,
        .hand_over = hand_over,
        .arg = up,
    };
    int err;

    up->scrub.opts = (struct scrub_opts){
        .replica = up->replica,
        .clock = up->opts.clock,
        .period_us = up->opts.scrub_period_us,
        .store = up->opts.store,
        .in_bursts = up->opts.spins_down,
        .on_indexed = on_indexed,
        .old_counter = old_counter,
        .on_tombstone = on_maybe_dead,
        .arg = up,
    };
    scrub_load(&up->scrub);
    watch_tasks(up);
    up->redating = (struct redating){up->replica, cluster, .waiter = up->waiters[REDATE]};
    up->rehoming = (struct rehoming){up->replica, cluster, .waiter = up->waiters[LINKS]};
    up->trash = (struct trash_task){up->replica, cluster, up->waiters[TRASH],
                                    .clock = up->opts.clock};
    up->sharder.asker = (struct asker){up->replica, cluster, up->waiters[PARITY]};
    up->lifecycle =
        (struct lifecycle){up->replica, cluster, up->waiters[LIFECYCLE], .self = up->opts.self};
    up->quota_sync.opts = (struct quota_sync_opts){
        up->replica, cluster, up->waiters[QUOTAS], up->opts.clock, up->opts.self, reindex, up};
    up->snapshot_tasks = snapshot_tasks_new(&snapshot_opts);
    up->reaper = reaper_new(&reaping);
    up->cluster = cluster;
    turn_queues_on_earlier(replica_turns(up->replica), on_earlier_turn, up);
    err = up->snapshot_tasks == NULL || up->reaper == NULL ? -ENOMEM : 0;
    if (err == 0)
        err = cluster_add_client(cluster, STANCE_FLUSHING, &up->of_abandoned.client);
    if (err == 0)
        err = cluster_add_client(cluster, STANCE_FLUSHING, &up->of_expired.client);
    for (unsigned i = 0; i < N_TASKS && err == 0; i++)
        err = bg_task_start(&up->tasks[i], &types[i], up);
    return err;
}

/* All tasks are told first, so the stop takes as long as the longest step, and not their sum. */
void upkeep_stop(struct upkeep *up)
{
    if (up == NULL || up->cluster == NULL)
        return;
    for (unsigned i = 0; i < N_TASKS; i++) {
        bg_task_cancel(&up->tasks[i]);
        waiter_interrupt(up->waiters[i]);
    }
    for (unsigned i = 0; i < N_TASKS; i++)
        bg_task_stop(&up->tasks[i]);
    scrub_save(&up->scrub);
    task_times_save(&up->task_times);
    /* Peers may have told this node their marks since the last step. */
    (void)replica_save_marks(up->replica, &(bool){false}, &(struct bg_step){0});
}

void upkeep_free(struct upkeep *up)
{
    if (up == NULL)
        return;
    for (unsigned i = 0; i < N_TASKS; i++)
        waiter_free(up->waiters[i]);
    scrub_fini(&up->scrub);
    task_times_fini(&up->task_times);
    snapshot_tasks_free(up->snapshot_tasks);
    reaper_free(up->reaper);
    cleanup_fini(&up->cleanup);
    watchlist_free(up->moves);
    watchlist_free(up->journals);
    redating_fini(&up->redating);
    rehoming_fini(&up->rehoming);
    backup_cache_free(up->backups);
    expirer_fini(&up->expirer);
    lifecycle_fini(&up->lifecycle);
    repair_free(up->repair);
    free(up);
}

void upkeep_get(struct upkeep *up, struct repair_progress *repair, struct scrub_progress *scrub)
{
    int err = up->cleanup.err;

    repair_get_progress(up->repair, repair);
    repair->n_dropped += reaper_n_dropped(up->reaper);
    if (err < 0)
        (void)snprintf(repair->move_waits_for, sizeof(repair->move_waits_for),
                       "cannot erase moved keys: %s", strerror(-err));
    else if (up->cleanup.awaits_check)
        (void)snprintf(repair->move_waits_for, sizeof(repair->move_waits_for),
                       "the check of its shards, which needs all nodes that stay");
    *scrub = scrub_progress(&up->scrub);
}

struct backup_cache *upkeep_backups(struct upkeep *up)
{
    return up->backups;
}

struct repair *upkeep_repair(struct upkeep *up)
{
    return up->repair;
}

const struct expirer *upkeep_expirer(const struct upkeep *up)
{
    return &up->expirer;
}

struct snapshot_tasks_report upkeep_snapshots(struct upkeep *up)
{
    return snapshot_tasks_report(up->snapshot_tasks);
}

struct snapshot_tasks *upkeep_snapshot_tasks(struct upkeep *up)
{
    return up->snapshot_tasks;
}
