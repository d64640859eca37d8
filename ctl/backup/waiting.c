/* waiting.c - keeps each group as a list, in the order of the backup. */
#include "ctl/backup/waiting.h"

#include <assert.h>
#include <stdlib.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "ctl/write/extents.h"

struct group {
    struct waiting_member *first, *last;
};

static uint64_t id_of(struct span key)
{
    return max_u64(hash_xxh3(key), 1);
}

size_t waiting_n_groups(const struct waiting *w)
{
    return w->groups.len / sizeof(struct group);
}

static struct group *group_at(const struct waiting *w, size_t group)
{
    assert(group > 0 && group <= waiting_n_groups(w));
    return (struct group *)(void *)w->groups.data + (group - 1);
}

size_t waiting_find(const struct waiting *w, struct span key)
{
    return key.len > 0 && w->groups.len > 0 ? id_map_get(&w->group_of, id_of(key)) : 0;
}

struct span waiting_database(const struct waiting *w, size_t group)
{
    const struct waiting_member *first = group_at(w, group)->first;

    return first != NULL ? first->member.key : (struct span){0};
}

static struct waiting_member *copy_member(const struct tar_member *m)
{
    struct waiting_member *c = calloc(1, sizeof(*c));

    if (c == NULL)
        return NULL;
    if (buf_set(&c->key, m->key) < 0 || buf_set(&c->copy_of, m->copy_of) < 0 ||
        buf_set(&c->digests, m->digests) < 0 || record_copy(&m->rec, &c->rec) < 0)
        return waiting_member_free(c);
    c->member = (struct tar_member){.key = buf_span(&c->key),
                                    .rec = c->rec.rec,
                                    .copy_of = buf_span(&c->copy_of),
                                    .digests = buf_span(&c->digests),
                                    .is_shadowed = m->is_shadowed,
                                    .is_imported = m->is_imported};
    return c;
}

int waiting_add(struct waiting *w, size_t group, const struct tar_member *m,
                struct member_value *value)
{
    struct waiting_member *c;
    struct group *g;

    if (group == 0) {
        buf_add(&w->groups, &(struct group){0}, sizeof(struct group));
        group = waiting_n_groups(w);
    }
    if (w->groups.err < 0 || (c = copy_member(m)) == NULL)
        return -ENOMEM;
    c->value = *value;
    *value = (struct member_value){0};
    g = group_at(w, group);
    *(g->last != NULL ? &g->last->next : &g->first) = c;
    g->last = c;
    return id_map_set(&w->group_of, id_of(m->key), group);
}

struct waiting_member *waiting_take(struct waiting *w, size_t group)
{
    struct waiting_member *first = group_at(w, group)->first;

    for (const struct waiting_member *m = first; m != NULL; m = m->next)
        (void)id_map_set(&w->group_of, id_of(m->member.key), 0);
    *group_at(w, group) = (struct group){0};
    return first;
}

struct waiting_member *waiting_member_free(struct waiting_member *m)
{
    struct waiting_member *next = m->next;

    buf_fini(&m->key);
    buf_fini(&m->copy_of);
    buf_fini(&m->digests);
    record_copy_fini(&m->rec);
    extent_list_fini(&m->value.extents);
    free(m);
    return next;
}

void waiting_fini(struct waiting *w)
{
    for (size_t group = 1; group <= waiting_n_groups(w); group++)
        for (struct waiting_member *m = group_at(w, group)->first; m != NULL;)
            m = waiting_member_free(m);
    buf_fini(&w->groups);
    id_map_fini(&w->group_of);
}
