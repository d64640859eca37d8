/*
 * expiry.c - restic applies the rule in a dry run, and is then given the ids to remove. Its exit
 * status does not show whether it has removed them, so only a new listing counts.
 */
#include "ctl/offsite/job/expiry.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/text.h"
#include "ctl/base/output.h"
#include "ctl/base/restore_record.h"

#define N_AT_ONCE 2000U /* later runs remove the rest */

struct deletion {
    struct expiry *expiry;
    struct history before;
    bool *is_due; /* for each of those */
};

/* --- choosing --- */

static int ask_for_plan(const struct expiry *x, struct buf *json, struct err *err)
{
    struct command_line c = x->job->repository.restic;
    struct buf words = {0};
    int rc;

    backup_series_tags(&words, x->newest);
    buf_addf(&words, "," TAG_COMPLETE "%c", 0);
    /* restic goes by dates, and a wrong clock may have made the newest old. */
    buf_addf(&words, "--keep-tag=" TAG_RUN "%" PRIu64 "%c", x->newest->run, 0);
    for (unsigned i = 0; i < N_KEEP_RULES; i++) {
        if (x->keep->counts[i] != 0)
            buf_addf(&words, "--keep-%s=%u%c", keep_rule_names[i], x->keep->counts[i], 0);
    }
    command_line_add(&c, "--no-lock", "--json", "forget", "--dry-run", "--group-by=", "--tag",
                     NULL);
    c.more = buf_span(&words);
    rc = words.err < 0 ? words.err
                       : restic_run(&c, (struct restic_listener){restic_collect, .ctx = json}, err);
    buf_fini(&words);
    return rc > 0 ? RESTIC_FAILED : rc;
}

static bool is_listed_in(const json_t *snapshots, const char *id)
{
    for (size_t i = 0; i < json_array_size(snapshots); i++) {
        const char *other = json_string_value(json_object_get(json_array_get(snapshots, i), "id"));

        if (other != NULL && strcmp(other, id) == 0)
            return true;
    }
    return false;
}

static bool is_earlier(const struct saved_backup *b, const struct saved_backup *newest)
{
    return backup_is_of_series(b, newest) && b->run <= newest->run;
}

static int choose_by_rule(struct deletion *r, struct err *err)
{
    struct buf text = {0};
    int rc = ask_for_plan(r->expiry, &text, err);
    json_t *groups = rc == 0 ? json_loadb((const char *)text.data, text.len, 0, NULL) : NULL;
    const json_t *expired = json_object_get(json_array_get(groups, 0), "remove");
    /* The run has just advised restoring from that one. */
    const struct saved_backup *larger = history_shrunk_from(&r->before, r->expiry->newest);

    if (rc == 0 && json_array_size(groups) != 1)
        rc = err_set(err, -EBADMSG, "cannot read restic's list of expired snapshots");
    for (size_t i = 0; rc == 0 && i < r->before.n; i++) {
        const struct saved_backup *b = &r->before.backups[i];

        if (b->kind == BACKUP_COMPLETE)
            r->is_due[i] = b != larger && is_listed_in(expired, b->id);
        else if (b->kind != BACKUP_SPARSE_FILE)
            r->is_due[i] = is_earlier(b, r->expiry->newest);
    }
    json_decref(groups);
    buf_fini(&text);
    return rc;
}

static int spare_backup_of(void *removal, const struct restore_record *restore)
{
    struct deletion *r = removal;

    for (size_t i = 0; i < r->before.n; i++) {
        const struct saved_backup *b = &r->before.backups[i];

        if (r->is_due[i] && span_eq(span_str(b->id), restore->backup_id)) {
            r->is_due[i] = false;
            output_warn("the backup %.*s of %s stays for an unfinished restore; see 'kvctl status'",
                        BACKUP_SHORT_ID_LEN, b->id, backup_date(b).text);
        }
    }
    return 0;
}

/* --- removing --- */

static void add_id(struct buf *ids, const struct saved_backup *b)
{
    if (ids->len < N_AT_ONCE * sizeof(b->id))
        buf_add(ids, b->id, sizeof(b->id));
}

/* Reads the restores anew in each attempt, since the repository may be locked for an hour. */
static int forget_due(void *removal, struct err *err)
{
    struct deletion *r = removal;
    struct command_line c = r->expiry->job->repository.restic;
    int rc = restore_records_visit(r->expiry->job->cluster, spare_backup_of, r, err);
    struct buf ids = {0};

    for (size_t i = 0; i < r->before.n; i++) {
        if (r->is_due[i])
            add_id(&ids, &r->before.backups[i]);
    }
    command_line_add(&c, "forget", NULL);
    c.more = buf_span(&ids);
    if (rc == 0 && (rc = ids.err) == 0 && ids.len > 0)
        rc = restic_run(&c, (struct restic_listener){0}, err);
    buf_fini(&ids);
    return rc > 0 ? RESTIC_FAILED : rc;
}

