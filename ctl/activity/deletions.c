/* deletions.c - kvctl deletions. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <time.h>

#include "common/base/minmax.h"
#include "common/base/quantity.h"
#include "common/cluster/cluster_trash.h"
#include "common/proto/attrs/marker.h"
#include "ctl/activity/advice.h"
#include "ctl/base/connection.h"
#include "ctl/base/operand.h"
#include "ctl/base/output.h"
#include "ctl/base/path.h"
#include "ctl/write/absence.h"

#define SINCE_DEFAULT "1d"

/* A removal for --list. Its name, new name and author follow one another in inquiry.texts. */
struct listed {
    struct trash_event event; /* without what it has borrowed */
    size_t at;
};

/* The removals of one kind in a run: a line of the output. */
struct line {
    const struct run *run;
    enum removal_kind kind;
};

struct inquiry {
    struct ctl *ctl;
    struct span path;
    uint64_t since_us;
    bool lists, has_quorum;
    struct runs runs;
    struct buf lines;         /* of struct line, oldest first */
    struct buf listed, texts; /* the first of struct listed, likewise */
    struct trash_reach reach;
    bool has_doubt; /* a printed line is marked */
};

struct time_text {
    char text[32];
};

static struct time_text time_text(uint64_t us)
{
    time_t seconds = (time_t)(us / 1000000);
    struct time_text t = {"?"};
    struct tm tm;

    if (localtime_r(&seconds, &tm) != NULL)
        (void)strftime(t.text, sizeof(t.text), "%F %T", &tm);
    return t;
}

/* Steps through an array of elements of this size. after NULL: the first. */
static const void *next_of(const struct buf *all, const void *after, size_t size)
{
    size_t at = after != NULL ? (size_t)((const uint8_t *)after - all->data) + size : 0;

    return at < all->len ? all->data + at : NULL;
}

static const struct line *next_line(const struct inquiry *q, const struct line *after)
{
    return next_of(&q->lines, after, sizeof(*after));
}

static const struct listed *next_listed(const struct inquiry *q, const struct listed *after)
{
    return next_of(&q->listed, after, sizeof(*after));
}

static const struct run_part *part_of(const struct line *l)
{
    return &l->run->parts[l->kind];
}

/* --- reading ---------------------------------------------------------------------------------- */

static int keep_for_list(struct inquiry *q, const struct trash_event *e)
{
    struct listed l = {{e->fate, .group = e->group, .removal = e->removal, .time_us = e->time_us,
                        .is_doubtful = e->is_doubtful},
                       q->texts.len};

    buf_bytes16(&q->texts, e->name);
    buf_bytes16(&q->texts, e->entry != NULL ? e->entry->to : (struct span){0});
    buf_bytes16(&q->texts, e->author);
    buf_add(&q->listed, &l, sizeof(l));
    return q->texts.err < 0 ? q->texts.err : q->listed.err;
}

/* The result borrows from q, and from *entry. */
static struct trash_event event_of(const struct inquiry *q, const struct listed *l,
                                   struct trash_entry *entry)
{
    struct cursor c = cursor_of(span_of(q->texts.data + l->at, q->texts.len - l->at));
    struct trash_event e = l->event;

    e.name = cursor_bytes16(&c);
    *entry = (struct trash_entry){.to = cursor_bytes16(&c)};
    e.author = cursor_bytes16(&c);
    e.entry = entry;
    return e;
}

/* The scan of the path has shown those at the name itself. */
static bool overwrites(const struct inquiry *q, const struct trash_event *e,
                       const struct record *file)
{
    if (e->group == 0 && span_eq(e->name, q->path))
        return false;
    return e->removal.kind == REMOVAL_OVERWRITTEN && e->entry != NULL && e->entry->has_record &&
           e->entry->rec.rdev == file->rdev;
}

/*
 * The trash needs no quorum, so what any node has is shown. Unless `linked` is NULL, that is only
 * the overwrites of this file, under the path's name.
 */
