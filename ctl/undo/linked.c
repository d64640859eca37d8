/*
 * linked.c - follows the file's forwards from its home. They last as long as entries do, so they
 * end at the file, or at the key whose entry has its contents.
 */
#include "ctl/undo/linked.h"

#include <errno.h>

#include "common/proto/links.h"

struct search {
    uint64_t number;
    uint64_t group; /* of the key at which the forwards have ended; 0: that is a user's */
    struct pick *end;
    bool is_found;
};

/* Only the file's newest removal at the key can be its end. Any older one is another version. */
static int visit(void *search, const struct trash_event *e)
{
    struct search *s = search;
    bool has_record = e->entry != NULL && e->entry->has_record;
    int rc;

    if (s->is_found || e->group != s->group ||
        (has_record && (e->entry->rec.rdev != s->number || e->entry->links.role == LINK_ALIAS)))
        return 0;
    rc = has_record || e->is_last ? pick_set(s->end, e) : 0;
    s->is_found = has_record;
    if (has_record && e->removal.kind != REMOVAL_DELETED && e->removal.kind != REMOVAL_REPLACED)
        s->end->obstacle = e->removal.kind == REMOVAL_EXPIRED ? OBSTACLE_EXPIRED : OBSTACLE_MISSING;
    return rc;
}

/* A key keeps only its latest forwards, but an internal home has a key that can be derived. */
static int find_survivor(struct past *h, struct span home, uint64_t number, uint64_t group,
                         struct cut_row *out)
{
    struct cut_row inner = {0};
    struct buf key = {0};
    int rc = past_read(h, home, number, out);

    if (rc < 0 || record_is_live(&out->rec.rec) || group == 0 ||
        key_is_internal(buf_span(&out->key)))
        return rc;
    link_internal_key(&key, group, home);
    rc = key.err < 0 ? key.err : past_read(h, buf_span(&key), number, &inner);
    if (rc == 0 && record_is_live(&inner.rec.rec))
        rc = row_set(out, buf_span(&inner.key), &inner.rec.rec);
    buf_fini(&key);
    row_fini(&inner);
    return rc;
}

static int find_end(struct past *h, uint64_t number, struct linked_file *out)
{
    struct span key = buf_span(&out->survivor.key), name = key_placed_as(key);
    struct search s = {number, key_number(key), .end = &out->end};
    struct cut_row successor = {0};
    bool is_back = false;
    int rc;

    out->end.obstacle = OBSTACLE_MISSING;
    rc = past_of_home(h, name, s.group, visit, &s);
    if (rc == 0 && out->end.obstacle == OBSTACLE_NONE)
        rc = past_read(h, name, 0, &successor);
    if (rc == 0 && record_is_live(&successor.rec.rec))
        rc = pick_is_back(h, name, &out->end.saved, &successor, &is_back);
    if (rc == 0 && is_back)
        rc = row_set(&out->survivor, buf_span(&successor.key), &successor.rec.rec);
    row_fini(&successor);
    return rc;
}

int linked_file_find(struct past *h, struct span home, uint64_t number, uint64_t group,
                     struct linked_file *out)
{
    int rc;

    linked_file_fini(out);
    rc = find_survivor(h, home, number, group, &out->survivor);
    if (rc == 0 && !record_is_live(&out->survivor.rec.rec))
        rc = find_end(h, number, out);
    if (rc != -EACCES)
        return rc;
    *h->err = (struct err){0};
    out->end.obstacle = OBSTACLE_DENIED;
    return 0;
}

void linked_file_fini(struct linked_file *f)
{
    row_fini(&f->survivor);
    pick_fini(&f->end);
}
