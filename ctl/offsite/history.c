/* history.c - writes the tags of a backup, and reads them from restic's list. */
#include "ctl/offsite/history.h"

#include <errno.h>
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "common/base/text.h"
#include "common/proto/keypath.h"
#include "ctl/base/output.h"

#define IDS_AT_ONCE ((size_t)2000) /* on one command line */
#define TAG_FORMAT "kvfs=1"
#define TAG_SPARSE_FILE "kvfs-sparse" /* in place of that, so that 0.8.0 ignores the snapshot */
#define TAG_KEYS_SUM "keys-sum="
/*
 * In place of that, if keys are excluded. Earlier releases then count the keys, and find some
 * missing. So their --delete removes none of those.
 */
#define TAG_INCLUDED_SUM "included-sum="

/* --- tags --- */

bool backup_is_of_series(const struct saved_backup *b, const struct saved_backup *other)
{
    return b->origin == other->origin && span_eq(buf_span(&b->prefix), buf_span(&other->prefix));
}

void backup_series_tags(struct buf *out, const struct saved_backup *b)
{
    buf_addf(out, "%s,origin=%" PRIu64 ",prefix=",
             b->kind == BACKUP_SPARSE_FILE ? TAG_SPARSE_FILE : TAG_FORMAT, b->origin);
    text_uri_encode(out, buf_span(&b->prefix), SLASHES_KEPT);
}

void backup_tags(struct buf *out, const struct saved_backup *b)
{
    backup_series_tags(out, b);
    buf_addf(out, "," TAG_RUN "%" PRIu64 ",taken=%" PRIu64 ",keys=%" PRIu64 ",bytes=%" PRIu64,
             b->run, b->taken_us, b->n_keys + b->n_excluded, b->n_bytes);
    if (b->kind == BACKUP_SPARSE_FILE) {
        buf_addf(out, ",file=%" PRIu64, b->file_id);
        return;
    }
    buf_addf(out, ",files=%" PRIu64 ",%s%" PRIu64 ",sizes-sum=%" PRIu64 ",settings-sum=%" PRIu64,
             b->n_files, b->n_excluded > 0 ? TAG_INCLUDED_SUM : TAG_KEYS_SUM, b->sums.manifest,
             b->sums.sizes, b->sums.settings);
    if (b->sums.exclusions != 0)
        buf_addf(out, ",excluded=%" PRIu64 ",exclusions-sum=%" PRIu64, b->n_excluded,
                 b->sums.exclusions);
}

struct backup_date backup_date(const struct saved_backup *b)
{
    time_t seconds = (time_t)(b->taken_us / 1000000);
    struct backup_date date = {""};
    struct tm local;

    if (localtime_r(&seconds, &local) != NULL)
        (void)strftime(date.text, sizeof(date.text), "%F %T", &local);
    return date;
}

struct backup_date backup_exact_date(const struct saved_backup *b)
{
    struct backup_date date = backup_date(b);
    size_t len = strlen(date.text);

    (void)snprintf(date.text + len, sizeof(date.text) - len, ".%06" PRIu64, b->taken_us % 1000000);
    return date;
}

/* Finds the first tag that begins so, and sets *rest to what follows. */
static bool find_tag(const json_t *tags, const char *start, struct span *rest)
{
    for (size_t i = 0; i < json_array_size(tags); i++) {
        const char *tag = json_string_value(json_array_get(tags, i));

        if (tag != NULL && span_has_prefix(span_str(tag), span_str(start))) {
            *rest = span_str(tag + strlen(start));
            return true;
        }
    }
    return false;
}

static bool has_tag(const json_t *tags, const char *tag)
{
    struct span rest;

    return find_tag(tags, tag, &rest) && rest.len == 0;
}

static bool find_number(const json_t *tags, const char *start, uint64_t *out)
{
    struct span rest;

    return find_tag(tags, start, &rest) && text_number(rest, UINT64_MAX, out);
}

