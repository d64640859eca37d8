/* hash_table.c - keeps between an eighth of an entry and one entry per bucket. */
#include "common/base/hash_table.h"

#include <stdlib.h>

#include "common/base/hash.h"

#define ONE_CHAIN_MAX 8U

static struct hash_link **chain_at(struct hash_table *t, size_t i)
{
    return t->buckets != NULL ? &t->buckets[i] : &t->only;
}

static struct hash_link **chain_of(struct hash_table *t, uint64_t hash)
{
    return chain_at(t, hash_fmix64(hash) & t->mask);
}

static void push(struct hash_link **chain, struct hash_link *link)
{
    link->next = *chain;
    *chain = link;
}

/* Each chain is reversed on the way, so that entries with one hash keep their order. */
static void resize(struct hash_table *t, size_t n_buckets)
{
    struct hash_table old = *t;

    t->buckets = calloc(n_buckets, sizeof(struct hash_link *));
    if (t->buckets == NULL) {
        *t = old;
        return;
    }
    t->mask = n_buckets - 1;
    for (size_t i = 0; i <= old.mask; i++) {
        struct hash_link *reversed = NULL, *next;

        for (struct hash_link *link = *chain_at(&old, i); link != NULL; link = next) {
            next = link->next;
            push(&reversed, link);
        }
        for (struct hash_link *link = reversed; link != NULL; link = next) {
            next = link->next;
            push(chain_of(t, link->hash), link);
        }
    }
    free(old.buckets);
}

void hash_table_add(struct hash_table *t, struct hash_link *link, uint64_t hash)
{
    if (t->n > t->mask && t->n >= ONE_CHAIN_MAX)
        resize(t, t->buckets != NULL ? 2 * (t->mask + 1) : (size_t)4 * ONE_CHAIN_MAX);
    link->hash = hash;
    push(chain_of(t, hash), link);
    t->n++;
}

void hash_table_remove(struct hash_table *t, struct hash_link *link)
{
    struct hash_link **at = chain_of(t, link->hash);

    while (*at != link)
        at = &(*at)->next;
    *at = link->next;
    if (--t->n == 0)
        hash_table_fini(t);
    else if (t->n < t->mask / 8)
        resize(t, (t->mask + 1) / 4);
}

struct hash_link *hash_table_find(struct hash_table *t, uint64_t hash, struct hash_link *after)
{
    struct hash_link *link = after != NULL ? after->next : *chain_of(t, hash);

    while (link != NULL && link->hash != hash)
        link = link->next;
    return link;
}

struct hash_link *hash_table_next(struct hash_table *t, struct hash_link *after)
{
    struct hash_link *link = after != NULL ? after->next : NULL;
    size_t i = after != NULL ? (hash_fmix64(after->hash) & t->mask) + 1 : 0;

    while (link == NULL && i <= t->mask)
        link = *chain_at(t, i++);
    return link;
}

void hash_table_fini(struct hash_table *t)
{
    free(t->buckets);
    *t = (struct hash_table){0};
}
