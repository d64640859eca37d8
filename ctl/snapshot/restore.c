/*
 * restore.c - kvctl snapshot restore. It compares twice within one cut: to show the plan, and to
 * carry it out. So it touches no other names than those that it has counted.
 */
#include <inttypes.h>

#include "common/base/limits.h"
#include "common/cluster/tenancies.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "ctl/backup/placement.h"
#include "ctl/backup/saved_range.h"
#include "ctl/base/connection.h"
#include "ctl/base/output.h"
#include "ctl/snapshot/forecast.h"
#include "ctl/snapshot/rollback.h"

#define N_EXAMPLES 5u

static const struct {
    const char *verb, *field;
} actions[N_DIFFERENCES] = {
    [DIFF_NONE] = {"leave unchanged", "unchanged"},
    [DIFF_MISSING] = {"bring back", "created"},
    [DIFF_CHANGED] = {"replace", "replaced"},
    [DIFF_EXTRA] = {"delete", "deleted"},
    [DIFF_DENIED] = {"skip", "skipped"},
};

struct restoration {
    struct comparison compare;
    struct forecast forecast;
    struct rollback *rollback;
    struct progress progress;
    uint64_t counts[N_DIFFERENCES];
    uint64_t n_examples_max;
    struct buf examples[N_DIFFERENCES]; /* the first names, as u16 bytes */
};

static int count(void *ctx, const struct name_pair *p)
{
    struct restoration *r = ctx;

    if (r->counts[p->difference]++ < r->n_examples_max && p->difference != DIFF_NONE)
        buf_bytes16(&r->examples[p->difference], p->name);
    if (r->examples[p->difference].err < 0)
        return -ENOMEM;
    r->progress.n_keys++;
    progress_update(&r->progress);
    return forecast_add(&r->forecast, p);
}

static int apply(void *ctx, const struct name_pair *p)
{
    struct restoration *r = ctx;

    if (p->difference == DIFF_DENIED)
        return 0;
    r->progress.n_keys += p->difference != DIFF_NONE;
    r->progress.done = r->progress.n_keys;
    progress_update(&r->progress);
    return rollback_apply(r->rollback, p);
}

static uint64_t n_changes(const struct restoration *r)
{
    return r->counts[DIFF_MISSING] + r->counts[DIFF_CHANGED] + r->counts[DIFF_EXTRA];
}

static void print_plan(const struct restoration *r, const char *name)
{
    if (n_changes(r) + r->counts[DIFF_DENIED] == 0) {
        output_line("Nothing differs from the snapshot %s.", name);
        return;
    }
    output_line("To return to the snapshot %s, this will:", name);
    for (enum difference d = DIFF_MISSING; d < N_DIFFERENCES; d++) {
        struct cursor c = cursor_of(buf_span(&r->examples[d]));

        if (d == DIFF_DENIED && r->counts[d] == 0)
            continue;
        output_line("  %s %" PRIu64 " key%s", actions[d].verb, r->counts[d],
                    r->counts[d] == 1 ? "" : "s");
        while (cursor_left(&c) > 0) {
            struct span key = cursor_bytes16(&c);

            output_line("    %.*s", (int)key.len, key.data);
        }
        if (r->counts[d] > r->n_examples_max)
            output_line("    ...");
    }
    fflush(stdout);
}

static int warn_of_holder(void *arg, struct span tree, const struct stored_tenancy *found)
{
    const struct span *prefix = arg;

    if (span_has_prefix(tree, *prefix) || span_has_prefix(*prefix, tree))
        output_warn("warning: an exclusive mount on %s holds /%.*s; stop its service first",
                    found->tenancy.host, (int)tree.len, (const char *)tree.data);
    return 0;
}

static void warn_of_holders(struct cluster *cluster, struct span prefix)
{
    struct tenancies io = {.cluster = cluster, .timeout_ms = TIMEOUT_DEFAULT_MS};
    struct span tree = prefix.len == 0 || key_is_marker(prefix) ? prefix : key_parent(prefix);

    (void)tenancies_visit(&io, tree, warn_of_holder, &prefix);
}

