/*
 * rollback.c - turns differences into changes of keys.
 *
 * A name is replaced, and never written through: its file may have names that the plan does not
 * count. So only a file with one name keeps its inode number, and with it its open descriptors.
 */
#include "ctl/snapshot/rollback.h"

#include <errno.h>

#include "common/base/private_errors.h"
#include "ctl/write/markers.h"

static int on_stored(void *rollback, const struct key_change *c, int rc)
{
    struct rollback *r = rollback;

    if (rc == -EEXIST && c->kind == CHANGE_CREATE) {
        r->n_overtaken[DIFF_MISSING]++;
        return restorer_note_failure(&r->restorer, c);
    }
    if (rc == 0)
        r->progress->n_bytes += c->rec.size;
    return rc;
}

static int on_deleted(void *rollback, const struct key_change *c, int rc)
{
    struct rollback *r = rollback;

    (void)c;
    r->n_overtaken[DIFF_EXTRA] += rc == DELETION_OVERTAKEN;
    return rc == DELETION_OVERTAKEN || rc == -ENOENT ? 0 : rc;
}

static int restore_name(struct rollback *r, const struct step *s)
{
    const struct name_pair *p = &s->pair;
    struct key_change c = {p->difference == DIFF_MISSING ? CHANGE_CREATE : CHANGE_REPLACE,
                           .rec.expires_ns = differences_expiry(r->compare, &p->saved->rec.rec),
                           .is_copy = r->compare->into.len > 0, .on_end = on_stored, .ctx = r};

    return restorer_add(&r->restorer, s, c);
}

/*
 * An unchanged directory is stored again if its entries change, to keep its mtime but get a new
 * ctime. A soft-deleted marker would not outlast a moment without entries.
 */
static bool is_stored_again(const struct rollback *r, const struct name_pair *p)
{
    return !r->compare->keeps_live && key_is_marker(p->name) &&
           (key_is_soft_deleted(p->name, p->saved->rec.rec.mode) ||
            tree_writer_plans_entries_in(r->writer, p->name));
}

int rollback_apply(struct rollback *r, const struct step *s)
{
    switch (s->pair.difference) {
    case DIFF_NONE:
        return is_stored_again(r, &s->pair) ? restore_name(r, s) : 0;
    case DIFF_MISSING:
    case DIFF_CHANGED:
        return restore_name(r, s);
    case DIFF_EXTRA:
        return tree_writer_delete(r->writer, s, on_deleted, r);
    default:
        return 0;
    }
}

int rollback_init(struct rollback *r, struct comparison *compare, struct tree_writer *writer,
                  struct progress *progress)
{
    *r = (struct rollback){.compare = compare, .writer = writer, .progress = progress};
    return restorer_init(&r->restorer, writer, &compare->saved_files, !compare->is_target_empty);
}

void rollback_fini(struct rollback *r)
{
    restorer_fini(&r->restorer);
}
