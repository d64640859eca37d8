/* report.c - the words of kvctl undo. Failures may be many, so they wait in a file. */
#include "ctl/undo/report.h"

#include <errno.h>
#include <inttypes.h>
#include <time.h>

#include "common/base/minmax.h"
#include "common/base/quantity.h"
#include "ctl/base/output.h"

#define N_MOVES_SHOWN 5U
#define JSON_LEN_MAX (64U << 10) /* that is held back */

static const struct {
    const char *word, *text;
} reasons[N_OBSTACLES] = {
    [OBSTACLE_BARE] = {"not_kept", "its contents were not kept: the trash was off or had no room, "
                                   "or it was removed with --no-trash"},
    [OBSTACLE_MISSING] = {"missing", "the trash lacks it: it is too old, excluded or emptied, or "
                                     "only on a node that is down"},
    [OBSTACLE_REPEATED] = {"repeated", "one program kept removing it, and the trash skipped its "
                                       "last versions; .kvfs/trash may have an earlier one"},
    [OBSTACLE_UNPROVEN] = {"unproven", "the trash cannot prove that its entry is the version that "
                                       "was destroyed"},
    [OBSTACLE_UNSTATED] = {"unstated", "a client of 0.11.0 has removed it, so nothing was kept"},
    [OBSTACLE_AUTHOR_UNKNOWN] = {"author_unknown", "it was removed at that time, but by whom is "
                                                   "not known; select it with --all"},
    [OBSTACLE_UNREADABLE] = {"unreadable", "its contents are damaged, or have just been erased"},
    [OBSTACLE_EXPIRED] = {"expired", "its expiry time has passed"},
    [OBSTACLE_FILE_GONE] = {"file_gone", "the overwritten file has lost all its names since; "
                                         "restore it --into a directory"},
    [OBSTACLE_OCCUPIED] = {"occupied", "the name is in use again; move that away, or restore "
                                       "--into a directory"},
    [OBSTACLE_CLASH] = {"clash", "a file is where it needs a directory, or the reverse; move that "
                                 "away, or restore --into a directory"},
    [OBSTACLE_MORE_OPEN] = {"more_open", "a directory above it now admits users whom the removed "
                                         "one kept out; close that, or restore --into a new one"},
    [OBSTACLE_DENIED] = {"denied", "it is linked to a file beyond the token's prefix"},
    [OBSTACLE_OLD_LOG] = {"old_log", "a database and its log would not match; restore --into a "
                                     "directory"},
    [OBSTACLE_SPENT_JOURNAL] = {"spent_journal", "it was deleted before its database, whose last "
                                                 "commit it would take back; name it to get it"},
    [OBSTACLE_WOULD_LOSE] = {"would_lose", "the trash would not keep the present contents; restore "
                                           "--into a directory"},
    [OBSTACLE_OVERTAKEN] = {"overtaken", "another program has just changed it; stop that, and "
                                         "repeat the command"},
    [OBSTACLE_TOO_LONG] = {"too_long", "its key would be too long"},
};

int undo_report_add(struct undo_report *r, const struct name_pair *p)
{
    if (p->former_name.len > 0 && (r->n_moved_back++ < N_MOVES_SHOWN || r->summary.lists_all)) {
        buf_bytes16(&r->moves, p->name);
        buf_bytes16(&r->moves, p->former_name);
    }
    return r->moves.err < 0 ? r->moves.err : summary_add(&r->summary, p);
}

int undo_report_fail(struct undo_report *r, struct span name, enum obstacle obstacle)
{
    r->n_failed++;
    if (r->n_by_obstacle[obstacle]++ == 0 && buf_set(&r->first_failed[obstacle], name) < 0)
        return -ENOMEM;
    return tree_plan_add(&r->failures, &(struct name_pair){DIFF_BLOCKED, name, .tag = obstacle},
                         (struct usage){0}, 0);
}

void undo_report_fini(struct undo_report *r)
{
    summary_fini(&r->summary);
    buf_fini(&r->moves);
    for (enum obstacle o = OBSTACLE_NONE; o < N_OBSTACLES; o++)
        buf_fini(&r->first_failed[o]);
    tree_plan_fini(&r->failures);
}

static const char *plural(uint64_t n)
{
    return n == 1 ? "" : "s";
}

