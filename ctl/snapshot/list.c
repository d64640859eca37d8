/* list.c - kvctl snapshot list. Only a node knows the token's prefix, so one says what may show. */
#include "ctl/snapshot/list.h"

#include <inttypes.h>
#include <jansson.h>
#include <time.h>

#include "common/cluster/cluster_catalog.h"
#include "common/proto/snapshot/tiers.h"
#include "ctl/base/connection.h"
#include "ctl/base/output.h"

#define TIMEOUT_MS 15000u

/* Replaces *out by the document. Nodes that are too old for snapshots do not have the route. */
static int get_document(struct ctl *ctl, const struct catalog *c, struct buf *out, struct err *err)
{
    struct http_request request = {"GET", "/snapshots", .timeout_ms = TIMEOUT_MS};

    if (c->n > 0)
        return ctl_request(ctl, &request, out, err);
    catalog_json(&(struct json){.out = out}, c, (struct span){0});
    buf_u8(out, '\n');
    return out->err;
}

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

static void add_row(struct table *t, const struct snap *s, bool with_size)
{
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
    table_cell(t, "%s", with_size ? output_size(s->n_bytes).text : "-");
    table_cell(t, "%.*s", (int)s->prefix.len, s->prefix.data);
}

static int print_table(const struct catalog *c, struct span text, struct err *err)
{
    static const char *const headings[] = {"NAME", "TAKEN", ">KEYS", ">SIZE", "PREFIX", NULL};
    json_t *document = json_loadb((const char *)text.data, text.len, 0, NULL);
    struct table t;

    if (document == NULL)
        return err_set(err, -EPROTO, "the node's list of snapshots is not JSON");
    table_init(&t, headings);
    for (unsigned i = 0; i < c->n; i++) {
        const json_t *shown = find_shown(document, &c->snaps[i]);

        if (shown != NULL)
            add_row(&t, &c->snaps[i], json_object_get(shown, "keys") != NULL);
    }
    json_decref(document);
    return table_print(&t);
}

static int snapshots_print(struct ctl *ctl, struct err *err)
{
    struct buf document = {0};
    struct catalog c;
    int rc = cluster_read_catalog(ctl->cluster, NULL, &c, err);

    if (rc < 0)
        return rc;
    rc = get_document(ctl, &c, &document, err);
    if (rc == 0 && ctl->json)
        fwrite(document.data, 1, document.len, stdout);
    else if (rc == 0)
        rc = print_table(&c, buf_span(&document), err);
    buf_fini(&document);
    catalog_fini(&c);
    return rc;
}

int schedule_print(struct ctl *ctl, struct err *err)
{
    struct catalog c;
    unsigned n = 0;
    int rc;

    if (ctl->json)
        return snapshots_print(ctl, err);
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

    return rc < 0 ? rc : snapshots_print(ctl, err);
}

const struct command snapshot_list_command = {
    .name = "snapshot list",
    .summary = "list the snapshots, oldest first",
    .details = "SIZE is that of the files. 'kvctl status' shows the space that snapshots hold.",
    .run = run,
};
