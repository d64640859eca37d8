/* diagnosis.c - finds the problems of a cluster, and which nodes it can spare. */
#include "common/status/diagnosis.h"

#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/base/quantity.h"
#include "common/client/round/cluster_time.h"
#include "common/ring/balance.h"
#include "common/status/hosts.h"
#include "common/status/shards.h"
#include "common/status/spare.h"
#include "common/transport/transport.h"

#define MINUTE_S 60
#define HOUR_S 3600
#define DAY_S 86400
#define SNAPSHOT_WARNING_S 1800
#define SNAPSHOT_AHEAD_WARNING_S 300
#define CERTIFICATE_WARNING_DAYS 30
#define DISK_WARNING_BYTES (4ull << 30) /* or a tenth of the disk, if that is less */

struct advice {
    const char *kind, *next_step;
};

static const struct advice by_state[] = {
    [STATE_DOWN] = {"down",
                    "Start the node. If it is running, check its log, certificate and network."},
    [STATE_DENIED] = {"denied", "Pass a valid token with --token-file. Without tokens, run kvctl "
                                "as the node's user."},
    [STATE_MISCONFIGURED] = {"misconfigured",
                             "Use the same cluster.json everywhere, and check the node's --id."},
    [STATE_UNHEALTHY] = {"unhealthy", "Check its disk or Redis and its log, then restart it."},
    [STATE_RECOVERING] = {"recovering", "Keep all other nodes running until it has finished."},
    [STATE_UP] = {"up", NULL},
};
static const struct advice no_quorum = {
    "no_quorum",
    "Bring back the nodes that are not up. If their data is gone for good, and not just "
    "quarantined, run 'kvctl backup --without-quorum', then start empty ones with "
    "--accept-data-loss: see docs/operations/disasters.md. To rebuild a lost cluster on empty "
    "nodes, first remove cluster_id from each cluster.json."};
static const struct advice displaced = {
    "displaced",
    "If the machines have moved, 'kvctl node move' all of them. If they are a copy, "
    "start them with a new cluster_id and --separate: see docs/operations/disasters.md."};
static const struct advice partition = {
    "partition", "If this lasts, check the network, certificates and node token of both."};
static const struct advice damaged = {
    "damaged", "Check its disk. If the count does not fall, restore the keys that its log names."};
static const struct advice unreadable = {
    "unreadable", "Restore these files from a backup, or delete them. Their other parts can still "
                  "be read. Check the disks."};
static const struct advice unprotected = {
    "unprotected", "Keep all nodes running, and start or remove any that is down. The check then "
                   "follows by itself: see 'kvctl wait stoppable'."};
static const struct advice parity_held_up = {
    "parity_held_up", "Start the node that is down, even with an empty disk, or remove it with "
                      "'kvctl node remove'."};
static const struct advice parity_unfit = {
    "parity_unfit", "Correct that, or run 'kvctl parity off': see docs/operations/parity.md."};
static const struct advice missing_copies = {
    "missing_copies",
    "Free space on its disk if that is full. Otherwise check its log, and that large packets reach "
    "it (MTU). Repair resumes by itself."};
static const struct advice incomparable = {
    "incomparable", "Check the logs of both, and that large packets pass between them (MTU)."};
static const struct advice low_space = {"low_space", "Add space or delete data."};
static const struct advice held_space = {
    "low_space", "Add space, or delete snapshots ('kvctl snapshot list'): deleting files frees "
                 "nothing that a snapshot holds."};
static const struct advice snapshot_overdue = {"snapshot_overdue",
                                               "Look for snapshot-failed in the nodes' logs."};
static const struct advice quota_full = {
    "quota_full", "Delete data there, or raise the limit: see 'kvctl quota list'."};
static const struct advice certificate = {
    "certificate", "Renew it with 'kvctl cert', and copy the new files to the node. If its CA "
                   "expires too, replace that first: see docs/operations/tls.md."};
static const struct advice task_failing = {
    "task_failing", "Correct the cause before you restart the node. The task retries by itself."};
