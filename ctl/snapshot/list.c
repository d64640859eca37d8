/* list.c - kvctl snapshot list. Only a node knows the token's prefix, so one says what may show. */
#include "ctl/snapshot/list.h"

#include <inttypes.h>
#include <jansson.h>
#include <time.h>

#include "common/base/quantity.h"
#include "common/client/round/health.h"
#include "common/cluster/cluster_catalog.h"
#include "common/proto/snapshot/tiers.h"
#include "ctl/base/connection.h"
#include "ctl/base/output.h"

#define TIMEOUT_MS 15000u
#define STATUS_TIMEOUT_MS 2000U
#define FREES "frees_bytes_estimate"

static const json_t *find_shown(const json_t *document, const struct snap *s)
{
    const json_t *all = json_object_get(document, "snapshots");

    for (size_t i = 0; i < json_array_size(all); i++) {
        const char *name = json_string_value(json_object_get(json_array_get(all, i), "name"));

        if (name != NULL && span_eq(span_str(name), s->name))
            return json_array_get(all, i);
    }
    return NULL;
}

/* Adds a node's figures to `frees` in the document's snapshots, each as a part of one copy. */
static void add_shares(json_t *document, const json_t *sole, double n_copies)
{
    json_t *all = json_object_get(document, "snapshots");

    for (size_t i = 0; i < json_array_size(all); i++) {
        json_t *shown = json_array_get(all, i);
        const char *name = json_string_value(json_object_get(shown, "name"));
        json_int_t share = json_integer_value(json_object_get(sole, name));
        json_int_t sum = json_integer_value(json_object_get(shown, FREES));

        if (share > 0)
            json_object_set_new(shown, FREES,
                                json_integer(sum + (json_int_t)((double)share / n_copies)));
    }
}

/* The nodes measure what each snapshot holds alone. Those that respond stand for the others. */
static void estimate_frees(struct ctl *ctl, json_t *document)
{
    const struct http_request request = {"GET", "/status", .timeout_ms = STATUS_TIMEOUT_MS};
    const struct layout *l = ctl_layout(ctl);
    json_t *reports = json_array(), *all = json_object_get(document, "snapshots");
    struct buf body = {0};

    for (unsigned i = 0; json_array_size(all) > 0 && i < l->n_nodes; i++) {
        json_t *status = NULL;

        if (ring_has(l->ring, i) && ctl_can_ask(ctl, l, i) &&
            ctl_request_node(ctl, ctl_address(ctl, l, i), &request, &body, NULL) == 0)
            status = json_loadb((const char *)body.data, body.len, 0, NULL);
        json_array_append(reports,
                          json_object_get(json_object_get(status, "snapshots"), "sole_bytes"));
        json_decref(status);
    }
    for (size_t i = 0; i < json_array_size(reports); i++)
        add_shares(document, json_array_get(reports, i),
                   (double)ring_n_replicas(l->ring) * (double)json_array_size(reports) /
                       ring_n_members(l->ring));
    json_decref(reports);
    buf_fini(&body);
}

static void add_row(struct table *t, const struct snap *s, const json_t *shown)
{
    const json_t *frees = json_object_get(shown, FREES);
    bool with_size = json_object_get(shown, "keys") != NULL;
    time_t seconds = (time_t)(s->time_us / 1000000);
    char taken[40] = "being created";
    struct tm tm;

    if (s->state == SNAP_COMPLETE && gmtime_r(&seconds, &tm) != NULL)
        (void)strftime(taken, sizeof(taken), "%FT%TZ", &tm);
    table_cell(t, "%.*s", (int)s->name.len, s->name.data);
    table_cell(t, "%s", taken);
    if (with_size)
        table_cell(t, "%" PRIu64, s->n_keys);
    else
        table_cell(t, "-");
    table_cell(t, "%s", with_size ? quantity_size(s->n_bytes).text : "-");
    if (frees != NULL)
        table_cell(t, "~%s", quantity_size((uint64_t)json_integer_value(frees)).text);
    else
        table_cell(t, "%s", with_size ? "measuring" : "");
    table_cell(t, "%.*s", (int)s->prefix.len, s->prefix.data);
}

static int print_table(const struct catalog *c, const json_t *document)
{
    static const char *const headings[] = {"NAME",          "TAKEN",  ">KEYS", ">SIZE",
                                           ">FREES (EST.)", "PREFIX", NULL};
    struct table t;

    table_init(&t, headings);
    for (unsigned i = 0; i < c->n; i++) {
        const json_t *shown = find_shown(document, &c->snaps[i]);

        if (shown != NULL)
            add_row(&t, &c->snaps[i], shown);
    }
    return table_print(&t);
}

static int snapshots_print(struct ctl *ctl, bool with_frees, struct err *err)
{
    const struct http_request request = {"GET", "/snapshots", .timeout_ms = TIMEOUT_MS};
    struct buf text = {0};
    json_t *document = NULL;
    struct catalog c;
    int rc = cluster_read_catalog(ctl->cluster, NULL, &c, err);

    if (rc < 0)
        return rc;
    rc = ctl_request(ctl, &request, &text, err);
    if (rc == 0)
        document = json_loadb((const char *)text.data, text.len, 0, NULL);
    if (rc == 0 && document == NULL)
        rc = err_set(err, -EPROTO, "the node's list of snapshots is not JSON");
    if (rc == 0 && with_frees)
        estimate_frees(ctl, document);
    if (rc == 0 && ctl->json)
        rc = json_dumpf(document, stdout, JSON_COMPACT) == 0 && putchar('\n') != EOF ? 0 : -EIO;
    else if (rc == 0)
        rc = print_table(&c, document);
    json_decref(document);
    buf_fini(&text);
    catalog_fini(&c);
    return rc;
}

int schedule_print(struct ctl *ctl, struct err *err)
{
    struct catalog c;
    unsigned n = 0;
    int rc;

    if (ctl->json)
        return snapshots_print(ctl, false, err);
    rc = cluster_read_catalog(ctl->cluster, NULL, &c, err);
    if (rc < 0)
        return rc;
    for (enum tier t = TIER_HOURLY; t < N_TIERS; t++)
        if (c.keep[t] > 0)
            printf("%s %s=%" PRIu32, n++ == 0 ? "Schedule:" : "", tier_word(t), c.keep[t]);
    puts(n > 0 ? "" : "There is no schedule.");
    catalog_fini(&c);
    return 0;
}

static int run(struct ctl *ctl, struct err *err)
{
    int rc = ctl_connect(ctl, err);

    return rc < 0 ? rc : snapshots_print(ctl, true, err);
}

const struct command snapshot_list_command = {
    .name = "snapshot list",
    .summary = "List the snapshots, oldest first.",
    .details = "SIZE is the total size of the snapshot's files. FREES estimates the space that "
               "deleting only this snapshot would free, without replication; the nodes measure it "
               "in the background. 'kvctl status' shows the space used by all snapshots.",
    .manual = "../guide/snapshots.md",
    .run = run,
};
