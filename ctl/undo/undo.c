/* undo.c - kvctl undo. One walk finds the runs, and a second one plans. */
#include "ctl/undo/undo.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/proto/attrs/marker.h"
#include "ctl/backup/into.h"
#include "ctl/base/connection.h"
#include "ctl/base/output.h"
#include "ctl/base/path.h"
#include "ctl/base/stop.h"
#include "ctl/write/absence.h"

/* --- the runs --- */

struct survey {
    struct undo *u;
    bool has_any, has_below; /* removals */
};

static int on_removal(void *survey, struct span name, const struct trash_event *e)
{
    struct survey *s = survey;
    struct undo *u = s->u;
    int rc = 0;

    s->has_any = true;
    s->has_below |= name.len > u->past.path.len || key_is_marker(name);
    if (e->entry != NULL && e->entry->links.role == LINK_ALIAS && e->entry->rec.rdev != 0)
        rc = id_map_set(&u->linked, e->entry->rec.rdev, 1);
    if (rc == 0 && key_is_marker(name))
        rc = id_map_set(&u->removed_dirs, undo_name_id(span_of(name.data, name.len - 1)), 1);
    u->progress.n_keys++;
    progress_update(&u->progress);
    return rc < 0 ? rc : choice_note(&u->choice, e);
}

/* Returns the first run that the filter allows, and that has this kind; NULL: there is none. */
static const struct run *find_kind(const struct choice *c, enum removal_kind kind)
{
    for (const struct run *run = c->runs.all; run != NULL && run < c->runs.all + c->runs.n; run++)
        if (run->parts[kind].n_keys > 0 && run->parts[kind].last_us >= c->reach->begins_us &&
            filter_has_author(&c->filter, run->author))
            return run;
    return NULL;
}

static int refuse_no_match(struct undo *u, bool has_any)
{
    const struct choice *c = &u->choice;
    const struct run *renamer = find_kind(c, REMOVAL_RENAMED);
    struct span path = u->past.path, shown = path_shown(path);
    struct err *err = u->past.err;
    int rc = has_any || path.len == 0 ? 0 : absence_check(u->past.cluster, path, err);

    if (rc < 0 && rc != -ENOENT)
        return rc;
    if (find_kind(c, REMOVAL_OVERWRITTEN) != NULL || find_kind(c, REMOVAL_REPLACED) != NULL)
        err_set(err, 0, "keys there were overwritten, which --overwritten undoes");
    else if (renamer != NULL)
        err_set(err, 0, "keys there were renamed, and 'kvctl deletions --list' shows where to");
    else if (find_kind(c, REMOVAL_EXPIRED) != NULL)
        err_set(err, 0, "keys there have expired, and the trash keeps nothing of those");
    else if (rc == 0)
        err_set(err, 0, "'kvctl deletions' shows what it has");
    return err_wrap(err, -ENOENT, "the trash, which reaches back to %s, has no such deletion at %s",
                    local_time_of(u->past.reach.begins_us).text, log_quote(shown.data, shown.len));
}

static int find_runs(struct undo *u)
{
    struct survey s = {.u = u};
    int rc = past_open(&u->past);

    progress_start(&u->progress);
    if (rc == 0)
        rc = past_walk(&u->past,
                       &(struct past_visitor){on_removal, .ctx = &s,
                                              .follows_links = u->choice.filter.has_overwritten});
    progress_end(&u->progress);
    if (rc == 0)
        rc = choice_find_runs(&u->choice, !s.has_below && s.has_any);
    if (rc == 0 && u->choice.n_chosen + u->choice.n_unstated == 0)
        rc = refuse_no_match(u, s.has_any);
    return rc;
}

static int ask_for_run(struct choice *c, struct err *err)
{
    char line[32], *end;
    unsigned long n;

    (void)fflush(stdout);
    (void)fprintf(stderr, "Undo which run? [1-%zu, all] ", c->n_chosen);
    (void)fflush(stderr);
    if (fgets(line, sizeof(line), stdin) == NULL)
        line[0] = '\0';
    if (strcmp(line, "all\n") == 0)
        return 0;
    n = strtoul(line, &end, 10);
    for (size_t i = 0; n > 0 && strcmp(end, "\n") == 0 && i < c->runs.n; i++) {
        if (c->is_chosen[i] && --n == 0) {
            choice_keep_only(c, i);
            return 0;
        }
    }
    return err_set(err, -ECANCELED, "nothing was changed");
}

