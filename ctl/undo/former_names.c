/*
 * former_names.c - only the source of a rename tells of it. Most sources lie beside their targets,
 * so the rest of the trash is scanned only for one that does not.
 */
#include "ctl/undo/former_names.h"

#include <errno.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/rename_note.h"

struct search {
    struct former_names *f;
    uint64_t since_us, until_us;
    uint64_t last_source; /* by hash */
};

static uint64_t id_of(struct span name, uint64_t file)
{
    return max_u64(hash_xxh3(name) ^ hash_fmix64(file), 1);
}

static int visit(void *search, const struct trash_event *e)
{
    struct search *s = search;
    struct buf text = {0};
    int rc;

    if (e->group != 0 || key_is_marker(e->name))
        return 0;
    if (!e->is_last)
        return s->last_source == id_of(e->name, 0) && past_has_name(s->f->past, e->name) &&
                       choice_match(s->f->choice, e) != MATCH_NO
                   ? id_map_set(&s->f->selected, s->last_source, 1)
                   : 0;
    if (e->removal.kind != REMOVAL_RENAMED || e->entry == NULL || !e->entry->has_record ||
        e->time_us > s->until_us || !past_has_name(s->f->past, e->entry->to))
        return 0;
    s->last_source = id_of(e->name, 0);
    buf_u64(&text, e->time_us);
    buf_add_span(&text, e->name);
    rc = text.err < 0
             ? text.err
             : link_table_add(&s->f->renames, id_of(e->entry->to, record_file_id(&e->entry->rec)),
                              buf_span(&text));
    buf_fini(&text);
    return rc;
}

/* Scans the shortest prefix of the path that is this long, and that the token allows. */
static int search_from(struct former_names *f, size_t len)
{
    const struct runs *runs = &f->choice->runs;
    struct search s = {f, .since_us = UINT64_MAX};
    struct span path = f->past->path;
    int rc = -EACCES;

    for (size_t i = 0; i < runs->n; i++) {
        if (!f->choice->is_chosen[i])
            continue;
        s.since_us = min_u64(s.since_us, runs->all[i].first_us - RUN_PAUSE_US);
        s.until_us = max_u64(s.until_us, runs->all[i].last_us + RUN_PAUSE_US);
    }
    for (; rc == -EACCES && len <= path.len; len++) {
        const struct trash_query q = {span_of(path.data, len), .since_us = s.since_us};

        *f->past->err = (struct err){0};
        if (len == 0 || len == path.len || key_is_marker(q.prefix))
            rc = past_scan(f->past, &q, visit, &s);
    }
    return rc;
}

/* The file must not move into a directory that is not the one which it has left. */
static int has_same_directories(struct former_names *f, struct span former, struct span name,
                                uint64_t time_us, bool *out)
{
    int rc = 0;

    *out = true;
    for (struct span dir = key_parent(former); rc == 0 && *out && !span_has_prefix(name, dir);
         dir = key_parent(dir)) {
        struct read_result res = {0};
        struct removal last;

        rc = cluster_read(f->past->cluster, &(struct read_args){.key = dir}, NULL, &res);
        last = record_removal(&res.rec.rec);
        *out = rc == 0 && stamp_time_us(removal_last_stamp(&last)) < time_us;
        if (rc < 0)
            *f->past->err = res.why;
        read_result_fini(&res);
    }
    return rc;
}

static int is_free(struct known_keys *keys, struct span name, bool *out)
{
    unsigned file = 0, dir = 0;
    struct buf marker = {0};
    int rc = known_keys_find(keys, name, &file);

    buf_add_span(&marker, name);
    buf_u8(&marker, '/');
    if (rc == 0 && marker.len <= KEY_LEN_MAX)
        rc = marker.err < 0 ? marker.err : known_keys_find(keys, buf_span(&marker), &dir);
    buf_fini(&marker);
    *out = !((file | dir) & (KNOWN_EXISTS | KNOWN_HAS_ENTRIES | KNOWN_DENIED));
    return rc;
}

int former_name_find(struct former_names *f, struct known_keys *keys, struct span name,
                     uint64_t file, uint64_t time_us, struct span *out)
{
    struct span path = f->past->path, found, former;
    struct cursor c;
    uint64_t renamed_us;
    bool is_usable = false;
    int rc = 0;

    *out = (struct span){0};
    while ((found = link_table_find(&f->renames, id_of(name, file))).len == 0) {
        size_t len = f->searched == SEARCHED_NOTHING ? key_parent(path).len : 0;

        if (f->searched == SEARCHED_ALL)
            return 0;
        f->searched = len > 0 ? SEARCHED_NEARBY : SEARCHED_ALL;
        if ((rc = search_from(f, len)) < 0)
            return rc;
    }
    c = cursor_of(found);
    renamed_us = cursor_u64(&c);
    former = cursor_bytes(&c, cursor_left(&c));
    if (max_u64(renamed_us, time_us) - min_u64(renamed_us, time_us) <= RUN_PAUSE_US &&
        id_map_get(&f->selected, id_of(former, 0)) == 0)
        rc = is_free(keys, former, &is_usable);
    if (rc == 0 && is_usable)
        rc = has_same_directories(f, former, name, renamed_us, &is_usable);
    if (rc == 0 && is_usable)
        *out = former;
    return rc;
}

void former_names_fini(struct former_names *f)
{
    link_table_fini(&f->renames);
    id_map_fini(&f->selected);
}
