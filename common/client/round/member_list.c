/* member_list.c - a list holds (node, incarnation) pairs for all members, including its sender. */
#include "common/client/round/member_list.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#include "common/ring/layout.h"

struct pair {
    uint32_t index;
    uint64_t incarnation;
};

struct member_list {
    _Atomic unsigned refs;
    uint64_t digest;
    uint32_t n;
    struct pair pairs[];
};

struct member_list_cache {
    pthread_mutex_t lock;
    struct member_list *last;
};

struct member_list_cache *member_list_cache_new(void)
{
    struct member_list_cache *c = calloc(1, sizeof(*c));

    if (c != NULL)
        pthread_mutex_init(&c->lock, NULL);
    return c;
}

void member_list_cache_free(struct member_list_cache *c)
{
    if (c == NULL)
        return;
    member_list_unref(c->last);
    pthread_mutex_destroy(&c->lock);
    free(c);
}

struct member_list *member_list_get(struct member_list_cache *c)
{
    struct member_list *list;

    pthread_mutex_lock(&c->lock);
    list = c->last;
    if (list != NULL)
        list->refs++;
    pthread_mutex_unlock(&c->lock);
    return list;
}

void member_list_unref(struct member_list *list)
{
    if (list != NULL && --list->refs == 0)
        free(list);
}

uint64_t member_list_digest(const struct member_list *list)
{
    return list != NULL ? list->digest : 0;
}

/* Caches the response's list. If memory runs out, the next response just carries it again. */
static void remember(struct member_list_cache *c, unsigned node, const struct answer *a,
                     uint64_t digest)
{
    struct member_list *list =
        malloc(sizeof(*list) + ((size_t)a->n_known + 2) * sizeof(list->pairs[0]));
    struct member_list *old;

    if (list == NULL)
        return;
    *list = (struct member_list){.refs = 1, .digest = digest};
    list->pairs[list->n++] = (struct pair){node, a->incarnation};
    list->pairs[list->n++] = (struct pair){node | KNOWN_WHOLE, a->incarnation};
    for (uint32_t i = 0; i < a->n_known; i++) {
        struct pair *p = &list->pairs[list->n];

        answer_known(a, i, &p->index, &p->incarnation);
        list->n += (p->index & ~KNOWN_WHOLE) < LAYOUT_NODES_MAX;
    }
    pthread_mutex_lock(&c->lock);
    old = c->last;
    c->last = list;
    pthread_mutex_unlock(&c->lock);
    member_list_unref(old);
}

static int restore(const struct member_list *list, unsigned node, struct answer *a, struct buf *own)
{
    buf_set(own, a->known);
    for (const struct pair *p = list->pairs; p < list->pairs + list->n; p++) {
        if ((p->index & ~KNOWN_WHOLE) != node) {
            answer_add_known(own, p->index, p->incarnation);
            a->n_known++;
        }
    }
    a->known = buf_span(own);
    return own->err;
}

int member_list_take(struct member_list_cache *c, const struct member_list *sent, unsigned node,
                     struct answer *a, struct buf *own)
{
    uint64_t self, digest;

    if (!extension_get(&a->ext, EXT_SELF, &self))
        return 0;
    if (self != node)
        return -ENOTUNIQ;
    if (!extension_get(&a->ext, EXT_ROSTER, &digest))
        return sent != NULL ? restore(sent, node, a, own) : -EPROTO;
    remember(c, node, a, digest);
    return 0;
}
