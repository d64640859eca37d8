/* deletions.c - kvctl deletions. */
#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <time.h>

#include "common/base/minmax.h"
#include "common/base/quantity.h"
#include "common/cluster/cluster_catalog.h"
#include "common/proto/attrs/marker.h"
#include "ctl/activity/logs.h"
#include "ctl/base/operand.h"
#include "ctl/base/output.h"
#include "ctl/base/path.h"
#include "ctl/write/absence.h"

#define SINCE_DEFAULT "1d"

struct inquiry {
    struct ctl *ctl;
    struct span path;
    struct merged_log log;
    struct catalog catalog;
    bool has_catalog;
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

/* --- the command that undoes a run ------------------------------------------------------------ */

/* Returns the newest snapshot from before the run, and prefers one of all its keys. */
static const struct snap *snapshot_before(const struct catalog *c, const struct deletion_run *run)
{
    const struct snap *whole = NULL, *part = NULL;

    for (const struct snap *s = c->snaps; s != NULL && s < c->snaps + c->n; s++) {
        if (s->state != SNAP_COMPLETE || s->time_us > run->first->time_us)
            continue;
        if (span_has_prefix(run->shared, s->prefix))
            whole = s;
        else if (snap_overlaps(s, run->shared))
            part = s;
    }
    return whole != NULL ? whole : part;
}

/* Appends a word for the shell. Bytes that a terminal may not show need the quotes of bash. */
static void add_word(struct buf *out, struct span word)
{
    bool is_plain = word.len > 0, is_printable = true;

    for (size_t i = 0; i < word.len; i++) {
        is_plain &=
            word.data[i] < 0x80 && (isalnum(word.data[i]) || strchr("%+,-./:@_", word.data[i]));
        is_printable &= word.data[i] >= ' ' && word.data[i] < 0x7f && !strchr("'\\", word.data[i]);
    }
    buf_add_str(out, is_plain ? " " : is_printable ? " '" : " $'");
    for (size_t i = 0; i < word.len; i++)
        if (word.data[i] < ' ' || word.data[i] >= 0x7f || strchr("'\\", word.data[i]))
            buf_addf(out, "\\x%02x", word.data[i]);
        else
            buf_u8(out, word.data[i]);
    buf_add_str(out, is_plain ? "" : "'");
}

/* Appends the command and a NUL. False: the run has deleted nothing, or no snapshot precedes it. */
static bool add_undo(const struct inquiry *q, const struct deletion_run *run, struct buf *out)
{
    const struct snap *s = snapshot_before(&q->catalog, run);

    if (s == NULL || run->first->kind != DELETION_DELETED)
        return false;
    buf_add_str(out, "kvctl");
    if (q->ctl->is_config_given) {
        buf_add_str(out, " --config");
        add_word(out, span_str(q->ctl->config_path));
    }
    if (q->ctl->token_file != NULL) {
        buf_add_str(out, " --token-file");
        add_word(out, span_str(q->ctl->token_file));
    }
    buf_add_str(out, " snapshot restore");
    add_word(out, s->name);
    if (run->shared.len > 0) {
        buf_add_str(out, path_is_of_mount(run->shared) ? " --key-prefix"
                         : key_is_marker(run->shared)  ? " --prefix"
                                                       : " --path");
        add_word(out, run->shared);
    }
    buf_addf(out, " --deleted-by %s", run_id_text(run).text);
    buf_u8(out, 0);
    return out->err == 0;
}

static void print_undo(const struct inquiry *q)
{
    const struct deletion_run *largest = NULL;
    struct buf command = {0};
    unsigned n = 0;

    for (const struct deletion_run *r = q->log.runs; r < q->log.runs + q->log.n_runs; r++) {
        n += r->first->kind == DELETION_DELETED;
        if (r->first->kind == DELETION_DELETED && (largest == NULL || r->n_keys >= largest->n_keys))
            largest = r;
    }
    if (largest == NULL || !q->has_catalog)
        return;
    if (add_undo(q, largest, &command)) {
        if (n > 1)
            output_line(
                "The largest run is that of %s at %s. Narrow --path or --since for another.",
                actor_name(largest->first->actor).text, time_text(largest->first->time_us).text);
        output_line("To bring back only its keys:");
        printf("  %s\n", (const char *)command.data); /* it is ASCII, and may be long */
    } else {
        output_line("No snapshot is older than the %srun, so its keys can only come from a backup.",
                    n > 1 ? "largest " : "");
    }
    buf_fini(&command);
}

/* --- output ----------------------------------------------------------------------------------- */

static void add_row(struct table *t, const struct deletion_event *e)
{
    table_cell(t, "%s", time_text(e->time_us).text);
    table_cell(t, "%s", actor_name(e->actor).text);
    table_cell(t, "%s", e->actor->token[0] != '\0' ? e->actor->token : "-");
    table_cell(t, e->process.pid != 0 && e->process.uid != UINT32_MAX ? "%" PRIu32 : "-",
               e->process.uid);
    table_cell(t, e->process.pid != 0 ? "%" PRIu32 : "-", e->process.pid);
}

static void add_event(struct inquiry *q, struct table *t, const struct deletion_event *e)
{
    add_row(t, e);
    table_cell(t, "%s %.*s%s%.*s%s", deletion_verb(e->kind), (int)e->key.len, e->key.data,
               e->to.len > 0 ? " to " : "", (int)e->to.len,
               e->to.len > 0 ? (const char *)e->to.data : "", e->is_doubtful ? " (?)" : "");
    q->has_doubt |= e->is_doubtful;
}

static void add_run(struct inquiry *q, struct table *t, const struct deletion_run *run)
{
    if (run->n_keys == 1) {
        add_event(q, t, run->first);
        return;
    }
    add_row(t, run->first);
    table_cell(t, "%s %s keys%s%.*s%s", deletion_verb(run->first->kind),
               quantity_grouped((int64_t)run->n_keys).text,
               run->shared.len == 0         ? ""
               : key_is_marker(run->shared) ? " in "
                                            : " named ",
               (int)run->shared.len, run->shared.data, run->n_doubtful > 0 ? " (?)" : "");
    q->has_doubt |= run->n_doubtful > 0;
}

static int print_text(struct inquiry *q, bool lists, const char *since)
{
    static const char *const headings[] = {"TIME", "CLIENT", "TOKEN", ">UID", ">PID", "WHAT", NULL};
    struct table t;
    int rc = 0;

    if (q->log.n_events > 0) {
        table_init(&t, headings);
        for (size_t i = 0; i < (lists ? q->log.n_events : q->log.n_runs); i++)
            if (lists)
                add_event(q, &t, &q->log.events[i]);
            else
                add_run(q, &t, &q->log.runs[i]);
        rc = table_print(&t);
    } else {
        output_line("The logs have no such deletion in %.*s within %s.",
                    (int)path_shown(q->path).len, path_shown(q->path).data, since);
    }
    if (q->has_doubt)
        output_line("(?) Too few nodes have logged it, or this client only completed it.");
    output_line("The logs reach back to %s.", time_text(q->log.begins_us).text);
    print_undo(q);
    return rc;
}

static int print_json(const struct inquiry *q, bool lists)
{
    struct json j = {.out = &(struct buf){0}};
    struct buf command = {0};

    json_begin(&j, '{');
    merged_log_json(&j, &q->log);
    field_begin(&j, "runs", '[');
    for (const struct deletion_run *r = q->log.runs; r < q->log.runs + q->log.n_runs; r++) {
        buf_clear(&command);
        deletion_run_json(&j, r, add_undo(q, r, &command) ? (const char *)command.data : NULL);
    }
    json_end(&j, ']');
    if (lists) {
        field_begin(&j, "events", '[');
        for (size_t i = 0; i < q->log.n_events; i++)
            deletion_event_json(&j, &q->log.events[i]);
        json_end(&j, ']');
    }
    json_end(&j, '}');
    buf_fini(&command);
    return output_json(stdout, &j);
}

/* The logs need no quorum. Without one, only the snapshots are unknown. */
static int read_catalog(struct inquiry *q, struct err *err)
{
    int rc = ctl_connect(q->ctl, err);

    if (rc == 0)
        rc = cluster_read_catalog(q->ctl->cluster, NULL, &q->catalog, err);
    q->has_catalog = rc == 0;
    if (rc != -EHOSTDOWN || q->ctl->cluster == NULL)
        return rc;
    output_warn("warning: cannot list the snapshots: %s", err->msg);
    *err = (struct err){0};
    return 0;
}

static int run(struct ctl *ctl, struct err *err)
{
    const char *since = ctl_option(ctl, "since");
    bool lists = ctl_option(ctl, "list") != NULL;
    struct inquiry q = {.ctl = ctl};
    struct members members = {0};
    uint64_t since_us = 0;
    int64_t seconds;
    int rc;

    if (operand_age("--since", since != NULL ? since : SINCE_DEFAULT, &seconds, err) != EXIT_OK)
        return EXIT_USAGE;
    rc = path_resolve_option(ctl, "path", PATH_ENTRY, PATH_LOOKS, &q.path, err);
    if (rc != EXIT_OK)
        return rc;
    rc = members_find(ctl, &members, err);
    if (rc == 0)
        rc = read_catalog(&q, err);
    if (rc == 0) {
        since_us = cluster_now(ctl->cluster).now_us;
        since_us -= min_u64((uint64_t)seconds, since_us / 1000000) * 1000000;
        rc = logs_fetch(&members, q.path, since_us, &q.log, err);
    }
    if (rc == 0 && since != NULL && q.log.begins_us > since_us)
        output_warn("warning: --since %s reaches beyond the logs, which begin at %s", since,
                    time_text(q.log.begins_us).text);
    if (rc == 0 && q.log.n_events == 0 && q.path.len > 0 && q.has_catalog &&
        (rc = absence_check(ctl->cluster, q.path, err)) == -ENOENT)
        err_wrap(err, rc, "the logs have no such deletion within %s",
                 since != NULL ? since : SINCE_DEFAULT);
    if (rc == 0)
        rc = ctl->json ? print_json(&q, lists)
                       : print_text(&q, lists, since != NULL ? since : SINCE_DEFAULT);
    catalog_fini(&q.catalog);
    merged_log_fini(&q.log);
    return members_result(&members, rc);
}

const struct command deletions_command = {
    .name = "deletions",
    .summary = "Show who has deleted, renamed or replaced keys.",
    .details = "The output ends with the command that brings back the keys of the largest run.",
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