static const struct advice scrub_overdue = {
    "scrub_overdue", "Damage may go unnoticed. Check its disk and its log, or raise --scrub-period "
                     "if the disk is too slow."};
static const struct advice task_overdue = {
    "task_overdue", "Check its disk and its log, and let it run without a restart: see 'Overdue "
                    "tasks' in docs/operations/operating.md."};
static const struct advice clock_skew = {
    "clock_skew", "Correct its clock, and keep all clocks synchronized with NTP."};
static const struct advice clocks_behind = {
    "clocks_behind",
    "Check the date on the nodes, and read 'A wrong clock' in docs/operations/disasters.md before "
    "you correct it. If it is right, delete the snapshots that are dated in the future."};
static const struct advice exposed = {"exposed",
                                      "Turn on TLS and tokens: see docs/operations/security.md."};
static const struct advice refused_users = {"refused_users", TRANSPORT_PRIVATE_REMEDIES
                                            ". Then restart this node. To keep them out, start "
                                            "all nodes without --open: see "
                                            "docs/operations/security.md."};
static const struct advice shared_host = {"shared_host", SHARED_HOST_ADVICE};
static const struct advice missed_weight = {"missed_weight", BALANCE_ADVICE};
static const struct advice mixed_versions = {"mixed_versions",
                                             "Update the older nodes, one at a time."};

const char *diagnosis_state_name(enum health_state state)
{
    return by_state[state].kind;
}

__attribute__((format(printf, 4, 5))) static void add(struct buf *problems, struct advice advice,
                                                      const char *node, const char *fmt, ...)
{
    struct problem p = {.kind = advice.kind, .node = node};
    va_list ap;

    snprintf(p.next_step, sizeof(p.next_step), "%s", advice.next_step);
    va_start(ap, fmt);
    vsnprintf(p.cause, sizeof(p.cause), fmt, ap);
    va_end(ap);
    buf_add(problems, &p, sizeof(p));
}

/* Continues the last problem's cause with text that may name keys. */
static void add_keys(struct buf *problems, const char *separator, const char *text)
{
    struct problem *p;

    if (problems->err < 0 || text[0] == '\0')
        return;
    p = (struct problem *)(void *)(problems->data + problems->len) - 1;
    p->keys_at = strlen(p->cause);
    (void)snprintf(p->cause + p->keys_at, sizeof(p->cause) - p->keys_at, "%s%s", separator, text);
}

static unsigned unit_of(double seconds, const char **name)
{
    static const char *const names[] = {"second", "minute", "hour", "day"};
    static const unsigned lengths[] = {1, MINUTE_S, HOUR_S, DAY_S};
    size_t i = sizeof(lengths) / sizeof(lengths[0]) - 1;

    while (i > 0 && seconds < 2 * lengths[i])
        i--;
    *name = names[i];
    return lengths[i];
}

struct duration_text diagnosis_duration(double seconds)
{
    struct duration_text d;
    const char *unit;
    double n = seconds / unit_of(seconds, &unit);

    snprintf(d.text, sizeof(d.text), "%.0f %s%s", n, unit, n > 0.5 && n < 1.5 ? "" : "s");
    return d;
}

/*
 * The peer that heard from the node last is right, since the others may have been cut off earlier.
 * If all have restarted since, the one that has run longest gives a lower bound.
 */
bool diagnosis_downtime(const struct layout *l, const struct node_report *reports, unsigned node,
                        struct downtime *out)
{
    struct downtime best = {DOWNTIME_UNKNOWN, 0};

    for (unsigned i = 0; reports[node].state == STATE_DOWN && i < l->n_nodes; i++) {
        struct downtime seen;

        if (!report_has_details(&reports[i]))
            continue;
        seen = reports[i].downtimes[node];
        if (seen.kind > best.kind)
            best = seen;
        else if (seen.kind == best.kind)
            best.seconds = seen.kind == DOWNTIME_EXACT ? min_u64(best.seconds, seen.seconds)
                                                       : max_u64(best.seconds, seen.seconds);
    }
    *out = best;
    return best.kind == DOWNTIME_AT_LEAST || best.kind == DOWNTIME_EXACT;
}

