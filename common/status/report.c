/* report.c - parses a node's /status. Fields that a version lacks count as 0. */
#include "common/status/report.h"

#include <errno.h>
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/base64.h"
#include "common/base/minmax.h"
#include "common/proto/release.h"
#include "common/status/status_json.h"
#include "common/transport/transport.h"

#define UIDS_SHOWN 8U
#define TASKS_MAX 256u

static uint64_t number(const json_t *object, const char *name)
{
    return (uint64_t)json_integer_value(json_object_get(object, name));
}

static bool flag(const json_t *object, const char *name)
{
    return json_is_true(json_object_get(object, name));
}

static time_t moment(const json_t *object, const char *name)
{
    struct tm tm = {0};

    return strptime(text_at(object, name), "%Y-%m-%dT%H:%M:%S", &tm) != NULL ? timegm(&tm) : 0;
}

static void read_tasks(const json_t *tasks, struct node_report *r)
{
    size_t n = min_u64(json_array_size(tasks), TASKS_MAX);

    r->tasks = n > 0 ? calloc(n, sizeof(*r->tasks)) : NULL;
    for (; r->tasks != NULL && r->n_tasks < n; r->n_tasks++) {
        const json_t *task = json_array_get(tasks, r->n_tasks);
        struct task_report *t = &r->tasks[r->n_tasks];

        (void)snprintf(t->name, sizeof(t->name), "%s", text_at(task, "name"));
        (void)snprintf(t->state, sizeof(t->state), "%s", text_at(task, "state"));
        (void)snprintf(t->unit, sizeof(t->unit), "%s", text_at(task, "unit"));
        (void)snprintf(t->error_at, sizeof(t->error_at), "%s", text_at(task, "last_error_at"));
        err_set(&t->error, 0, "%s", text_at(task, "last_error"));
        t->done = number(task, "done");
        t->step_s = number(task, "step_s");
        t->unfinished_s = number(task, "unfinished_s");
        t->limit_s = number(task, "limit_s");
        t->keeps_failing = flag(task, "keeps_failing");
    }
}

static void read_quotas(const json_t *quotas, struct node_report *r)
{
    for (size_t i = 0; i < json_array_size(quotas); i++) {
        const json_t *q = json_array_get(quotas, i);
        const char *plain = text_at(q, "prefix"), *coded = text_at(q, "prefix_base64");
        double percent = json_number_value(json_object_get(q, "percent"));
        struct buf prefix = {0};

        buf_add_str(&prefix, plain);
        if (base64_decode(&prefix, span_str(coded)) == 0) {
            buf_bytes32(&r->full_quotas, buf_span(&prefix));
            buf_bytes32(&r->full_quotas, span_str(plain[0] != '\0' ? plain : coded));
            buf_u64(&r->full_quotas, percent >= 0 && percent < 0x1p63 ? (uint64_t)percent : 0);
        }
        buf_fini(&prefix);
    }
}

static void read_trash(const json_t *trash, struct trash_report *t)
{
    const json_t *excluded = json_object_get(trash, "excluded");

    t->is_supported = trash != NULL;
    for (enum trash_mode mode = TRASH_ON; mode <= TRASH_OFF; mode++)
        if (strcmp(text_at(trash, "state"), trash_mode_name(mode)) == 0)
            t->mode = mode;
    t->serial = number(trash, "serial");
    t->keep_s = number(trash, "keep_s");
    t->horizon_us = number(trash, "horizon_us");
    t->n_entries = number(trash, "entries");
    t->held_bytes = number(trash, "held_bytes");
    t->omits_contents = flag(trash, "omits_contents");
    (void)snprintf(t->shortage, sizeof(t->shortage), "%s", text_at(trash, "shortage"));
    t->shortened_us = number(trash, "shortened_us");
    for (size_t i = 0; i < json_array_size(excluded); i++) {
        const json_t *item = json_array_get(excluded, i);
        struct buf prefix = {0};

        buf_add_str(&prefix, text_at(item, "prefix"));
        if (base64_decode(&prefix, span_str(text_at(item, "prefix_base64"))) == 0)
            buf_bytes32(&t->excluded, buf_span(&prefix));
        buf_fini(&prefix);
    }
}

static struct parity_report read_parity(const json_t *parity)
{
    return (struct parity_report){
        .fitness = parity == NULL        ? PARITY_UNSUPPORTED
                   : flag(parity, "fit") ? PARITY_FIT
                                         : PARITY_UNFIT,
        .setting = {(uint32_t)number(parity, "serial"), strcmp(text_at(parity, "state"), "on") == 0,
                    (uint32_t)number(parity, "after_s")},
        .shard_bytes = number(parity, "shard_bytes"),
        .saved_bytes = number(parity, "saved_bytes"),
        .retired_bytes = number(parity, "retired_bytes"),
        .members = strtoull(text_at(parity, "members"), NULL, 16),
        .is_unchecked = json_is_false(json_object_get(parity, "checked")),
        .is_held_up = flag(parity, "held_up"),
    };
}

