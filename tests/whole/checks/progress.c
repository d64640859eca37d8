/*
 * progress.c - gives each task work, and then keeps the cluster busy: at every beat, a snapshot
 * replaces the one before and a key with a higher name replaces another. All nodes restart after
 * each round of beats. The work must get done, and each task must report that it has finished.
 */
#include "tests/whole/checks/progress.h"

#include <jansson.h>
#include <stdio.h>

#include "common/proto/key_class.h"
#include "common/proto/record.h"
#include "tests/whole/checks/verdict.h"
#include "tests/whole/machines/disk.h"
#include "tests/whole/machines/nodes.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/report/trace.h"

#define BEAT_US (2 * VT_S)
#define BEATS_PER_ROUND 25U
#define ROUNDS_MAX 4U
#define SCRUB_PERIOD_S 14U /* seven beats, as a week has seven nightly snapshots */
#define TOMBSTONE_AGE_S 15U
#define KEPT_LEN (5U << 19) /* several steps of the scrub */
#define SMALL_LEN 100U
#define PLANTED_US (36000 * VT_S)
#define STATE_TIMES "task-times"

static const char *const watched[] = {"scrub",     "repair", "collect", "reap",
                                      "snapshots", "expire", "quotas"};
#define N_WATCHED (sizeof(watched) / sizeof(watched[0]))

struct chores {
    unsigned n_beats, n_replicas;
    struct block_ref garbage;             /* the root of a file that only the first snapshot has */
    struct buf first_snapshot;            /* the key of that file in it */
    bool has_missed;                      /* a node was down while the key "missed" was written */
    json_int_t n_early_passes[NODES_MAX]; /* of the scrub, by the first beat of this round */
    bool has_scrubbed[NODES_MAX];
};

/* --- the work --- */

static void request(const struct node *n, const char *method, const char *target, size_t len)
{
    struct net_response response;
    struct buf body = {0};
    int status;

    for (uint64_t word = rng_next(&vt_rng); body.len < len; word++)
        buf_u64(&body, word);
    status = node_fetch(
        n, (struct net_request){.method = method, .target = target, .body = buf_span(&body)},
        &response);
    REQUIRE(AVAILABLE, status / 100 == 2, "%s %s: %d", method, target, status);
    net_response_fini(&response);
    buf_fini(&body);
}

static void request_numbered(const char *method, unsigned number, size_t len)
{
    char target[32];

    (void)snprintf(target, sizeof(target), "/kv/rising%04u", number);
    request(node_draw_member(), method, target, len);
}

static void add_newest(const struct chores *c)
{
    request_numbered("PUT", c->n_beats, SMALL_LEN);
    REQUIRE(SNAPSHOTS, kvctl(NULL, "snapshot create beat%u", c->n_beats) == 0,
            "no snapshot can be taken");
}

static void remove_of_beat(unsigned beat)
{
    request_numbered("DELETE", beat, 0);
    REQUIRE(SNAPSHOTS, kvctl(NULL, "snapshot delete beat%u", beat) == 0,
            "a snapshot cannot be deleted");
}

static void find_garbage(struct chores *c, struct store *s)
{
    struct store_iter *it;
    struct span subject;
    struct record rec;

    if (s->ops->iter_new(s, &it) < 0)
        return;
    for (s->ops->iter_seek(it, span_str("")); s->ops->iter_valid(it); s->ops->iter_next(it)) {
        struct span key = s->ops->iter_key(it);

        if (key_class_of(key) == KEY_SNAPSHOT && key_subject(key, &subject) &&
            span_eq(subject, span_str("garbage")) &&
            record_decode(s->ops->iter_record(it), key, &rec) == 0) {
            c->garbage = rec.root;
            (void)buf_set(&c->first_snapshot, key);
        }
    }
    s->ops->iter_free(it);
}

static void give_work(struct chores *c)
{
    request(node_draw_member(), "PUT", "/kv/kept", KEPT_LEN);
    request(node_draw_member(), "PUT", "/kv/garbage", 2 * INLINE_VALUE_MAX);
    REQUIRE(QUOTAS, kvctl(NULL, "quota set limited/ --bytes 1M") == 0, "kvctl cannot set a quota");
    add_newest(c);
    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        if (n->role == NODE_MEMBER)
            find_garbage(c, disk_contents(n->disk));
    REQUIRE(SNAPSHOTS, !block_is_hole(c->garbage), "a snapshot lacks a file");
    request(node_draw_member(), "DELETE", "/kv/garbage", 0);
    request(node_draw_member(), "PUT", "/kv/brief?ttl=10", SMALL_LEN);
}

/* Each task starts as one that has long been unfinished, which only its finishing undoes. */
static void plant_times(struct store *s)
{
    struct buf state = {0};

    for (size_t i = 0; i < N_WATCHED; i++) {
        buf_bytes16(&state, span_str(watched[i]));
        buf_u64(&state, PLANTED_US);
    }
    (void)s->ops->state_put(s, STATE_TIMES, buf_span(&state));
    buf_fini(&state);
}

static void miss_a_write(struct chores *c, const struct node *stopped)
{
    const struct node *other;

    if (c->has_missed || c->n_replicas < REPLICAS_USUAL)
        return;
    do
        other = node_draw_member();
    while (other == stopped);
    request(other, "PUT", "/kv/missed", SMALL_LEN);
    c->has_missed = true;
}

