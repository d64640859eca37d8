/*
 * rollback.c - turns differences into changes of keys.
 *
 * A name is replaced, and never written through: its file may have names that the plan does not
 * count. So only a file with one name keeps its inode number, and with it its open descriptors. Of
 * the names of a saved file, one gets the value if none has it, and the others are linked to it.
 *
 * A directory is stored before its entries and deleted after them, so they are never without it.
 */
#include "ctl/snapshot/rollback.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/random.h>

#include "common/base/id_map.h"
#include "ctl/backup/key_writes.h"
#include "ctl/backup/markers.h"

struct rollback {
    struct cluster *cluster;
    struct link_table *anchors; /* a live name of each linked file, by its group in the snapshot */
    struct progress *progress;
    struct err *err;
    uint64_t seed;
    enum {
        TARGET_EMPTY, /* so a key that exists is an error */
        TARGET_KEPT,
        TARGET_REPLACED,
    } target;
    bool makes_copies;
    uint64_t n_overtaken;
    struct id_map overtaken; /* the groups whose anchor somebody else has created */
    struct buf markers;      /* to be deleted at the end */
    struct key_writes *writes;
};

static int on_end(void *rollback, const struct key_change *c, int rc)
{
    struct rollback *r = rollback;

    if (rc == -EEXIST && r->target == TARGET_KEPT) {
        r->n_overtaken++;
        return c->rec.links.group != 0 ? id_map_set(&r->overtaken, c->rec.links.group, 1) : 0;
    }
    if (rc == 0)
        r->progress->n_bytes += c->rec.size;
    if (rc == 0 && key_is_soft_deleted(c->key, c->rec.mode))
        buf_bytes16(&r->markers, c->key);
    return rc;
}

static int restore_name(struct rollback *r, const struct name_pair *p)
{
    const struct record *saved = &p->saved->rec.rec;
    uint64_t group = saved->links.group;
    struct key_change c = {r->target == TARGET_REPLACED ? CHANGE_REPLACE : CHANGE_CREATE, p->name,
                           .is_copy = r->makes_copies};
    struct span anchor = group != 0 ? link_table_find(r->anchors, group) : (struct span){0};
    /* The file's other live names must go first, and the anchor must be known to be this file. */
    int rc = anchor.len > 0 && r->target != TARGET_EMPTY ? key_writes_wait(r->writes, 0) : 0;

    if (rc < 0)
        return rc;
    if (anchor.len > 0 && id_map_get(&r->overtaken, group) == 0) {
        c.link.from = anchor;
        return key_writes_add(r->writes, &c);
    }
    c.saved = p->saved;
    c.rec = *saved;
    c.rec.rdev = inode_number_from(record_renumbered(saved, r->seed));
    if (p->live != NULL && (p->same_file || key_is_marker(p->name)))
        c.kept_rdev = p->live->rec.rec.rdev;
    rc = key_writes_add(r->writes, &c);
    return rc == 0 && group != 0 ? link_table_add(r->anchors, group, p->name) : rc;
}

int rollback_apply(struct rollback *r, const struct name_pair *p)
{
    switch (p->difference) {
    case DIFF_NONE: /* a soft-deleted marker would not outlast a moment without entries */
        if (r->target == TARGET_KEPT || !key_is_soft_deleted(p->name, p->saved->rec.rec.mode))
            return 0;
        return restore_name(r, p);
    case DIFF_MISSING:
    case DIFF_CHANGED:
        return restore_name(r, p);
    case DIFF_EXTRA:
        if (!key_is_marker(p->name))
            return key_writes_add(r->writes, &(struct key_change){CHANGE_DELETE, .key = p->name});
        buf_bytes16(&r->markers, p->name);
        return 0;
    default:
        return 0;
    }
}

uint64_t rollback_n_overtaken(const struct rollback *r)
{
    return r->n_overtaken;
}

int rollback_finish(struct rollback *r, int rc)
{
    rc = key_writes_wait(r->writes, rc);
    return rc < 0 ? rc : markers_delete(r->cluster, &r->markers, r->err);
}

int rollback_new(struct comparison *compare, bool exempt, struct progress *progress,
                 struct err *err, struct rollback **out)
{
    struct rollback *r = calloc(1, sizeof(*r));
    struct key_writes_opts opts = {compare->cluster, err, on_end, r, exempt, .renews_ctime = true};

    if (r == NULL)
        return -ENOMEM;
    if (getrandom(&r->seed, sizeof(r->seed), 0) < 0 || key_writes_new(&opts, &r->writes) < 0) {
        free(r);
        return -errno;
    }
    r->cluster = compare->cluster;
    r->anchors = &compare->saved_files;
    r->target = compare->cut == NULL  ? TARGET_EMPTY
                : compare->keeps_live ? TARGET_KEPT
                                      : TARGET_REPLACED;
    r->makes_copies = compare->into.len > 0;
    r->progress = progress;
    r->err = err;
    *out = r;
    return 0;
}

void rollback_free(struct rollback *r)
{
    if (r == NULL)
        return;
    buf_fini(&r->markers);
    id_map_fini(&r->overtaken);
    key_writes_free(r->writes);
    free(r);
}