bool report_next_quota(struct cursor *c, struct full_quota *out)
{
    if (cursor_left(c) == 0)
        return false;
    out->prefix = cursor_bytes32(c);
    out->name = cursor_bytes32(c);
    out->percent = cursor_u64(c);
    return true;
}

static void read_refused(const json_t *uids, struct err *out)
{
    size_t n = json_array_size(uids);

    for (size_t i = 0; i < n && i < UIDS_SHOWN; i++)
        err_set(out, 0, "%s%s%lld", out->msg, i > 0 ? ", " : "",
                (long long)json_integer_value(json_array_get(uids, i)));
    if (n > UIDS_SHOWN)
        err_set(out, 0, "%s and %zu more", out->msg, n - UIDS_SHOWN);
}

static void read_scrub(const json_t *scrub, struct node_report *r)
{
    if (json_object_get(scrub, "age_s") == NULL)
        return;
    r->scrub = json_object_get(scrub, "last") != NULL ? SCRUB_COMPLETED : SCRUB_FIRST;
    r->scrub_age_s = number(scrub, "age_s");
}

static void read_details(const json_t *status, const json_t *self, struct node_report *r)
{
    const json_t *repair = json_object_get(status, "repair");
    const json_t *snapshots = json_object_get(status, "snapshots");
    bool has_count = json_object_get(status, "live_keys") != NULL;

    snprintf(r->version, sizeof(r->version), "%s", text_at(status, "version"));
    snprintf(r->store, sizeof(r->store), "%s", text_at(self, "store"));
    r->keys = has_count ? number(status, "live_keys") : number(self, "keys");
    r->bytes = number(self, "bytes");
    r->compresses = flag(self, "compresses");
    /* Only for 0.11.0: its other stores report an arbitrary number. */
    r->saved_bytes = strcmp(r->store, "rocksdb") == 0 ? number(self, "saved_bytes") : 0;
    r->disk_free = number(self, "disk_free");
    r->disk_room = number(self, "disk_room");
    r->disk_total = number(self, "disk_total");
    r->behind = number(repair, "behind");
    r->damaged = number(repair, "damaged");
    r->missing = number(repair, "missing");
    r->unreadable = number(repair, "unreadable");
    err_set(&r->unreadable_keys, 0, "%s", text_at(repair, "unreadable_keys"));
    r->disk_full = flag(repair, "disk_full");
    read_scrub(json_object_get(repair, "scrub"), r);
    r->n_snapshots = number(snapshots, "count");
    r->snapshot_bytes = number(snapshots, "held_bytes");
    r->snapshot_overdue_s = number(snapshots, "overdue_s");
    r->snapshot_ahead_s = number(snapshots, "ahead_s");
    read_trash(json_object_get(status, "trash"), &r->trash);
    r->parity = read_parity(json_object_get(status, "parity"));
    read_quotas(json_object_get(status, "quotas"), r);
    r->certificate_expires = moment(status, "certificate_expires");
    snprintf(r->certificate_renewal, sizeof(r->certificate_renewal), "%s",
             text_at(status, "certificate_renewal"));
    err_set(&r->obstacle, 0, "%s", text_at(repair, "move_waits_for"));
    r->clock_skew_s = json_number_value(json_object_get(status, "clock_skew_s"));
    r->exposed = flag(status, "exposed");
    r->is_private = json_object_get(status, "refused_uids") != NULL;
    read_refused(json_object_get(status, "refused_uids"), &r->refused_uids);
    read_tasks(json_object_get(status, "tasks"), r);
    r->backups = json_dumps(json_object_get(status, "backups"), JSON_COMPACT);
}

/* Returns the state of a node, by its entry in anybody's `nodes`. */
static enum health_state read_state(const json_t *node, struct err *why)
{
    const char *error = text_at(node, "last_error");

    if (!flag(node, "alive"))
        return err_set(why, STATE_UNHEALTHY, "%s", error[0] != '\0' ? error : "no response yet");
    if (!flag(node, "ring_agrees"))
        return err_set(why, STATE_MISCONFIGURED, "its data belongs to another ring");
    if (flag(node, "recovering"))
        return err_set(why, STATE_RECOVERING, "it does not count towards quorums yet");
    return STATE_UP;
}

static struct downtime read_downtime(const json_t *node)
{
    if (json_object_get(node, "down_s") == NULL)
        return (struct downtime){flag(node, "alive") ? DOWNTIME_NONE : DOWNTIME_UNKNOWN, 0};
    return (struct downtime){flag(node, "down_at_least") ? DOWNTIME_AT_LEAST : DOWNTIME_EXACT,
                             number(node, "down_s")};
}

