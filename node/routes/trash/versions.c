/* versions.c - finds one version of a key, lists them all, or lists the deleted keys. */
#include "node/routes/trash/versions.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/base/base64.h"
#include "common/base/date.h"
#include "common/base/list.h"
#include "common/base/minmax.h"
#include "common/client/register/expiry.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/attrs/special_files.h"

#define PAGE_ROWS 256U    /* few, since the rest of a page may be skipped */
#define SEEN_MAX 100'000U /* removals; then a page ends with what it has */

static bool is_version(const struct trash_walk *w, const struct trash_event *e)
{
    return e->entry != NULL && e->entry->has_contents && e->entry->links.role != LINK_ALIAS &&
           !(w->hides_homes && e->group != 0) && !expiry_is_due(e->entry->expires_ns, w->now);
}

static void write_id(const struct trash_event *e, char out[VERSION_ID_SIZE])
{
    int len = snprintf(out, VERSION_ID_SIZE, "%016" PRIx64, e->removal.stamp);

    if (e->group != 0)
        (void)snprintf(out + len, VERSION_ID_SIZE - (size_t)len, "%016" PRIx64, e->group);
}

static bool has_id(const struct trash_event *e, struct span id)
{
    char own[VERSION_ID_SIZE];

    write_id(e, own);
    return span_eq(span_str(own), id);
}

static void aim(struct trash_walk *w, struct span prefix, enum trash_extent extent,
                const struct scope *scope)
{
    w->query = (struct trash_query){prefix, .extent = extent, .page_rows = PAGE_ROWS,
                                    .since_us = scope_trash_begins_us(scope)};
    w->hides_homes = scope_prefix(scope).len > 0;
}

/* --- one version ------------------------------------------------------------------------------ */

int kept_version_choose(struct kept_version *v, struct span id, struct err *why)
{
    if (id.len == 0 || id.len >= VERSION_ID_SIZE || id.data[0] == 0)
        return err_set(why, -EINVAL, "a version is named by its \"id\" in GET /trash");
    memcpy(v->id, id.data, id.len);
    v->id[id.len] = '\0';
    return 0;
}

static int take_if_sought(struct trash_walk *w, const struct trash_event *e)
{
    struct kept_version *v = container_of(w, struct kept_version, walk);

    if (!is_version(w, e) || !has_id(e, span_str(v->id)))
        return WALK_GOES_ON;
    v->time_us = e->time_us;
    v->is_of_link = e->group != 0;
    if (record_replace(&v->rec, &e->entry->rec) < 0 || buf_set(&v->entry_key, e->entry_key) < 0)
        return -ENOMEM;
    return WALK_STOPS;
}

void kept_version_seek(struct kept_version *v, struct span key, const struct scope *scope)
{
    aim(&v->walk, key, TRASH_OF_NAME, scope);
    v->walk.visit = take_if_sought;
}

void kept_version_fini(struct kept_version *v)
{
    trash_walk_fini(&v->walk);
    buf_fini(&v->entry_key);
    record_copy_fini(&v->rec);
}

/* --- pages ------------------------------------------------------------------------------------ */

static void field_date(struct json *j, const char *name, int64_t ns)
{
    char date[LIST_DATE_LEN];

    list_date(ns, date);
    field_text(j, name, date);
}

static void add_version(struct version_page *p, const struct trash_event *e)
{
    const struct record *rec = &e->entry->rec;
    struct json *j = &p->json;
    char id[VERSION_ID_SIZE];

    write_id(e, id);
    json_begin(j, '{');
    json_field_key(j, "key", e->name);
    field_text(j, "id", id);
    field_number(j, "size", rec->size);
    field_date(j, "mtime", rec->mtime_ns);
    if (special_type(rec->mode) != NULL)
        field_text(j, "type", special_type(rec->mode));
    field_text(j, "action", removal_verb(e->removal.kind));
    field_date(j, "time", (int64_t)e->time_us * 1000);
    if (e->group != 0)
        field_flag(j, "linked", true);
    json_end(j, '}');
    p->n_listed++;
}

static void begin_page(struct version_page *p, uint32_t limit)
{
    p->limit = limit;
    p->json.out = &p->versions;
    json_begin(&p->json, '[');
}

/* If the version after which the page begins was evicted, so were those that follow it. */
static int visit_version(struct trash_walk *w, const struct trash_event *e)
{
    struct version_page *p = container_of(w, struct version_page, walk);
    char id[VERSION_ID_SIZE];

    if (p->after.len > 0 || !is_version(w, e)) {
        if (has_id(e, buf_span(&p->after)))
            buf_clear(&p->after);
        return WALK_GOES_ON;
    }
    p->has_more = p->n_listed == p->limit;
    if (p->has_more)
        return WALK_STOPS;
    add_version(p, e);
    write_id(e, id);
    return buf_set(&p->next, span_str(id));
}

