/* restore.c - kvctl snapshot restore. It compares within one cut, and carries out that plan. */
#include <inttypes.h>
#include <string.h>

#include "common/base/log.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "ctl/backup/into.h"
#include "ctl/backup/placement.h"
#include "ctl/backup/saved_range.h"
#include "ctl/base/connection.h"
#include "ctl/base/output.h"
#include "ctl/base/stop.h"
#include "ctl/snapshot/rollback.h"
#include "ctl/snapshot/summary.h"
#include "ctl/snapshot/vacancy.h"
#include "ctl/write/at_rest.h"

struct restoration {
    const char *name; /* of the snapshot */
    struct comparison compare;
    struct vacancy vacancy;
    struct tree_writer *writer;
    struct rollback rollback;
    struct summary summary;
    struct progress progress;
    struct err *err;
};

/* --- the plan --- */

static int count(void *ctx, const struct name_pair *found)
{
    struct restoration *r = ctx;
    struct name_pair p = *found;
    int rc = r->compare.keeps_live ? vacancy_check(&r->vacancy, &p)
                                   : vacancy_check_rollback(&r->vacancy, &p);

    if (rc == 0)
        rc = summary_add(&r->summary, &p);
    r->progress.n_keys++;
    progress_update(&r->progress);
    return rc < 0 ? rc : tree_writer_plan(r->writer, &p);
}

static int refuse_no_match(const struct restoration *r)
{
    struct span typed = r->compare.selection.prefix;

    return err_set(r->err, -ENOENT,
                   "the snapshot %s has nothing at %s; check the path, or choose another from "
                   "'kvctl snapshot list'",
                   r->name, log_quote(typed.data, typed.len));
}

static int make_plan(struct restoration *r, const struct saved_range *saved)
{
    struct comparison *c = &r->compare;
    int rc = differences_aim(c, r->err);

    if (rc == 0)
        rc = tree_writer_new(c->cluster, buf_span(&c->target), r->err, &r->writer);
    if (rc == 0)
        rc = at_rest_open_cut(c->cluster, buf_span(&c->target), &c->cut, r->err);
    c->saved_cut = c->cut;
    if (rc == 0) /* Then the cut has all its keys, whatever happens to it. */
        rc = saved_range_confirm(saved, c->cluster, r->err);
    vacancy_init(&r->vacancy, c, r->err);
    progress_start(&r->progress);
    if (rc == 0)
        rc = differences_find_above(c, r->err);
    if (rc == 0)
        rc = differences_visit(c, r->err);
    progress_end(&r->progress);
    differences_close(c);
    /* A rollback to nothing still has a meaning, if there is something to delete. */
    if (rc == 0 && c->n_saved + summary_changes(&r->summary) == 0 && c->selection.prefix.len > 0)
        rc = refuse_no_match(r);
    if (rc == 0 && r->summary.counts[DIFF_MISSING] + r->summary.counts[DIFF_BLOCKED] > 0)
        rc = placement_check_range(c->cluster, buf_span(&c->target), "restore", r->err);
    return rc < 0 ? err_wrap(r->err, rc, "nothing was changed") : 0;
}

static void print_plan(const struct restoration *r)
{
    const uint64_t *counts = r->summary.counts;
    struct span target = path_shown(buf_span(&r->compare.target));
    bool keeps_live = r->compare.keeps_live;

    if (summary_changes(&r->summary) + counts[DIFF_DENIED] + counts[DIFF_BLOCKED] +
            counts[DIFF_OLD_LOG] ==
        0) {
        output_line("Nothing %s from the snapshot %s in %.*s",
                    keeps_live ? "is missing" : "differs", r->name, (int)target.len, target.data);
        return;
    }
    output_line("To %s %.*s %s the snapshot %s, this will:", keeps_live ? "restore" : "return",
                (int)target.len, target.data, keeps_live ? "from" : "to", r->name);
    for (enum difference d = DIFF_MISSING; d < N_DIFFERENCES; d++)
        if (counts[d] > 0 || d == DIFF_MISSING || (!keeps_live && difference_is_change(d)))
            summary_print(&r->summary, d);
    mixtures_print(&r->vacancy.load.mixtures, output_line);
    (void)fflush(stdout);
}

/* --- carrying it out --- */

static void recount(struct restoration *r, enum difference planned, enum difference actual,
                    uint64_t n)
{
    r->summary.counts[planned] -= n;
    r->summary.counts[actual] += n;
}

