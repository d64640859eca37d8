/* roster.c - a roster holds (node, incarnation) pairs for all members, including its sender. */
#include "common/client/round/roster.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#include "common/ring/layout.h"

struct pair {
    uint32_t index;
    uint64_t incarnation;
};

struct roster {
    _Atomic unsigned refs;
    uint64_t digest;
    uint32_t n;
    struct pair pairs[];
};

struct roster_cache {
    pthread_mutex_t lock;
    struct roster *last;
};

struct roster_cache *roster_cache_new(void)
{
    struct roster_cache *c = calloc(1, sizeof(*c));

    if (c != NULL)
        pthread_mutex_init(&c->lock, NULL);
    return c;
}

void roster_cache_free(struct roster_cache *c)
{
    if (c == NULL)
        return;
    roster_unref(c->last);
    pthread_mutex_destroy(&c->lock);
    free(c);
}

struct roster *roster_get(struct roster_cache *c)
{
    struct roster *r;

    pthread_mutex_lock(&c->lock);
    r = c->last;
    if (r != NULL)
        r->refs++;
    pthread_mutex_unlock(&c->lock);
    return r;
}

void roster_unref(struct roster *r)
{
    if (r != NULL && --r->refs == 0)
        free(r);
}

uint64_t roster_digest(const struct roster *r)
{
    return r != NULL ? r->digest : 0;
}

/* Caches the response's roster. If memory runs out, the next response just carries it again. */
static void remember(struct roster_cache *c, unsigned node, const struct answer *a, uint64_t digest)
{
    struct roster *r = malloc(sizeof(*r) + ((size_t)a->n_known + 2) * sizeof(r->pairs[0]));
    struct roster *old;

    if (r == NULL)
        return;
    *r = (struct roster){.refs = 1, .digest = digest};
    r->pairs[r->n++] = (struct pair){node, a->incarnation};
    r->pairs[r->n++] = (struct pair){node | KNOWN_WHOLE, a->incarnation};
    for (uint32_t i = 0; i < a->n_known; i++) {
        struct pair *p = &r->pairs[r->n];

        answer_known(a, i, &p->index, &p->incarnation);
        r->n += (p->index & ~KNOWN_WHOLE) < LAYOUT_NODES_MAX;
    }
    pthread_mutex_lock(&c->lock);
    old = c->last;
    c->last = r;
    pthread_mutex_unlock(&c->lock);
    roster_unref(old);
}

static int restore(const struct roster *r, unsigned node, struct answer *a, struct buf *own)
{
    buf_set(own, a->known);
    for (const struct pair *p = r->pairs; p < r->pairs + r->n; p++) {
        if ((p->index & ~KNOWN_WHOLE) != node) {
            answer_add_known(own, p->index, p->incarnation);
            a->n_known++;
        }
    }
    a->known = buf_span(own);
    return own->err;
}

int roster_take(struct roster_cache *c, const struct roster *sent, unsigned node, struct answer *a,
                struct buf *own)
{
    uint64_t self, digest;

    if (!answer_find_known(a, KNOWN_SELF, &self))
        return 0;
    if (self != node)
        return -ENOTUNIQ;
    if (!answer_find_known(a, KNOWN_ROSTER, &digest))
        return sent != NULL ? restore(sent, node, a, own) : -EPROTO;
    remember(c, node, a, digest);
    return 0;
}