static void restart_nodes(struct chores *c)
{
    for (struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++) {
        if (n->role != NODE_MEMBER)
            continue;
        node_stop(n);
        if (c->n_beats == 0)
            plant_times(disk_contents(n->disk));
        miss_a_write(c, n);
        node_start(n);
        node_await_health(n);
        vt_sleep(EPISODE_AFTERMATH_US);
    }
}

/* --- what is left of it --- */

static unsigned n_copies(struct span key)
{
    unsigned n_found = 0;

    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++) {
        struct store *s = n->role == NODE_MEMBER ? disk_contents(n->disk) : NULL;
        struct store_item item = STORE_ITEM_NONE;

        n_found += s != NULL && s->ops->get(s, key, false, &item) == 0 && item.record.len > 0;
        store_item_fini(&item);
    }
    return n_found;
}

static bool has_block(const struct node *n, struct block_ref ref)
{
    struct store *s = disk_contents(n->disk);
    bool has = false;

    (void)s->ops->blocks_has(s, &ref, 1, &has);
    return has;
}

/* The tasks in /status are those of all simulated processes, so this reads what the node saves. */
static const char *find_unfinished(struct store *s)
{
    const char *task = NULL;
    struct buf state = {0};

    (void)s->ops->state_get(s, STATE_TIMES, &state);
    for (struct cursor c = cursor_of(buf_span(&state)); c.err == 0 && cursor_left(&c) > 0;) {
        struct span name = cursor_bytes16(&c);
        uint64_t us = cursor_u64(&c);

        for (size_t i = 0; i < N_WATCHED; i++)
            if (span_eq(name, span_str(watched[i])) && us > PLANTED_US / 2)
                task = watched[i];
    }
    buf_fini(&state);
    return task;
}

/* Returns the name of a task that has yet to finish, or NULL. */
static const char *check_node(struct chores *c, const struct node *n)
{
    size_t i = (size_t)(n - world.nodes);
    struct net_response r;
    const json_t *scrub;
    json_int_t n_passes;
    json_t *root;

    (void)node_fetch(n, (struct net_request){.method = "GET", .target = "/status"}, &r);
    root = json_loadb((const char *)r.body.data, r.body.len, 0, NULL);
    scrub = json_object_get(json_object_get(root, "repair"), "scrub");
    n_passes = json_integer_value(json_object_get(scrub, "passes"));
    if (c->n_beats % BEATS_PER_ROUND == 1)
        c->n_early_passes[i] = n_passes;
    /* One whole pass must lie between the beats, and have the usual pace: the first one hurries. */
    c->has_scrubbed[i] |= n_passes >= c->n_early_passes[i] + 2;
    json_decref(root);
    net_response_fini(&r);
    if (!c->has_scrubbed[i])
        return "scrub";
    return has_block(n, c->garbage) ? "collect" : find_unfinished(disk_contents(n->disk));
}

static bool is_done(struct chores *c, struct err *why)
{
    why->msg[0] = '\0';
    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++) {
        const char *task = n->role == NODE_MEMBER ? check_node(c, n) : NULL;

        if (task != NULL)
            err_set(why, 0, "the task %s of %s does not finish", task, n->machine->name);
    }
    if (n_copies(span_str("brief")) > 0)
        err_set(why, 0, "an expired key, or its tombstone, stays");
    if (n_copies(buf_span(&c->first_snapshot)) > 0)
        err_set(why, 0, "a deleted snapshot stays");
    if (c->has_missed && n_copies(span_str("missed")) < c->n_replicas)
        err_set(why, 0, "a missed write is not repaired");
    return why->msg[0] == '\0';
}

void check_background_progress(void)
{
    struct layout *l = nodes_fetch_layout();
    struct chores c = {0};
    struct err why = {0};

    trace(TRACE_CALLS, "--- background tasks run beside snapshots, writes and restarts");
    tally_add(TOPIC_WORLD, "background tasks in a busy cluster", 1);
    REQUIRE(PROGRESS, l != NULL, "no node has a layout");
    c.n_replicas = ring_n_replicas(l->ring);
    layout_free(l);
    world.scrub_period_s = SCRUB_PERIOD_S;
    if (world.tombstone_age_s == 0)
        world.tombstone_age_s = TOMBSTONE_AGE_S;
    /* Deletions keep the dates of clocks that were ahead until a node has run for that long. */
    if (episode_touches(&world.clocks_ahead, 0))
        world.clock_wait_s = 1;
    give_work(&c);
    do {
        REQUIRE(PROGRESS, c.n_beats < ROUNDS_MAX * BEATS_PER_ROUND, "%s", why.msg);
        if (c.n_beats % BEATS_PER_ROUND == 0)
            restart_nodes(&c);
        c.n_beats++;
        add_newest(&c);
        remove_of_beat(c.n_beats - 1);
        vt_sleep(BEAT_US);
    } while (!is_done(&c, &why));
    remove_of_beat(c.n_beats);
    request(node_draw_member(), "DELETE", "/kv/kept", 0);
    if (c.has_missed)
        request(node_draw_member(), "DELETE", "/kv/missed", 0);
    buf_fini(&c.first_snapshot);
}
