/* vacancy.c - presents the names of a snapshot to placement.h as the members of a backup. */
#include "ctl/snapshot/vacancy.h"

#include "ctl/backup/markers.h"
#include "ctl/backup/placement.h"

void vacancy_init(struct vacancy *v, const struct comparison *compare, struct err *err)
{
    *v = (struct vacancy){compare, {compare->cluster, buf_span(&compare->target), .err = err}};
}

static int find_place(struct vacancy *v, const struct name_pair *p, struct tar_member *m,
                      struct place *out)
{
    static const struct load replaces_nothing;
    int rc = placement_find(&v->keys, &replaces_nothing, m, out);

    if (rc < 0 || out->verdict == PLACE_FREE || key_is_marker(m->key))
        return rc;
    rc = differences_is_shadowed(v->compare, p->saved, &m->is_shadowed, v->keys.err);
    if (rc < 0 || !m->is_shadowed)
        return rc;
    buf_fini(&out->obstacle);
    *out = (struct place){0};
    return placement_find(&v->keys, &replaces_nothing, m, out);
}

int vacancy_check(struct vacancy *v, struct name_pair *p)
{
    struct tar_member m = {.key = p->name};
    struct place place = {0};
    int rc;

    if (p->saved == NULL)
        return 0;
    m.rec = p->saved->rec.rec;
    if (p->difference != DIFF_MISSING) {
        /* This matters only if a saved directory of that name follows, and then it is true. */
        m.is_shadowed = !key_is_marker(m.key);
        return placement_note(&v->keys, &m);
    }
    rc = find_place(v, p, &m, &place);
    if (rc == 0 && place.verdict == PLACE_FREE && place.obstacle.len == 0)
        rc = placement_take(&v->keys, &m, &place);
    else
        p->difference = known_keys_peek(&v->keys, m.key) & KNOWN_EXISTS ? DIFF_KEPT : DIFF_BLOCKED;
    buf_fini(&place.obstacle);
    return rc;
}

void vacancy_fini(struct vacancy *v)
{
    known_keys_fini(&v->keys);
}
