/*
 * copy.c - kvctl copy. It restores the target from a cut of the source, as if that were a snapshot.
 * So a second attempt writes only what differs, and the result is still that of one instant. The
 * nodes drop a cut by themselves when its client is gone.
 */
#include <inttypes.h>

#include "common/base/log.h"
#include "common/cluster/holders.h"
#include "ctl/base/connection.h"
#include "ctl/base/output.h"
#include "ctl/base/stop.h"
#include "ctl/snapshot/rollback.h"
#include "ctl/snapshot/summary.h"
#include "ctl/tree/outcome.h"
#include "ctl/tree/unfinished.h"
#include "ctl/write/absence.h"
#include "ctl/write/at_rest.h"

struct copy {
    struct unfinished top;
    struct cut_page top_marker; /* of the source, if it has one */
    struct comparison compare;
    struct rollback rollback;
    struct summary summary;
    uint64_t n_pairs;
    struct progress progress;
    struct err *err;
};

static bool is_top(const struct copy *c, const struct name_pair *p)
{
    return p->name.len == c->top.target.len;
}

/* --- the plan --- */

static int note_top(struct copy *c, const struct cut_row *marker)
{
    if (unfinished_is(&marker->rec.rec))
        return err_set(c->err, -EBUSY, "the source is an unfinished copy itself");
    return cut_page_add(&c->top_marker, buf_span(&marker->key), &marker->rec.rec) != NULL ? 0
                                                                                          : -ENOMEM;
}

static int count(void *ctx, const struct name_pair *p)
{
    struct copy *c = ctx;
    int rc = 0;

    if (p->difference == DIFF_DENIED)
        return err_set(c->err, -EACCES,
                       "%s would be a hard link to a file beyond the token's prefix",
                       log_quote(p->name.data, p->name.len));
    if (!is_top(c, p))
        rc = summary_add(&c->summary, p);
    else if (p->saved != NULL)
        rc = note_top(c, p->saved);
    c->progress.n_keys = ++c->n_pairs;
    progress_update(&c->progress);
    return rc < 0 ? rc : tree_writer_plan(c->top.writer, p);
}

/* The source's cut follows a rename by itself, except above the prefix of a token. */
static int open_cuts(struct copy *c)
{
    struct comparison *cmp = &c->compare;
    int rc = differences_aim(cmp, c->err);

    cmp->is_target_empty = c->top.number == 0;
    if (rc == 0 && !cmp->is_target_empty)
        rc = at_rest_open_cut(cmp->cluster, cmp->into, &cmp->cut, c->err);
    if (rc == 0)
        rc = at_rest_await(cmp->cluster, cmp->from, c->err);
    return rc < 0 ? rc : cluster_cut_open(cmp->cluster, cmp->from, &cmp->saved_cut, c->err);
}

/* Finds all reasons for a refusal, and writes nothing. */
static int make_plan(struct copy *c)
{
    struct cluster *cluster = c->top.cluster;
    int rc = tree_writer_new(cluster, c->top.target, c->err, &c->top.writer);

    if (rc == 0)
        rc = at_rest_await(cluster, c->top.target, c->err);
    if (rc == 0)
        rc = unfinished_find(&c->top, c->err);
    if (rc == 0)
        rc = holders_check_tree(cluster, c->top.target, c->err);
    if (rc == 0)
        rc = open_cuts(c);
    progress_start(&c->progress);
    if (rc == 0)
        rc = differences_visit(&c->compare, c->err);
    progress_end(&c->progress);
    cluster_cut_close(cluster, c->compare.cut);
    c->compare.cut = NULL;
    if (rc == 0 && tree_writer_usage_after(c->top.writer).keys == 0)
        rc = absence_explain(cluster, c->top.source, c->err);
    if (rc == 0)
        rc = tree_writer_check_room(c->top.writer);
    return rc < 0 ? err_wrap(c->err, rc, "nothing was copied") : 0;
}

static void print_repeat(const struct copy *c)
{
    output_line("%.*s is an unfinished copy. To give it the source's present state, this will:",
                (int)c->top.target.len, c->top.target.data);
    summary_print(&c->summary, DIFF_CHANGED);
    summary_print(&c->summary, DIFF_EXTRA);
    (void)fflush(stdout);
}

/* --- carrying it out --- */

static int apply(void *ctx, const struct step *s)
{
    struct copy *c = ctx;

    c->progress.done = ++c->progress.n_keys;
    progress_update(&c->progress);
    return is_top(c, &s->pair) ? 0 : rollback_apply(&c->rollback, s);
}

