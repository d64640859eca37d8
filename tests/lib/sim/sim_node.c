/* sim_node.c - nodes: a process with a replica and its repair, over a disk that outlives it. */
#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/proto/batch_frame.h"
#include "node/replica/batch.h"
#include "node/replica/durable/marks.h"
#include "node/replica/replica_impl.h"
#include "tests/lib/sim/sim.h"
#include "tests/lib/unit/replica_shortcuts.h"

#define INDEX_WITHIN_US 50000u /* how soon after a start the digests are counted */
#define ERASE_WITHIN_US 200000u
#define STEADY_DELAY_US 100u
#define COLLECT_STEP_US 2000u /* the longest that a step of the collector takes */

/* --- what a node does by itself -------------------------------------------------------------- */

static void self_state(void *arg, unsigned node, struct message *hello)
{
    const struct sim_node *n = arg;

    replica_fill_hello(n->replica, node, hello);
}

static void on_hello(void *arg, unsigned node, const struct hello_result *res)
{
    struct sim_node *n = arg;

    if (res->err == 0 && node != n->index)
        (void)replica_learn(n->replica, node, &res->answer);
    if (res->err == 0 || !n->reverted)
        replica_check_mark(n->replica, node, res->err == 0 ? &res->answer : NULL);
    if (replica_freshness(n->replica) == FRESHNESS_CHECKING)
        sim_timer_set(n->sim, &n->marks_timer, n->sim->now_us, n->agent);
    repair_on_hello(n->repair, node, res);
}

static void on_save_marks(struct timer *t)
{
    struct sim_node *n = container_of(t, struct sim_node, marks_timer);
    struct bg_step step = {0};
    bool has_news;

    (void)replica_save_marks(n->replica, &has_news, &step);
    sim_timer_set(n->sim, t, n->sim->now_us + step.pause_us, n->agent);
    if (has_news)
        prober_wake(n->prober);
}

static void count_all(struct sim_node *n)
{
    int err = replica_index(n->replica, NULL);

    assert(err == 0);
    repair_indexed(n->repair);
}

static void on_index(struct timer *t)
{
    count_all(container_of(t, struct sim_node, index_timer));
}

/* The digests must be counted again: soon, as if by a thread. */
static void reindex(void *arg)
{
    struct sim_node *n = arg;

    sim_timer_set(n->sim, &n->index_timer,
                  n->sim->now_us + rng_below(&n->sim->rng, INDEX_WITHIN_US), n->agent);
}

/* The key's lock is held, so repair is told later. */
static void on_damage(void *arg, struct span key)
{
    struct sim_node *n = arg;

    if (n->repair == NULL)
        return;
    for (unsigned i = 0; i < n->n_damaged; i++) {
        if (span_eq(buf_span(&n->damaged[i]), key))
            return;
    }
    n->damaged = realloc(n->damaged, (n->n_damaged + 1) * sizeof *n->damaged);
    assert(n->damaged != NULL);
    n->damaged[n->n_damaged] = (struct buf){0};
    buf_add_span(&n->damaged[n->n_damaged++], key);
    sim_timer_set(n->sim, &n->damage_timer, n->sim->now_us, n->agent);
}

static void forget_damaged(struct sim_node *n)
{
    while (n->n_damaged > 0)
        buf_fini(&n->damaged[--n->n_damaged]);
}

static void on_damage_timer(struct timer *t)
{
    struct sim_node *n = container_of(t, struct sim_node, damage_timer);

    for (unsigned i = 0; i < n->n_damaged; i++)
        repair_damaged(n->repair, buf_span(&n->damaged[i]));
    forget_damaged(n);
}

static void on_tombstone(void *arg, struct span key, const struct record *rec)
{
    struct sim_node *n = arg;

    if (!sim_lies_tombstone(n, key, rec->version) && repair_has_room(n->repair))
        repair_tombstone(n->repair, key, rec->version);
}

static void on_scrub(struct timer *t)
{
    struct sim_node *n = container_of(t, struct sim_node, scrub_timer);
    struct scrub_result res = {.done = false};
    uint64_t bytes = rng_chance(&n->sim->rng, 500) ? 1 : 1 << 20; /* one key, or all */

    (void)replica_scrub(n->replica, &n->scrubbed, bytes, repair_old_counter(n->repair),
                        on_tombstone, n, NULL, &res);
    if (res.done)
        scrub_pass_fini(&n->scrubbed);
    if (replica_index_needed(n->replica))
        count_all(n);
    sim_timer_set(n->sim, t, n->sim->now_us + n->sim->opts.scrub_us, n->agent);
}

