/* redo.c - turns mutations into changes, checks them, and finds their conflicts. */
#include "common/client/journal/redo.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/keypath.h"
#include "common/proto/rename_note.h"
#include "common/proto/roots.h"

static uint64_t digest(const uint64_t *words, size_t n)
{
    return hash_xxh3(span_of(words, n * sizeof(*words))) | 1;
}

uint64_t marker_identity(uint32_t mode, uint32_t uid, uint32_t gid, uint64_t rdev)
{
    return digest((uint64_t[]){mode & ~MODE_SOFT_DELETED, uid, gid, rdev}, 4);
}

/*
 * Every mount touches the times of a marker, so only its rights count. A move that another client
 * has completed leaves its origin behind.
 */
static uint64_t marker_state(struct span key, const struct record *r)
{
    uint64_t state = marker_identity(r->mode, r->uid, r->gid, r->rdev);
    struct span name, value;
    enum attr_kind kind;

    for (size_t pos = 0; attr_next(r->attrs, &pos, &kind, &name, &value) == 1;)
        if (!span_eq(name, span_str(ORIGIN_ATTR)) && !span_eq(name, span_str(SUCCESSOR_ATTR)))
            state = digest((uint64_t[]){state, hash_xxh3(name), hash_xxh3(value)}, 3);
    return digest((uint64_t[]){state, marker_is_moving(key, r)}, 2);
}

static uint64_t state_of(struct span key, const struct record *r)
{
    const struct links *l = &r->links;

    if (!record_is_live(r))
        return 0;
    if (key_is_marker(key))
        return marker_state(key, r);
    return digest((uint64_t[]){record_state_id(r), l->role, l->group, l->id, hash_xxh3(l->ids),
                               hash_xxh3(l->home)},
                  6);
}

static struct base base_of(struct span key, const struct record *r)
{
    struct base base = {.state = state_of(key, r),
                        .last_write = r->n_recent > 0 ? r->recent[0] : 0};

    if (base.state == 0)
        return base;
    base.identity =
        key_is_marker(key) ? marker_identity(r->mode, r->uid, r->gid, r->rdev) : record_file_id(r);
    if (record_is_tree(r)) {
        base.tree_size = r->size;
        base.root = r->root;
    }
    return base;
}

/* The version is only there to make it a record. */
static struct record bare(const struct record *r)
{
    const struct ballot version = {.counter = 1, .proposer = 1};

    if (r->flags & RECORD_TOMBSTONE)
        return (struct record){
            .version = version, .flags = RECORD_TOMBSTONE, .mtime_ns = r->mtime_ns};
    return (struct record){.version = version,
                           .mode = r->mode,
                           .uid = r->uid,
                           .gid = r->gid,
                           .rdev = r->rdev,
                           .mtime_ns = r->mtime_ns,
                           .ctime_ns = r->ctime_ns,
                           .atime_ns = r->atime_ns,
                           .attrs = r->attrs,
                           .generation = record_generation(r),
                           .links = r->links,
                           .expires_ns = r->expires_ns};
}

static void add_change(struct redo_set *set, struct mutation *m)
{
    struct redo *rd = &set->records[set->n++];
    struct extent *extents = set->extents + set->n_extents;
    const struct patch *p = &m->patch;

    assert(set->n <= JOURNAL_MUTATIONS_MAX);
    *rd = (struct redo){.key = m->key,
                        .base = base_of(m->key, m->before),
                        .after = bare(m->after),
                        .removal = m->removal,
                        .report = m};
    if (rd->base.last_write == 0)
        rd->base.last_write = m->last_write;
    if (redo_deletes(rd))
        return;
    rd->patch = (struct patch){rd->base.state != 0 ? p->keep : 0, p->size, extents, p->n_extents};
    rd->same_value = rd->base.state != 0 && p->n_extents == 0 && p->size == m->before->size &&
                     p->keep >= p->size;
    if (p->n_extents > 0)
        memcpy(extents, p->extents, p->n_extents * sizeof(*extents));
    set->n_extents += p->n_extents;
}

static int compare_changes(const void *a, const void *b)
{
    return span_cmp(((const struct redo *)a)->key, ((const struct redo *)b)->key);
}

int redo_set_reserve(struct redo_set *set, size_t n, size_t n_extents)
{
    set->records = calloc(n + 1, sizeof(*set->records));
    set->extents = calloc(n_extents + 1, sizeof(*set->extents));
    return set->records != NULL && set->extents != NULL ? 0 : -ENOMEM;
}