static int carry_out(struct copy *c)
{
    struct tree_writer *writer = c->top.writer;
    int rc = rollback_init(&c->rollback, &c->compare, writer, &c->progress);

    c->progress.n_keys = 0;
    c->progress.total = c->n_pairs;
    stop_on_signals();
    if (rc == 0)
        rc = tree_writer_make_parents(writer, c->top.source, c->top_marker.n == 0, c->top.target);
    if (rc == 0)
        rc = unfinished_begin(&c->top, c->err);
    if (rc < 0)
        return tree_writer_finish(writer, rc);
    rc = tree_writer_finish(writer, tree_writer_replay(writer, apply, c));
    if (rc == 0)
        rc = unfinished_end(&c->top, c->top_marker.n > 0 ? c->top_marker.rows : NULL, c->err);
    progress_end(&c->progress);
    return rc < 0 ? err_wrap(c->err, rc, "the copy is unfinished; repeat it, or use 'kvctl remove'")
                  : 0;
}

static int report(const struct ctl *ctl, const struct copy *c, bool applied)
{
    const uint64_t *n_overtaken = c->rollback.n_overtaken;
    struct outcome o = {applied ? "Copied" : "Would copy",
                        c->top.source,
                        c->top.target,
                        tree_writer_usage_after(c->top.writer),
                        applied,
                        .n_replaced = c->summary.counts[DIFF_CHANGED],
                        .n_deleted = c->summary.counts[DIFF_EXTRA] - n_overtaken[DIFF_EXTRA],
                        .n_left = n_overtaken[DIFF_MISSING] + n_overtaken[DIFF_EXTRA]};
    int rc = outcome_print(ctl, &o, &c->progress);

    if (rc == 0 && o.n_left > 0)
        return err_set(c->err, EXIT_ATTENTION,
                       "keys that another program has written in the target, and that stay as they "
                       "are: %" PRIu64,
                       o.n_left);
    return rc;
}

static int copy(struct ctl *ctl, struct copy *c)
{
    bool dry_run = ctl_option(ctl, "dry-run") != NULL;
    struct err holder = {0};
    bool is_held;
    int rc;

    c->top.cluster = ctl->cluster;
    c->compare =
        (struct comparison){ctl->cluster,          .prefix = c->top.source, .from = c->top.source,
                            .into = c->top.target, .visit = count,          .ctx = c};
    rc = make_plan(c);
    if (rc < 0)
        return rc;
    is_held = holders_check_tree(ctl->cluster, c->top.source, &holder) == -EBUSY;
    if (c->top.number != 0 && !ctl->json)
        print_repeat(c);
    /* kvctl cannot tell what it has copied before from what others have stored there since. */
    if (!dry_run && c->summary.counts[DIFF_CHANGED] + c->summary.counts[DIFF_EXTRA] > 0)
        rc = outcome_confirm(ctl, c->err);
    if (rc == 0 && !dry_run)
        rc = carry_out(c);
    if (rc == 0)
        rc = report(ctl, c, !dry_run);
    if (rc == 0 && is_held)
        return err_set(c->err, EXIT_ATTENTION, "the copy lacks what a mount has not stored yet: %s",
                       holder.msg);
    return rc;
}

static int read_operands(struct ctl *ctl, struct unfinished *top, struct err *err)
{
    int rc = path_resolve(ctl, ctl->operands[0], PATH_DIRECTORY, PATH_CHANGES, &top->source, err);

    if (rc == EXIT_OK)
        rc = path_resolve(ctl, ctl->operands[1], PATH_NEW_DIRECTORY, PATH_CHANGES, &top->target,
                          err);
    if (rc != EXIT_OK)
        return rc;
    if (top->target.len == 0)
        return err_set(err, EXIT_USAGE, "TARGET must be a new directory, and not the root");
    if (span_has_prefix(top->target, top->source))
        return err_set(err, EXIT_USAGE, "cannot copy a directory into itself");
    return EXIT_OK;
}

static int run(struct ctl *ctl, struct err *err)
{
    struct copy c = {.err = err};
    int rc = read_operands(ctl, &c.top, err);

    if (rc == EXIT_OK)
        rc = ctl_connect(ctl, err);
    if (rc == EXIT_OK)
        rc = copy(ctl, &c);
    rollback_fini(&c.rollback);
    tree_writer_free(c.top.writer);
    comparison_fini(&c.compare);
    summary_fini(&c.summary);
    cut_page_fini(&c.top_marker);
    return rc;
}

const struct command copy_command = {
    .name = "copy",
    .operands = "SOURCE TARGET",
    .summary = "Copy a directory as it is at one instant.",
    .details = "It keeps owners, modes, times, attributes and hard links. TARGET must not exist. "
               "It has mode 000 until the copy is complete, and an interrupted copy can be "
               "repeated.",
    .example = "datasets/v1 datasets/v2",
    .manual = "#copy-and-remove",
    .n_operands_min = 2,
    .n_operands_max = 2,
    .options = {{.name = "dry-run", .help = "Check and count, and change nothing."},
                {.name = "yes",
                 .help = "Let a repeated copy replace and delete keys without asking."}},
    .run = run,
};
