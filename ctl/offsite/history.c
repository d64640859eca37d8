/* history.c - writes and reads the tags of a backup. */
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

#define TAG_FORMAT "kvfs=1"
#define TAG_SPARSE_FILE "kvfs-sparse" /* in place of that, so that 0.8.0 ignores the snapshot */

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
             b->run, b->taken_us, b->n_keys, b->n_bytes);
    if (b->kind == BACKUP_SPARSE_FILE)
        buf_addf(out, ",file=%" PRIu64, b->file_id);
    else
        buf_addf(out,
                 ",files=%" PRIu64 ",keys-sum=%" PRIu64 ",sizes-sum=%" PRIu64
                 ",settings-sum=%" PRIu64,
                 b->n_files, b->sums.manifest, b->sums.sizes, b->sums.settings);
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

/* False: it is another program's. */
static bool parse_backup(const json_t *snapshot, struct saved_backup *b)
{
    const json_t *tags = json_object_get(snapshot, "tags");
    const char *id = json_string_value(json_object_get(snapshot, "id"));
    uint8_t hash[BACKUP_ID_LEN / 2];
    struct span prefix;

    if (id == NULL || !text_unhex(span_str(id), hash, sizeof(hash)))
        return false;
    memcpy(b->id, id, sizeof(b->id));
    if (has_tag(tags, TAG_FORMAT))
        b->kind = has_tag(tags, TAG_COMPLETE) ? BACKUP_COMPLETE : BACKUP_INCOMPLETE;
    else if (has_tag(tags, TAG_SPARSE_FILE) && find_number(tags, "file=", &b->file_id))
        b->kind = BACKUP_SPARSE_FILE;
    else
        return false;
    if (!find_number(tags, "files=", &b->n_files))
        b->n_files = FILES_UNKNOWN;
    b->has_sums = find_number(tags, "keys-sum=", &b->sums.manifest) &&
                  find_number(tags, "sizes-sum=", &b->sums.sizes) &&
                  find_number(tags, "settings-sum=", &b->sums.settings);
    parse_marks(snapshot, tags, b);
    return find_number(tags, "origin=", &b->origin) && find_number(tags, TAG_RUN, &b->run) &&
           find_number(tags, "taken=", &b->taken_us) && find_number(tags, "keys=", &b->n_keys) &&
           find_number(tags, "bytes=", &b->n_bytes) && find_tag(tags, "prefix=", &prefix) &&
           url_decode(&b->prefix, prefix, KEY_LEN_MAX) == 0;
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

int history_parse(struct history *h, struct span json)
{
    json_t *all = json_loadb((const char *)json.data, json.len, 0, NULL);
    int rc = json_is_array(all) ? 0 : -EBADMSG;

    history_fini(h);
    if (rc == 0 && (h->backups = calloc(json_array_size(all) + 1, sizeof(*h->backups))) == NULL)
        rc = -ENOMEM;
    for (size_t i = 0; rc == 0 && i < json_array_size(all); i++) {
        struct saved_backup b = {0};
        bool is_ours = parse_backup(json_array_get(all, i), &b);

        rc = b.prefix.err;
        if (is_ours)
            h->backups[h->n++] = b;
        else
            buf_fini(&b.prefix);
    }
    if (rc == 0)
        qsort(h->backups, h->n, sizeof(*h->backups), compare_times);
    for (struct saved_backup *b = h->backups; rc == 0 && b < h->backups + h->n; b++) {
        if (b->kind == BACKUP_INCOMPLETE && history_find_in_run(h, b, BACKUP_COMPLETE, 0) != NULL)
            b->kind = BACKUP_DUPLICATE;
    }
    json_decref(all);
    return rc;
}

int history_load(struct history *h, const struct repository *r, struct err *err)
{
    struct command_line c = r->restic;
    struct retries retries = {0};
    struct buf json = {0};
    int rc;

    command_line_add(&c, "--no-lock", "--json", "snapshots", NULL);
    do {
        struct restic_listener l = {restic_collect, .ctx = &json,
                                    .idle_limit_s = retries_idle_limit_s(&retries)};

        buf_clear(&json);
        rc = restic_run(&c, l, err);
    } while ((rc == RESTIC_DISCONNECTED || rc == -ETIMEDOUT) &&
             (rc = retries_wait(&retries, rc, err)) == 0);
    rc = rc > 0 ? RESTIC_FAILED : rc;
    if (rc == 0 && (rc = history_parse(h, buf_span(&json))) < 0)
        err_set(err, rc, "cannot read restic's list of snapshots: %s", strerror(-rc));
    buf_fini(&json);
    return rc;
}

void history_fini(struct history *h)
{
    for (size_t i = 0; i < h->n; i++)
        buf_fini(&h->backups[i].prefix);
    free(h->backups);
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