static void read_phase(const json_t *self, struct node_report *r)
{
    const json_t *progress = json_object_get(self, "progress");

    r->phase_done = flag(self, "phase_done");
    r->progress.keys_done = number(progress, "keys_done");
    r->progress.bytes_done = number(progress, "bytes_done");
}

static uint64_t *read_groups(const json_t *list)
{
    uint64_t *groups =
        json_array_size(list) == DIGEST_GROUPS ? calloc(DIGEST_GROUPS, sizeof(*groups)) : NULL;

    for (unsigned i = 0; groups != NULL && i < DIGEST_GROUPS; i++) {
        const char *hex = json_string_value(json_array_get(list, i));

        if (hex == NULL) {
            free(groups);
            return NULL;
        }
        groups[i] = strtoull(hex, NULL, 16);
    }
    return groups;
}

/* is_current: the node's digests are of the survey's layout. */
static void read_copies(const json_t *copies, bool is_current, struct copies_report *c)
{
    const char *state = text_at(copies, "state");

    c->state = strcmp(state, "complete") == 0  ? COMPARED_COMPLETE
               : strcmp(state, "missing") == 0 ? COMPARED_MISSING
               : strcmp(state, "failing") == 0 ? COMPARED_FAILING
                                               : COMPARED_NOT_YET;
    c->has_digest = is_current && json_object_get(copies, "digest") != NULL;
    c->digest = strtoull(text_at(copies, "digest"), NULL, 16);
    c->difference = strtoull(text_at(copies, "difference"), NULL, 16);
    c->groups = read_groups(json_object_get(copies, "groups"));
}

static enum health_state read_waiting(const json_t *status, const char *addr, struct node_report *r)
{
    if (strcmp(text_at(status, "addr"), addr) != 0)
        return err_set(&r->why, STATE_MISCONFIGURED, "it has --join %s", text_at(status, "addr"));
    r->waiting = true;
    read_details(status, status, r);
    return err_set(&r->why, STATE_RECOVERING, "it has not yet received the ring that includes it");
}

static void read_recovery(const json_t *repair, struct node_report *r)
{
    const char *waits_for = text_at(repair, "waits_for");

    err_set(&r->why, 0, "%" PRIu64 " of %" PRIu64 " keys copied", number(repair, "keys_recovered"),
            number(repair, "keys_found"));
    r->why_keys_at = strlen(r->why.msg);
    if (waits_for[0] != '\0')
        err_set(&r->why, 0, "%s; waiting: %s", r->why.msg, waits_for);
}

static enum health_state read_status(const struct survey *s, unsigned node,
                                     struct report_reader reader, const json_t *status)
{
    const struct layout *l = s->layout;
    const json_t *self = status_find_node(status, l->nodes[node].id);
    const json_t *repair = json_object_get(status, "repair");
    const char *ring = text_at(json_object_get(status, "ring"), "fingerprint");
    struct node_report *r = &s->reports[node];
    enum health_state state;

    if (json_object_get(status, "node") == NULL)
        return err_set(&r->why, STATE_MISCONFIGURED, "the server at this address is not a kvnode");
    if (release_is_too_old(release_of_version(text_at(status, "version"))))
        return err_set(&r->why, STATE_DOWN, "%s", transport_strerror(-EPROTONOSUPPORT));
    r->cluster = strtoull(text_at(status, "cluster_id"), NULL, 16);
    r->epoch = number(status, "epoch");
    r->installed_epoch = number(status, "installed_epoch");
    if (strcmp(text_at(status, "node"), l->nodes[node].id) != 0)
        return err_set(&r->why, STATE_MISCONFIGURED, "%s responds there", text_at(status, "node"));
    if (strcmp(text_at(status, "state"), "waiting") == 0)
        return read_waiting(status, l->nodes[node].addr, r);
    r->displaced = strcmp(text_at(status, "state"), "displaced") == 0;
    if (r->displaced && !reader.accepts_displaced)
        return err_set(&r->why, STATE_MISCONFIGURED,
                       "displaced: its data has other addresses than its cluster.json");
    if (self == NULL || strcmp(text_at(status, "state"), "removed") == 0)
        return err_set(&r->why, STATE_MISCONFIGURED, "its data belongs to a removed node");
    if (r->epoch == l->epoch && strtoull(ring, NULL, 16) != ring_fingerprint(l->ring))
        return err_set(&r->why, STATE_MISCONFIGURED, "its ring is not that of %s",
                       reader.ring_source);
    read_details(status, self, r);
    if (r->epoch == l->epoch)
        read_phase(self, r);
    for (unsigned i = 0; i < l->n_nodes; i++) {
        const json_t *peer = status_find_node(status, l->nodes[i].id);

        (void)read_state(peer, &r->peer_errors[i]);
        r->downtimes[i] = read_downtime(peer);
        read_copies(json_object_get(peer, "copies"), r->installed_epoch == l->epoch, &r->copies[i]);
    }
    state = read_state(self, &r->why);
    if (state == STATE_RECOVERING)
        read_recovery(repair, r);
    return state;
}

