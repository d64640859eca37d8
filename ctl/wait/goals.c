/* goals.c - each goal is a check of a new survey, which may ask the nodes for more. */
#include "ctl/wait/goals.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "common/base/text.h"
#include "common/status/diagnosis.h"
#include "common/status/observe.h"
#include "common/status/shards.h"
#include "common/status/spare.h"
#include "ctl/ring/transition.h"

struct goal {
    const char *name;
    int (*check)(struct pursuit *p, struct err *err); /* returns as a look_fn */
    bool asks_all;                                    /* also the nodes that do not count */
    bool compares;                                    /* it needs the trends of spare.h */
    const char *needs;                                /* what may hold up a task's pass */
};

typedef int node_check_fn(struct pursuit *p, unsigned node, struct err *err);

/* --- nodes ------------------------------------------------------------------------------------ */

static const char *id_of(const struct pursuit *p, unsigned node)
{
    return p->survey.layout->nodes[node].id;
}

static const char *address_of(const struct pursuit *p, unsigned node)
{
    return ctl_address(p->ctl, p->survey.layout, node);
}

static bool counts(const struct pursuit *p, unsigned node)
{
    return layout_is_member(p->survey.layout, node) && survey_lists(p->ids, id_of(p, node));
}

static bool responds(const struct survey *s, unsigned node)
{
    return report_has_details(&s->reports[node]);
}

static bool votes(const struct survey *s, unsigned node)
{
    return s->reports[node].state == STATE_UP;
}

static bool has_quorum(const struct survey *s)
{
    return survey_covers(s, s->layout->ring, responds);
}

/* Lists what each node that counts is missing. Another error ends that. */
static int check_each(struct pursuit *p, node_check_fn *check, struct err *err)
{
    struct err missing = {0};

    for (unsigned i = 0; i < p->survey.layout->n_nodes; i++) {
        struct err why = {0};
        int rc = counts(p, i) ? check(p, i, &why) : 0;

        if (rc < 0 && rc != -EAGAIN)
            return err_set(err, rc, "%s: %s", id_of(p, i), why.msg);
        if (rc < 0)
            err_set(&missing, rc, "%s%s%s: %s", missing.msg, missing.msg[0] != '\0' ? "; " : "",
                    id_of(p, i), why.msg);
    }
    return missing.msg[0] != '\0' ? err_set(err, -EAGAIN, "%s", missing.msg) : 0;
}

/* Fails for what no waiting cures. */
static int is_ours(struct pursuit *p, unsigned node, struct err *err)
{
    const struct node_report *r = &p->survey.reports[node];
    bool is_foreign = r->cluster != 0 && r->cluster != p->survey.cluster;
    bool is_unknown = r->state == STATE_MISCONFIGURED && r->version[0] == '\0';

    if (r->state == STATE_DENIED)
        return err_set(err, -EACCES, "%s", r->why.msg);
    if (is_foreign || is_unknown || r->tls_error == -EKEYREJECTED || r->tls_error == -ENOTNAM)
        return err_set(err, -EINVAL, "%s", r->why.msg);
    return 0;
}

static int is_up(struct pursuit *p, unsigned node, struct err *err)
{
    const struct node_report *r = &p->survey.reports[node];

    if (r->state == STATE_UP)
        return 0;
    return err_set(err, -EAGAIN, "%s: %s", diagnosis_state_name(r->state), r->why.msg);
}

static int reaches_peers(struct pursuit *p, unsigned node, struct err *err)
{
    const struct err *errors = p->survey.reports[node].peer_errors;

    for (unsigned i = 0; i < p->survey.layout->n_nodes; i++)
        if (counts(p, i) && errors[i].msg[0] != '\0')
            return err_set(err, -EAGAIN, "it cannot use %s: %s", id_of(p, i), errors[i].msg);
    return 0;
}

/* Only /health tells if the node is still finding out whether its store is up to date. */
static int is_healthy(struct pursuit *p, unsigned node, struct err *err)
{
    const struct http_request request = {"GET", "/health", .timeout_ms = TIMEOUT_DEFAULT_MS};
    struct buf body = {0};
    int rc = ctl_request_node(p->ctl, address_of(p, node), &request, &body, err);

    buf_fini(&body);
    return rc < 0 ? -EAGAIN : 0;
}

