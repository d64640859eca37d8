/* history.c - writes and reads the tags of a backup. */
#include "ctl/offsite/history.h"

#include <errno.h>
#include <inttypes.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "common/base/text.h"
#include "common/proto/keypath.h"

#define TAG_FORMAT "kvfs=1"

bool backup_is_of_series(const struct saved_backup *b, const struct saved_backup *other)
{
    return b->origin == other->origin && span_eq(buf_span(&b->prefix), buf_span(&other->prefix));
}

void backup_series_tags(struct buf *out, const struct saved_backup *b)
{
    buf_addf(out, TAG_FORMAT ",origin=%" PRIu64 ",prefix=", b->origin);
    text_uri_encode(out, buf_span(&b->prefix), SLASHES_KEPT);
}

void backup_tags(struct buf *out, const struct saved_backup *b)
{
    backup_series_tags(out, b);
    buf_addf(out, "," TAG_RUN "%" PRIu64 ",taken=%" PRIu64 ",keys=%" PRIu64 ",bytes=%" PRIu64,
             b->run, b->taken_us, b->n_keys, b->n_bytes);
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
    b->is_complete = has_tag(tags, TAG_COMPLETE);
    return has_tag(tags, TAG_FORMAT) && find_number(tags, "origin=", &b->origin) &&
           find_number(tags, TAG_RUN, &b->run) && find_number(tags, "taken=", &b->taken_us) &&
           find_number(tags, "keys=", &b->n_keys) && find_number(tags, "bytes=", &b->n_bytes) &&
           find_tag(tags, "prefix=", &prefix) && url_decode(&b->prefix, prefix, KEY_LEN_MAX) == 0;
}

static int compare_times(const void *left, const void *right)
{
    const struct saved_backup *a = left, *b = right;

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
    json_decref(all);
    return rc;
}

static void keep_message(void *buf, struct span json)
{
    buf_add_span(buf, json);
}

int history_load(struct history *h, const struct repository *r, struct err *err)
{
    struct command_line c = r->restic;
    struct buf json = {0};
    int rc;

    command_line_add(&c, "--no-lock", "--json", "snapshots", NULL);
    rc = repository_run(r, &c, keep_message, &json, err) == 0 ? json.err : -EIO;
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