void survey_read(const struct survey *s, unsigned node, struct report_reader reader,
                 struct span status)
{
    json_t *document = json_loadb((const char *)status.data, status.len, 0, NULL);

    s->reports[node].state = read_status(s, node, reader, document);
    json_decref(document);
}

void report_read_outsider(struct node_report *r, struct span status)
{
    json_t *document = json_loadb((const char *)status.data, status.len, 0, NULL);

    read_details(document, document, r);
    json_decref(document);
}

void report_fini(struct node_report *r)
{
    free(r->peer_errors);
    free(r->copies);
    free(r->downtimes);
    buf_fini(&r->trash.excluded);
    free(r->backups);
    free(r->tasks);
    buf_fini(&r->full_quotas);
}

/* --- surveys ---------------------------------------------------------------------------------- */

int survey_reset(struct survey *s, const struct layout *l)
{
    survey_fini(s);
    s->layout = l;
    s->reports = calloc(l->n_nodes, sizeof(*s->reports));
    if (s->reports == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < l->n_nodes; i++) {
        struct node_report *r = &s->reports[i];

        if (!layout_is_member(l, i))
            continue;
        r->peer_errors = calloc(l->n_nodes, sizeof(*r->peer_errors));
        r->copies = calloc(l->n_nodes, sizeof(*r->copies));
        r->downtimes = calloc(l->n_nodes, sizeof(*r->downtimes));
        if (r->peer_errors == NULL || r->copies == NULL || r->downtimes == NULL)
            return -ENOMEM;
    }
    return 0;
}

const char *survey_target(const struct survey *s)
{
    return s->repeats != NULL ? "/status?digests=groups" : "/status";
}

static uint64_t most_common_cluster(const struct node_report *reports, unsigned n)
{
    uint64_t best = 0;
    unsigned n_best = 0;

    for (unsigned i = 0; i < n; i++) {
        unsigned n_same = 0;

        for (unsigned k = i; k < n && reports[i].cluster != 0; k++)
            n_same += reports[k].cluster == reports[i].cluster;
        if (n_same > n_best) {
            n_best = n_same;
            best = reports[i].cluster;
        }
    }
    return best;
}

void survey_identify_cluster(struct survey *s, uint64_t known)
{
    const struct layout *l = s->layout;

    s->cluster = known != 0 ? known : most_common_cluster(s->reports, l->n_nodes);
    for (struct node_report *r = s->reports; r < s->reports + l->n_nodes; r++)
        if (r->cluster != 0 && r->cluster != s->cluster)
            r->state = err_set(&r->why, STATE_MISCONFIGURED, "it belongs to another cluster");
}

/* So that no repeat waits for it again. */
bool survey_stays_down(struct survey *s, unsigned node)
{
    const struct survey *earlier = s->repeats;

    if (earlier == NULL || earlier->layout != s->layout ||
        earlier->reports[node].state != STATE_DOWN)
        return false;
    s->reports[node].state = STATE_DOWN;
    s->reports[node].why = earlier->reports[node].why;
    s->reports[node].tls_error = earlier->reports[node].tls_error;
    return true;
}

void survey_fini(struct survey *s)
{
    for (unsigned i = 0; s->reports != NULL && i < s->layout->n_nodes; i++) {
        for (unsigned k = 0; s->reports[i].copies != NULL && k < s->layout->n_nodes; k++)
            free(s->reports[i].copies[k].groups);
        report_fini(&s->reports[i]);
    }
    free(s->reports);
    s->reports = NULL;
}

unsigned survey_select(const struct survey *s, survey_filter *filter, struct err *names)
{
    struct err list = {0};
    unsigned n = 0;

    for (unsigned i = 0; i < s->layout->n_nodes; i++) {
        size_t len = strlen(list.msg);

        if (layout_is_member(s->layout, i) && filter(s, i))
            snprintf(list.msg + len, sizeof(list.msg) - len, "%s%s", n++ > 0 ? ", " : "",
                     s->layout->nodes[i].id);
    }
    if (names != NULL)
        *names = list;
    return n;
}

bool survey_covers(const struct survey *s, const struct ring *ring, survey_filter *filter)
{
    bool *passed = calloc(s->layout->n_nodes, sizeof(bool)), covered;

    for (unsigned i = 0; passed != NULL && i < s->layout->n_nodes; i++)
        passed[i] = filter(s, i);
    covered = passed != NULL && ring_covered(ring, passed);
    free(passed);
    return covered;
}