static void on_collect(struct timer *t)
{
    struct sim_node *n = container_of(t, struct sim_node, collect);
    struct bg_step step = {0};

    (void)replica_collect(n->replica, &step);
    step.pause_us += rng_between(&n->sim->rng, 1, COLLECT_STEP_US);
    sim_timer_set(n->sim, t, n->sim->now_us + step.pause_us, n->agent);
}

static void on_turns_due(struct timer *t)
{
    struct sim_node *n = container_of(t, struct sim_node, turns_timer);
    uint64_t due_us, now_us = n->clock.clock.mono_us(&n->clock.clock);

    if (n->thaw_us > n->sim->now_us) {
        sim_timer_set(n->sim, t, n->thaw_us, NULL);
        return;
    }
    due_us = turn_queues_expire(replica_turns(n->replica));
    if (due_us != UINT64_MAX)
        sim_timer_set(n->sim, t, n->sim->now_us + ((due_us - now_us) << n->clock.slow), NULL);
}

static void on_earlier_turn(void *arg)
{
    struct sim_node *n = arg;

    sim_timer_set(n->sim, &n->turns_timer, n->sim->now_us, NULL);
}

static void on_cleanup(struct timer *t)
{
    struct sim_node *n = container_of(t, struct sim_node, cleanup_timer);
    struct bg_step step = {0};

    (void)cleanup_step(&n->cleanup, &step);
    sim_timer_set(n->sim, t, n->sim->now_us + step.pause_us, n->agent);
}

static void on_expired(void *arg, int err, const struct err *why)
{
    struct sim_node *n = arg;

    (void)err, (void)why;
    n->expiring = NULL;
    if (!n->agent->killed)
        sim_timer_set(n->sim, &n->expiry_timer, n->sim->now_us + n->expiry_pause_us, n->agent);
}

static void on_expiry(struct timer *t)
{
    struct sim_node *n = container_of(t, struct sim_node, expiry_timer);

    n->expiry_pause_us = expirer_step(&n->expirer, client_time(n->agent->client));
    if (n->expirer.batch.keys.len > 0)
        n->expiring = client_expire(n->agent->client, &n->expirer.batch, on_expired, n);
    else
        on_expired(n, 0, NULL);
}

static void on_proposed(struct timer *t)
{
    repair_layout_proposed(container_of(t, struct sim_node, proposed_timer)->repair);
}

static void on_layout(void *arg, enum layout_event event)
{
    struct sim_node *n = arg;
    struct sim *s = n->sim;

    if (n->agent == NULL || n->agent->killed)
        return;
    if (event == LAYOUT_MISSED) {
        prober_follow(n->prober);
    } else if (event == LAYOUT_REACHED) {
        prober_wake(n->prober);
    } else if (event == LAYOUT_PROPOSED) {
        sim_timer_set(s, &n->proposed_timer, s->now_us, n->agent);
    } else {
        sim_timer_set(s, &n->cleanup_timer, s->now_us + rng_below(&s->rng, ERASE_WITHIN_US),
                      n->agent);
        if (replica_index_needed(n->replica))
            reindex(n);
    }
}

static void on_rejoin(void *arg, const struct rejoin *how)
{
    struct sim_node *n = arg;

    assert(how->self == n->index);
    n->rejoin_epoch = how->layout->epoch;
    n->power_lost |= how->distrusted;
    n->origin = how->origin;
    if (!sim_disk_dead(n->disk))
        sim_timer_set(n->sim, &n->trapped, 0, NULL);
}

