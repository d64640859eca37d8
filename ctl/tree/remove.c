/*
 * remove.c - kvctl remove. It plans within one cut, so it deletes nothing that was written after
 * the count which the user has confirmed.
 */
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "common/base/private_errors.h"
#include "common/cluster/cluster_trash.h"
#include "common/cluster/cluster_uploads.h"
#include "common/cluster/holders.h"
#include "ctl/activity/advice.h"
#include "ctl/backup/source.h"
#include "ctl/base/connection.h"
#include "ctl/base/output.h"
#include "ctl/base/path.h"
#include "ctl/base/stop.h"
#include "ctl/tree/outcome.h"
#include "ctl/write/absence.h"
#include "ctl/write/at_rest.h"
#include "ctl/write/tree_writer.h"

#define N_NAMED_MAX 20U
#define PROGRAM "kvctl"

struct deletion {
    struct cluster *cluster;
    struct span dir;
    struct tree_writer *writer;
    uint64_t n_rows, n_left;
    struct upload_sweep uploads; /* as planned */
    struct progress progress;
    struct err *err;
};

/* --- the plan --- */

static int plan_row(struct deletion *r, const struct cut_row *row)
{
    struct name_pair p = {DIFF_EXTRA, buf_span(&row->name), .live = row};

    if (cut_is_damaged(&row->rec.rec) || cut_row_is_denied(row))
        p = (struct name_pair){cut_row_is_denied(row) ? DIFF_DENIED : DIFF_BLOCKED, .name = p.name};
    return tree_writer_plan(r->writer, &p);
}

static int plan_keys(struct deletion *r)
{
    struct source source = {SOURCE_CUT, r->cluster, .prefix = r->dir};
    struct cut_page page = {.more = true};
    int rc = at_rest_open_cut(r->cluster, r->dir, &source.cut, r->err);

    progress_start(&r->progress);
    while (rc == 0 && page.more) {
        rc = source_next_page(&source, r->dir, 0, &page, r->err);
        for (size_t i = 0; rc == 0 && i < page.n; i++)
            rc = plan_row(r, &page.rows[i]);
        r->progress.n_keys = r->n_rows += page.n;
        progress_update(&r->progress);
    }
    progress_end(&r->progress);
    cut_page_fini(&page);
    source_close(&source);
    return rc;
}

static int make_plan(struct deletion *r)
{
    int rc = holders_check_tree(r->cluster, r->dir, r->err);

    r->uploads = (struct upload_sweep){r->dir, .action = UPLOADS_COUNT};
    if (rc == 0)
        rc = tree_writer_new(r->cluster, r->dir, r->err, &r->writer);
    if (rc == 0)
        rc = plan_keys(r);
    if (rc == 0)
        rc = cluster_sweep_uploads(r->cluster, &r->uploads, NULL, r->err);
    if (rc == 0 && r->n_rows + r->uploads.n_uploads == 0)
        rc = absence_explain(r->cluster, r->dir, r->err);
    return rc < 0 ? err_wrap(r->err, rc, "nothing was removed") : 0;
}

static uint64_t n_linked_bytes(const struct deletion *r)
{
    return (uint64_t)tree_writer_usage_before(r->writer).bytes - tree_writer_n_freed(r->writer);
}

static int print_plan(const struct ctl *ctl, const struct deletion *r, const char *verb)
{
    struct outcome o = {verb, .dir = r->dir, .size = tree_writer_usage_before(r->writer),
                        .n_uploads = r->uploads.n_uploads, .n_linked_bytes = n_linked_bytes(r)};

    o.size.bytes = (int64_t)(tree_writer_n_freed(r->writer) + r->uploads.n_bytes);
    return outcome_print(ctl, &o, &r->progress);
}

/* --- carrying it out --- */

static void leave(struct deletion *r, struct span key, const char *reason)
{
    if (r->n_left++ < N_NAMED_MAX)
        output_warn("'%.*s' stays, because %s", (int)key.len, key.data, reason);
    tree_writer_spare(r->writer, key);
}

static int on_deleted(void *removal, const struct key_change *c, int rc)
{
    struct deletion *r = removal;

    r->progress.done++;
    r->progress.n_keys += rc == 0;
    r->progress.n_bytes += rc == 0 ? c->n_bytes : 0;
    progress_update(&r->progress);
    if (rc == DELETION_OVERTAKEN)
        leave(r, c->key, "it has just been changed");
    return rc == DELETION_OVERTAKEN || rc == -ENOENT ? 0 : rc;
}

static int apply(void *removal, const struct step *s)
{
    struct deletion *r = removal;

    if (s->pair.difference == DIFF_EXTRA)
        return tree_writer_delete(r->writer, s, on_deleted, r);
    leave(r, s->pair.name,
          s->pair.difference == DIFF_DENIED ? "it is linked to a file beyond the token's prefix"
                                            : "too many of its copies are damaged");
    return 0;
}

static int check_gone(const struct deletion *r)
{
    unsigned flags;
    int rc = known_keys_find(tree_writer_keys(r->writer), r->dir, &flags);

    if (rc == 0 && (flags & (KNOWN_EXISTS | KNOWN_HAS_ENTRIES)))
        return err_set(r->err, EXIT_ATTENTION,
                       "the directory still has keys; if a program writes there, stop it, and "
                       "repeat the command");
    return rc;
}