static void parse_marks(const json_t *snapshot, const json_t *tags, struct saved_backup *b)
{
    const json_t *summary = json_object_get(snapshot, "summary");

    if (has_tag(tags, "repaired"))
        b->mark = MARK_REPAIRED;
    else if (json_is_string(json_object_get(snapshot, "original")))
        b->mark = MARK_REPLACED;
    b->n_bytes_read =
        (uint64_t)json_integer_value(json_object_get(summary, "total_bytes_processed"));
}

static bool is_id(struct span text)
{
    uint8_t hash[BACKUP_ID_LEN / 2];

    return text_unhex(text, hash, sizeof(hash));
}

/* False: it is another program's. */
static bool parse_backup(const json_t *snapshot, struct saved_backup *b)
{
    const json_t *tags = json_object_get(snapshot, "tags");
    struct span prefix;

    if (has_tag(tags, TAG_FORMAT))
        b->kind = has_tag(tags, TAG_COMPLETE) ? BACKUP_COMPLETE : BACKUP_INCOMPLETE;
    else if (has_tag(tags, TAG_SPARSE_FILE) && find_number(tags, "file=", &b->file_id))
        b->kind = BACKUP_SPARSE_FILE;
    else
        return false;
    if (!find_number(tags, "files=", &b->n_files))
        b->n_files = FILES_UNKNOWN;
    (void)find_number(tags, "excluded=", &b->n_excluded);
    (void)find_number(tags, "exclusions-sum=", &b->sums.exclusions);
    b->has_sums =
        find_number(tags, b->n_excluded > 0 ? TAG_INCLUDED_SUM : TAG_KEYS_SUM, &b->sums.manifest) &&
        find_number(tags, "sizes-sum=", &b->sums.sizes) &&
        find_number(tags, "settings-sum=", &b->sums.settings);
    parse_marks(snapshot, tags, b);
    if (!find_number(tags, "keys=", &b->n_keys) || b->n_keys < b->n_excluded)
        return false;
    b->n_keys -= b->n_excluded;
    return find_number(tags, "origin=", &b->origin) && find_number(tags, TAG_RUN, &b->run) &&
           find_number(tags, "taken=", &b->taken_us) && find_number(tags, "bytes=", &b->n_bytes) &&
           find_tag(tags, "prefix=", &prefix) && url_decode(&b->prefix, prefix, KEY_LEN_MAX) == 0;
}

/* --- loading --- */

/* A restore takes the first, since a later run may have given an original its lost data back. */
static int compare_times(const void *left, const void *right)
{
    const struct saved_backup *a = left, *b = right;

    if (a->taken_us == b->taken_us)
        return (a->mark == MARK_REPAIRED) - (b->mark == MARK_REPAIRED);
    return (a->taken_us > b->taken_us) - (a->taken_us < b->taken_us);
}

/* Lists of ids have each with its NUL, as a command line takes them. */
#define ID_SIZE (BACKUP_ID_LEN + 1)

static bool has_id(const struct buf *ids, const void *id)
{
    return ids->len > 0 && memmem(ids->data, ids->len, id, ID_SIZE) != NULL;
}

static int add_snapshot(struct history *h, const json_t *snapshot)
{
    const char *id = json_string_value(json_object_get(snapshot, "id"));
    struct saved_backup b = {0};

    if (id == NULL || !is_id(span_str(id)) || has_id(&h->ids, id))
        return 0;
    buf_add(&h->ids, id, ID_SIZE);
    memcpy(b.id, id, ID_SIZE);
    if (parse_backup(snapshot, &b)) {
        h->backups[h->n++] = b;
    } else {
        h->ids.err = b.prefix.err < 0 ? b.prefix.err : h->ids.err;
        buf_fini(&b.prefix);
    }
    return h->ids.err;
}

