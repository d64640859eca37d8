/*
 * restore.c - kvctl snapshot restore. It compares twice within one cut: to show the plan, and to
 * carry it out. So it touches no other names than those that it has counted.
 */
#include <inttypes.h>
#include <string.h>

#include "common/proto/key_class.h"
#include "ctl/activity/deleted_by.h"
#include "ctl/backup/into.h"
#include "ctl/backup/placement.h"
#include "ctl/backup/saved_range.h"
#include "ctl/base/connection.h"
#include "ctl/base/holders.h"
#include "ctl/base/output.h"
#include "ctl/snapshot/forecast.h"
#include "ctl/snapshot/rollback.h"
#include "ctl/snapshot/vacancy.h"

#define N_EXAMPLES 5u

static const struct {
    const char *verb, *field;
} actions[N_DIFFERENCES] = {
    [DIFF_NONE] = {"leave unchanged", "unchanged"},
    [DIFF_MISSING] = {"bring back", "created"},
    [DIFF_CHANGED] = {"replace", "replaced"},
    [DIFF_EXTRA] = {"delete", "deleted"},
    [DIFF_DENIED] = {"skip", "skipped"},
    [DIFF_KEPT] = {"keep the present version of", "kept"},
    [DIFF_BLOCKED] = {"find no place for", "refused"},
};

struct restoration {
    struct comparison compare;
    struct vacancy vacancy;
    struct deleted_by deleted_by;
    struct forecast forecast;
    struct rollback *rollback;
    enum { PASS_COUNT, PASS_APPLY } pass;
    struct progress progress;
    uint64_t counts[N_DIFFERENCES];
    uint64_t n_examples_max;
    struct buf examples[N_DIFFERENCES]; /* the first names, as u16 bytes */
};

static int count(struct restoration *r, const struct name_pair *p)
{
    if (r->counts[p->difference]++ < r->n_examples_max && p->difference != DIFF_NONE)
        buf_bytes16(&r->examples[p->difference], p->name);
    if (r->examples[p->difference].err < 0)
        return -ENOMEM;
    r->progress.n_keys++;
    progress_update(&r->progress);
    return forecast_add(&r->forecast, p);
}

static int apply(struct restoration *r, const struct name_pair *p)
{
    r->counts[p->difference]++;
    r->progress.n_keys += p->difference != DIFF_NONE && p->difference < DIFF_DENIED;
    r->progress.done = r->progress.n_keys;
    progress_update(&r->progress);
    return rollback_apply(r->rollback, p);
}

static int visit(void *ctx, const struct name_pair *found)
{
    struct restoration *r = ctx;
    struct name_pair p = *found;
    int rc;

    if (p.saved != NULL && !deleted_by_has(&r->deleted_by, key_placed_as(buf_span(&p.saved->key))))
        return 0;
    rc = r->compare.keeps_live ? vacancy_check(&r->vacancy, &p) : 0;
    if (rc < 0)
        return rc;
    return r->pass == PASS_COUNT ? count(r, &p) : apply(r, &p);
}

static int run_pass(struct restoration *r, struct err *err)
{
    int rc;

    memset(r->counts, 0, sizeof(r->counts));
    vacancy_init(&r->vacancy, &r->compare, err);
    rc = differences_visit(&r->compare, err);
    vacancy_fini(&r->vacancy);
    return rc;
}

static uint64_t n_changes(const struct restoration *r)
{
    return r->counts[DIFF_MISSING] + r->counts[DIFF_CHANGED] + r->counts[DIFF_EXTRA];
}