static void agent_start(struct sim_node *n)
{
    const struct sim_opts *opts = &n->sim->opts;
    struct sim_client *agent = sim_client_of_node(n->sim, n->index, opts->repair_timeout_ms);
    struct repair_opts repair = {
        .self = n->index,
        .client = agent->client,
        .transport = &agent->transport,
        .clock = &agent->clock.clock,
        .replica = n->replica,
        .reindex = reindex,
        .reindex_arg = n,
        .tombstone_age_us = opts->tombstone_age_us,
        .accept_data_loss = n->accept_data_loss,
    };
    struct prober_opts prober = {
        .client = agent->client,
        .transport = &agent->transport,
        .health = agent->health,
        .self = n->index,
        .self_state = self_state,
        .on_result = on_hello,
        .arg = n,
    };
    int err = repair_new(&repair, &n->repair);

    assert(err == 0);
    err = prober_new(&prober, &n->prober);
    assert(err == 0);
    n->agent = agent;
    n->view.prober = n->prober;
    n->cleanup =
        (struct cleanup){.replica = n->replica, .clock = &agent->clock.clock, .self = n->index};
    n->expirer = (struct expirer){n->replica, agent->health, &agent->clock.clock, .self = n->index};
    if (opts->expiry)
        sim_timer_set(n->sim, &n->expiry_timer, n->sim->now_us, agent);
    on_layout(n, LAYOUT_INSTALLED);
    sim_timer_set(n->sim, &n->marks_timer, n->sim->now_us, agent);
    reindex(n);
    sim_timer_set(n->sim, &n->scrub_timer, n->sim->now_us + rng_below(&n->sim->rng, opts->scrub_us),
                  agent);
}

static void nothing(void *arg)
{
    (void)arg;
}

/* From now on it writes and sends nothing. */
static void agent_end(struct sim_node *n)
{
    struct sim_client *agent = n->agent;

    sim_note_repaired(n);
    agent->killed = true;
    agent->thaw_us = 0;
    sim_timer_clear(n->sim, &n->index_timer);
    sim_timer_clear(n->sim, &n->scrub_timer);
    sim_timer_clear(n->sim, &n->damage_timer);
    sim_timer_clear(n->sim, &n->cleanup_timer);
    sim_timer_clear(n->sim, &n->proposed_timer);
    sim_timer_clear(n->sim, &n->marks_timer);
    sim_timer_clear(n->sim, &n->expiry_timer);
    if (n->expiring != NULL)
        op_cancel(n->expiring);
    cleanup_fini(&n->cleanup);
    n->view.prober = NULL;
    repair_stop(n->repair, nothing, NULL);
    prober_stop(n->prober, nothing, NULL);
    sim_client_hang_up(agent);
    for (unsigned i = 0; !repair_idle(n->repair) || !prober_idle(n->prober) || n->expiring; i++) {
        assert(i < SIM_STEPS_TO_END);
        sim_step(n->sim); /* what was cancelled ends at once */
        sim_client_hang_up(agent);
    }
    expirer_fini(&n->expirer);
    repair_free(n->repair);
    prober_free(n->prober);
    sim_client_bury(agent);
    n->repair = NULL;
    n->prober = NULL;
    n->agent = NULL;
    forget_damaged(n);
    scrub_pass_fini(&n->scrubbed);
}

/* --- coming and going ------------------------------------------------------------------------ */

static void on_restart(struct timer *t)
{
    sim_node_start(container_of(t, struct sim_node, restart));
}

static void on_trapped(struct timer *t)
{
    struct sim_node *n = container_of(t, struct sim_node, trapped);

    sim_node_crash(n, rng_below(&n->sim->rng, 50000));
}

void sim_node_init(struct sim_node *n, struct sim *s, unsigned index)
{
    n->sim = s;
    n->index = index;
    n->wire.mbit = s->opts.link_mbit;
    n->delay_us = STEADY_DELAY_US;
    n->restart.fire = on_restart;
    n->trapped.fire = on_trapped;
    n->collect.fire = on_collect;
    n->turns_timer.fire = on_turns_due;
    n->index_timer.fire = on_index;
    n->scrub_timer.fire = on_scrub;
    n->damage_timer.fire = on_damage_timer;
    n->cleanup_timer.fire = on_cleanup;
    n->proposed_timer.fire = on_proposed;
    n->expiry_timer.fire = on_expiry;
    n->marks_timer.fire = on_save_marks;
    n->disk = sim_disk_new(s);
    sim_clock_init(&n->clock, s);
    if (s->opts.nodes_ahead)
        n->clock.wall_base += s->opts.clocks_apart_us;
    n->clock.slow = s->opts.slow_nodes ? 10 : 0;
    n->first_epoch = s->layout->epoch;
    n->outdated = true;
}

