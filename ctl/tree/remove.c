/*
 * remove.c - kvctl remove. It walks one cut twice: to count, and to delete. So it deletes nothing
 * that was written after the count which the user has confirmed.
 */
#include <inttypes.h>

#include "ctl/backup/known_keys.h"
#include "ctl/backup/source.h"
#include "ctl/base/holders.h"
#include "ctl/base/operand.h"
#include "ctl/base/output.h"
#include "ctl/base/stop.h"
#include "ctl/snapshot/forecast.h"
#include "ctl/tree/eraser.h"
#include "ctl/tree/outcome.h"

struct removal {
    struct source source;
    uint64_t n_rows;
    struct usage size;
    struct progress progress;
    struct err *err;
};

static int count(struct removal *r)
{
    struct cut_page page = {.more = true};
    struct link_table counted = {0};
    int rc = 0;

    progress_start(&r->progress);
    while (rc == 0 && page.more) {
        rc = source_next_page(&r->source, r->source.prefix, 0, &page, r->err);
        for (size_t i = 0; rc == 0 && i < page.n; i++) {
            struct usage size;

            rc = forecast_measure(&counted, buf_span(&page.rows[i].name), &page.rows[i], &size);
            r->size = usage_plus(r->size, size);
        }
        r->progress.n_keys = r->n_rows += page.n;
        progress_update(&r->progress);
    }
    progress_end(&r->progress);
    cut_page_fini(&page);
    link_table_fini(&counted);
    return rc == 0 && r->n_rows == 0 ? outcome_no_directory(r->source.prefix, r->err) : rc;
}

static int erase(struct removal *r, uint64_t *n_left)
{
    struct cut_page page = {.more = true};
    struct eraser eraser;
    int rc = 0;

    stop_on_signals();
    progress_start(&r->progress);
    r->progress.total = r->n_rows;
    eraser_init(&eraser, r->source.cluster, &r->progress, r->err);
    while (rc == 0 && page.more) {
        rc = source_next_page(&r->source, r->source.prefix, 0, &page, r->err);
        if (rc == 0)
            rc = eraser_take(&eraser, &page);
    }
    progress_end(&r->progress);
    *n_left = eraser.n_left;
    eraser_fini(&eraser);
    cut_page_fini(&page);
    return rc;
}

static int check_gone(const struct removal *r)
{
    struct known_keys keys = {r->source.cluster, r->source.prefix, .err = r->err};
    unsigned flags;
    int rc = known_keys_find(&keys, r->source.prefix, &flags);

    known_keys_fini(&keys);
    if (rc == 0 && (flags & (KNOWN_EXISTS | KNOWN_HAS_ENTRIES)))
        return err_set(r->err, EXIT_ATTENTION,
                       "the directory still has keys; if a program writes there, stop it, and "
                       "repeat the command");
    return rc;
}

static int carry_out(const struct ctl *ctl, struct removal *r)
{
    struct outcome done = {"Removed", .applied = true};
    int rc = erase(r, &done.n_left);

    if (rc < 0)
        return err_wrap(r->err, rc, "failed after removing %" PRIu64 " keys", r->progress.n_keys);
    done.size = (struct usage){(int64_t)r->progress.n_bytes, (int64_t)r->progress.n_keys};
    rc = outcome_print(ctl, &done, &r->progress);
    return rc < 0 ? rc : check_gone(r);
}

static int confirm(const struct ctl *ctl, const struct removal *r)
{
    int rc = ctl->json ? 0
                       : outcome_print(ctl, &(struct outcome){"This will remove", .size = r->size},
                                       &r->progress);

    if (rc < 0 || ctl_option(ctl, "yes") != NULL)
        return rc;
    if (!ctl_can_confirm(ctl))
        return err_set(r->err, EXIT_USAGE,
                       "nothing was removed: without a terminal, or with --json, pass --yes");
    rc = ctl_confirm(ctl, r->err);
    /* The answer may have taken long. */
    return rc < 0 ? rc : holders_check(ctl->cluster, r->source.prefix, r->err);
}

static int remove_tree(struct ctl *ctl, struct span dir, struct err *err)
{
    struct removal r = {.err = err};
    int rc = holders_check(ctl->cluster, dir, err);

    if (rc == 0)
        rc = source_open(&r.source, ctl, dir, err);
    if (rc == 0)
        rc = count(&r);
    if (rc < 0)
        err_wrap(err, rc, "nothing was removed");
    else if (ctl_option(ctl, "dry-run") != NULL)
        rc = outcome_print(ctl, &(struct outcome){"Would remove", .size = r.size}, &r.progress);
    else if ((rc = confirm(ctl, &r)) == 0)
        rc = carry_out(ctl, &r);
    source_close(&r.source);
    return rc;
}

static int run(struct ctl *ctl, struct err *err)
{
    struct buf dir = {0};
    int rc = operand_directory(ctl->operands[0], &dir, err);

    if (rc == EXIT_OK && dir.len == 0)
        rc = err_set(err, EXIT_USAGE, "refusing to remove the root");
    if (rc == EXIT_OK)
        rc = ctl_connect(ctl, err);
    if (rc == EXIT_OK)
        rc = remove_tree(ctl, buf_span(&dir), err);
    buf_fini(&dir);
    return rc;
}

const struct command remove_command = {
    .name = "remove",
    .operands = "DIR",
    .summary = "Delete a directory with all that is in it.",
    .details = "It shows the number of keys, and asks for confirmation. Files that are written "
               "after the count stay. An interrupted removal can be repeated.",
    .example = "scratch/run-17",
    .manual = "#copy-and-remove",
    .n_operands_min = 1,
    .n_operands_max = 1,
    .options = {{.name = "dry-run", .help = "Check and count, and change nothing."},
                {.name = "yes",
                 .help = "Do not ask for confirmation. Required without a terminal."}},
    .run = run,
};