static int report(const struct ctl *ctl, const struct restoration *r, bool applied)
{
    struct json j = {.out = &(struct buf){0}};

    if (!ctl->json) {
        if (applied && n_changes(r) > 0)
            progress_print(&r->progress, stdout, "Restored");
        return 0;
    }
    json_begin(&j, '{');
    for (enum difference d = DIFF_NONE; d < N_DIFFERENCES; d++)
        if (d != DIFF_DENIED || r->counts[d] > 0)
            field_number(&j, actions[d].field, r->counts[d]);
    field_flag(&j, "applied", applied);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

static int carry_out(struct restoration *r, struct err *err)
{
    int rc;

    progress_start(&r->progress);
    r->progress.total = n_changes(r);
    r->compare.visit = apply;
    rc = rollback_finish(r->rollback, n_changes(r) > 0 ? differences_visit(&r->compare, err) : 0);
    progress_end(&r->progress);
    return rc < 0 ? err_wrap(err, rc, "only some keys were restored; run it again") : 0;
}

static int plan_and_restore(struct ctl *ctl, struct restoration *r, struct err *err)
{
    bool dry_run = ctl_option(ctl, "dry-run") != NULL;
    int rc;

    progress_start(&r->progress);
    r->compare.visit = count;
    rc = differences_find_above(&r->compare, err);
    if (rc == 0)
        rc = differences_visit(&r->compare, err);
    progress_end(&r->progress);
    if (rc == 0 && r->counts[DIFF_MISSING] > 0)
        rc = placement_check_range(ctl->cluster, r->compare.prefix, err);
    if (rc < 0)
        return err_wrap(err, rc, "nothing was changed");
    if (!ctl->json)
        print_plan(r, ctl->operands[0]);
    if (n_changes(r) > 0)
        warn_of_holders(ctl->cluster, r->compare.prefix);
    if (forecast_check(&r->forecast, err) < 0) {
        if (!dry_run)
            return err_wrap(err, -EDQUOT, "nothing was changed");
        output_warn("the restore would fail: %s", err->msg);
        *err = (struct err){0};
    }
    if (!dry_run && n_changes(r) > 0)
        rc = ctl_confirm(ctl, err);
    if (rc == 0 && !dry_run)
        rc = carry_out(r, err);
    if (rc == 0)
        rc = report(ctl, r, !dry_run);
    if (rc == 0 && r->counts[DIFF_DENIED] > 0)
        return err_set(err, EXIT_ATTENTION,
                       "keys skipped that are linked to a file beyond the token's prefix: %" PRIu64,
                       r->counts[DIFF_DENIED]);
    return rc;
}

static int run(struct ctl *ctl, struct err *err)
{
    struct restoration r = {.compare.ctx = &r,
                            .n_examples_max =
                                ctl_option(ctl, "list") != NULL ? UINT64_MAX : N_EXAMPLES};
    struct saved_range saved = {0};
    int rc;

    if (snap_check_name(span_str(ctl->operands[0]), err) < 0 ||
        selection_parse(ctl, &r.compare.selection, err) != EXIT_OK)
        return EXIT_USAGE;
    rc = ctl_connect(ctl, err);
    if (rc == 0)
        rc = saved_range_find(&saved, ctl->cluster, ctl->operands[0], r.compare.selection.prefix,
                              err);
    if (rc == 0 && (rc = selection_check_saved(r.compare.selection, saved.prefix, err)) < 0)
        err_wrap(err, rc, "the snapshot was not restored");
    r.compare.cluster = ctl->cluster;
    r.compare.number = saved.number;
    r.compare.prefix = saved.prefix;
    if (rc == 0)
        rc = cluster_cut_open(ctl->cluster, saved.prefix, &r.compare.cut, err);
    if (rc == 0) /* Then the cut has all its keys, whatever happens to it. */
        rc = saved_range_confirm(&saved, ctl->cluster, err);
    if (rc == 0) {
        forecast_init(&r.forecast, ctl->cluster, saved.prefix);
        rc = rollback_new(&r.compare, forecast_has_quotas(&r.forecast), &r.progress, err,
                          &r.rollback);
    }
    if (rc == 0)
        rc = plan_and_restore(ctl, &r, err);
    rollback_free(r.rollback);
    cluster_cut_close(ctl->cluster, r.compare.cut);
    forecast_fini(&r.forecast);
    comparison_fini(&r.compare);
    saved_range_fini(&saved);
    for (enum difference d = DIFF_NONE; d < N_DIFFERENCES; d++)
        buf_fini(&r.examples[d]);
    return rc;
}

const struct command snapshot_restore_command = {
    .name = "snapshot restore",
    .operands = "NAME",
    .summary = "Roll keys back to a snapshot.",
    .details = "The command shows what it will bring back, replace and delete, and on a terminal "
               "asks for confirmation. Keys change one by one, so first stop the programs that "
               "use them.",
    .example = "before-cleanup --prefix team/",
    .manual = "../guide/snapshots.md",
    .choices = "@snapshots",
    .n_operands_min = 1,
    .n_operands_max = 1,
    .options = {SELECTION_OPTIONS,
                {.name = "dry-run", .help = "Show the plan, and change nothing."},
                {.name = "list", .help = "Name every key in the plan, not just five of each kind."},
                {.name = "yes", .help = "Do not ask for confirmation."}},
    .run = run,
};
