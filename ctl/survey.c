/* survey.c - fetches and parses /status of every node. Fields that a version lacks count as 0. */
#include "ctl/survey.h"

#include <inttypes.h>
#include <jansson.h>
#include <pthread.h>
#include <stdlib.h>

#include "common/base/minmax.h"

struct query {
    const struct ctl *ctl;
    unsigned node;
    struct node_report *report;
    pthread_t thread;
    bool has_thread;
};

static const char *text(const json_t *object, const char *name)
{
    const char *value = json_string_value(json_object_get(object, name));

    return value != NULL ? value : "";
}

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

    return strptime(text(object, name), "%Y-%m-%dT%H:%M:%S", &tm) != NULL ? timegm(&tm) : 0;
}

static void read_details(const json_t *status, const json_t *self, struct node_report *r)
{
    const json_t *repair = json_object_get(status, "repair");
    bool has_count = json_object_get(status, "live_keys") != NULL;

    snprintf(r->version, sizeof(r->version), "%s", text(status, "version"));
    snprintf(r->store, sizeof(r->store), "%s", text(self, "store"));
    r->format = max_u64(number(self, "format"), 1);
    r->max_format = max_u64(number(self, "max_format"), 1);
    r->keys = has_count ? number(status, "live_keys") : number(self, "keys");
    r->bytes = number(self, "bytes");
    r->disk_free = number(self, "disk_free");
    r->disk_total = number(self, "disk_total");
    r->behind = number(repair, "behind");
    r->damaged = number(repair, "damaged");
    r->certificate_expires = moment(status, "certificate_expires");
    r->exposed = flag(status, "exposed");
}

/* Returns the state of a node, by its entry in anybody's `nodes`. */
static enum health_state read_state(const json_t *node, struct err *why)
{
    const char *error = text(node, "last_error");

    if (!flag(node, "alive"))
        return err_set(why, STATE_UNHEALTHY, "%s", error[0] != '\0' ? error : "no response yet");
    if (!flag(node, "ring_agrees"))
        return err_set(why, STATE_MISCONFIGURED, "its data belongs to another ring");
    if (flag(node, "recovering"))
        return err_set(why, STATE_RECOVERING, "it does not vote yet");
    return STATE_UP;
}

static enum health_state read_status(const struct query *q, const json_t *status)
{
    const json_t *nodes = json_object_get(status, "nodes"), *self = json_array_get(nodes, q->node);
    const json_t *repair = json_object_get(status, "repair");
    const char *ring = text(json_object_get(status, "ring"), "fingerprint");
    const char *waits_for = text(repair, "waits_for");
    const struct config *cfg = q->ctl->cfg;
    struct node_report *r = q->report;
    enum health_state state;

    if (nodes == NULL)
        return err_set(&r->why, STATE_MISCONFIGURED, "what responds there is no kvnode");
    if (strcmp(text(status, "node"), cfg->nodes[q->node].id) != 0)
        return err_set(&r->why, STATE_MISCONFIGURED, "%s responds there", text(status, "node"));
    if (strtoull(ring, NULL, 16) != ring_fingerprint(cfg->ring))
        return err_set(&r->why, STATE_MISCONFIGURED, "its ring is not that of %s", cfg->path);
    read_details(status, self, r);
    for (unsigned i = 0; i < cfg->n_nodes; i++)
        (void)read_state(json_array_get(nodes, i), &r->peer_errors[i]);
    state = read_state(self, &r->why);
    if (state == STATE_RECOVERING)
        err_set(&r->why, 0, "%" PRIu64 " of %" PRIu64 " keys copied%s%s",
                number(repair, "keys_recovered"), number(repair, "keys_found"),
                waits_for[0] != '\0' ? "; waiting: " : "", waits_for);
    return state;
}

static void *ask(void *arg)
{
    const struct http_request request = {"GET", "/status", .timeout_ms = TIMEOUT_DEFAULT_MS};
    const struct query *q = arg;
    struct buf body = {0};
    int rc = ctl_request_node(q->ctl, q->node, &request, &body, &q->report->why);

    if (rc < 0) {
        q->report->state = rc == -EACCES ? STATE_DENIED : STATE_DOWN;
    } else {
        json_t *status = json_loadb((const char *)body.data, body.len, 0, NULL);

        q->report->state = read_status(q, status);
        json_decref(status);
    }
    buf_fini(&body);
    return NULL;
}

struct node_report *survey_take(const struct ctl *ctl)
{
    unsigned n = ctl->cfg->n_nodes, n_asked = 0;
    struct node_report *reports = calloc(n, sizeof(*reports));
    struct query *queries = calloc(n, sizeof(*queries));

    for (; reports != NULL && queries != NULL && n_asked < n; n_asked++) {
        struct query *q = &queries[n_asked];

        *q = (struct query){.ctl = ctl, .node = n_asked, .report = &reports[n_asked]};
        q->report->peer_errors = calloc(n, sizeof(struct err));
        if (q->report->peer_errors == NULL)
            break;
        q->has_thread = pthread_create(&q->thread, NULL, ask, q) == 0;
        if (!q->has_thread)
            ask(q);
    }
    for (unsigned i = 0; i < n_asked; i++)
        if (queries[i].has_thread)
            pthread_join(queries[i].thread, NULL);
    free(queries);
    if (n_asked == n)
        return reports;
    survey_free(ctl->cfg, reports);
    return NULL;
}

void survey_free(const struct config *cfg, struct node_report *reports)
{
    for (unsigned i = 0; reports != NULL && i < cfg->n_nodes; i++)
        free(reports[i].peer_errors);
    free(reports);
}