int history_add(struct history *h, struct span json)
{
    json_t *all = json_loadb((const char *)json.data, json.len, 0, NULL);
    struct saved_backup *grown =
        reallocarray(h->backups, h->n + json_array_size(all) + 1, sizeof(*grown));
    int rc = grown == NULL ? -ENOMEM : json_is_array(all) ? 0 : -EBADMSG;

    h->backups = grown != NULL ? grown : h->backups;
    for (size_t i = 0; rc == 0 && i < json_array_size(all); i++)
        rc = add_snapshot(h, json_array_get(all, i));
    if (rc == 0)
        qsort(h->backups, h->n, sizeof(*h->backups), compare_times);
    for (struct saved_backup *b = h->backups; rc == 0 && b < h->backups + h->n; b++) {
        if (b->kind == BACKUP_INCOMPLETE && history_find_in_run(h, b, BACKUP_COMPLETE, 0) != NULL)
            b->kind = BACKUP_DUPLICATE;
    }
    json_decref(all);
    return rc;
}

/* Collects the output of a command that only reads, and repeats it if the connection fails. */
static int ask(const struct command_line *c, struct buf *out, struct err *err)
{
    struct retries retries = {0};
    int rc;

    do {
        struct restic_listener l = {.on_output = restic_collect,
                                    .ctx = out,
                                    .idle_limit_s = retries_idle_limit_s(&retries)};

        buf_clear(out);
        rc = restic_run(c, l, err);
    } while ((rc == RESTIC_DISCONNECTED || rc == -ETIMEDOUT) &&
             (rc = retries_wait(&retries, rc, err)) == 0);
    return rc > 0 ? RESTIC_FAILED : rc;
}

/* Adds these snapshots, or all if there are no ids. */
static int load(struct history *h, const struct repository *r, struct span ids, struct err *err)
{
    struct command_line c = r->restic;
    struct buf json = {0};
    int rc;

    command_line_add(&c, "--no-lock", "--quiet", "--json", "snapshots", NULL);
    c.more = ids;
    rc = ask(&c, &json, err);
    if (rc == 0 && (rc = history_add(h, buf_span(&json))) < 0)
        err_set(err, rc, "cannot read restic's list of snapshots: %s", strerror(-rc));
    buf_fini(&json);
    return rc;
}

/* Depending on its release, restic skips a snapshot that it cannot read, or fails for all. */
static int load_readable(struct history *h, const struct repository *r, struct span ids,
                         struct err *err)
{
    size_t half = ids.len / ID_SIZE / 2 * ID_SIZE;
    int rc = ids.len > IDS_AT_ONCE * ID_SIZE ? RESTIC_FAILED : load(h, r, ids, err);

    if (rc != RESTIC_FAILED && rc != RESTIC_NO_BACKUP)
        return rc;
    *err = (struct err){0};
    if (half == 0)
        return 0;
    rc = load_readable(h, r, span_of(ids.data, half), err);
    return rc < 0 ? rc : load_readable(h, r, text_from(ids, half), err);
}

/* Replaces *out by the snapshot files that h lacks. This listing reads none of them. */
static int list_lacking(const struct history *h, const struct repository *r, struct buf *out,
                        struct err *err)
{
    struct command_line c = r->restic;
    struct buf lines = {0};
    int rc;

    command_line_add(&c, "--no-lock", "--quiet", "list", "snapshots", NULL);
    rc = ask(&c, &lines, err);
    buf_clear(out);
    for (struct span rest = buf_span(&lines); rc == 0 && rest.len > 0;) {
        struct span line = text_until(&rest, '\n');
        char id[ID_SIZE] = "";

        if (!is_id(line))
            rc = err_set(err, -EPROTO, "cannot read restic's list of snapshot files");
        else if (!has_id(&h->ids, memcpy(id, line.data, BACKUP_ID_LEN)))
            buf_add(out, id, ID_SIZE);
    }
    buf_fini(&lines);
    return rc < 0 ? rc : out->err;
}

