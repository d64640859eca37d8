/*
 * rollback.c - turns differences into changes of keys.
 *
 * A name is replaced, and never written through: its file may have names that the plan does not
 * count. So only a file with one name keeps its inode number, and with it its open descriptors. Of
 * the names of a saved file, one gets the value if none has it, and the others are linked to it.
 * That name is its *anchor*.
 */
#include "ctl/snapshot/rollback.h"

#include <errno.h>
#include <sys/random.h>

#include "common/base/private_errors.h"
#include "ctl/write/markers.h"

static int on_stored(void *rollback, const struct key_change *c, int rc)
{
    struct rollback *r = rollback;

    if (rc == -EEXIST && c->kind == CHANGE_CREATE) {
        r->n_overtaken[DIFF_MISSING]++;
        return c->rec.links.group != 0 ? id_map_set(&r->overtaken, c->rec.links.group, 1) : 0;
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
    const struct record *saved = &p->saved->rec.rec;
    struct link_table *anchors = &r->compare->saved_files;
    uint64_t group = saved->links.group;
    struct key_change c = {p->difference == DIFF_MISSING ? CHANGE_CREATE : CHANGE_REPLACE,
                           p->name,
                           .is_copy = r->compare->into.len > 0,
                           .renews_ctime = true,
                           .on_end = on_stored,
                           .ctx = r};
    struct span anchor = group != 0 ? link_table_find(anchors, group) : (struct span){0};
    int rc = 0;

    /* The anchor must be known to be this file, and the file's other live names must go first. */
    if (anchor.len > 0)
        rc = r->compare->is_target_empty ? tree_writer_await(r->writer, anchor)
                                         : tree_writer_wait(r->writer, 0);
    if (rc < 0)
        return rc;
    if (anchor.len > 0 && id_map_get(&r->overtaken, group) == 0) {
        c.link.from = anchor;
        return tree_writer_add_planned(r->writer, &c, s->growth);
    }
    c.saved = p->saved;
    c.rec = *saved;
    c.rec.rdev = inode_number_from(record_renumbered(saved, r->seed));
    c.rec.expires_ns = differences_expiry(r->compare, saved);
    if (p->same_file || key_is_marker(p->name))
        c.kept_rdev = s->live_number;
    rc = tree_writer_add_planned(r->writer, &c, s->growth);
    return rc == 0 && group != 0 ? link_table_add(anchors, group, p->name) : rc;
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
    return getrandom(&r->seed, sizeof(r->seed), 0) < 0 ? -errno : 0;
}

void rollback_fini(struct rollback *r)
{
    id_map_fini(&r->overtaken);
}
