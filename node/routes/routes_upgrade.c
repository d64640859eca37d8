/*
 * routes_upgrade.c - POST /admin/upgrade: moves the cluster to format 2.
 *
 * Three passes over the nodes, each ending with node 0, whose choice of an id commits the upgrade
 * (format.h). From then on requests and probes spread it, so this process may fail at any point.
 */
#include "node/routes/routes.h"

#include <stdlib.h>
#include <string.h>

#include "common/cluster/peers.h"

enum pass {
    PASS_CHECK,   /* each node is new and votes */
    PASS_COMMIT,  /* the others expect an id, and node 0 chooses it */
    PASS_CONFIRM, /* each node has stored it */
};

struct upgrade {
    struct task task;
    const struct layout *layout;
    enum pass pass;
    struct message hello;
    struct ask_args ask;
};

static void on_answer(void *arg, struct ask_result *res);

static void reply_upgraded(const struct upgrade *u, uint64_t cluster)
{
    struct response r = {0};
    struct buf text = {0};
    struct json j = {.out = &text};

    json_begin(&j, '{');
    peers_json_format(&j, cluster);
    json_end(&j, '}');
    buf_u8(&text, '\n');
    if (text.err != 0) {
        buf_fini(&text);
        reply_problem(u->task.x, 503, "out of memory");
        return;
    }
    response_json(&r, 200, &text);
    exchange_reply(u->task.x, &r);
}

/* Says what state a request that fails now leaves the cluster in. */
static const char *outcome(const struct upgrade *u)
{
    if (health_format(cluster_health(u->task.service->cluster)) == 2)
        return "the cluster is in format 2, but not every node has confirmed it";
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
    else if (a->legacy)
        reply_problem(x, 409, "%s: %s runs version 0.1.0; update it first", outcome(u), id);
    else if (a->recovering == NODE_RECOVERING || a->ailment.len > 0)
        reply_problem(x, 503, "%s: %s does not vote; see its /health", outcome(u), id);
    else
        return true;
    return false;
}

static void ask_node(struct task *t)
{
    struct upgrade *u = container_of(t, struct upgrade, task);
    const struct layout *newest = cluster_layout(t->service->cluster);
    int err;

    if (newest->epoch > 0) { /* only format 2 has layouts */
        reply_upgraded(u, newest->cluster);
        return;
    }
    err = cluster_ask_async(t->service->cluster, &u->ask, on_answer, u);
    if (err < 0)
        reply_problem(t->x, 503, "%s: %s", outcome(u), strerror(-err));
}

static void on_answer(void *arg, struct ask_result *res)
{
    struct upgrade *u = arg;

    if (!check_answer(u, res))
        return;
    if (u->ask.node == 0) {
        if (u->pass++ == PASS_CONFIRM) {
            reply_upgraded(u, res->answer->cluster);
            return;
        }
        u->hello.flags = MSG_UPGRADE;
        u->ask.node = u->layout->n_nodes;
    }
    u->ask.node--;
    ask_node(&u->task);
}

static void upgrade_free(struct task *t)
{
    free(t);
}

struct task *upgrade_begin(struct service *s, struct exchange *x, struct span rest)
{
    static const struct task_ops ops = {.end = ask_node, .free = upgrade_free};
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
    u->layout = cluster_layout(s->cluster);
    u->ask = (struct ask_args){.node = u->layout->n_nodes - 1, .m = &u->hello};
    return &u->task;
}
