/* own_files.c - lists the widest directory that the token may, and scans its trash. */
#include "ctl/undo/own_files.h"

#include <errno.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/client/listing/list.h"

/* Lists only one page of the whole cluster, since that shows that the token has no prefix. */
static int list_names(struct own_files *o, struct span dir)
{
    struct list_args args = {.prefix = dir, .limit = dir.len > 0 ? LIST_LIMIT_MAX : 1};
    struct list_result last = {.more = true};
    int rc = 0;

    while (rc == 0 && last.more) {
        struct list_result page = {0};
        struct entry e;

        args.start_after = buf_span(&last.next);
        rc = cluster_list(o->past->cluster, &args, NULL, &page);
        if (rc < 0)
            *o->past->err = page.why;
        for (struct cursor c = cursor_of(buf_span(&page.entries));
             rc == 0 && entry_next(&c, &e) == 1;)
            rc = e.rdev != 0 && e.group != 0 ? id_map_set(&o->named, e.rdev, 1) : 0;
        page.more &= dir.len > 0;
        list_result_fini(&last);
        last = page;
    }
    list_result_fini(&last);
    return rc;
}

static int note_unlink(void *own, const struct trash_event *e)
{
    struct own_files *o = own;
    uint64_t number = e->entry != NULL ? e->entry->rec.rdev : 0;

    if (number == 0 || e->entry->links.role != LINK_ALIAS)
        return 0;
    return id_map_set(&o->unlinked_us, number,
                      max_u64(id_map_get(&o->unlinked_us, number), e->time_us));
}

static int survey(struct own_files *o)
{
    struct span path = o->past->path, dir = span_of(path.data, 0);
    int rc;

    if (o->state != OWN_UNKNOWN)
        return 0;
    while ((rc = list_names(o, dir)) == -EACCES && dir.len < path.len) {
        const uint8_t *slash = memchr(path.data + dir.len, '/', path.len - dir.len);

        *o->past->err = (struct err){0};
        dir.len = slash != NULL ? (size_t)(slash - path.data) + 1 : path.len;
    }
    if (rc == 0 && dir.len > 0)
        rc = past_scan(o->past, &(struct trash_query){.prefix = dir}, note_unlink, o);
    if (rc == 0)
        o->state = dir.len > 0 ? OWN_SOME : OWN_ALL;
    return rc;
}

int own_files_have_live(struct own_files *o, const struct cut_row *file, bool *out)
{
    bool is_at_name = !key_is_internal(buf_span(&file->key));
    int rc = is_at_name ? 0 : survey(o);

    *out = is_at_name || o->state == OWN_ALL || id_map_get(&o->named, file->rec.rec.rdev) != 0;
    return rc;
}

/* An unlink gives its own date to the file's end, or else to its ctime. */
int own_files_have_version(struct own_files *o, const struct pick *version, bool *out)
{
    const struct record *rec = &version->saved.rec.rec;
    struct trash_place place;
    bool was_at_name = key_trash_place(buf_span(&version->saved.key), &place) && place.group == 0;
    int rc = was_at_name ? 0 : survey(o);
    uint64_t unlinked_us = id_map_get(&o->unlinked_us, rec->rdev);

    *out = was_at_name || o->state == OWN_ALL || id_map_get(&o->named, rec->rdev) != 0 ||
           version->time_us <= unlinked_us || rec->ctime_ns == (int64_t)unlinked_us * 1000;
    return rc;
}

void own_files_fini(struct own_files *o)
{
    id_map_fini(&o->named);
    id_map_fini(&o->unlinked_us);
}