/* A node that fails the handshake is running, although it counts as down. */
static struct advice advice_for_state(const struct node_report *r)
{
    struct advice advice = by_state[r->state];

    if (r->tls_error == -EKEYEXPIRED)
        advice.next_step = "Renew it with 'kvctl cert', and copy the new files to the node, which "
                           "needs no restart. If it should be valid, check this machine's clock.";
    else if (r->tls_error == -EKEYREJECTED || r->tls_error == -ENOTNAM)
        advice.next_step = "Check ca_file here, or issue a certificate with 'kvctl cert' and copy "
                           "the new files to the node.";
    return advice;
}

static void check_space(struct buf *problems, const char *id, const struct node_report *r)
{
    char held[64] = "";

    if (r->disk_room >= r->disk_total / 10 || r->disk_room >= DISK_WARNING_BYTES)
        return;
    if (r->n_snapshots > 0)
        snprintf(held, sizeof(held), "; snapshots hold %s", quantity_size(r->snapshot_bytes).text);
    add(problems, r->n_snapshots > 0 ? held_space : low_space, id,
        "only %s of %s are left for new data%s", quantity_size(r->disk_room).text,
        quantity_size(r->disk_total).text, held);
}

static void check_schedule(struct buf *problems, const struct node_report *reports, unsigned n)
{
    uint64_t overdue_s = 0;

    for (const struct node_report *r = reports; r < reports + n; r++)
        if (r->state == STATE_UP && r->snapshot_overdue_s > overdue_s)
            overdue_s = r->snapshot_overdue_s;
    if (overdue_s > SNAPSHOT_WARNING_S)
        add(problems, snapshot_overdue, NULL, "a scheduled snapshot has been due for %s",
            diagnosis_duration((double)overdue_s).text);
}

/* Clocks that are all wrong agree with each other, so only a stored date can expose them. */
static void check_clocks(struct buf *problems, const struct node_report *reports, unsigned n)
{
    for (const struct node_report *r = reports; r < reports + n; r++) {
        if (r->state == STATE_UP && r->snapshot_ahead_s > SNAPSHOT_AHEAD_WARNING_S) {
            add(problems, clocks_behind, NULL, "the nodes' clocks are %s behind a snapshot's date",
                diagnosis_duration((double)r->snapshot_ahead_s).text);
            return;
        }
    }
}

static void check_state(struct buf *problems, const struct layout *l,
                        const struct node_report *reports, unsigned node)
{
    const struct node_report *r = &reports[node];
    const char *id = l->nodes[node].id, *unit;
    struct downtime down;
    char since[96] = "";

    if (diagnosis_downtime(l, reports, node, &down)) {
        down.seconds -= down.seconds % unit_of((double)down.seconds, &unit); /* never round up */
        snprintf(since, sizeof(since), "; it has been down for %s%s",
                 down.kind == DOWNTIME_AT_LEAST ? "at least " : "",
                 diagnosis_duration((double)down.seconds).text);
    }
    if (r->displaced) {
        add(problems, displaced, id, "%s", r->why.msg);
    } else if (r->state != STATE_UP) {
        size_t len = strnlen(r->why.msg, r->why_keys_at > 0 ? r->why_keys_at : sizeof(r->why.msg));

        add(problems, advice_for_state(r), id, "%s: %.*s%s", by_state[r->state].kind, (int)len,
            r->why.msg, since);
        add_keys(problems, "", r->why.msg + len);
    }
}