/* What the trash has kept depends on its settings and its room, so this looks. */
static void print_undo(const struct ctl *ctl, const struct deletion *r, uint64_t since_us)
{
    struct trash_scan *s = trash_scan_new(&(struct trash_query){r->dir, .since_us = since_us});
    struct buf command = {0};
    struct runs runs = {0};
    struct trash_event e;
    struct err ignored;
    int rc = s != NULL ? 0 : -ENOMEM;

    while (rc == 0 && (rc = cluster_next_removal(r->cluster, s, NULL, &e, &ignored)) == 1) {
        bool is_own = e.removal.kind == REMOVAL_DELETED &&
                      e.removal.who.pid == (uint32_t)getpid() &&
                      strcmp(e.removal.who.program, PROGRAM) == 0;

        rc = is_own && removal_is_shown(&e, trash_scan_reach(s)) ? runs_add(&runs, &e) : 0;
    }
    if (rc == 0 && runs_finish(&runs) == 0 && runs.n == 1 &&
        advice_make_undo(ctl, runs.all, REMOVAL_DELETED, &command)) {
        output_line("To bring %s back from the trash:",
                    runs.all->parts[REMOVAL_DELETED].n_kept < r->progress.n_keys ? "some" : "them");
        printf("  %s\n", (const char *)command.data); /* it is ASCII, and may be long */
    }
    buf_fini(&command);
    runs_fini(&runs);
    trash_scan_free(s);
}

static int carry_out(const struct ctl *ctl, struct deletion *r)
{
    struct upload_sweep aborted = {r->dir, UPLOADS_ABORT, .id_max = r->uploads.last_id};
    struct outcome done = {"Removed", .dir = r->dir, .applied = true};
    bool keeps_nothing = ctl_option(ctl, "no-trash") != NULL;
    uint64_t began_us = cluster_now(r->cluster).now_us;
    int rc = holders_check_tree(r->cluster, r->dir, r->err); /* the answer may have taken long */

    tree_writer_sign(r->writer, PROGRAM, keeps_nothing);
    stop_on_signals();
    progress_start(&r->progress);
    r->progress.total = r->n_rows;
    if (rc == 0 && r->uploads.n_uploads > 0)
        rc = cluster_sweep_uploads(r->cluster, &aborted, NULL, r->err);
    if (rc == 0)
        rc = tree_writer_finish(r->writer, tree_writer_replay(r->writer, apply, r));
    progress_end(&r->progress);
    if (rc < 0)
        return err_wrap(r->err, rc, "failed after removing %" PRIu64 " keys", r->progress.n_keys);
    done.size = (struct usage){(int64_t)(r->progress.n_bytes + aborted.n_bytes),
                               (int64_t)r->progress.n_keys};
    done.n_uploads = aborted.n_uploads;
    done.n_linked_bytes = n_linked_bytes(r);
    done.n_left = r->n_left;
    rc = outcome_print(ctl, &done, &r->progress);
    if (rc == 0 && !ctl->json && !keeps_nothing)
        print_undo(ctl, r, began_us);
    return rc < 0 ? rc : check_gone(r);
}

static int remove_tree(const struct ctl *ctl, struct deletion *r)
{
    int rc = make_plan(r);

    if (rc == 0 && ctl_option(ctl, "dry-run") != NULL)
        return print_plan(ctl, r, "Would remove");
    if (rc == 0 && !ctl->json)
        rc = print_plan(ctl, r,
                        ctl_option(ctl, "no-trash") != NULL ? "This will remove for good"
                                                            : "This will remove");
    if (rc == 0)
        rc = outcome_confirm(ctl, r->err);
    return rc == 0 ? carry_out(ctl, r) : rc;
}

static int run(struct ctl *ctl, struct err *err)
{
    struct deletion r = {.err = err};
    int rc = path_resolve(ctl, ctl->operands[0], PATH_DIRECTORY, PATH_CHANGES, &r.dir, err);

    if (rc == EXIT_OK && r.dir.len == 0)
        rc = err_set(err, EXIT_USAGE, "refusing to remove the root");
    if (rc == EXIT_OK)
        rc = ctl_connect(ctl, err);
    r.cluster = ctl->cluster;
    if (rc == EXIT_OK)
        rc = remove_tree(ctl, &r);
    tree_writer_free(r.writer);
    return rc;
}

const struct command remove_command = {
    .name = "remove",
    .operands = "DIR",
    .summary = "Delete a directory with all that is in it.",
    .details = "It shows the number of keys, and asks for confirmation. Files that are written "
               "after the count stay. An interrupted removal can be repeated. The keys go to the "
               "trash, and it prints the command that brings them back.",
    .example = "scratch/run-17",
    .manual = "#copy-and-remove",
    .n_operands_min = 1,
    .n_operands_max = 1,
    .options = {{.name = "dry-run", .help = "Check and count, and change nothing."},
                {.name = "no-trash",
                 .help = "Keep no contents in the trash, so that `undo` cannot bring them back.",
                 .details = "Earlier versions stay there until `kvctl trash empty`."},
                {.name = "yes",
                 .help = "Do not ask for confirmation. Required without a terminal."}},
    .run = run,
};
