/* restorer.c - each attempt to store a linked file has its own entry in the table of anchors. */
#include "ctl/write/restorer.h"

#include <errno.h>
#include <sys/random.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/proto/attrs/marker.h"

static uint64_t attempt_of(const struct restorer *r, uint64_t group)
{
    uint64_t n_failed = id_map_get(&r->n_failed, group);

    return n_failed == 0 ? group : max_u64(hash_fmix64(group + n_failed), 1);
}

int restorer_add_anchor(struct restorer *r, uint64_t group, struct span name, uint64_t file)
{
    uint64_t attempt = attempt_of(r, group);
    int rc;

    if (link_table_find(r->anchors, attempt).len > 0)
        return 0;
    rc = link_table_add(r->anchors, attempt, name);
    return rc < 0 ? rc : id_map_set(&r->files, attempt, file);
}

int restorer_note_failure(struct restorer *r, const struct key_change *c)
{
    uint64_t group = c->rec.links.group;

    return group != 0 ? id_map_set(&r->n_failed, group, id_map_get(&r->n_failed, group) + 1) : 0;
}

/* The anchor must be known to be this file, and the file's other live names must go first. */
static int find_anchor(struct restorer *r, uint64_t group, struct link_args *out)
{
    struct span anchor = link_table_find(r->anchors, attempt_of(r, group));
    int rc;

    if (anchor.len == 0)
        return 0;
    rc = r->deletes_names ? tree_writer_wait(r->writer, 0) : tree_writer_await(r->writer, anchor);
    out->from = link_table_find(r->anchors, attempt_of(r, group));
    out->file = id_map_get(&r->files, attempt_of(r, group));
    return rc;
}

int restorer_add(struct restorer *r, const struct step *s, struct key_change c)
{
    const struct name_pair *p = &s->pair;
    const struct record *saved = &p->saved->rec.rec;
    uint64_t group = c.kind != CHANGE_OVERWRITE ? saved->links.group : 0;
    int64_t expires_ns = c.rec.expires_ns;
    int rc = 0;

    c.key = p->name;
    c.renews_ctime = true;
    if (record_is_alias(saved))
        c.link = (struct link_args){.from = saved->links.home, .file = saved->rdev};
    else if (group != 0)
        rc = find_anchor(r, group, &c.link);
    if (rc < 0 || c.link.from.len > 0)
        return rc < 0 ? rc : tree_writer_add_planned(r->writer, &c, s->growth);
    c.saved = p->saved;
    c.rec = *saved;
    c.rec.rdev = inode_number_from(record_renumbered(saved, r->seed++));
    c.rec.expires_ns = expires_ns;
    if (p->same_file || key_is_marker(p->name))
        c.kept_rdev = s->live_number;
    rc = tree_writer_add_planned(r->writer, &c, s->growth);
    return rc < 0 || group == 0
               ? rc
               : restorer_add_anchor(r, group, p->name, c.kept_rdev == 0 ? c.rec.rdev : 0);
}

int restorer_init(struct restorer *r, struct tree_writer *writer, struct link_table *anchors,
                  bool deletes_names)
{
    *r = (struct restorer){.writer = writer, .anchors = anchors, .deletes_names = deletes_names};
    return getrandom(&r->seed, sizeof(r->seed), 0) < 0 ? -errno : 0;
}

void restorer_fini(struct restorer *r)
{
    id_map_fini(&r->n_failed);
    id_map_fini(&r->files);
}