struct local_time local_time_of(uint64_t time_us)
{
    time_t seconds = (time_t)(time_us / 1000000);
    struct local_time t = {"?"};
    struct tm tm;

    if (localtime_r(&seconds, &tm) != NULL)
        (void)strftime(t.text, sizeof(t.text), "%F %T", &tm);
    return t;
}

/* --- text --- */

/* Adds "deleted 3 keys, replaced 1 key" for the selected kinds, or for the others. */
static void add_counts(struct buf *out, const struct choice *c, const struct run_part *parts,
                       bool is_selected)
{
    for (enum removal_kind kind = REMOVAL_DELETED; kind < N_REMOVAL_KINDS; kind++)
        if (parts[kind].n_keys > 0 && choice_has_kind(c, kind) == is_selected)
            buf_addf(out, "%s%s %s key%s", out->len > 0 ? ", " : "", removal_verb(kind),
                     quantity_grouped((int64_t)parts[kind].n_keys).text,
                     plural(parts[kind].n_keys));
}

static void add_run(struct table *t, const struct choice *c, const struct run *run)
{
    const struct run_author *a = run->author;
    struct buf what = {0};

    table_cell(t, "%s", local_time_of(run->first_us).text);
    table_cell(t, "%s", a->is_known ? actor_name(&a->actor).text : "?");
    table_cell(t, "%s", a->actor.token[0] != '\0' ? a->actor.token : "-");
    table_cell(t, a->who.pid != 0 && a->who.uid != UINT32_MAX ? "%" PRIu32 : "-", a->who.uid);
    table_cell(t, "%s", a->who.program[0] != '\0' ? a->who.program : "-");
    add_counts(&what, c, run->parts, true);
    table_cell(t, "%.*s", (int)what.len, what.len > 0 ? (const char *)what.data : "");
    buf_fini(&what);
}

int undo_print_runs(const struct choice *c, bool is_numbered)
{
    static const char *const headings[] = {">RUN", "TIME",    "CLIENT", "TOKEN",
                                           ">UID", "PROGRAM", "WHAT",   NULL};
    struct table t;

    table_init(&t, headings + !is_numbered);
    for (size_t i = 0, n = 0; i < c->runs.n; i++) {
        if (!c->is_chosen[i])
            continue;
        if (is_numbered)
            table_cell(&t, "%zu", ++n);
        add_run(&t, c, &c->runs.all[i]);
    }
    return table_print(&t);
}

static void print_moves(const struct undo_report *r)
{
    output_line("  first rename %" PRIu64 " file%s back", r->n_moved_back, plural(r->n_moved_back));
    for (struct cursor c = cursor_of(buf_span(&r->moves)); cursor_left(&c) > 0;) {
        struct span from = cursor_bytes16(&c), to = cursor_bytes16(&c);

        output_line("    %.*s to %.*s", (int)from.len, from.data, (int)to.len, to.data);
    }
    if (r->n_moved_back > N_MOVES_SHOWN && !r->summary.lists_all)
        output_line("    ...");
}

static void print_unselected(const struct undo_report *r, const struct choice *c)
{
    struct run_part sums[N_REMOVAL_KINDS] = {0};
    struct buf what = {0};

    for (size_t i = 0; i < c->runs.n; i++)
        for (enum removal_kind kind = REMOVAL_DELETED; kind < N_REMOVAL_KINDS; kind++)
            sums[kind].n_keys += c->is_chosen[i] ? c->runs.all[i].parts[kind].n_keys : 0;
    sums[REMOVAL_RENAMED].n_keys -= min_u64(r->n_moved_back, sums[REMOVAL_RENAMED].n_keys);
    add_counts(&what, c, sums, false);
    if (what.len > 0)
        output_line("Not selected: %.*s.%s", (int)what.len, what.data,
                    !c->has_overwritten &&
                            sums[REMOVAL_OVERWRITTEN].n_keys + sums[REMOVAL_REPLACED].n_keys > 0
                        ? " See --overwritten."
                        : "");
    buf_fini(&what);
}