/* A name's place may have been taken while the plan awaited its confirmation. */
static int apply(void *ctx, const struct step *planned)
{
    struct restoration *r = ctx;
    struct step s = *planned;
    int rc = r->compare.keeps_live ? vacancy_check(&r->vacancy, &s.pair) : 0;

    if (rc == 0 && r->compare.into.len > 0 && s.pair.difference == DIFF_KEPT &&
        s.pair.saved != NULL && key_is_marker(s.pair.name))
        rc = tree_writer_make_root(r->writer, &s.pair.saved->rec.rec, s.pair.name);
    recount(r, planned->pair.difference, s.pair.difference, 1);
    r->progress.done = r->progress.n_keys += difference_is_change(s.pair.difference);
    progress_update(&r->progress);
    return rc < 0 ? rc : rollback_apply(&r->rollback, &s);
}

static int make_into(struct restoration *r)
{
    const struct comparison *c = &r->compare;
    int rc =
        tree_writer_make_root(r->writer, c->root.n > 0 ? &c->root.rows[0].rec.rec : NULL, c->into);
    struct buf dir = {0};

    for (size_t i = 0; rc == 0 && i < c->existing.n; i++) {
        buf_set(&dir, c->into);
        buf_add_span(&dir, key_placed_as(buf_span(&c->existing.rows[i].key)));
        rc = dir.err < 0
                 ? dir.err
                 : tree_writer_make_root(r->writer, &c->existing.rows[i].rec.rec, buf_span(&dir));
    }
    buf_fini(&dir);
    return rc;
}

static int carry_out(struct restoration *r)
{
    struct comparison *c = &r->compare;
    int rc = rollback_init(&r->rollback, c, r->writer, &r->progress);

    vacancy_fini(&r->vacancy);
    vacancy_init(&r->vacancy, c, r->err);
    stop_on_signals();
    progress_start(&r->progress);
    r->progress.total = summary_changes(&r->summary);
    if (rc == 0 && c->into.len > 0)
        rc = make_into(r);
    if (rc == 0)
        rc = tree_writer_replay(r->writer, apply, r);
    rc = tree_writer_finish(r->writer, rc);
    progress_end(&r->progress);
    recount(r, DIFF_MISSING, DIFF_KEPT, r->rollback.n_overtaken[DIFF_MISSING]);
    recount(r, DIFF_EXTRA, DIFF_KEPT, r->rollback.n_overtaken[DIFF_EXTRA]);
    if (rc < 0)
        return err_wrap(r->err, rc, "%s",
                        r->progress.n_keys > 0 ? "only some keys were restored; run it again"
                                               : "nothing was restored");
    r->progress.n_keys = summary_changes(&r->summary);
    return 0;
}

static int report(const struct ctl *ctl, const struct restoration *r, bool applied)
{
    struct json j = {.out = &(struct buf){0}};
    struct span target = buf_span(&r->compare.target);

    if (!ctl->json) {
        if (applied && summary_changes(&r->summary) > 0)
            progress_print_of(&r->progress, "Restored", target);
        return 0;
    }
    json_begin(&j, '{');
    if (target.len > 0)
        json_field_key(&j, "path", target);
    for (enum difference d = DIFF_NONE; d < N_DIFFERENCES; d++)
        if (d < DIFF_DENIED || r->summary.counts[d] > 0)
            summary_json(&r->summary, d, &j);
    if (r->vacancy.load.mixtures.n > 0)
        field_number(&j, "mixed_directories", r->vacancy.load.mixtures.n);
    field_flag(&j, "applied", applied);
    json_end(&j, '}');
    return output_json(stdout, &j);
}