static void check_node(struct buf *problems, const char *id, const struct node_report *r,
                       time_t now)
{
    long days_left = (long)((r->certificate_expires - now) / DAY_S);

    if (r->damaged > 0)
        add(problems, damaged, id, "damaged keys that await repair: %" PRIu64, r->damaged);
    if (r->unreadable > 0) {
        add(problems, unreadable, id, "files with a part that no node can read: %" PRIu64,
            r->unreadable);
        add_keys(problems, ", namely ", r->unreadable_keys.msg);
    }
    check_space(problems, id, r);
    if (r->certificate_expires != 0 && r->certificate_expires <= now)
        add(problems, certificate, id, "its certificate has expired");
    else if (r->certificate_expires != 0 && days_left < CERTIFICATE_WARNING_DAYS)
        add(problems, certificate, id, "its certificate expires within %ld day%s", days_left + 1,
            days_left > 0 ? "s" : "");
    if (fabs(r->clock_skew_s) * 1e6 >= CLOCK_SKEW_WARNING_US)
        add(problems, clock_skew, id, "its clock is %s %s the majority of the nodes",
            diagnosis_duration(fabs(r->clock_skew_s)).text,
            r->clock_skew_s > 0 ? "ahead of" : "behind");
    if (r->exposed)
        add(problems, exposed, id, "it listens beyond loopback without authentication");
}

static void check_tasks(struct buf *problems, const char *id, const struct node_report *r)
{
    for (size_t i = 0; i < r->n_tasks; i++) {
        const struct task_report *t = &r->tasks[i];

        if (t->keeps_failing) {
            add(problems, task_failing, id, "its task '%s' keeps failing", t->name);
            add_keys(problems, ": ", t->error.msg);
        }
        if (t->unfinished_s > t->limit_s)
            add(problems, strcmp(t->name, "scrub") == 0 ? scrub_overdue : task_overdue, id,
                "its task '%s' has worked for %s without finishing", t->name,
                diagnosis_duration((double)t->unfinished_s).text);
    }
}

static void check_links(struct buf *problems, const struct layout *l,
                        const struct node_report *reports, unsigned node)
{
    for (unsigned peer = 0; peer < l->n_nodes; peer++) {
        const char *why = reports[node].peer_errors[peer].msg;

        if (reports[node].state == STATE_UP && reports[peer].state == STATE_UP && why[0] != '\0')
            add(problems, partition, l->nodes[node].id, "it cannot use %s: %s", l->nodes[peer].id,
                why);
    }
}

static void check_copies(struct buf *problems, const struct layout *l,
                         const struct node_report *reports, unsigned node)
{
    const struct node_report *r = &reports[node];

    if (r->state != STATE_UP)
        return;
    if (r->missing > 0)
        add(problems, missing_copies, l->nodes[node].id,
            "copies are missing: it lacks about %" PRIu64 " key%s, and could not copy %s",
            r->missing, r->missing > 1 ? "s" : "", r->missing > 1 ? "them" : "it");
    /* A failed comparison stays in the report until the next, but the digests are of now. */
    for (unsigned peer = 0; peer < l->n_nodes; peer++)
        if (reports[peer].state == STATE_UP && r->copies[peer].state == COMPARED_FAILING &&
            !spare_is_shown(reports, node, peer))
            add(problems, incomparable, l->nodes[node].id,
                "copies may be missing: its keys differ from those of %s, and listing them fails",
                l->nodes[peer].id);
}

static void check_versions(struct buf *problems, const struct node_report *reports, unsigned n)
{
    const char *version = NULL;

    for (const struct node_report *r = reports; r < reports + n; r++) {
        if (!report_has_details(r))
            continue;
        if (version != NULL && strcmp(version, r->version) != 0) {
            add(problems, mixed_versions, NULL, "nodes run both %s and %s", version, r->version);
            return;
        }
        version = r->version;
    }
}

static void check_shards(struct buf *problems, const struct layout *l,
                         const struct node_report *reports)
{
    struct shards shards = shards_of(l, reports);
    struct err why;

    if (shards.is_unprotected && l->phase == LAYOUT_STABLE)
        add(problems, unprotected, NULL,
            "sharded data is unprotected: it may not survive another failure, until the nodes have "
            "checked their shards");
    if (shards.is_held_up && shards.shard_bytes + shards.retired_bytes > 0)
        add(problems, parity_held_up, NULL,
            "deleting sharded files frees nothing while a node is down; %s wait for it",
            quantity_size(shards.retired_bytes).text);
    if (shards.setting.is_on && shards_check_members(l, reports, &why) < 0)
        add(problems, parity_unfit, NULL, "%s", why.msg);
}