static void print_obstacle(const struct undo_report *r, enum obstacle o)
{
    struct span first = buf_span(&r->first_failed[o]);

    if (r->n_by_obstacle[o] == 1)
        output_line("Cannot bring back '%.*s': %s.", (int)first.len, first.data, reasons[o].text);
    else
        output_line("Cannot bring back %" PRIu64 " keys, such as '%.*s': %s.", r->n_by_obstacle[o],
                    (int)first.len, first.data, reasons[o].text);
}

void undo_print_plan(const struct undo_report *r, const struct choice *c)
{
    const uint64_t *counts = r->summary.counts;

    if (summary_changes(&r->summary) > 0)
        output_line("To restore %s, this will:", quantity_size(r->n_bytes).text);
    for (enum difference d = DIFF_MISSING; d <= DIFF_CHANGED; d++)
        if (counts[d] > 0)
            summary_print(&r->summary, d);
    if (r->n_moved_back > 0)
        print_moves(r);
    if (r->n_parents > 0)
        output_line("  make %" PRIu64 " missing director%s above them", r->n_parents,
                    r->n_parents == 1 ? "y" : "ies");
    if (r->n_substitutes > 0)
        output_line("    %" PRIu64 " with mode 700, since the trash lacks the old rights",
                    r->n_substitutes);
    if (counts[DIFF_NONE] > 0)
        output_line("Back already: %" PRIu64 " key%s.", counts[DIFF_NONE],
                    plural(counts[DIFF_NONE]));
    if (r->n_with_earlier > 0)
        output_line("Removed more than once: %" PRIu64
                    " key%s. --until selects an earlier version.",
                    r->n_with_earlier, plural(r->n_with_earlier));
    print_unselected(r, c);
    for (enum obstacle o = OBSTACLE_BARE; o < N_OBSTACLES && summary_changes(&r->summary) > 0; o++)
        if (r->n_by_obstacle[o] > 0)
            print_obstacle(r, o);
}

static int print_failure(void *ctx, const struct step *s)
{
    (void)ctx;
    output_warn("'%.*s' is not back: %s", (int)s->pair.name.len, s->pair.name.data,
                reasons[s->pair.tag].text);
    return 0;
}

int undo_print_failures(const struct undo_report *r)
{
    (void)fflush(stdout);
    return tree_plan_replay(&r->failures, &(struct plan_visitor){.visit = print_failure});
}

/* --- JSON --- */

static int add_failure(void *json, const struct step *s)
{
    struct json *j = json;

    json_begin(j, '{');
    json_field_key(j, "key", s->pair.name);
    field_text(j, "reason", reasons[s->pair.tag].word);
    json_end(j, '}');
    if (j->out->err == 0 && j->out->len > JSON_LEN_MAX) {
        (void)fwrite(j->out->data, 1, j->out->len, stdout); /* main() checks the stream */
        buf_clear(j->out);
    }
    return j->out->err;
}

static void add_runs(struct json *j, const struct choice *c)
{
    field_begin(j, "runs", '[');
    for (size_t i = 0; i < c->runs.n; i++)
        for (enum removal_kind kind = REMOVAL_DELETED; kind < N_REMOVAL_KINDS; kind++)
            if (c->is_chosen[i] && choice_has_kind(c, kind) &&
                c->runs.all[i].parts[kind].n_keys > 0)
                run_json(j, &c->runs.all[i], kind, NULL);
    json_end(j, ']');
}

int undo_print_json(const struct undo_report *r, const struct choice *c, struct span path,
                    bool applied)
{
    struct json j = {.out = &(struct buf){0}};
    int rc = 0;

    json_begin(&j, '{');
    json_field_key(&j, "path", path);
    add_runs(&j, c);
    if (r != NULL) {
        for (enum difference d = DIFF_NONE; d <= DIFF_CHANGED; d++)
            summary_json(&r->summary, d, &j);
        field_number(&j, "bytes", r->n_bytes);
        field_number(&j, "parents", r->n_parents);
        field_number(&j, "moved_back", r->n_moved_back);
        field_begin(&j, "failed", '[');
        rc =
            tree_plan_replay(&r->failures, &(struct plan_visitor){.visit = add_failure, .ctx = &j});
        json_end(&j, ']');
    }
    field_flag(&j, "applied", applied);
    json_end(&j, '}');
    return output_json(stdout, &j) < 0 ? -ENOMEM : rc;
}