static void process_end(struct sim_node *n)
{
    struct replica *r = n->replica;

    n->outdated = sim_node_recovering(n);
    n->sim->n_superseded += replica_superseded(r);
    sim_disk_leave(n->disk);
    sim_timer_clear(n->sim, &n->trapped);
    sim_timer_clear(n->sim, &n->collect);
    if (n->agent != NULL)
        agent_end(n);
    n->replica = NULL;
    sim_timer_clear(n->sim, &n->turns_timer);
    replica_close(r);
    sim_view_fini(&n->view);
    sim_trace(n, "stops");
    n->thaw_us = 0;
}

void sim_node_fini(struct sim_node *n)
{
    sim_timer_clear(n->sim, &n->restart);
    if (n->replica != NULL)
        process_end(n);
    changes_free(n->changes);
    free(n->damaged);
    sim_disk_free(n->disk);
    if (n->snapshot != NULL)
        sim_disk_free(n->snapshot);
}

/* True if it votes at once, whatever it may have forgotten. */
static bool is_trusted(const struct sim_node *n)
{
    const struct sim_opts *opts = &n->sim->opts;

    if (n->n_starts == 1)
        return n->first_epoch == 0 && (!opts->repair || !opts->new_cluster);
    return opts->lies.forget_disk || opts->lies.vote_while_recovering;
}

void sim_node_start(struct sim_node *n)
{
    struct replica_opts opts = {
        .self = n->index,
        .clock = &n->clock.clock,
        .distrusted = n->power_lost,
        .origin = n->origin,
        .probes = n->sim->opts.repair && n->n_starts > 0,
        .lease_us = n->sim->opts.lease_us,
        .collect_batch = 1 + (n->index + n->n_starts) % 4, /* requests come in mid-cycle */
        .on_damage = on_damage,
        .on_layout = on_layout,
        .on_damage_arg = n,
        .on_rejoin = on_rejoin,
        .on_rejoin_arg = n,
        .discovery_us = n->n_starts > 0 ? HEALTH_DISCOVERY_US : 0,
        .rejoins = n->rejoin_epoch > 0,
    };
    struct err why = {""};
    int err;

    sim_timer_clear(n->sim, &n->restart);
    if (n->replica != NULL || n->dead)
        return;
    sim_trace(n, "starts");
    sim_view_init(&n->view, n->sim, opts.rejoins ? n->rejoin_epoch : n->first_epoch);
    n->rejoin_epoch = 0;
    if ((n->n_starts++ > 0 && n->sim->opts.lies.forget_floor) || n->forgets_once)
        sim_disk_forget_floor(n->disk);
    n->forgets_once = false;
    if (n->sim->opts.has_feeds && n->changes == NULL)
        (void)changes_new(1, CHANGES_MAX, CHANGES_BYTES_MAX, &n->changes);
    opts.changes = n->changes;
    opts.membership = n->view.membership;
    opts.store = sim_disk_open(n->disk);
    if (n->sim->opts.steady) {
        opts.store = sim_disk_inside(n->disk);
        opts.collect_batch = 0;
    }
    opts.seed = rng_next(&n->sim->rng);
    n->power_lost = false;
    n->reverted &= n->origin != ORIGIN_REVERTED;
    n->origin = ORIGIN_AS_STORED;
    err = is_trusted(n)
              ? format_assign(opts.store, SIM_CLUSTER_ID, ring_fingerprint(n->sim->first->ring))
              : 0;
    if (err == 0)
        err = replica_open(&opts, &n->replica, &why);
    if (err == 0 && replica_recovering(n->replica) && is_trusted(n))
        err = replica_found(n->replica, NULL, 0);
    if (err < 0) {
        fprintf(stderr, "sim: node %u does not start: %s\n", n->index, why.msg);
        abort();
    }
    turn_queues_on_earlier(replica_turns(n->replica), on_earlier_turn, n);
    if (n->sim->opts.repair)
        agent_start(n);
    if (!n->sim->opts.steady)
        sim_timer_set(n->sim, &n->collect, n->sim->now_us, n->agent);
}

void sim_node_crash(struct sim_node *n, uint64_t down_us)
{
    if (n->replica == NULL)
        return;
    process_end(n);
    if (n->sim->opts.lies.forget_disk)
        sim_node_wipe(n);
    sim_timer_set(n->sim, &n->restart, n->sim->now_us + down_us, NULL);
}

