/* routes_admin.c - /replicas/{key}, /health, /ready: answered from what this process knows. */
#include "node/routes/routes.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "common/base/json.h"
#include "common/proto/version.h"

struct task *replicas_begin(struct service *s, struct exchange *x, struct span rest)
{
    struct buf key = {0};

    if (!only_get(x) || !no_query(x) || !take_key(x, rest, &key))
        return NULL;
    reply_owners(s, x, 200, buf_span(&key));
    buf_fini(&key);
    return NULL;
}

/* --- health ----------------------------------------------------------------------------------- */

/* Appends n with separators: "1,234,567". */
static void add_grouped(struct buf *out, uint64_t n)
{
    if (n >= 1000) {
        add_grouped(out, n / 1000);
        buf_addf(out, ",%03u", (unsigned)(n % 1000));
    } else {
        buf_addf(out, "%u", (unsigned)n);
    }
}

static void reply_no_vote(struct service *s, struct exchange *x)
{
    struct repair_progress p;
    struct scrub_progress scrub;
    struct buf text = {0};

    upkeep_get(s->upkeep, &p, &scrub);
    if (s->keyring != NULL || s->gate != NULL) /* anyone may ask for /health */
        repair_hide_keys(&p);
    if (replica_superseded(s->replica)) {
        reply_problem(x, 503, "superseded: %s", p.waits_for);
        return;
    }
    if (replica_freshness(s->replica) == FRESHNESS_REVERTED) {
        reply_problem(x, 503, "reverted: it recovers once a peer reaches it at %s", s->addr);
        return;
    }
    buf_add_str(&text, "recovering: ");
    add_grouped(&text, p.n_done);
    buf_add_str(&text, " of ");
    add_grouped(&text, p.n_found);
    buf_add_str(&text, " keys");
    if (p.waits_for[0] != '\0')
        buf_addf(&text, "; waits for %s", p.waits_for);
    reply_problem(x, 503, "%.*s", text.err == 0 ? (int)text.len : 0,
                  text.err == 0 ? (const char *)text.data : "");
    buf_fini(&text);
}

static struct task *reply_ok(struct service *s, struct exchange *x)
{
    struct buf text = {0};
    struct json j = {.out = &text};

    json_begin(&j, '{');
    field_text(&j, "status", "ok");
    field_text(&j, "node", s->name);
    if (s->store != NULL && !service_is_member(s))
        field_text(&j, "state", service_state(s, cluster_layout(s->cluster)));
    field_text(&j, "version", KVFS_VERSION);
    json_end(&j, '}');
    return reply_json(x, &text);
}

struct task *health_begin(struct service *s, struct exchange *x, struct span rest)
{
    struct err why;

    (void)rest;
    if (!only_get(x) || !no_query(x))
        return NULL;
    if (s->watch != NULL && watch_explain(s->watch, &why) < 0) {
        reply_problem(x, 503, "the store does not work: %s", why.msg);
        return NULL;
    }
    if (service_is_member(s) && !replica_votes(s->replica)) {
        reply_no_vote(s, x);
        return NULL;
    }
    if (service_is_member(s) && replica_freshness(s->replica) == FRESHNESS_CHECKING) {
        reply_problem(x, 503, "starting: it asks its peers whether its store is up to date");
        return NULL;
    }
    return reply_ok(s, x);
}

/* True if the node is reachable and votes, according to the latest requests and probes. */
static bool is_voting(struct service *s, unsigned node)
{
    struct health_info h = health_get(cluster_health(s->cluster), node);
    struct err why;

    if (node == s->self && replica_freshness(s->replica) != FRESHNESS_FRESH)
        return false;
    return h.seen_us != 0 && health_alive(&h) && !h.recovering &&
           !cluster_ring_differs(s->cluster, node, &why);
}

static void reply_not_ready(const struct layout *l, struct exchange *x, const bool *voting)
{
    struct buf names = {0};

    for (unsigned i = 0; i < l->n_nodes; i++)
        if (!voting[i] && layout_has_keys(l, i))
            buf_addf(&names, "%s%s", names.len > 0 ? ", " : "", l->nodes[i].id);
    buf_u8(&names, 0);
    reply_problem(x, 503, "no quorum for some keys; unreachable or not voting: %s",
                  names.err == 0 ? (const char *)names.data : "see /status");
    buf_fini(&names);
}

struct task *ready_begin(struct service *s, struct exchange *x, struct span rest)
{
    const struct layout *l = cluster_layout(s->cluster);
    bool *voting;

    (void)rest;
    if (!only_get(x) || !no_query(x))
        return NULL;
    if (service_is_waiting(s)) {
        reply_problem(x, 503, WAITING_TEXT " %s=%s", s->name, s->addr);
        return NULL;
    }
    voting = calloc(l->n_nodes, sizeof(*voting));
    if (voting == NULL) {
        reply_problem(x, 503, "out of memory");
        return NULL;
    }
    for (unsigned i = 0; i < l->n_nodes; i++)
        voting[i] = is_voting(s, i);
    if (layout_covered(l, voting))
        (void)reply_ok(s, x);
    else
        reply_not_ready(l, x, voting);
    free(voting);
    return NULL;
}