void version_page_of_key(struct version_page *p, struct span key, struct span after_id,
                         uint32_t limit, const struct scope *scope)
{
    aim(&p->walk, key, TRASH_OF_NAME, scope);
    begin_page(p, limit);
    p->walk.visit = visit_version;
    p->walk.start_at.err = buf_set(&p->after, after_id);
}

static void start_after_folder(struct version_page *p, struct span folder)
{
    if (buf_set(&p->walk.start_at, folder) == 0)
        p->walk.start_at.data[folder.len - 1]++;
}

/* A page that ends at a folder's name has listed the folder. */
static bool may_end_here(const struct version_page *p)
{
    return p->next.len > 0 && (p->state == FOLDER_DONE || !key_is_marker(buf_span(&p->next)));
}

static int visit_deleted(struct trash_walk *w, const struct trash_event *e)
{
    struct version_page *p = container_of(w, struct version_page, walk);
    struct span folder = trash_walk_folder(w, e->name);

    p->n_seen++;
    if (p->state == FOLDER_DONE && span_eq(folder, buf_span(&p->next))) {
        if (++p->n_skipped < PAGE_ROWS)
            return WALK_GOES_ON;
        start_after_folder(p, folder);
        return WALK_JUMPS;
    }
    if (!span_eq(e->name, buf_span(&p->next))) {
        p->has_more = (p->n_listed == p->limit || p->n_seen > SEEN_MAX) && may_end_here(p);
        if (p->has_more)
            return WALK_STOPS;
        if (buf_set(&p->next, e->name) < 0)
            return -ENOMEM;
        p->state = NAME_OPEN;
    }
    if (e->group == 0 && record_is_live(e->now) && !key_is_soft_deleted(e->name, e->now->mode))
        p->state = NAME_DONE;
    if (p->state != NAME_OPEN || !is_version(w, e) || (folder.len == 0 && key_is_marker(e->name)))
        return WALK_GOES_ON;
    p->state = folder.len > 0 ? FOLDER_DONE : NAME_DONE;
    if (folder.len == 0) {
        add_version(p, e);
        return WALK_GOES_ON;
    }
    buf_bytes16(&p->folders, folder);
    p->n_listed++;
    p->n_skipped = 0;
    return buf_set(&p->next, folder);
}

void version_page_of_deleted(struct version_page *p, struct span prefix, struct span start_after,
                             uint32_t limit, const struct scope *scope)
{
    aim(&p->walk, prefix, TRASH_OF_PREFIX, scope);
    begin_page(p, limit);
    p->walk.visit = visit_deleted;
    if (start_after.len > 0 && trash_walk_folder(&p->walk, start_after).len == start_after.len) {
        start_after_folder(p, start_after);
    } else if (start_after.len > 0) {
        buf_add_span(&p->walk.start_at, start_after);
        buf_u8(&p->walk.start_at, 1); /* no key has a NUL */
    }
}

/* As in GET /kv, the folders that are not UTF-8 have a list of their own. */
static void add_folders(const struct version_page *p, struct json *j, bool as_base64)
{
    struct cursor c = cursor_of(buf_span(&p->folders));
    struct buf text = {0};

    field_begin(j, as_base64 ? "prefixes_base64" : "prefixes", '[');
    while (cursor_left(&c) > 0 && c.err == 0) {
        struct span folder = cursor_bytes16(&c);

        if (json_is_utf8(folder) == as_base64)
            continue;
        buf_clear(&text);
        if (as_base64)
            base64_encode(&text, folder);
        json_str(j, as_base64 ? buf_span(&text) : folder);
    }
    json_end(j, ']');
    if (text.err < 0)
        j->out->err = text.err;
    buf_fini(&text);
}

void version_page_json(struct version_page *p, struct json *j)
{
    uint64_t begins_us = max_u64(trash_scan_reach(p->walk.scan)->begins_us, p->walk.query.since_us);

    json_end(&p->json, ']');
    if (p->versions.err < 0 || p->folders.err < 0) {
        j->out->err = -ENOMEM;
        return;
    }
    field_date(j, "begins", (int64_t)min_u64(begins_us, INT64_MAX / 1000) * 1000);
    json_key(j, "keys");
    json_embed(j, buf_span(&p->versions));
    add_folders(p, j, false);
    add_folders(p, j, true);
}

void version_page_fini(struct version_page *p)
{
    trash_walk_fini(&p->walk);
    buf_fini(&p->versions);
    buf_fini(&p->folders);
    buf_fini(&p->next);
    buf_fini(&p->after);
}