/* A node on Redis would keep all that is deleted while the cut waits for the answer. */
static int choose_run(const struct ctl *ctl, struct undo *u)
{
    struct choice *c = &u->choice;
    int rc;

    if (!choice_is_ambiguous(c))
        return ctl->json || c->n_chosen == 0 ? 0 : undo_print_runs(c, false);
    past_close(&u->past);
    rc = ctl->json ? undo_print_json(NULL, c, u->past.path, false)
                   : undo_print_runs(c, ctl_can_confirm(ctl));
    if (rc < 0 || ctl_can_confirm(ctl))
        return rc < 0 ? rc : ask_for_run(c, u->past.err);
    (void)fflush(stdout);
    return err_set(u->past.err, EXIT_USAGE,
                   "%zu runs match; select one with --since, --until, --client, --uid or "
                   "--program, or pass --all",
                   c->n_chosen);
}

/* --- the plan, and its result --- */

static int make_plan(struct undo *u)
{
    struct past *h = &u->past;
    int rc;

    buf_add_span(&u->target, u->into);
    buf_add_span(&u->target, h->path);
    rc = u->target.err;
    if (rc == 0)
        rc = tree_writer_new(h->cluster, buf_span(&u->target), h->err, &u->writer);
    if (rc == 0)
        rc = restorer_init(&u->restorer, u->writer, &u->anchors, false);
    if (rc == 0)
        rc = past_open(h);
    u->progress = (struct progress){0};
    progress_start(&u->progress);
    if (rc == 0)
        rc = undo_plan(u);
    progress_end(&u->progress);
    past_close(h);
    return rc < 0 ? err_wrap(h->err, rc, "nothing was changed") : 0;
}

static int carry_out(struct undo *u)
{
    int rc;

    tree_writer_sign(u->writer, choice_own_program(&u->choice), false);
    stop_on_signals();
    u->progress = (struct progress){.total = summary_changes(&u->report.summary)};
    progress_start(&u->progress);
    rc = undo_replay(u);
    progress_end(&u->progress);
    if (rc < 0)
        return err_wrap(u->past.err, rc, "%s",
                        u->has_written || (u->progress.n_keys > 0 && rc != -EACCES)
                            ? "only some keys were restored; run it again"
                            : "nothing was restored");
    u->progress.n_keys = summary_changes(&u->report.summary);
    u->progress.n_bytes = u->report.n_bytes;
    return 0;
}

static int report(const struct ctl *ctl, const struct undo *u, bool applied)
{
    const struct undo_report *r = &u->report;
    struct err *err = u->past.err;
    int rc;

    if (!ctl->json && applied && summary_changes(&r->summary) > 0)
        progress_print_of(&u->progress, "Restored", buf_span(&u->target));
    rc = ctl->json ? undo_print_json(r, &u->choice, u->past.path, applied) : undo_print_failures(r);
    if (rc == 0 && r->n_failed > 0)
        return err_set(err, EXIT_ATTENTION, "selected keys that are not back: %" PRIu64,
                       r->n_failed);
    if (rc == 0 && u->past.reach.n_damaged > 0)
        return err_set(
            err, EXIT_ATTENTION,
            "some records there are damaged, so keys may be missing; see 'kvctl status'");
    return rc;
}

static int plan_and_undo(const struct ctl *ctl, struct undo *u)
{
    bool dry_run = ctl_option(ctl, "dry-run") != NULL;
    struct err *err = u->past.err;
    int rc = make_plan(u);

    if (rc < 0)
        return rc;
    if (!ctl->json) {
        undo_print_plan(&u->report, &u->choice);
        mixtures_print(&u->vacancy.load.mixtures, output_line);
        (void)fflush(stdout);
    }
    if (tree_writer_check_room(u->writer) < 0)
        return err_wrap(err, -EDQUOT, "%s", dry_run ? "it would fail" : "nothing was changed");
    if (!dry_run && summary_changes(&u->report.summary) > 0 && (rc = ctl_confirm(ctl, err)) == 0)
        rc = carry_out(u);
    return rc < 0 ? rc : report(ctl, u, !dry_run);
}

