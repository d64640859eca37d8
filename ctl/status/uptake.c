/* uptake.c - tells each node of the change, and asks until it has taken it. */
#include "ctl/status/uptake.h"

#include <errno.h>
#include <time.h>

#include "common/client/round/health.h"
#include "common/cluster/cluster_usage.h"
#include "ctl/base/output.h"
#include "ctl/base/polling.h"
#include "ctl/status/passes.h"

#define QUERY_TIMEOUT_MS 2000U
#define AWAIT_US 10000000U
#define POLL_NS 10000000L

/* --- quotas --- */

/* 0: it enforces the table with that serial, or a later one. -EAGAIN: not yet. */
static int ask_node(struct ctl *ctl, unsigned node, uint64_t serial, struct err *err)
{
    struct quota_query q = {.node = node, .serial = serial, .timeout_ms = QUERY_TIMEOUT_MS};
    int rc = -EHOSTDOWN;

    if (health_up(cluster_health(ctl->cluster), node))
        rc = cluster_run(ctl->cluster, cluster_query_quotas, &q, nullptr, err);
    if (rc == 0 && (q.table.serial < serial || !q.counted))
        rc = -EAGAIN;
    usage_table_fini(&q.table);
    return rc;
}

/* All nodes are told in each pass, since one cannot finish counting before the others have. */
void uptake_await_quotas(struct ctl *ctl, uint64_t serial)
{
    const struct layout *l = ctl_layout(ctl);
    uint64_t until_us = clock_now_us() + AWAIT_US;

    for (;;) {
        const char *behind = nullptr;
        struct err why;

        for (unsigned i = 0; i < l->n_nodes; i++)
            if (layout_is_member(l, i) && ask_node(ctl, i, serial, &why) == -EAGAIN)
                behind = l->nodes[i].id;
        if (behind == nullptr)
            return;
        if (clock_now_us() > until_us) {
            output_warn("%s is still counting; 'kvctl quota list' tells when it is done", behind);
            return;
        }
        nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, nullptr);
    }
}

/* --- the trash --- */

struct waiting {
    struct ctl *ctl;
    struct survey *survey;
    uint64_t serial;
    bool awaits_passes;
    struct pass passes[LAYOUT_NODES_MAX];
};

/* The request for a pass also makes the node read the policy at once. */
static int look_at_node(struct waiting *w, unsigned node, struct err *err)
{
    const struct survey *s = w->survey;
    bool has_applied = s->reports[node].trash.serial >= w->serial;
    bool was_served = w->passes[node].state == PASS_SERVED;
    int rc;

    if (has_applied && (was_served || !w->awaits_passes))
        return 0;
    rc = pass_follow(&w->passes[node], w->ctl, ctl_address(w->ctl, s->layout, node), "trash", err);
    if (rc < 0 && rc != -EAGAIN)
        return err_wrap(err, rc, "%s", s->layout->nodes[node].id);
    return err_set(err, -EAGAIN, "%s %s", s->layout->nodes[node].id,
                   has_applied ? "is erasing" : "has yet to apply the change");
}

static int look(void *arg, struct err *err)
{
    struct waiting *w = arg;
    int rc = survey_take(w->ctl, w->survey, err);

    for (unsigned i = 0; (rc == 0 || rc == -EAGAIN) && i < w->survey->layout->n_nodes; i++) {
        int node_rc = w->survey->reports[i].state >= STATE_RECOVERING ? look_at_node(w, i, err) : 0;

        rc = node_rc < 0 ? node_rc : rc;
    }
    return rc;
}

int uptake_await_policy(struct ctl *ctl, uint64_t serial, bool awaits_passes, struct survey *s,
                        struct err *err)
{
    struct waiting w = {ctl, s, serial, .awaits_passes = awaits_passes};

    return polling_run(look, &w, POLLING_FOREVER, err);
}
