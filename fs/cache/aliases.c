/* aliases.c - a direct-mapped table. An entry counts for as long as its mark holds. */
#include "fs/cache/aliases.h"

#include <assert.h>
#include <pthread.h>
#include <stdlib.h>

#include "common/base/hash.h"

#define N_SLOTS 4096U /* several pages of a listing */

struct slot {
    struct buf bytes; /* the key, a '/' and the home; empty: the slot is free */
    size_t key_len;
    uint64_t group, id;
    struct cache_mark mark;
};

struct aliases {
    struct inode_table *inodes;
    pthread_mutex_t lock; /* innermost */
    struct slot slots[N_SLOTS];
};

struct aliases *aliases_new(struct inode_table *inodes)
{
    struct aliases *a = calloc(1, sizeof(*a));

    if (a != NULL) {
        a->inodes = inodes;
        pthread_mutex_init(&a->lock, NULL);
    }
    return a;
}

void aliases_free(struct aliases *a)
{
    if (a == NULL)
        return;
    for (unsigned i = 0; i < N_SLOTS; i++)
        buf_fini(&a->slots[i].bytes);
    pthread_mutex_destroy(&a->lock);
    free(a);
}

static struct slot *lock_slot(struct aliases *a, struct span key)
{
    pthread_mutex_lock(&a->lock);
    return &a->slots[hash_xxh3(key) % N_SLOTS];
}

void aliases_put(struct aliases *a, struct span key, struct alias alias,
                 const struct cache_mark *mark)
{
    struct slot *s = lock_slot(a, key);

    assert(alias.id != 0);
    buf_set(&s->bytes, key);
    buf_u8(&s->bytes, '/');
    buf_add_span(&s->bytes, alias.home);
    if (s->bytes.err == 0) {
        s->key_len = key.len;
        s->group = alias.group;
        s->id = alias.id;
        s->mark = cache_mark_then(mark, key, span_of(s->bytes.data, key.len + 1));
    } else {
        buf_fini(&s->bytes);
    }
    pthread_mutex_unlock(&a->lock);
}

/* True if the entries after a key show that nothing is below it. "a.c" sorts before "a/". */
static bool has_nothing_below(struct span key, struct cursor rest, bool has_more)
{
    struct entry e;

    while (entry_next(&rest, &e) > 0) {
        if (e.key.len <= key.len || !span_has_prefix(e.key, key) || e.key.data[key.len] > '/')
            return true;
        if (e.key.data[key.len] == '/')
            return false;
    }
    return !has_more;
}

void aliases_put_page(struct aliases *a, const struct list_result *page,
                      const struct cache_mark *mark)
{
    struct cursor c = cursor_of(buf_span(&page->entries));
    struct entry e;

    while (entry_next(&c, &e) > 0)
        if (e.link_id != 0 && e.prefix_len == 0 && has_nothing_below(e.key, c, page->more))
            aliases_put(a, e.key, entry_alias(&e), mark);
}

struct alias aliases_get(struct aliases *a, struct span key, struct buf *home)
{
    const struct slot *s = lock_slot(a, key);
    struct cache_mark mark = s->mark;
    struct alias alias = {0};

    if (s->bytes.len > 0 && span_eq(span_of(s->bytes.data, s->key_len), key) &&
        buf_set(home, span_of(s->bytes.data + key.len + 1, s->bytes.len - key.len - 1)) == 0)
        alias = (struct alias){.group = s->group, .id = s->id, .home = buf_span(home)};
    pthread_mutex_unlock(&a->lock);
    return alias.id != 0 && cache_mark_holds(a->inodes, &mark) ? alias : (struct alias){0};
}