static int scan(struct inquiry *q, struct span prefix, enum trash_extent extent,
                const struct record *linked, struct err *err)
{
    struct trash_scan *s = trash_scan_new(&(struct trash_query){
        prefix, .extent = extent, .since_us = q->since_us, .accepts_partial = true,
        .group = linked != NULL ? linked->links.group : 0});
    struct trash_event e;
    int rc = s != NULL ? 0 : -ENOMEM;

    while (rc == 0 && (rc = cluster_next_removal(q->ctl->cluster, s, NULL, &e, err)) == 1) {
        bool is_shown = removal_is_shown(&e, trash_scan_reach(s)) &&
                        (linked == NULL || overwrites(q, &e, linked));

        if (linked != NULL) {
            e.name = q->path;
            e.group = 0;
        }
        rc = is_shown ? runs_add(&q->runs, &e) : 0;
        if (rc == 0 && is_shown && q->lists)
            rc = keep_for_list(q, &e);
    }
    if (rc == 0) {
        const struct trash_reach *reach = trash_scan_reach(s);

        q->reach.begins_us = max_u64(q->reach.begins_us, reach->begins_us);
        q->reach.hides_homes |= reach->hides_homes;
        q->reach.n_damaged += reach->n_damaged;
        if (reach->absent.len > q->reach.absent.len)
            rc = buf_set(&q->reach.absent, buf_span(&reach->absent));
    }
    trash_scan_free(s);
    return rc;
}

/* An overwrite is stated at the file's home. Without a quorum or the right, that is not known. */
static int scan_home(struct inquiry *q, struct err *err)
{
    struct read_args args = {.key = q->path, .is_passive = true};
    struct read_result res = {0};
    int rc = 0;

    if (q->has_quorum && cluster_read(q->ctl->cluster, &args, NULL, &res) == 0 &&
        res.rec.rec.links.group != 0) {
        struct span home = key_placed_as(read_result_key(&res, q->path));

        if (!span_eq(home, q->path) || q->reach.hides_homes)
            rc = scan(q, home, TRASH_OF_NAME, &res.rec.rec, err);
    }
    read_result_fini(&res);
    return rc;
}

/* A path without its slash is a file or a directory. A token for the latter lacks the former. */
static int scan_path(struct inquiry *q, struct err *err)
{
    struct buf dir = {0};
    int rc;

    if (q->path.len == 0 || key_is_marker(q->path))
        return scan(q, q->path, TRASH_OF_PREFIX, NULL, err);
    buf_add_span(&dir, q->path);
    buf_u8(&dir, '/');
    rc = dir.err < 0 ? dir.err : scan(q, q->path, TRASH_OF_NAME, NULL, err);
    if (rc == 0)
        rc = scan_home(q, err);
    if (rc == 0 || rc == -EACCES) {
        *err = (struct err){0};
        rc = scan(q, buf_span(&dir), TRASH_OF_PREFIX, NULL, err);
    }
    buf_fini(&dir);
    return rc;
}