static int check_balance(struct buf *problems, const struct layout *l)
{
    struct imbalance found;
    char step[sizeof(found.command) + 64];
    int ret = balance_check(l, &found);

    if (ret <= 0)
        return ret;
    snprintf(step, sizeof(step), "Run '%s', which moves keys while the cluster stays in use.",
             found.command);
    add(problems, (struct advice){"uneven_ring", step}, NULL, "the ring is uneven: %s",
        found.cause);
    return 0;
}

static int check_disks(struct buf *problems, struct disks *disks, const struct layout *l,
                       const struct node_report *reports)
{
    struct err why;
    int ret = disks_init(disks, l, reports, &why);

    if (ret == 0)
        ret = disks_find_missed_weight(disks, &why);
    if (ret > 0)
        add(problems, missed_weight, NULL, "the ring is uneven: %s", why.msg);
    return ret == -ENOMEM ? ret : 0;
}

/* Lists the nodes that are up and whose may_stop has this value. Returns their number. */
static unsigned list_nodes(struct buf *out, const struct diagnosis *d, const struct layout *l,
                           const struct node_report *reports, bool may_stop)
{
    unsigned n = 0, n_listed = 0;

    for (unsigned i = 0; i < l->n_nodes; i++)
        n += reports[i].state == STATE_UP && d->may_stop[i] == may_stop;
    for (unsigned i = 0; i < l->n_nodes; i++) {
        if (reports[i].state != STATE_UP || d->may_stop[i] != may_stop)
            continue;
        if (n_listed++ > 0)
            buf_add_str(out, n_listed == n && !may_stop ? " or " : ", ");
        buf_add_str(out, l->nodes[i].id);
    }
    return n;
}

static void describe_stopping(struct diagnosis *d, const struct layout *l,
                              const struct node_report *reports)
{
    struct buf *out = &d->stopping, ids = {0};
    struct shards shards = shards_of(l, reports);
    unsigned pair[2], refusing;

    for (unsigned i = 0; !d->may_stop_any && i < l->n_nodes; i++) {
        if (reports[i].state == STATE_UP && reports[i].disk_full) {
            buf_addf(out, "%s has just refused data: its disk is full.", l->nodes[i].id);
            buf_u8(out, 0);
        }
    }
    if (!d->may_stop_any && spare_find_unequal(l, reports, pair)) {
        buf_addf(out, "%s and %s are not known to hold the same keys yet.", l->nodes[pair[0]].id,
                 l->nodes[pair[1]].id);
        buf_u8(out, 0);
    }
    if (shards.is_unprotected) {
        buf_add_str(out, "The nodes have yet to check their shards.");
        buf_u8(out, 0);
    }
    if (d->may_stop_any)
        buf_add_str(out, "Any one node may be stopped.");
    else if (spare_find_refusing(l, reports, &refusing))
        buf_addf(out, "Do not stop another node: %s refuses users, who could lose their quorum.",
                 l->nodes[refusing].id);
    else if (list_nodes(&ids, d, l, reports, true) > 0)
        buf_addf(out, "Only one of these may be stopped: %.*s.", (int)ids.len, ids.data);
    else if (list_nodes(&ids, d, l, reports, false) > 0)
        buf_addf(out, "Do not stop %.*s: keys would lose their quorum%s.", (int)ids.len, ids.data,
                 shards.shard_bytes > 0 ? " or their second shard" : "");
    else
        buf_add_str(out, "Do not stop any node: none is up.");
    buf_u8(out, 0);
    if (ids.err < 0)
        out->err = ids.err;
    buf_fini(&ids);
}

const char *diagnosis_next_stopping(const struct diagnosis *d, const char *previous)
{
    const char *first = (const char *)d->stopping.data;
    const char *next = previous != NULL ? previous + strlen(previous) + 1 : first;

    return next < first + d->stopping.len ? next : NULL;
}