int history_load(struct history *h, const struct repository *r, struct err *err)
{
    struct buf ids = {0};
    int rc;

    history_fini(h);
    rc = load(h, r, (struct span){0}, err);
    if (rc == RESTIC_FAILED && list_lacking(h, r, &ids, &(struct err){0}) == 0 && ids.len > 0)
        rc = load_readable(h, r, buf_span(&ids), err);
    buf_fini(&ids);
    return rc;
}

/* A run may add or replace a snapshot meanwhile, so one counts as unreadable only if it stays. */
int history_confirm(struct history *h, const struct repository *r, struct err *err)
{
    struct buf tried = {0}, lacking = {0};
    int rc;

    while ((rc = list_lacking(h, r, &lacking, err)) == 0 && lacking.len > 0) {
        for (size_t at = 0; rc == 0 && at < lacking.len; at += ID_SIZE) {
            if (has_id(&tried, lacking.data + at))
                rc = err_set(err, -EBADMSG,
                             "restic cannot read its snapshot %.*s; delete restic's cache, or if "
                             "that does not help, see 'restic check'",
                             BACKUP_SHORT_ID_LEN, lacking.data + at);
        }
        if (rc == 0)
            rc = buf_set(&tried, buf_span(&lacking));
        if (rc < 0 || (rc = load_readable(h, r, buf_span(&lacking), err)) < 0)
            break;
    }
    buf_fini(&tried);
    buf_fini(&lacking);
    return rc;
}

void history_fini(struct history *h)
{
    for (size_t i = 0; i < h->n; i++)
        buf_fini(&h->backups[i].prefix);
    free(h->backups);
    buf_fini(&h->ids);
    *h = (struct history){0};
}

/* --- searching --- */

const struct saved_backup *history_find(const struct history *h, const char *id)
{
    for (size_t i = 0; i < h->n; i++) {
        if (strcmp(h->backups[i].id, id) == 0)
            return &h->backups[i];
    }
    return NULL;
}

const struct saved_backup *history_find_in_run(const struct history *h,
                                               const struct saved_backup *b, enum backup_kind kind,
                                               uint64_t file_id)
{
    for (size_t i = 0; i < h->n; i++) {
        const struct saved_backup *other = &h->backups[i];

        if (other->run == b->run && other->taken_us == b->taken_us && other->kind == kind &&
            other->file_id == file_id && backup_is_of_series(other, b))
            return other;
    }
    return NULL;
}

const struct saved_backup *history_previous(const struct history *h, const struct saved_backup *b)
{
    const struct saved_backup *last = NULL;

    for (size_t i = 0; i < h->n; i++) {
        const struct saved_backup *other = &h->backups[i];

        if (other->kind == BACKUP_COMPLETE && other->run < b->run &&
            (last == NULL || other->run >= last->run) && backup_is_of_series(other, b))
            last = other;
    }
    return last;
}

/* Returns its files, or its keys if one of the two backups lacks that count. */
static uint64_t comparable_count(const struct saved_backup *b, const struct saved_backup *other)
{
    return b->n_files == FILES_UNKNOWN || other->n_files == FILES_UNKNOWN ? b->n_keys : b->n_files;
}

const struct saved_backup *history_shrunk_from(const struct history *h,
                                               const struct saved_backup *b)
{
    const struct saved_backup *before = history_previous(h, b);

    return before != NULL && 2 * comparable_count(b, before) < comparable_count(before, b) ? before
                                                                                           : NULL;
}

void history_warn_if_shrunk(const struct history *h, const struct saved_backup *b)
{
    const struct saved_backup *before = history_shrunk_from(h, b);

    if (before != NULL)
        output_warn("the backup %.*s has far fewer files (%" PRIu64 ") than the one before, %.*s "
                    "of %s (%" PRIu64 "); to get those back, restore with --backup %.*s",
                    BACKUP_SHORT_ID_LEN, b->id, comparable_count(b, before), BACKUP_SHORT_ID_LEN,
                    before->id, backup_date(before).text, comparable_count(before, b),
                    BACKUP_SHORT_ID_LEN, before->id);
}