static void print_plan(const struct restoration *r, const char *name)
{
    bool keeps_live = r->compare.keeps_live;

    if (n_changes(r) + r->counts[DIFF_DENIED] + r->counts[DIFF_BLOCKED] == 0) {
        output_line("Nothing %s from the snapshot %s.", keeps_live ? "is missing" : "differs",
                    name);
        return;
    }
    output_line("To %s the snapshot %s, this will:", keeps_live ? "restore from" : "return to",
                name);
    for (enum difference d = DIFF_MISSING; d < N_DIFFERENCES; d++) {
        struct cursor c = cursor_of(buf_span(&r->examples[d]));

        if (r->counts[d] == 0 && (d >= DIFF_DENIED || (keeps_live && d != DIFF_MISSING)))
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

static void warn_of_holders(struct cluster *cluster, struct span prefix)
{
    struct err holder = {0};

    if (holders_check(cluster, prefix, &holder) == -EBUSY)
        output_warn("warning: %s", holder.msg);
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
        if (d < DIFF_DENIED || r->counts[d] > 0)
            field_number(&j, actions[d].field, r->counts[d]);
    field_flag(&j, "applied", applied);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

static int carry_out(struct restoration *r, struct err *err)
{
    uint64_t n_overtaken;
    int rc;

    progress_start(&r->progress);
    r->progress.total = n_changes(r);
    r->pass = PASS_APPLY;
    rc = rollback_finish(r->rollback, n_changes(r) > 0 ? run_pass(r, err) : 0);
    progress_end(&r->progress);
    n_overtaken = rollback_n_overtaken(r->rollback);
    r->counts[DIFF_MISSING] -= n_overtaken;
    r->counts[DIFF_KEPT] += n_overtaken;
    r->progress.n_keys -= n_overtaken;
    return rc < 0 ? err_wrap(err, rc, "only some keys were restored; run it again") : 0;
}

static int exit_code(const struct ctl *ctl, const struct restoration *r, struct err *err)
{
    if (r->counts[DIFF_BLOCKED] > 0)
        return err_set(err, EXIT_FAILED,
                       "keys refused because a file or directory has taken their place: %" PRIu64
                       "; move that away, or restore --into another directory",
                       r->counts[DIFF_BLOCKED]);
    if (r->counts[DIFF_DENIED] > 0)
        return err_set(err, EXIT_ATTENTION,
                       "keys skipped that are linked to a file beyond the token's prefix: %" PRIu64,
                       r->counts[DIFF_DENIED]);
    if (r->counts[DIFF_KEPT] > 0 && ctl_option(ctl, "into") != NULL &&
        ctl_option(ctl, "missing") == NULL)
        return err_set(err, EXIT_ATTENTION,
                       "existing keys skipped that differ from the snapshot: %" PRIu64
                       "; restore --into a new directory",
                       r->counts[DIFF_KEPT]);
    return EXIT_OK;
}

static int plan_and_restore(struct ctl *ctl, struct restoration *r, struct err *err)
{
    bool dry_run = ctl_option(ctl, "dry-run") != NULL;
    int rc;

    progress_start(&r->progress);
    rc = differences_find_above(&r->compare, err);
    if (rc == 0)
        rc = run_pass(r, err);
    progress_end(&r->progress);
    if (rc == 0 && r->counts[DIFF_MISSING] + r->counts[DIFF_BLOCKED] > 0)
        rc = placement_check_range(ctl->cluster, buf_span(&r->compare.target), "restore", err);
    if (rc < 0)
        return err_wrap(err, rc, "nothing was changed");
    if (!ctl->json)
        print_plan(r, ctl->operands[0]);
    if (n_changes(r) > 0)
        warn_of_holders(ctl->cluster, buf_span(&r->compare.target));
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
    return rc == 0 ? exit_code(ctl, r, err) : rc;
}

static int run(struct ctl *ctl, struct err *err)
{
    struct restoration r = {.compare = {.visit = visit, .ctx = &r},
                            .n_examples_max =
                                ctl_option(ctl, "list") != NULL ? UINT64_MAX : N_EXAMPLES};
    struct saved_range saved = {0};
    struct buf into = {0};
    int rc;

    if (snap_check_name(span_str(ctl->operands[0]), err) < 0 ||
        selection_parse(ctl, &r.compare.selection, err) != EXIT_OK ||
        deleted_by_parse(ctl, &r.deleted_by, err) != EXIT_OK)
        return EXIT_USAGE;
    rc = into_parse(ctl, r.compare.selection.prefix, &into, err);
    r.compare.into = buf_span(&into);
    r.compare.keeps_live =
        into.len > 0 || r.deleted_by.is_given || ctl_option(ctl, "missing") != NULL;
    if (rc == 0)
        rc = ctl_connect(ctl, err);
    if (rc == 0)
        rc = saved_range_find(&saved, ctl->cluster, ctl->operands[0], r.compare.selection.prefix,
                              err);
    if (rc == 0)
        rc = deleted_by_fetch(ctl, &r.deleted_by, r.compare.selection, err);
    if (rc == 0 && !r.compare.keeps_live &&
        (rc = selection_check_saved(r.compare.selection, saved.prefix, err)) < 0)
        err_wrap(err, rc, "the snapshot was not restored");
    r.compare.cluster = ctl->cluster;
    r.compare.number = saved.number;
    r.compare.prefix = saved.prefix;
    if (rc == 0)
        rc = differences_aim(&r.compare, err);
    if (rc == 0)
        rc = cluster_cut_open(ctl->cluster, buf_span(&r.compare.target), &r.compare.cut, err);
    r.compare.saved_cut = r.compare.cut;
    if (rc == 0) /* Then the cut has all its keys, whatever happens to it. */
        rc = saved_range_confirm(&saved, ctl->cluster, err);
    if (rc == 0) {
        forecast_init(&r.forecast, ctl->cluster, buf_span(&r.compare.target));
        rc = rollback_new(&r.compare, forecast_has_quotas(&r.forecast), &r.progress, err,
                          &r.rollback);
    }
    if (rc == 0)
        rc = deleted_by_result(&r.deleted_by, plan_and_restore(ctl, &r, err));
    deleted_by_fini(&r.deleted_by);
    rollback_free(r.rollback);
    cluster_cut_close(ctl->cluster, r.compare.cut);
    forecast_fini(&r.forecast);
    comparison_fini(&r.compare);
    saved_range_fini(&saved);
    buf_fini(&into);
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
               "use them. With `--missing` or `--into`, it replaces and deletes nothing.",
    .example = "before-cleanup --prefix team/",
    .manual = "../guide/snapshots.md",
    .choices = "@snapshots",
    .n_operands_min = 1,
    .n_operands_max = 1,
    .options = {SELECTION_OPTIONS,
                {.name = "missing",
                 .help = "Bring back only the keys that are absent, and change nothing else."},
                DELETED_BY_OPTION,
                INTO_OPTION,
                {.name = "dry-run", .help = "Show the plan, and change nothing."},
                {.name = "list", .help = "Name every key in the plan, not just five of each kind."},
                {.name = "yes", .help = "Do not ask for confirmation."}},
    .run = run,
};
