/* status.c - kvctl status: prints the survey of the nodes, and its diagnosis. */
#include <inttypes.h>

#include "common/base/minmax.h"
#include "common/base/quantity.h"
#include "common/cluster/peers.h"
#include "common/status/diagnosis.h"
#include "common/status/observe.h"
#include "common/tls/identity.h"
#include "ctl/base/output.h"
#include "ctl/status/backups.h"
#include "ctl/status/capacity.h"
#include "ctl/status/parity_summary.h"
#include "ctl/status/tasks.h"
#include "ctl/status/trash_summary.h"
#include "ctl/status/zones.h"

/* --- text ------------------------------------------------------------------------------------- */

static void add_details(struct table *t, const struct node_report *r)
{
    uint64_t saved = r->saved_bytes + r->parity.saved_bytes;
    char expires[32] = "-";
    struct tm tm;

    if (r->certificate_expires != 0 && gmtime_r(&r->certificate_expires, &tm) != NULL)
        strftime(expires, sizeof(expires), "%Y-%m-%d", &tm);
    table_cell(t, "%s", r->version);
    table_cell(t, "%" PRIu64, r->keys);
    table_cell(t, "%s", quantity_size(r->bytes).text);
    table_cell(t, "%s", r->compresses || saved > 0 ? quantity_size(saved).text : "-");
    table_cell(t, "%s", r->disk_total > 0 ? quantity_size(r->disk_room).text : "-");
    table_cell(t, "%" PRIu64, max_u64(r->behind, r->missing) + r->damaged);
    table_cell(t, "%s", expires);
}

static int print_nodes(const struct layout *l, const struct node_report *reports)
{
    static const char *const headings[] = {"NODE",       "ADDRESS",      "STATE",  "VERSION",
                                           ">KEYS",      ">USED",        ">SAVED", ">FREE",
                                           ">TO REPAIR", "CERT EXPIRES", NULL};
    struct table t;

    table_init(&t, headings);
    for (unsigned i = 0; i < l->n_nodes; i++) {
        if (!layout_is_member(l, i))
            continue;
        table_cell(&t, "%s", l->nodes[i].id);
        table_cell(&t, "%s", l->nodes[i].addr);
        table_cell(&t, "%s", diagnosis_state_name(reports[i].state));
        if (report_has_details(&reports[i]))
            add_details(&t, &reports[i]);
        while (t.n_cells % t.n_columns != 0)
            table_cell(&t, "-");
    }
    return table_print(&t);
}

static void print_snapshots(const struct layout *l, const struct node_report *reports)
{
    uint64_t n = 0, n_bytes = 0;

    for (const struct node_report *r = reports; r < reports + l->n_nodes; r++) {
        n = r->n_snapshots > n ? r->n_snapshots : n;
        n_bytes += r->snapshot_bytes;
    }
    if (n > 0)
        output_line("%" PRIu64 " snapshot%s about %s, counting all replicas.", n,
                    n == 1 ? " holds" : "s hold", quantity_size(n_bytes).text);
}

static void print_scrub(const struct layout *l, const struct node_report *reports)
{
    const struct node_report *oldest = NULL;

    for (const struct node_report *r = reports; r < reports + l->n_nodes; r++)
        if (r->scrub != SCRUB_UNKNOWN && (oldest == NULL || r->scrub_age_s > oldest->scrub_age_s))
            oldest = r;
    if (oldest != NULL)
        output_line("Oldest scrub: %s %s %s ago.", l->nodes[oldest - reports].id,
                    oldest->scrub == SCRUB_FIRST ? "began its first pass" : "completed a pass",
                    diagnosis_duration((double)oldest->scrub_age_s).text);
}

/* This is no problem: such a certificate works, and becomes one only shortly before it expires. */
static void print_missing_renewals(const struct layout *l, const struct node_report *reports)
{
    struct buf ids = {0};

    for (unsigned i = 0; i < l->n_nodes; i++)
        if (strcmp(reports[i].certificate_renewal, identity_renewal_name(RENEWAL_MISSING)) == 0)
            buf_addf(&ids, "%s%s", ids.len > 0 ? ", " : "", l->nodes[i].id);
    if (ids.len > 0) {
        output_line("Note: the certificates of these nodes do not renew themselves: %.*s.",
                    (int)ids.len, ids.data);
        output_line("  Run 'kvctl bundle ID | ssh HOST kvctl install' once for each: see "
                    "docs/operations/tls.md.");
    }
    buf_fini(&ids);
}

static int print_text(const struct survey *s, const struct diagnosis *d,
                      const struct backups *backups, bool all_tasks)
{
    const struct layout *l = s->layout;
    const struct node_report *reports = s->reports;
    struct shards shards = shards_of(l, reports);
    int rc = print_nodes(l, reports);

    putchar('\n');
    if (rc == 0)
        rc = tasks_print(l, reports, all_tasks);
    print_scrub(l, reports);
    print_snapshots(l, reports);
    trash_summary_print(s);
    if (shards.setting.is_on || shards.shard_bytes + shards.retired_bytes > 0)
        parity_summary_print(&shards);
    backups_print(backups);
    disks_print_gain(&d->disks);
    disks_print_unusable(&d->disks);
    print_missing_renewals(l, reports);
    if (rc == 0)
        rc = zones_print(l, reports);
    if (l->phase != LAYOUT_STABLE)
        output_line("The ring is changing: see 'kvctl ring status'.");
    for (const char *line = NULL; (line = diagnosis_next_stopping(d, line)) != NULL;)
        output_line("%s", line);
    if (diagnosis_n_problems(d) == 0)
        output_line("No problems found.");
    for (size_t i = 0; i < diagnosis_n_problems(d); i++) {
        const struct problem *p = diagnosis_problem(d, i);

        putchar('\n');
        output_line("%s: %s", p->node != NULL ? p->node : "cluster", p->cause);
        output_line("  %s", p->next_step);
    }
    return rc;
}