int redo_set_of_batch(struct journal_batch *batch, struct redo_set *out)
{
    size_t n_extents = 0;

    *out = (struct redo_set){.id = batch->id, .tree = batch->tree, .born = batch->born};
    if (batch->n > JOURNAL_MUTATIONS_MAX || batch->tree.len > JOURNAL_TREE_LEN_MAX)
        return -E2BIG;
    for (size_t i = 0; i < batch->n; i++)
        n_extents += batch->mutations[i].patch.n_extents;
    if (redo_set_reserve(out, batch->n, n_extents) < 0)
        return -ENOMEM;
    for (size_t i = 0; i < batch->n; i++)
        if (!mutation_is_dropped(&batch->mutations[i]))
            add_change(out, &batch->mutations[i]);
    qsort(out->records, out->n, sizeof(*out->records), compare_changes);
    return redo_set_is_valid(out) ? 0 : -EINVAL;
}

void redo_set_fini(struct redo_set *set)
{
    free(set->records);
    free(set->extents);
    *set = (struct redo_set){0};
}

const struct redo *redo_set_find(const struct redo_set *set, struct span key)
{
    return bsearch(&(struct redo){.key = key}, set->records, set->n, sizeof(*set->records),
                   compare_changes);
}

/* --- checks ----------------------------------------------------------------------------------- */

static bool is_in_tree(const struct redo_set *set, struct span key)
{
    return key_check(key) == 0 && span_has_prefix(key, set->tree);
}

static bool patch_is_valid(const struct patch *p)
{
    uint64_t end = 0;

    for (size_t i = 0; i < p->n_extents; i++) {
        const struct extent *e = &p->extents[i];
        uint64_t available = pinned_size(e->source);

        if (e->offset < end || e->offset >= p->size || e->length == 0 ||
            e->length > p->size - e->offset)
            return false;
        if (e->source != NULL &&
            (e->length > available || e->source_offset > available - e->length))
            return false;
        end = e->offset + e->length;
    }
    return p->size <= VALUE_SIZE_LIMIT;
}

static bool redo_is_valid(const struct redo_set *set, const struct redo *rd)
{
    const struct base *base = &rd->base;
    enum link_role role = rd->after.links.role;

    if (!is_in_tree(set, rd->key) || base->tree_size > VALUE_SIZE_LIMIT ||
        (!block_is_hole(base->root) && base->root.level != block_root_level(base->tree_size)))
        return false;
    if (role == LINK_ALIAS)
        return is_in_tree(set, key_placed_as(rd->after.links.home)) && rd->patch.size == 0 &&
               rd->patch.n_extents == 0;
    return (role == LINK_NONE || role == LINK_HOME) && patch_is_valid(&rd->patch);
}

bool redo_set_is_valid(const struct redo_set *set)
{
    if (set->id == 0 || set->tree.len > JOURNAL_TREE_LEN_MAX ||
        (set->tree.len > 0 && !key_is_marker(set->tree)))
        return false;
    for (const struct redo *rd = set->records; rd < set->records + set->n; rd++)
        if (!redo_is_valid(set, rd) || (rd > set->records && compare_changes(rd - 1, rd) >= 0))
            return false;
    return true;
}

/* --- conflicts -------------------------------------------------------------------------------- */

uint64_t redo_id(const struct redo_set *set, const struct redo *rd)
{
    return digest((uint64_t[]){set->id, hash_xxh3(rd->key)}, 2);
}

bool redo_is_touch(const struct redo *rd)
{
    return key_is_marker(rd->key) && !redo_deletes(rd) &&
           state_of(rd->key, &rd->after) == rd->base.state;
}

/* True if the history of cur is certain to list the change, had that been applied. */
static bool redo_would_show(const struct redo *rd, const struct record *cur)
{
    return roots_reach(&(struct roots){.ids = {rd->base.last_write}, .n = 1}, cur);
}

/*
 * True if the change may have been applied and undone since, although cur does not list it. The
 * state of a live file never returns, but absence and the rights of a marker do.
 */
static bool may_be_hidden(const struct redo_set *set, const struct redo *rd,
                          const struct record *cur)
{
    return (rd->base.state == 0 || key_is_marker(rd->key)) && !redo_would_show(rd, cur) &&
           ballot_cmp(cur->version, set->born) > 0;
}

enum mutation_outcome redo_outcome(const struct redo_set *set, const struct redo *rd,
                                   const struct record *cur, enum appliers others)
{
    uint64_t id = redo_id(set, rd);

    if (record_is_recent(cur, id))
        return cur->recent[0] == id ? MUTATION_STORED : MUTATION_SUPERSEDED;
    if (redo_deletes(rd) && !record_is_live(cur))
        return MUTATION_SUPERSEDED;
    if (others != APPLIERS_DECIDE && state_of(rd->key, cur) == rd->base.state &&
        (others == APPLIERS_NONE || !may_be_hidden(set, rd, cur)))
        return MUTATION_PENDING;
    if (redo_deletes(rd))
        return MUTATION_SKIPPED;
    if (!key_is_marker(rd->key))
        return rd->same_value ? MUTATION_SKIPPED : MUTATION_COPIED;
    if (redo_is_touch(rd) || (rd->base.state == 0 && record_is_live(cur)))
        return MUTATION_SUPERSEDED;
    return MUTATION_SKIPPED;
}
