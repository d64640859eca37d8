/*
 * routes_upgrade.c - POST /admin/upgrade: moves the cluster to the newest format.
 *
 * Three passes over the members, each ending with node 0. The first node that stores a format
 * commits it (format.h). From then on requests and probes spread it, so this process may fail at
 * any point.
 */
#include "node/routes/routes.h"

#include <stdlib.h>
#include <string.h>

#include "common/cluster/peers.h"
#include "common/ring/layout_change.h"

/* For a node that is still installing the layout that the upgrade has made: */
#define RETRY_MS 50U
#define RETRIES_MAX 40U

enum pass {
    PASS_CHECK,   /* each node is new and votes */
    PASS_PREPARE, /* each expects the upgrade; in format 1, node 0 chooses the id */
    PASS_COMMIT,  /* each stores the format */
};

struct upgrade {
    struct task task;
    const struct layout *layout;
    struct buf encoded;      /* the layout, for nodes that lack it */
    struct layout *proposal; /* owned */
    enum pass pass;
    struct message hello;
    struct ask_args ask;
    struct delayed_job retry;
    unsigned n_retries;
};

static void on_answer(void *arg, struct ask_result *res);

static void reply_upgraded(const struct upgrade *u, uint64_t cluster)
{
    struct buf text = {0};
    struct json j = {.out = &text};

    json_begin(&j, '{');
    peers_json_format(&j, FORMAT_NEWEST, cluster);
    json_end(&j, '}');
    (void)reply_json(u->task.x, &text);
}

/* Says what state a request that fails now leaves the cluster in. */
static const char *outcome(const struct upgrade *u)
{
    if (health_format(cluster_health(u->task.service->cluster)) == FORMAT_NEWEST)
        return "the cluster is in format 3, but not every node has confirmed it";
    return u->pass != PASS_CHECK ? "the upgrade may have begun; repeat the request"
                                 : "not upgraded";
}

/* Replies and returns false if the node's answer ends the request. */
static bool check_answer(const struct upgrade *u, const struct ask_result *res)
{
    const char *id = u->layout->nodes[u->ask.node].id;
    const struct answer *a = res->answer;
    struct exchange *x = u->task.x;

    if (res->err < 0)
        reply_problem(x, 503, "%s: %s", outcome(u),
                      res->why.msg[0] != '\0' ? res->why.msg : strerror(-res->err));
    else if (a->frame != FRAME_3)
        reply_problem(x, 409, "%s: %s runs version 0.%u.0; update it first", outcome(u), id,
                      frame_number(a->frame));
    else if (a->recovering == NODE_RECOVERING || a->ailment.len > 0)
        reply_problem(x, 503, "%s: %s does not vote; see its /health", outcome(u), id);
    else
        return true;
    return false;
}

/* Asks the next member. A new layout may have members that were not checked, so all starts anew. */
static void ask_next(struct task *t)
{
    struct upgrade *u = container_of(t, struct upgrade, task);
    const struct layout *newest = cluster_layout(t->service->cluster);
    int err;

    if (u->layout != newest) {
        u->layout = newest;
        u->pass = PASS_CHECK;
        u->ask.node = newest->n_nodes;
        buf_clear(&u->encoded);
        layout_encode(&u->encoded, newest);
        u->hello.layout = span_of(u->encoded.data, u->encoded.err == 0 ? u->encoded.len : 0);
    }
    do
        u->ask.node--;
    while (!layout_is_member(newest, u->ask.node));
    u->hello.flags = u->pass != PASS_CHECK ? MSG_UPGRADE : 0;
    u->hello.format = u->pass == PASS_COMMIT ? FORMAT_NEWEST : 0;
    err = cluster_ask_async(t->service->cluster, &u->ask, on_answer, u);
    if (err < 0)
        reply_problem(t->x, 503, "%s: %s", outcome(u), strerror(-err));
}

static void ask_again(struct delayed_job *job)
{
    struct upgrade *u = container_of(job, struct upgrade, retry);

    u->ask.node++;
    ask_next(&u->task);
}

/* True if a node that is not ready yet will be asked again. */
static bool retries(struct upgrade *u, const struct ask_result *res)
{
    u->retry.fn = ask_again;
    return res->err == -EAGAIN && u->n_retries++ < RETRIES_MAX &&
           cluster_post_after(u->task.service->cluster, &u->retry, RETRY_MS);
}

static bool ends_pass(const struct upgrade *u)
{
    for (unsigned i = 0; i < u->ask.node; i++)
        if (layout_is_member(u->layout, i))
            return false;
    return true;
}

/* In epoch 0, format 3 would claim parent records that older programs have not written. */
static bool needs_new_epoch(const struct upgrade *u, const struct answer *a)
{
    return u->layout->epoch == 0 && !ring_is_full(u->layout->ring) && answer_format(a) < 3;
}

static void on_proposed(void *arg, int err, const struct err *why)
{
    struct upgrade *u = arg;

    (void)err;
    if (u->layout != cluster_layout(u->task.service->cluster))
        ask_next(&u->task);
    else
        reply_problem(u->task.x, 503, "%s: %s", outcome(u), why->msg);
}

static void leave_first_epoch(struct upgrade *u, uint64_t cluster)
{
    struct err why;
    int err = layout_leave_first_epoch(u->layout, cluster, &u->proposal, &why);

    if (err == 0)
        err = cluster_propose_async(u->task.service->cluster, u->proposal, on_proposed, u);
    if (err < 0)
        reply_problem(u->task.x, 503, "%s: %s", outcome(u), strerror(-err));
}

static void on_answer(void *arg, struct ask_result *res)
{
    struct upgrade *u = arg;

    if (retries(u, res))
        return;
    if (u->layout == cluster_layout(u->task.service->cluster) && !check_answer(u, res))
        return;
    if (res->err == 0 && ends_pass(u)) {
        if (u->pass++ == PASS_COMMIT) {
            reply_upgraded(u, res->answer->cluster);
            return;
        }
        u->ask.node = u->layout->n_nodes;
        if (u->pass == PASS_COMMIT && needs_new_epoch(u, res->answer)) {
            leave_first_epoch(u, res->answer->cluster);
            return;
        }
    }
    ask_next(&u->task);
}

static void upgrade_free(struct task *t)
{
    struct upgrade *u = container_of(t, struct upgrade, task);

    buf_fini(&u->encoded);
    layout_free(u->proposal);
    free(u);
}

struct task *upgrade_begin(struct service *s, struct exchange *x, struct span rest)
{
    static const struct task_ops ops = {.end = ask_next, .free = upgrade_free};
    struct upgrade *u;

    (void)rest;
    if (strcmp(exchange_method(x), "POST") != 0) {
        reply_not_allowed(x, "POST");
        return NULL;
    }
    if (!no_query(x))
        return NULL;
    u = task_new(sizeof(*u), &ops, s, x);
    if (u == NULL)
        return NULL;
    u->hello = (struct message){.kind = MSG_HELLO, .node = MESSAGE_NODE_NONE};
    u->ask.m = &u->hello;
    return &u->task;
}