void sim_node_kill(struct sim_node *n)
{
    n->dead = true;
    sim_node_crash(n, 0);
}

void sim_node_freeze(struct sim_node *n, uint64_t until_us)
{
    n->thaw_us = until_us;
    if (n->agent != NULL)
        n->agent->thaw_us = until_us;
}

void sim_node_wipe(struct sim_node *n)
{
    assert(n->replica == NULL);
    sim_trace(n, "loses its disk");
    sim_disk_wipe(n->disk);
    n->outdated = true;
    n->power_lost = n->reverted = false;
    n->origin = ORIGIN_AS_STORED;
}

void sim_node_take_snapshot(struct sim_node *n)
{
    if (n->snapshot != NULL)
        sim_disk_free(n->snapshot);
    sim_trace(n, "is copied");
    n->snapshot = sim_disk_copy(n->disk);
    n->snapshot_incarnation = replica_incarnation(n->replica);
}

static struct marks *marks_on(struct sim_disk *d)
{
    struct marks *m;
    int err = marks_open(sim_disk_inside(d), &m);

    assert(err == 0);
    return m;
}

unsigned sim_node_count_witnesses(struct sim_node *n)
{
    const struct layout *l = n->sim->layout;
    struct marks *own = marks_on(n->snapshot);
    unsigned count = 0;

    for (unsigned i = 0; i < l->n_nodes; i++) {
        struct marks *theirs = marks_on(n->sim->nodes[i].disk);

        if (i != n->index && !n->sim->nodes[i].dead && layout_is_member(l, i))
            count += marks_remembered(theirs, l->nodes[n->index].id, n->snapshot_incarnation) >
                     own_mark(own, l->nodes[i].id);
        marks_close(theirs);
    }
    marks_close(own);
    return count;
}

void sim_node_revert(struct sim_node *n)
{
    assert(n->replica == NULL);
    sim_trace(n, "is reverted");
    sim_disk_free(n->disk);
    n->disk = n->snapshot;
    n->snapshot = NULL;
    n->outdated = n->reverted = true;
    n->n_reverts++;
}

void sim_node_lose_power(struct sim_node *n)
{
    assert(n->replica == NULL);
    sim_trace(n, "loses power");
    sim_disk_lose_power(n->disk);
    if (n->sim->opts.sync_us == 0)
        return; /* everything acknowledged was synced */
    n->outdated = true;
    n->power_lost = true;
}

bool sim_node_recovering(const struct sim_node *n)
{
    /* With a stale file, a wiped sole replica votes until it hears of the cluster. */
    if (n->replica != NULL && n->sim->opts.least_factor > 0 &&
        replica_cluster(n->replica) != SIM_CLUSTER_ID)
        return true;
    if (n->reverted)
        return true;
    return n->replica != NULL ? !replica_votes(n->replica) : n->outdated;
}

/* --- serving --------------------------------------------------------------------------------- */

/*
 * Feeds the request in one piece or several, like a socket. Sometimes the sender goes away midway.
 */
static int feed(struct sim_node *n, struct span request, struct reply *out)
{
    struct rng *rng = &n->sim->rng;
    bool whole = !rng_chance(rng, 100), cut = rng_chance(rng, n->sim->net.lose / 4);
    struct replica_request *rq;
    size_t end = cut ? rng_below(rng, request.len) : request.len;

    if (batch_frame_detect(request))
        return cut || replica_serve_batch(n->replica, NULL, NULL, request, &out->head) < 0
                   ? -ECONNRESET
                   : 0;
    if (replica_begin(n->replica, request.len, &rq) < 0)
        return -ECONNRESET;
    for (size_t pos = 0, part; pos < end; pos += part) {
        part = whole ? end - pos : rng_between(rng, 1, end - pos);
        if (replica_feed(rq, span_of(request.data + pos, part)) < 0)
            break; /* replica_end() tells why */
    }
    if (cut) {
        replica_abort(rq);
        return -ECONNRESET;
    }
    replica_end(rq, out);
    return 0;
}

static int read_reply(struct sim_node *n, struct reply *reply, struct blob **out)
{
    uint64_t len = reply_len(reply), pos = 0;
    struct blob *bytes = len > 0 ? blob_new(len) : NULL;

    if (bytes == NULL) /* the node is out of memory */
        return -ECONNRESET;
    while (pos < len) {
        int64_t got =
            reply_read(reply, pos, bytes->data + pos, rng_between(&n->sim->rng, 1, len - pos));

        if (got < 0) {
            blob_unref(bytes);
            return -ECONNRESET;
        }
        assert(got > 0);
        pos += (uint64_t)got;
    }
    *out = bytes;
    return 0;
}