static int has_run_task(struct pursuit *p, unsigned node, struct err *err)
{
    const struct node_report *r = &p->survey.reports[node];
    int rc;

    if (p->passes[node].state != PASS_SERVED && !report_has_details(r))
        return is_up(p, node, err);
    rc = pass_follow(&p->passes[node], p->ctl, address_of(p, node), p->goal->name, err);
    for (const struct task_report *t = r->tasks; rc == -EAGAIN && t < r->tasks + r->n_tasks; t++) {
        if (strcmp(t->name, p->goal->name) != 0)
            continue;
        if (strcmp(t->state, "failing") == 0)
            return err_set(err, rc, "the task fails: %s", t->error.msg);
        err_set(err, rc, "%s (%" PRIu64 " %s so far)", err->msg, t->done, t->unit);
    }
    if (rc == -EAGAIN && p->goal->needs != NULL)
        return err_set(err, rc, "%s, and needs %s", err->msg, p->goal->needs);
    return rc;
}

/*
 * Digests that agree need no pass, and any release and token can show them. Keys that are written
 * all the time never agree, so then a comparison must have followed the request, and the survey
 * must have followed that comparison, to show what it has left to mend.
 */
static int holds_all(struct pursuit *p, unsigned node, struct err *err)
{
    const struct survey *s = &p->survey;
    const struct node_report *r = &s->reports[node];
    bool has_compared = p->passes[node].state == PASS_SERVED && r->behind == 0 && r->missing == 0;

    if (r->damaged > 0)
        return err_set(err, -EAGAIN, "damaged keys that await repair: %" PRIu64, r->damaged);
    for (unsigned i = 0; !has_compared && i < s->layout->n_nodes; i++) {
        if (i == node || !votes(s, i) || !layout_shares(s->layout, node, i) ||
            spare_is_shown(s->reports, node, i))
            continue;
        (void)pass_follow(&p->passes[node], p->ctl, address_of(p, node), "repair", err);
        if (r->missing > 0)
            return err_set(err, -EAGAIN, "keys that it could not copy: %" PRIu64, r->missing);
        return err_set(err, -EAGAIN, "it is not known to hold all keys of %s", id_of(p, i));
    }
    return 0;
}

/* --- goals ------------------------------------------------------------------------------------ */

static int check_started(struct pursuit *p, struct err *err)
{
    int rc = check_each(p, is_up, err);

    if (rc == 0)
        rc = check_each(p, reaches_peers, err);
    return rc == 0 ? check_each(p, is_healthy, err) : rc;
}

/* The check needs all members, so without one of them there is nothing to wait for. */
static int check_shards(const struct pursuit *p, struct err *err)
{
    const struct survey *s = &p->survey;

    if (survey_select(s, votes, NULL) == layout_n_members(s->layout) &&
        s->layout->phase == LAYOUT_STABLE && shards_of(s->layout, s->reports).is_unprotected)
        return err_set(err, -EAGAIN, "the nodes have yet to check their shards");
    return 0;
}

/* Only a majority of a key's replicas is sure to have its last write, so others may be needed. */
static int check_repaired(struct pursuit *p, struct err *err)
{
    int rc = check_started(p, err);

    if (rc < 0)
        return rc;
    if (p->survey.layout->target != NULL)
        return err_set(err, -EAGAIN, "the ring is changing");
    if (!survey_covers(&p->survey, p->survey.layout->ring, votes)) {
        p->asks_around = true;
        return err_set(err, -EAGAIN, "too few nodes are up to show which keys were written");
    }
    rc = check_each(p, holds_all, err);
    return rc == 0 ? check_shards(p, err) : rc;
}

static int check_task(struct pursuit *p, struct err *err)
{
    return check_each(p, has_run_task, err);
}

static int is_as_set(struct pursuit *p, unsigned node, struct err *err)
{
    const struct parity_report *r = &p->survey.reports[node].parity;

    if (!r->setting.is_on && r->shard_bytes > 0)
        return err_set(err, -EAGAIN, "it has shards that no node can complete: see 'kvctl status'");
    return 0;
}

static int check_parity(struct pursuit *p, struct err *err)
{
    int rc = check_task(p, err);

    return rc == 0 ? check_each(p, is_as_set, err) : rc;
}

static int check_ring(struct pursuit *p, struct err *err)
{
    if (p->begun != NULL) {
        int rc = transition_look(&p->survey, p->begun, err);

        return rc == 0 ? check_shards(p, err) : rc;
    }
    err_set(err, -EAGAIN, "too few nodes respond");
    (void)check_each(p, is_up, err);
    return -EAGAIN;
}

static int explain_stopping(struct pursuit *p, const struct diagnosis *d, struct err *err)
{
    struct err why = {0};

    if (check_each(p, is_up, &why) < 0 || check_each(p, reaches_peers, &why) < 0)
        err_set(&why, 0, "%s.", why.msg);
    for (const char *line = NULL; (line = diagnosis_next_stopping(d, line)) != NULL;)
        err_set(&why, 0, "%s%s%s", why.msg, why.msg[0] != '\0' ? " " : "", line);
    return err_set(err, -EAGAIN, "%s", why.msg);
}