/* --- the command --- */

/* A token for a directory may not look at the file of that name, so only the former is meant. */
static int fit_to_token(struct ctl *ctl, struct span *path, struct err *err)
{
    struct read_result res = {0};
    bool is_denied = path->len > 0 && !key_is_marker(*path) &&
                     cluster_read(ctl->cluster, &(struct read_args){.key = *path, .raw = true},
                                  NULL, &res) == -EACCES;

    read_result_fini(&res);
    return is_denied ? path_resolve(ctl, ctl->operands[0], PATH_DIRECTORY, PATH_CHANGES, path, err)
                     : 0;
}

static int read_arguments(struct ctl *ctl, struct undo *u, struct err *err)
{
    struct span *path = &u->past.path;
    int rc = filter_parse(ctl, clock_real()->wall_us(clock_real()), &u->choice.filter, err);

    if (rc == EXIT_OK && ctl->operands[0][0] == '\0')
        rc = err_set(err, EXIT_USAGE, "PATH is empty; the whole cluster is /");
    if (rc == EXIT_OK)
        rc = path_resolve(ctl, ctl->operands[0], PATH_ENTRY, PATH_CHANGES, path, err);
    if (rc == EXIT_OK)
        rc = into_parse(ctl, *path, &u->into, err);
    if (rc == EXIT_OK)
        rc = ctl_connect(ctl, err);
    if (rc == EXIT_OK) /* ages count in the cluster's time */
        rc = filter_parse(ctl, cluster_now(ctl->cluster).now_us, &u->choice.filter, err);
    u->past.cluster = ctl->cluster;
    u->report.summary.lists_all = ctl_option(ctl, "list") != NULL;
    return rc == EXIT_OK ? fit_to_token(ctl, path, err) : rc;
}

static int run(struct ctl *ctl, struct err *err)
{
    struct undo u = {.past.err = err, .choice.reach = &u.past.reach};
    int rc = read_arguments(ctl, &u, err);

    if (rc == 0)
        rc = find_runs(&u);
    if (rc == 0)
        rc = choose_run(ctl, &u);
    if (rc == 0)
        rc = plan_and_undo(ctl, &u);
    past_fini(&u.past);
    choice_fini(&u.choice);
    vacancy_fini(&u.vacancy);
    restorer_fini(&u.restorer);
    link_table_fini(&u.anchors);
    tree_writer_free(u.writer);
    undo_report_fini(&u.report);
    id_map_fini(&u.linked);
    id_map_fini(&u.removed_dirs);
    id_map_fini(&u.last_overwrites);
    buf_fini(&u.target);
    return rc;
}

const struct command undo_command = {
    .name = "undo",
    .operands = "PATH",
    .summary = "Bring back from the trash what was deleted or overwritten.",
    .details = "It undoes one run: what one program of one client has removed without a pause of "
               "over a minute. It shows its plan, and on a terminal asks for confirmation. It "
               "exits with 0 only if each selected key is back, in the version that was destroyed. "
               "An interrupted undo can be repeated.",
    .example = "team/docs --since 2h --program rm",
    .manual = "../guide/trash.md",
    .n_operands_min = 1,
    .n_operands_max = 1,
    .options = {{.name = "since",
                 .value = "TIME",
                 .help = "Select only removals from this time on, such as `2h` ago, or `14:02`.",
                 .details =
                     "A time may have a date and seconds. It is local, unless it ends in `Z`."},
                {.name = "until", .value = "TIME", .help = "Select only removals up to this time."},
                {.name = "client",
                 .value = "NAME",
                 .help = "Select only this client's, as `kvctl deletions` names it."},
                {.name = "uid", .value = "NUMBER", .help = "Select only this user's."},
                {.name = "program", .value = "NAME", .help = "Select only this program's."},
                {.name = "all", .help = "Undo all runs that match, instead of asking for one."},
                {.name = "overwritten",
                 .help = "Also bring back what was overwritten, or replaced by a rename.",
                 .details = "The present contents go to the trash. Naming one file implies it."},
                INTO_OPTION,
                {.name = "dry-run", .help = "Show the plan, and change nothing."},
                {.name = "list", .help = "Name every key in the plan, not just five of each kind."},
                {.name = "yes", .help = "Do not ask for confirmation."}},
    .run = run,
};