static int compare_times(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

static int by_first_time(const void *a, const void *b)
{
    return compare_times(part_of(a)->first_us, part_of(b)->first_us);
}

static int by_time(const void *a, const void *b)
{
    const struct listed *x = a, *y = b;

    return x->event.time_us != y->event.time_us ? compare_times(x->event.time_us, y->event.time_us)
                                                : compare_times(x->at, y->at);
}

static int sort(struct inquiry *q)
{
    if (runs_finish(&q->runs) < 0)
        return -ENOMEM;
    for (const struct run *r = q->runs.all; r < q->runs.all + q->runs.n; r++)
        for (enum removal_kind kind = 0; kind < N_REMOVAL_KINDS; kind++)
            if (r->parts[kind].n_keys > 0)
                buf_add(&q->lines, &(struct line){r, kind}, sizeof(struct line));
    if (q->lines.len > 0)
        qsort(q->lines.data, q->lines.len / sizeof(struct line), sizeof(struct line),
              by_first_time);
    if (q->listed.len > 0)
        qsort(q->listed.data, q->listed.len / sizeof(struct listed), sizeof(struct listed),
              by_time);
    return q->lines.err;
}

/* --- the command that undoes a run ------------------------------------------------------------ */

static void print_undo(const struct inquiry *q)
{
    const struct line *largest = NULL;
    struct buf command = {0};
    unsigned n = 0;

    for (const struct line *l = next_line(q, NULL); l != NULL; l = next_line(q, l)) {
        n += l->kind == REMOVAL_DELETED;
        if (l->kind == REMOVAL_DELETED &&
            (largest == NULL || part_of(l)->n_keys >= part_of(largest)->n_keys))
            largest = l;
    }
    if (largest == NULL)
        return;
    if (advice_make_undo(q->ctl, largest->run, largest->kind, &command)) {
        if (n > 1)
            output_line(
                "The largest run is that of %s at %s. Narrow --path or --since for another.",
                actor_name(&largest->run->author->actor).text,
                time_text(part_of(largest)->first_us).text);
        output_line("To bring back only its keys:");
        printf("  %s\n", (const char *)command.data); /* it is ASCII, and may be long */
    } else {
        output_line("The trash has no contents of the %srun, so its keys can only come from a "
                    "snapshot or backup.",
                    n > 1 ? "largest " : "");
    }
    buf_fini(&command);
}

/* --- output ----------------------------------------------------------------------------------- */

static void begin_row(struct table *t, uint64_t time_us, const struct run_author *a, uint32_t pid)
{
    table_cell(t, "%s", time_text(time_us).text);
    table_cell(t, "%s", a->is_known ? actor_name(&a->actor).text : "-");
    table_cell(t, "%s", a->actor.token[0] != '\0' ? a->actor.token : "-");
    table_cell(t, pid != 0 && a->who.uid != UINT32_MAX ? "%" PRIu32 : "-", a->who.uid);
    table_cell(t, pid != 0 ? "%" PRIu32 : "-", pid);
}

static void end_row(struct inquiry *q, struct table *t, const struct run_author *a,
                    enum removal_kind kind, const struct run_part *part)
{
    struct span name = buf_span(&part->shared), to = key_placed_as(buf_span(&part->to));
    struct buf what = {0};

    buf_addf(&what, "%s ", removal_verb(kind));
    if (part->n_keys > 1)
        buf_addf(&what, "%s keys%s", quantity_grouped((int64_t)part->n_keys).text,
                 name.len == 0         ? ""
                 : key_is_marker(name) ? " in "
                                       : " named ");
    buf_add_span(&what, name);
    buf_add_str(&what, to.len > 0 ? " to " : "");
    buf_add_span(&what, to);
    if (part->n_linked > 0)
        buf_add_str(&what, part->n_keys > 1 ? " or hard links of them" : " or a hard link of it");
    if (a->who.program[0] != '\0')
        buf_addf(&what, ", by %s", a->who.program);
    buf_add_str(&what, part->n_doubtful > 0 ? " (?)" : "");
    table_cell(t, "%.*s", (int)what.len, what.err == 0 ? (const char *)what.data : "");
    q->has_doubt |= part->n_doubtful > 0;
    buf_fini(&what);
}

static void add_event(struct inquiry *q, struct table *t, const struct trash_event *e)
{
    const struct run_author *author = runs_find(&q->runs, e)->author;
    struct run_part part = {.n_keys = 1, .n_linked = e->group != 0};
    struct run_author own;

    run_author_of(e, &own);
    part.n_doubtful = removal_is_in_doubt(e, &own);
    buf_add_span(&part.shared, e->name);
    buf_add_span(&part.to, e->entry->to);
    begin_row(t, e->time_us, author, own.who.pid);
    end_row(q, t, author, e->removal.kind, &part);
    buf_fini(&part.shared);
    buf_fini(&part.to);
}

static int print_table(struct inquiry *q)
{
    static const char *const headings[] = {"TIME", "CLIENT", "TOKEN", ">UID", ">PID", "WHAT", NULL};
    struct trash_entry entry;
    struct table t;

    table_init(&t, headings);
    for (const struct listed *l = next_listed(q, NULL); l != NULL; l = next_listed(q, l)) {
        struct trash_event e = event_of(q, l, &entry);

        add_event(q, &t, &e);
    }
    if (q->lists)
        return table_print(&t);
    for (const struct line *l = next_line(q, NULL); l != NULL; l = next_line(q, l)) {
        begin_row(&t, part_of(l)->first_us, l->run->author, l->run->pid);
        end_row(q, &t, l->run->author, l->kind, part_of(l));
    }
    return table_print(&t);
}

static int print_text(struct inquiry *q, const char *since)
{
    int rc = q->lines.len > 0 ? print_table(q) : 0;

    if (q->lines.len == 0)
        output_line("The trash has no such deletion in %.*s within %s.",
                    (int)path_shown(q->path).len, path_shown(q->path).data, since);
    if (q->has_doubt)
        output_line("(?) Too few nodes have told of it, or none has had its author's own request.");
    output_line("The trash reaches back to %s.", time_text(q->reach.begins_us).text);
    print_undo(q);
    return rc;
}

static int print_json(const struct inquiry *q)
{
    struct json j = {.out = &(struct buf){0}};
    struct buf command = {0};
    struct trash_entry entry;

    json_begin(&j, '{');
    reach_json(&j, &q->reach);
    field_begin(&j, "runs", '[');
    for (const struct line *l = next_line(q, NULL); l != NULL; l = next_line(q, l))
        run_json(&j, l->run, l->kind,
                 advice_make_undo(q->ctl, l->run, l->kind, &command) ? (const char *)command.data
                                                                     : NULL);
    json_end(&j, ']');
    if (q->lists) {
        field_begin(&j, "events", '[');
        for (const struct listed *l = next_listed(q, NULL); l != NULL; l = next_listed(q, l)) {
            struct trash_event e = event_of(q, l, &entry);

            removal_json(&j, &e, runs_find(&q->runs, &e)->author);
        }
        json_end(&j, ']');
    }
    json_end(&j, '}');
    buf_fini(&command);
    return output_json(stdout, &j);
}

static void warn_of_gaps(const struct inquiry *q, const char *since)
{
    const struct layout *l = cluster_layout(q->ctl->cluster);

    for (struct cursor c = cursor_of(buf_span(&q->reach.absent)); cursor_left(&c) > 0;)
        output_warn("warning: what %s has seen is missing: it does not respond",
                    l->nodes[cursor_u32(&c)].id);
    if (q->reach.n_damaged > 0)
        output_warn("warning: entries that are damaged on every node: %" PRIu64,
                    q->reach.n_damaged);
    if (since != NULL && q->reach.begins_us > q->since_us)
        output_warn("warning: --since %s reaches beyond the trash, which begins at %s", since,
                    time_text(q->reach.begins_us).text);
}

static int inquire(struct inquiry *q, const char *since, int64_t seconds, struct err *err)
{
    const char *shown = since != NULL ? since : SINCE_DEFAULT;
    int rc = ctl_connect(q->ctl, err);

    q->has_quorum = rc == 0;
    if (rc == -EHOSTDOWN && q->ctl->cluster != NULL) /* there is no quorum */
        *err = (struct err){0};
    else if (rc != 0)
        return rc;
    q->since_us = cluster_now(q->ctl->cluster).now_us;
    q->since_us -= min_u64((uint64_t)seconds, q->since_us / 1000000) * 1000000;
    rc = scan_path(q, err);
    if (rc == -EACCES && q->path.len == 0)
        err_wrap(err, rc, "a token with a prefix needs --path");
    if (rc == 0)
        rc = sort(q);
    if (rc < 0)
        return rc;
    warn_of_gaps(q, since);
    if (q->lines.len == 0 && q->path.len > 0 && q->reach.absent.len == 0 &&
        (rc = absence_check(q->ctl->cluster, q->path, err)) == -ENOENT)
        err_wrap(err, rc, "the trash has no such deletion within %s", shown);
    if (rc == 0)
        rc = q->ctl->json ? print_json(q) : print_text(q, shown);
    return rc == 0 && q->reach.absent.len > 0 ? EXIT_ATTENTION : rc;
}

static int run(struct ctl *ctl, struct err *err)
{
    const char *since = ctl_option(ctl, "since");
    struct inquiry q = {.ctl = ctl, .lists = ctl_option(ctl, "list") != NULL};
    int64_t seconds;
    int rc;

    if (operand_age("--since", since != NULL ? since : SINCE_DEFAULT, &seconds, err) != EXIT_OK)
        return EXIT_USAGE;
    rc = path_resolve_option(ctl, "path", PATH_ENTRY, PATH_LOOKS, &q.path, err);
    if (rc == EXIT_OK)
        rc = inquire(&q, since, seconds, err);
    runs_fini(&q.runs);
    buf_fini(&q.lines);
    buf_fini(&q.listed);
    buf_fini(&q.texts);
    buf_fini(&q.reach.absent);
    return rc;
}

const struct command deletions_command = {
    .name = "deletions",
    .summary = "Show who has deleted, overwritten, renamed or replaced keys.",
    .details = "It reads the trash, and so reaches back as far as that. The output ends with the "
               "command that brings back the keys of the largest deletion.",
    .example = "--path team/docs --since 2h",
    .manual = "activity.md",
    .options = {{.name = "path", .value = "PATH", .help = "Show only this file or directory."},
                {.name = "since",
                 .value = "DURATION",
                 .fallback = "`" SINCE_DEFAULT "`",
                 .help = "Look back this far, such as `90s`, `30m`, `2h` or `7d`."},
                {.name = "list", .help = "Show each key, instead of one line for each run."}},
    .run = run,
};
