/* vacancy.c - presents the names of a snapshot to placement.h as the members of a backup. */
#include "ctl/snapshot/vacancy.h"

#include "ctl/backup/placement.h"
#include "ctl/write/markers.h"

void vacancy_init_at(struct vacancy *v, struct cluster *cluster, struct span target, bool is_path,
                     struct err *err)
{
    *v = (struct vacancy){
        NULL, {cluster, target, .err = err}, {.target = target, .is_path = is_path}};
}

void vacancy_init(struct vacancy *v, const struct comparison *compare, struct err *err)
{
    struct span target = buf_span(&compare->target);
    /* A snapshot of less than the path makes the target longer. */
    bool is_path = compare->selection.is_path &&
                   target.len == compare->into.len + compare->selection.prefix.len;

    vacancy_init_at(v, compare->cluster, target, is_path, err);
    v->compare = compare;
}

static int find_place(struct vacancy *v, struct name_pair *p, struct tar_member *m,
                      struct place *out)
{
    int rc = placement_find(&v->keys, &v->load, m, out);

    if (rc < 0 || out->verdict == PLACE_FREE || key_is_marker(m->key) || v->compare == NULL ||
        v->compare->saved_cut == NULL)
        return rc;
    rc = differences_is_shadowed(v->compare, p->saved, &p->is_shadowed, v->keys.err);
    if (rc < 0 || !p->is_shadowed)
        return rc;
    m->is_shadowed = true;
    buf_fini(&out->obstacle);
    *out = (struct place){0};
    return placement_find(&v->keys, &v->load, m, out);
}

static int note_staying(struct vacancy *v, const struct name_pair *p, struct tar_member *m)
{
    int rc = 0;

    if (p->difference == DIFF_NONE && !key_is_marker(m->key))
        rc = known_keys_note_saved(&v->keys, m->key, &m->rec);
    if (p->difference == DIFF_KEPT)
        rc = mixtures_note_changed(&v->load.mixtures, &v->keys, m->key);
    /* This matters only if a saved directory of that name follows. A snapshot then has both. */
    m->is_shadowed = !key_is_marker(m->key) && (v->compare != NULL || p->difference == DIFF_NONE);
    return rc < 0 ? rc : placement_note(&v->keys, m);
}

static int check_replacement(struct vacancy *v, struct name_pair *p)
{
    struct span database = database_of_log(p->name);
    const char *log = NULL;
    bool is_other = false;
    int rc = database_find_log(&v->keys, p->name, &log);

    if (rc == 0 && database.len > 0 && !(v->load.is_path && span_eq(p->name, v->load.target)))
        rc = database_is_other(&v->keys, database, &is_other);
    if (log != NULL || is_other)
        p->difference = DIFF_OLD_LOG;
    return rc < 0 || p->difference == DIFF_OLD_LOG
               ? rc
               : known_keys_change(&v->keys, p->name, 0, KNOWN_RESTORED);
}

int vacancy_check(struct vacancy *v, struct name_pair *p)
{
    struct tar_member m = {.key = p->name, .is_shadowed = p->is_shadowed};
    struct place place = {0};
    int rc;

    if (p->saved == NULL || p->difference == DIFF_BLOCKED || p->difference == DIFF_OLD_LOG)
        return 0;
    if (p->difference == DIFF_CHANGED)
        return check_replacement(v, p);
    m.rec = p->saved->rec.rec;
    if (p->difference != DIFF_MISSING)
        return note_staying(v, p, &m);
    rc = find_place(v, p, &m, &place);
    if (rc == 0 && place.verdict == PLACE_FREE && place.obstacle.len == 0) {
        rc = placement_take(&v->keys, &m, &place);
        if (rc == 0)
            rc = mixtures_note_added(&v->load.mixtures, &v->keys, m.key);
    } else if (place.splits_database) {
        p->difference = DIFF_OLD_LOG;
    } else {
        p->difference = known_keys_peek(&v->keys, m.key) & KNOWN_EXISTS ? DIFF_KEPT : DIFF_BLOCKED;
    }
    buf_fini(&place.obstacle);
    return rc;
}

int vacancy_check_rollback(struct vacancy *v, struct name_pair *p)
{
    const char *log = NULL;
    int rc = 0;

    if (v->load.is_path && span_eq(p->name, v->load.target) &&
        (p->difference == DIFF_MISSING || p->difference == DIFF_CHANGED))
        rc = database_find_log(&v->keys, p->name, &log);
    if (log != NULL)
        p->difference = DIFF_OLD_LOG;
    return rc;
}

void vacancy_fini(struct vacancy *v)
{
    known_keys_fini(&v->keys);
    load_release(&v->load);
    *v = (struct vacancy){0};
}