int sim_node_serve(struct sim_node *n, const struct sim_client *from, struct span request,
                   struct blob **out)
{
    struct reply reply = REPLY_NONE;
    struct blob *answer;
    int err;

    n->n_bytes_received += request.len;
    if (sim_lies_before(n, from, request, out))
        return 0;
    err = feed(n, request, &reply);
    if (err == 0)
        err = read_reply(n, &reply, &answer);
    reply_fini(&reply);
    if (err == 0)
        answer = sim_lies_after(n, from, request, answer);
    if (err == 0 && sim_disk_dead(n->disk)) { /* it died while it served this */
        blob_unref(answer);
        err = -ECONNRESET;
    }
    if (err == 0)
        *out = answer;
    return err;
}

/* A request that is answered later. */
struct deferred {
    struct sim_node *node;
    struct replica_request *rq;
    sim_served_fn *done;
    void *arg;
};

static void on_pulled(void *arg, struct ask_result *res)
{
    struct deferred *p = arg;
    struct reply reply = REPLY_NONE;
    struct blob *answer = NULL;
    int err = -ECONNRESET;

    if (p->node->agent->killed) {
        replica_abort(p->rq);
    } else {
        replica_pulled(p->rq, res->err, res->value);
        replica_end(p->rq, &reply);
        err = read_reply(p->node, &reply, &answer);
    }
    reply_fini(&reply);
    p->done(p->arg, err, answer);
    free(p);
}

bool sim_node_pull(struct sim_node *n, struct span request, sim_served_fn *done, void *arg)
{
    struct replica_request *rq;
    struct message m;
    struct deferred *p;
    size_t head_len;

    if (message_decode(request, &m, &head_len) < 0 || !(m.flags & MSG_FROM) ||
        replica_begin(n->replica, request.len, &rq) < 0)
        return false;
    (void)replica_feed(rq, request);
    if (!replica_to_pull(rq, &m)) {
        replica_abort(rq);
        return false;
    }
    p = sim_alloc(sizeof *p);
    *p = (struct deferred){n, rq, done, arg};
    if (!health_up(n->agent->health, m.node) ||
        !client_ask(n->agent->client, &(struct ask_args){.node = m.node, .m = &m}, on_pulled, p))
        on_pulled(p, &(struct ask_result){.err = -EHOSTDOWN});
    return true;
}

static void on_turn_ready(void *arg)
{
    struct deferred *d = arg;
    struct reply reply = REPLY_NONE;
    struct blob *answer = NULL;
    int err = -ECONNRESET;

    if (d->node->replica == NULL) { /* its process is ending */
        replica_abort(d->rq);
    } else {
        replica_end(d->rq, &reply);
        err = read_reply(d->node, &reply, &answer);
    }
    reply_fini(&reply);
    d->done(d->arg, err, answer);
    free(d);
}

bool sim_node_turn(struct sim_node *n, struct span request, sim_served_fn *done, void *arg)
{
    struct replica_request *rq;
    struct deferred *d;
    struct message m;
    size_t head_len;

    if (message_decode(request, &m, &head_len) < 0 || m.kind != MSG_TURN ||
        replica_begin(n->replica, request.len, &rq) < 0)
        return false;
    (void)replica_feed(rq, request);
    if (m.turn.action == TURN_COMPLETE)
        n->sim->turn_completed_us = n->sim->now_us;
    d = sim_alloc(sizeof *d);
    *d = (struct deferred){n, rq, done, arg};
    if (!replica_hold_turn(rq, on_turn_ready, d))
        on_turn_ready(d);
    return true;
}

int sim_answer_disk_full(struct blob **out)
{
    struct answer refusal = {.kind = ANS_ERROR, .cluster = SIM_CLUSTER_ID, .status = 507};
    struct buf head = {0};
    struct value bytes;
    int err;

    answer_encode(&head, (struct span){0}, &refusal);
    err = value_copy(buf_span(&head), &bytes);
    assert(err == 0);
    buf_fini(&head);
    *out = bytes.blob;
    return 0;
}
