/*
 * copy.c - kvctl copy. It restores the target from a cut of the source, as if that were a snapshot.
 * So a second attempt writes only what differs, and the result is still that of one instant. The
 * nodes drop a cut by themselves when its client is gone.
 */
#include <string.h>

#include "common/base/log.h"
#include "common/proto/key_class.h"
#include "ctl/base/connection.h"
#include "ctl/base/holders.h"
#include "ctl/base/operand.h"
#include "ctl/base/output.h"
#include "ctl/base/stop.h"
#include "ctl/snapshot/forecast.h"
#include "ctl/snapshot/rollback.h"
#include "ctl/tree/outcome.h"
#include "ctl/tree/unfinished.h"

struct copy {
    struct buf source, target;
    struct unfinished top;
    struct cut_page top_marker; /* of the source, if it has one */
    struct comparison compare;
    struct forecast forecast;
    struct rollback *rollback;
    struct link_table counted;
    struct usage size; /* of the source */
    uint64_t n_pairs;
    struct progress progress;
    struct err *err;
};

static bool is_top(const struct copy *c, const struct name_pair *p)
{
    return p->name.len == c->target.len;
}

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
    struct usage size;
    int rc;

    if (p->difference == DIFF_DENIED)
        return err_set(c->err, -EACCES,
                       "%s would be a hard link to a file beyond the token's prefix",
                       log_quote(p->name.data, p->name.len));
    rc = forecast_measure(&c->counted, p->name, p->saved, &size);
    if (rc == 0 && p->saved != NULL && is_top(c, p))
        rc = note_top(c, p->saved);
    c->size = usage_plus(c->size, size);
    c->progress.n_keys = ++c->n_pairs;
    progress_update(&c->progress);
    return rc < 0 ? rc : forecast_add(&c->forecast, p);
}

static int apply(void *ctx, const struct name_pair *p)
{
    struct copy *c = ctx;
    int rc = stop_check(c->err);

    c->progress.done = ++c->progress.n_keys;
    progress_update(&c->progress);
    return rc < 0 || is_top(c, p) ? rc : rollback_apply(c->rollback, p);
}

static int open_cuts(struct copy *c)
{
    struct comparison *cmp = &c->compare;
    int rc = differences_aim(cmp, c->err);

    if (rc == 0 && c->top.number != 0)
        rc = cluster_cut_open(cmp->cluster, cmp->into, &cmp->cut, c->err);
    return rc < 0 ? rc : cluster_cut_open(cmp->cluster, cmp->from, &cmp->saved_cut, c->err);
}

/* Finds all reasons for a refusal, and writes nothing. */
static int plan(struct copy *c)
{
    struct cluster *cluster = c->top.cluster;
    int rc = unfinished_find(&c->top, c->err);

    if (rc == 0)
        rc = holders_check(cluster, c->top.target, c->err);
    if (rc == 0)
        rc = open_cuts(c);
    if (rc < 0)
        return rc;
    forecast_init(&c->forecast, cluster, c->top.target);
    c->compare.visit = count;
    rc = differences_visit(&c->compare, c->err);
    if (rc == 0 && c->size.keys == 0)
        return outcome_no_directory(c->top.source, c->err);
    return rc < 0 ? rc : forecast_check(&c->forecast, c->err);
}

static int carry_out(struct copy *c)
{
    int rc;

    c->top.is_exempt = forecast_has_quotas(&c->forecast);
    c->progress.n_keys = 0;
    c->progress.total = c->n_pairs;
    c->compare.visit = apply;
    stop_on_signals();
    rc = rollback_new(&c->compare, c->top.is_exempt, &c->progress, c->err, &c->rollback);
    if (rc == 0)
        rc = unfinished_begin(&c->top, c->err);
    if (rc < 0)
        return rc;
    rc = rollback_finish(c->rollback, differences_visit(&c->compare, c->err));
    if (rc == 0)
        rc = unfinished_end(&c->top, c->top_marker.n > 0 ? c->top_marker.rows : NULL, c->err);
    if (rc < 0)
        err_wrap(c->err, rc, "the copy is unfinished; repeat it, or use 'kvctl remove'");
    return rc;
}

static int copy(struct ctl *ctl, struct copy *c)
{
    struct span source = buf_span(&c->source), target = buf_span(&c->target);
    bool dry_run = ctl_option(ctl, "dry-run") != NULL;
    struct err holder = {0};
    int rc;

    c->top = (struct unfinished){ctl->cluster, source, .target = target};
    c->compare = (struct comparison){ctl->cluster, .prefix = source, .from = source, .into = target,
                                     .ctx = c};
    progress_start(&c->progress);
    rc = plan(c);
    if (rc < 0)
        err_wrap(c->err, rc, "nothing was copied");
    if (rc == 0 && holders_check(ctl->cluster, source, &holder) == -EBUSY)
        output_warn("the copy lacks what a mount has not stored yet: %s", holder.msg);
    if (rc == 0 && c->top.number != 0)
        output_warn("the target is an unfinished copy, which gets the source's present state");
    if (rc == 0 && !dry_run)
        rc = carry_out(c);
    progress_end(&c->progress);
    if (rc < 0)
        return rc;
    return outcome_print(
        ctl, &(struct outcome){dry_run ? "Would copy" : "Copied", c->size, .applied = !dry_run},
        &c->progress);
}

/* A key may have any parts, but "", "." and ".." would not show as they were typed. */
static bool is_plain_path(struct span dir)
{
    for (; dir.len > 0; dir = key_parent(dir)) {
        size_t start = key_parent(dir).len, len = dir.len - start - 1;

        if (len <= 2 && memcmp(dir.data + start, "..", len) == 0)
            return false;
    }
    return true;
}

static int read_operands(const struct ctl *ctl, struct copy *c)
{
    int rc = operand_directory(ctl->operands[0], &c->source, c->err);

    if (rc == EXIT_OK)
        rc = operand_directory(ctl->operands[1], &c->target, c->err);
    if (rc != EXIT_OK)
        return rc;
    if (c->target.len == 0 || !is_plain_path(buf_span(&c->target)))
        return err_set(c->err, EXIT_USAGE,
                       "TARGET must be a new directory, named from the cluster's root, without a "
                       "leading '/', '.' or '..'");
    if (span_has_prefix(buf_span(&c->target), buf_span(&c->source)))
        return err_set(c->err, EXIT_USAGE, "cannot copy a directory into itself");
    return EXIT_OK;
}

static int run(struct ctl *ctl, struct err *err)
{
    struct copy c = {.err = err};
    int rc = read_operands(ctl, &c);

    if (rc == EXIT_OK)
        rc = ctl_connect(ctl, err);
    if (rc == EXIT_OK)
        rc = copy(ctl, &c);
    rollback_free(c.rollback);
    cluster_cut_close(ctl->cluster, c.compare.cut);
    cluster_cut_close(ctl->cluster, c.compare.saved_cut);
    comparison_fini(&c.compare);
    forecast_fini(&c.forecast);
    link_table_fini(&c.counted);
    cut_page_fini(&c.top_marker);
    buf_fini(&c.source);
    buf_fini(&c.target);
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
    .options = {{.name = "dry-run", .help = "Check and count, and change nothing."}},
    .run = run,
};