int diagnosis_init(struct diagnosis *d, const struct layout *l, const struct node_report *reports,
                   time_t now)
{
    bool *voting = calloc(l->n_nodes, sizeof(bool));
    struct buf problems = {0};
    struct err risk;

    *d = (struct diagnosis){.may_stop = calloc(l->n_nodes, sizeof(bool)), .may_stop_any = true};
    if (voting == NULL || d->may_stop == NULL || spare_find(l, reports, d->may_stop) < 0) {
        free(voting);
        return -ENOMEM;
    }
    for (unsigned i = 0; i < l->n_nodes; i++)
        voting[i] = reports[i].state == STATE_UP;
    d->available = layout_covered(l, voting);
    if (!d->available)
        add(&problems, no_quorum, NULL, "no quorum: some or all keys cannot be read or written");
    for (unsigned i = 0; i < l->n_nodes; i++) {
        if (!ring_has(l->ring, i) && (l->target == NULL || !ring_has(l->target, i)))
            continue;
        d->may_stop_any &= d->may_stop[i];
        check_state(&problems, l, reports, i);
        check_node(&problems, l->nodes[i].id, &reports[i], now);
        if (spare_is_refusing(l, reports, i))
            add(&problems, refused_users, l->nodes[i].id,
                "it has refused uid %s, whom other nodes would serve", reports[i].refused_uids.msg);
        if (d->available && reports[i].state == STATE_UP) /* or else they fail as a consequence */
            check_tasks(&problems, l->nodes[i].id, &reports[i]);
        check_links(&problems, l, reports, i);
        check_copies(&problems, l, reports, i);
    }
    check_versions(&problems, reports, l->n_nodes);
    check_shards(&problems, l, reports);
    check_schedule(&problems, reports, l->n_nodes);
    check_clocks(&problems, reports, l->n_nodes);
    if (hosts_find_risk(l, &risk))
        add(&problems, shared_host, NULL, "%s", risk.msg);
    if (check_balance(&problems, l) < 0 || check_disks(&problems, &d->disks, l, reports) < 0)
        problems.err = -ENOMEM;
    free(voting);
    d->problems = problems;
    describe_stopping(d, l, reports);
    return problems.err < 0 ? problems.err : d->stopping.err;
}

void diagnosis_fini(struct diagnosis *d)
{
    disks_fini(&d->disks);
    free(d->may_stop);
    buf_fini(&d->stopping);
    buf_fini(&d->problems);
}

void diagnosis_add_outsider(struct diagnosis *d, const char *name, const struct node_report *r,
                            time_t now)
{
    check_node(&d->problems, name, r, now);
}

void diagnosis_add_quotas(struct diagnosis *d, const struct survey *s, struct span prefix)
{
    struct err names = {0};
    size_t n = 0;

    for (unsigned i = 0; n == 0 && i < s->layout->n_nodes; i++) {
        struct cursor c = cursor_of(buf_span(&s->reports[i].full_quotas));
        struct full_quota q;

        while (s->reports[i].state == STATE_UP && report_next_quota(&c, &q)) {
            struct span name = q.name.len > 0 ? q.name : span_str("all keys");

            if (span_has_prefix(q.prefix, prefix))
                err_set(&names, 0, "%s%s%.*s (%" PRIu64 "%%)", names.msg, n++ > 0 ? ", " : "",
                        (int)name.len, name.data, q.percent);
        }
    }
    if (n > 0)
        add(&d->problems, quota_full, NULL, "%zu %s full or nearly so: %s", n,
            n > 1 ? "quotas are" : "quota is", names.msg);
}

void diagnosis_problems_json(const struct diagnosis *d, enum key_visibility keys, struct json *j)
{
    field_begin(j, "problems", '[');
    for (size_t i = 0; i < diagnosis_n_problems(d); i++) {
        struct problem p = *diagnosis_problem(d, i);

        if (keys == KEYS_HIDDEN && p.keys_at > 0)
            p.cause[p.keys_at] = '\0';
        json_begin(j, '{');
        field_text(j, "kind", p.kind);
        if (p.node != NULL)
            field_text(j, "node", p.node);
        field_text(j, "cause", p.cause);
        field_text(j, "next_step", p.next_step);
        json_end(j, '}');
    }
    json_end(j, ']');
}