/* --- JSON ------------------------------------------------------------------------------------- */

static void put_details(struct json *j, const struct node_report *r)
{
    field_text(j, "version", r->version);
    field_text(j, "store", r->store);
    field_number(j, "format", FORMAT_NEWEST);
    field_number(j, "keys", r->keys);
    field_number(j, "bytes", r->bytes);
    field_flag(j, "compresses", r->compresses);
    field_number(j, "saved_bytes", r->saved_bytes);
    field_number(j, "disk_free", r->disk_free);
    field_number(j, "disk_room", r->disk_room);
    field_number(j, "disk_total", r->disk_total);
    field_number(j, "snapshot_bytes", r->snapshot_bytes);
    field_number(j, "behind", r->behind);
    field_number(j, "missing", r->missing);
    field_number(j, "damaged", r->damaged);
    if (r->scrub != SCRUB_UNKNOWN)
        field_number(j, "scrub_age_s", r->scrub_age_s);
    field_double(j, "clock_skew_s", r->clock_skew_s);
    if (r->certificate_expires > 0)
        peers_json_wall(j, "certificate_expires", (uint64_t)r->certificate_expires * 1000000);
    if (r->certificate_renewal[0] != '\0')
        field_text(j, "certificate_renewal", r->certificate_renewal);
    tasks_put(j, r);
}

static int print_json(const struct survey *s, const struct diagnosis *d,
                      const struct backups *backups)
{
    const struct layout *l = s->layout;
    const struct node_report *reports = s->reports;
    struct json j = {.out = &(struct buf){0}};
    struct shards shards = shards_of(l, reports);
    struct downtime down;

    json_begin(&j, '{');
    field_flag(&j, "available", d->available);
    field_flag(&j, "may_stop_any", d->may_stop_any);
    field_begin(&j, "nodes", '[');
    for (unsigned i = 0; i < l->n_nodes; i++) {
        if (!layout_is_member(l, i))
            continue;
        json_begin(&j, '{');
        peers_json_member(&j, l, i);
        field_text(&j, "state", diagnosis_state_name(reports[i].state));
        field_flag(&j, "may_stop", d->may_stop[i]);
        if (diagnosis_downtime(l, reports, i, &down)) {
            field_number(&j, "down_s", down.seconds);
            field_flag(&j, "down_at_least", down.kind == DOWNTIME_AT_LEAST);
        }
        if (report_has_details(&reports[i]))
            put_details(&j, &reports[i]);
        json_end(&j, '}');
    }
    json_end(&j, ']');
    zones_json(l, reports, &j);
    disks_json(&d->disks, NULL, &j);
    json_key(&j, "trash");
    trash_summary_json(s, &j);
    json_key(&j, "parity");
    parity_summary_json(&shards, &j);
    backups_json(backups, &j);
    diagnosis_problems_json(d, KEYS_SHOWN, &j);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

/* --- the command ------------------------------------------------------------------------------ */

static int report(const struct ctl *ctl, const struct survey *s, const struct diagnosis *d,
                  const struct backups *backups, struct err *err)
{
    const struct layout *l = s->layout;
    const struct node_report *reports = s->reports;
    int rc;

    /* A refused token must not look like an outage. */
    for (unsigned i = 0; !d->available && i < l->n_nodes; i++)
        if (reports[i].state == STATE_DENIED)
            return err_set(err, EXIT_DENIED, "%s: %s", l->nodes[i].id, reports[i].why.msg);
    rc = ctl->json ? print_json(s, d, backups)
                   : print_text(s, d, backups, ctl_option(ctl, "tasks") != NULL);
    if (rc < 0 || diagnosis_n_problems(d) == 0)
        return rc;
    return d->available ? EXIT_ATTENTION : EXIT_UNAVAILABLE;
}

static int take_survey(void *ctl, struct survey *s, struct err *err)
{
    return survey_take(ctl, s, err);
}

static int run(struct ctl *ctl, struct err *err)
{
    struct survey s = {0};
    struct diagnosis d = {0};
    struct backups *backups = NULL;
    int rc = observe(take_survey, ctl, &s, err);

    if (rc == 0) {
        survey_count_snapshots(ctl, &s);
        backups = backups_fetch(ctl, &s);
        rc = backups != NULL ? diagnosis_init(&d, s.layout, s.reports, time(NULL)) : -ENOMEM;
    }
    if (rc == 0) {
        diagnosis_add_quotas(&d, &s, (struct span){0}); /* the nodes have applied the token */
        if (ctl_option(ctl, "ignore-backups") == NULL)
            backups_diagnose(backups, &d);
        rc = d.problems.err;
    }
    if (rc == 0)
        rc = report(ctl, &s, &d, backups, err);
    backups_free(backups);
    diagnosis_fini(&d);
    survey_fini(&s);
    return rc;
}

const struct command status_command = {
    .name = "status",
    .only_inspects = true,
    .summary = "Show the nodes and any problems.",
    .details = "The output also says whether a node can safely be stopped. The exit code is 0 if "
               "all is well, 5 if there are problems, and 3 if there is no quorum.",
    .manual = "#status",
    .notes = "Each problem comes with its next step. Background tasks are listed if they are "
             "running or have failed.",
    .options = {{.name = "tasks", .help = "Also list idle background tasks."},
                {.name = "ignore-backups",
                 .help = "Do not count a failed, late or missing backup as a problem."}},
    .run = run,
};