static int exit_code(const struct ctl *ctl, const struct restoration *r)
{
    const uint64_t *counts = r->summary.counts;

    if (counts[DIFF_BLOCKED] > 0)
        return err_set(r->err, EXIT_FAILED,
                       "keys refused because a file or directory has taken their place: %" PRIu64
                       "; move that away, or restore --into another directory",
                       counts[DIFF_BLOCKED]);
    if (counts[DIFF_OLD_LOG] > 0)
        return err_set(r->err, EXIT_FAILED,
                       "databases and logs refused because the other of the two stays, and may be "
                       "newer: %" PRIu64
                       "; to get the old state, roll back their directory, or restore --into "
                       "another",
                       counts[DIFF_OLD_LOG]);
    if (counts[DIFF_DENIED] > 0)
        return err_set(r->err, EXIT_ATTENTION,
                       "keys skipped that are linked to a file beyond the token's prefix: %" PRIu64,
                       counts[DIFF_DENIED]);
    if (counts[DIFF_KEPT] > 0 && !r->compare.keeps_live)
        return err_set(r->err, EXIT_ATTENTION,
                       "keys that stay because they were written after the plan: %" PRIu64
                       "; stop their program, and run it again",
                       counts[DIFF_KEPT]);
    if (counts[DIFF_KEPT] > 0 && ctl_option(ctl, "into") != NULL &&
        ctl_option(ctl, "missing") == NULL)
        return err_set(r->err, EXIT_ATTENTION,
                       "existing keys skipped that differ from the snapshot: %" PRIu64
                       "; restore --into a new directory",
                       counts[DIFF_KEPT]);
    return EXIT_OK;
}

static int plan_and_restore(struct ctl *ctl, struct restoration *r, const struct saved_range *saved)
{
    bool dry_run = ctl_option(ctl, "dry-run") != NULL;
    int rc = make_plan(r, saved);

    if (rc < 0)
        return rc;
    if (!ctl->json)
        print_plan(r);
    if (tree_writer_check_room(r->writer) < 0) {
        if (!dry_run)
            return err_wrap(r->err, -EDQUOT, "nothing was changed");
        output_warn("the restore would fail: %s", r->err->msg);
        *r->err = (struct err){0};
    }
    if (!dry_run && summary_changes(&r->summary) > 0 && (rc = ctl_confirm(ctl, r->err)) == 0)
        rc = carry_out(r);
    if (rc == 0)
        rc = report(ctl, r, !dry_run);
    return rc == 0 ? exit_code(ctl, r) : rc;
}

static int read_options(struct ctl *ctl, struct restoration *r)
{
    struct comparison *c = &r->compare;
    int rc;

    if (snap_check_name(span_str(r->name), r->err) < 0)
        return EXIT_USAGE;
    rc = selection_parse(ctl, PATH_CHANGES, &c->selection, r->err);
    if (rc == EXIT_OK)
        rc = into_parse(ctl, c->selection.prefix, &c->into, r->err);
    c->keeps_live = c->into.len > 0 || ctl_option(ctl, "missing") != NULL;
    r->summary.lists_all = ctl_option(ctl, "list") != NULL;
    return rc;
}

/* A token for a directory may not look at the file of that name, so only the former is meant. */
static int fit_to_token(struct ctl *ctl, struct key_selection *s, struct err *err)
{
    struct read_result res = {0};
    bool is_denied =
        s->is_path && !key_is_marker(s->prefix) &&
        cluster_read(ctl->cluster, &(struct read_args){.key = s->prefix}, NULL, &res) == -EACCES;

    read_result_fini(&res);
    return is_denied
               ? path_resolve_option(ctl, "path", PATH_DIRECTORY, PATH_CHANGES, &s->prefix, err)
               : 0;
}

static int run(struct ctl *ctl, struct err *err)
{
    struct restoration r = {ctl->operands[0], {.visit = count, .ctx = &r}, .err = err};
    struct saved_range saved = {0};
    int rc = read_options(ctl, &r);

    if (rc == 0)
        rc = ctl_connect(ctl, err);
    if (rc == 0)
        rc = fit_to_token(ctl, &r.compare.selection, err);
    if (rc == 0)
        rc = saved_range_find(&saved, ctl->cluster, r.name, r.compare.selection.prefix, err);
    if (rc == 0 && !r.compare.keeps_live &&
        (rc = selection_check_saved(r.compare.selection, saved.prefix, err)) < 0)
        err_wrap(err, rc, "the snapshot was not restored");
    r.compare.cluster = ctl->cluster;
    r.compare.number = saved.number;
    r.compare.prefix = saved.prefix;
    if (rc == 0)
        rc = plan_and_restore(ctl, &r, &saved);
    rollback_fini(&r.rollback);
    vacancy_fini(&r.vacancy);
    tree_writer_free(r.writer);
    comparison_fini(&r.compare);
    saved_range_fini(&saved);
    summary_fini(&r.summary);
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
                INTO_OPTION,
                {.name = "dry-run", .help = "Show the plan, and change nothing."},
                {.name = "list", .help = "Name every key in the plan, not just five of each kind."},
                {.name = "yes", .help = "Do not ask for confirmation."}},
    .run = run,
};