static bool has_due(const struct deletion *r)
{
    return memchr(r->is_due, true, r->before.n) != NULL;
}

/* Returns how many snapshots are gone. */
static size_t report_removed(struct deletion *r)
{
    struct expiry *x = r->expiry;
    size_t n = 0;

    for (size_t i = 0; i < r->before.n; i++) {
        const struct saved_backup *b = &r->before.backups[i];

        if (!r->is_due[i] || history_find(x->history, b->id) != NULL)
            continue;
        n++;
        if (!backup_is_listed(b))
            continue;
        buf_add(&x->removed, b->id, sizeof(b->id));
        (x->prints_to_stderr ? output_warn : output_line)(
            "Removed the %sbackup %.*s of %s.", b->kind == BACKUP_COMPLETE ? "" : "incomplete ",
            BACKUP_SHORT_ID_LEN, b->id, backup_date(b).text);
    }
    return n;
}

/* A sparse file goes only after its backup, so that no listed backup ever lacks one. */
static void list_orphans(const struct expiry *x, const struct history *h, struct buf *ids)
{
    for (const struct saved_backup *b = h->backups; b < h->backups + h->n; b++) {
        if (b->kind == BACKUP_SPARSE_FILE && is_earlier(b, x->newest) &&
            history_find_in_run(h, b, BACKUP_COMPLETE, 0) == NULL &&
            history_find_in_run(h, b, BACKUP_INCOMPLETE, 0) == NULL)
            add_id(ids, b);
    }
}

static int free_space(const struct expiry *x, struct history *h, size_t n_removed, struct err *err)
{
    const struct repository *repository = &x->job->repository;
    struct command_line forget = repository->restic, prune = repository->restic;
    struct buf ids = {0};
    int rc = 0;

    list_orphans(x, h, &ids);
    if (ids.len > 0 && (rc = history_confirm(h, repository, err)) == 0) {
        buf_clear(&ids);
        list_orphans(x, h, &ids);
    }
    command_line_add(&forget, "forget", NULL);
    forget.more = buf_span(&ids);
    command_line_add(&prune, "prune", NULL);
    if (rc == 0 && (rc = ids.err) == 0 && ids.len > 0)
        rc = repository_run(repository, &forget, (struct restic_listener){0}, err);
    if (rc == 0 && ids.len + n_removed > 0)
        rc = repository_run(repository, &prune, (struct restic_listener){0}, err);
    buf_fini(&ids);
    return rc > 0 ? RESTIC_FAILED : rc;
}

static int remove_due(struct deletion *r, struct err *err)
{
    struct expiry *x = r->expiry;
    int rc = repository_await_lock(&x->job->repository, forget_due, r, err), listed;
    size_t n_removed;

    if (!has_due(r))
        return rc < 0 ? rc : free_space(x, &r->before, 0, err);
    listed = history_load(x->history, &x->job->repository, rc < 0 ? &(struct err){0} : err);
    if (listed < 0)
        return rc < 0 ? rc : listed;
    n_removed = report_removed(r);
    if (rc == 0 && n_removed == 0)
        rc = err_set(err, RESTIC_FAILED, "the repository still has them");
    return rc < 0 ? rc : free_space(x, x->history, n_removed, err);
}

static int choose(struct deletion *r, struct err *err)
{
    free(r->is_due);
    r->is_due = calloc(r->before.n + 1, sizeof(bool));
    return r->is_due != NULL ? choose_by_rule(r, err) : -ENOMEM;
}

int expiry_run(struct expiry *x, struct err *err)
{
    struct deletion r = {.expiry = x, .before = *x->history};
    size_t n_seen = r.before.n;
    int rc = choose(&r, err);

    *x->history = (struct history){0};
    /* Older backups matter all the more while one is unreadable. */
    if (rc == 0 && has_due(&r))
        rc = history_confirm(&r.before, &x->job->repository, err);
    if (rc == 0 && r.before.n != n_seen)
        rc = choose(&r, err);
    if (rc == 0)
        rc = remove_due(&r, err);
    history_fini(&r.before);
    free(r.is_due);
    return rc < 0 ? rc : x->removed.err;
}