static int check_stoppable(struct pursuit *p, struct err *err)
{
    const struct layout *l = p->survey.layout;
    unsigned n_copies = ring_n_replicas(l->ring);
    struct diagnosis d;
    int rc;

    if (p->begun != NULL && l->target == NULL && n_copies <= ring_majority(l->ring))
        return err_set(err, -EINVAL,
                       "no node can be spared with %u cop%s of each key; try "
                       "'kvctl wait repaired'",
                       n_copies, n_copies == 1 ? "y" : "ies");
    rc = diagnosis_init(&d, l, p->survey.reports, time(NULL));
    for (unsigned i = 0; rc == 0 && !d.may_stop_any && i < l->n_nodes; i++)
        if (counts(p, i) && !d.may_stop[i])
            rc = explain_stopping(p, &d, err);
    diagnosis_fini(&d);
    return rc;
}

static const struct goal goals[] = {
    {"stoppable", check_stoppable, .asks_all = true, .compares = true},
    {"started", .check = check_started},
    {"repaired", check_repaired, .compares = true},
    {"ring", check_ring, .asks_all = true},
    {"collect", check_task, .needs = "--block-lease to pass after a start, and no backup"},
    {"expire", .check = check_task},
    {"lifecycle", check_task, .needs = "--clock-wait to pass after a start, and clocks that agree"},
    {"parity", check_parity, .needs = "all nodes, and a stable ring"},
    {"quotas", .check = check_task},
    {"reap", check_task, .needs = "a quarter of --tombstone-age to drop any"},
    {"repair", check_task, .needs = "all other nodes"},
    {"scrub", .check = check_task},
    {"snapshots", .check = check_task},
    {"trash", .check = check_task},
};

const struct goal *goal_find(const char *name)
{
    for (size_t i = 0; i < sizeof(goals) / sizeof(goals[0]); i++)
        if (strcmp(goals[i].name, name) == 0)
            return &goals[i];
    return NULL;
}

/* --- a look ----------------------------------------------------------------------------------- */

unsigned goal_count_ids(const char *ids)
{
    for (unsigned n = 1;; n++) {
        struct span id = span_of(ids, strcspn(ids, ","));

        if (id.len == 0 || ids[id.len] == '\0')
            return id.len == 0 ? 0 : n;
        ids += id.len + 1;
        for (struct span rest = span_str(ids); rest.len > 0;)
            if (span_eq(text_until(&rest, ','), id))
                return 0;
    }
}

/* Without a quorum, the layout may be too old to have a new member. */
static int check_ids(struct pursuit *p, struct err *err)
{
    const struct layout *l = p->survey.layout;
    struct err members = {0};
    unsigned n_found = 0;

    for (unsigned i = 0; i < l->n_nodes; i++) {
        n_found += counts(p, i);
        if (layout_is_member(l, i))
            err_set(&members, 0, "%s %s", members.msg, id_of(p, i));
    }
    if (n_found == goal_count_ids(p->ids))
        return 0;
    p->asks_around = true;
    return err_set(err, has_quorum(&p->survey) ? -EINVAL : -EAGAIN,
                   "--nodes %s: the only known members are%s", p->ids, members.msg);
}

/* A node that cluster.json lacks is found through the others. */
static int take_survey(void *pursuit, struct survey *s, struct err *err)
{
    struct pursuit *p = pursuit;

    return survey_take_of(p->ctl, p->goal->asks_all || p->asks_around ? NULL : p->ids, s, err);
}

static int look_around(struct pursuit *p, struct err *err)
{
    survey_fini(&p->survey);
    return p->goal->compares ? observe(take_survey, p, &p->survey, err)
                             : take_survey(p, &p->survey, err);
}

int goal_look(void *pursuit, struct err *err)
{
    struct pursuit *p = pursuit;
    int rc = look_around(p, err);

    if (rc < 0)
        return rc;
    if (p->begun == NULL && has_quorum(&p->survey))
        p->begun = p->survey.layout;
    /* A change of the ring may be what removes a node that has gone wrong. */
    if (p->goal->check != check_ring || p->begun == NULL)
        rc = check_each(p, is_ours, err);
    if (rc == 0 && p->ids != NULL)
        rc = check_ids(p, err);
    return rc < 0 ? rc : p->goal->check(p, err);
}

bool goal_lacks_nodes(const struct pursuit *p)
{
    for (unsigned i = 0; i < p->survey.layout->n_nodes; i++)
        if (counts(p, i) && !responds(&p->survey, i))
            return !has_quorum(&p->survey);
    return false;
}
