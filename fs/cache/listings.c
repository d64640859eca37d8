/* listings.c - keeps pages of directory listings, see listings.h. */
#include "fs/cache/listings.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#include "common/base/hash.h"
#include "common/base/hash_table.h"
#include "common/base/list.h"
#include "common/proto/key_class.h"

struct page {
    struct page *next;
    struct buf start_after;
    uint32_t limit;
    struct list_result res;
    struct cache_mark mark;
    size_t bytes;
};

/* The pages of one directory. */
struct listing {
    struct hash_link link;
    struct list used; /* listings.used */
    struct buf prefix;
    struct page *pages;
};

struct listings {
    struct inode_table *inodes;
    size_t bytes_max;
    pthread_mutex_t lock; /* all below; taken before the inode table's */
    struct hash_table by_prefix;
    struct list used; /* most recently read first */
    size_t bytes;
};

static void page_free(struct page *p)
{
    buf_fini(&p->start_after);
    list_result_fini(&p->res);
    free(p);
}

static struct listing *find_locked(struct listings *l, struct span prefix)
{
    uint64_t hash = hash_xxh3(prefix);

    for (struct hash_link *at = NULL; (at = hash_table_find(&l->by_prefix, hash, at)) != NULL;)
        if (span_eq(buf_span(&container_of(at, struct listing, link)->prefix), prefix))
            return container_of(at, struct listing, link);
    return NULL;
}

static void drop_locked(struct listings *l, struct listing *d)
{
    if (d == NULL)
        return;
    hash_table_remove(&l->by_prefix, &d->link);
    list_remove(&d->used);
    while (d->pages != NULL) {
        struct page *page = d->pages;

        d->pages = page->next;
        l->bytes -= page->bytes;
        page_free(page);
    }
    buf_fini(&d->prefix);
    free(d);
}

static void make_room_locked(struct listings *l, size_t bytes)
{
    for (struct list *at = l->used.prev; l->bytes + bytes > l->bytes_max && at != &l->used;) {
        at = at->prev;
        drop_locked(l, container_of(at->next, struct listing, used));
    }
}

static void drop_below(void *arg, struct span prefix)
{
    struct listings *l = (struct listings *)arg;

    pthread_mutex_lock(&l->lock);
    drop_locked(l, find_locked(l, prefix));
    pthread_mutex_unlock(&l->lock);
}

static void drop_all(void *arg)
{
    struct listings *l = (struct listings *)arg;

    pthread_mutex_lock(&l->lock);
    make_room_locked(l, l->bytes_max + 1);
    pthread_mutex_unlock(&l->lock);
}

int listings_new(struct inode_table *inodes, size_t bytes_max, struct listings **out)
{
    struct listings *l = calloc(1, sizeof(*l));

    if (l == NULL)
        return -ENOMEM;
    l->inodes = inodes;
    l->bytes_max = bytes_max;
    list_init(&l->used);
    pthread_mutex_init(&l->lock, NULL);
    cache_set_listener(inodes, (struct cache_listener){drop_below, drop_all, l});
    *out = l;
    return 0;
}

void listings_free(struct listings *l)
{
    if (l == NULL)
        return;
    cache_set_listener(l->inodes, (struct cache_listener){0});
    drop_all(l);
    pthread_mutex_destroy(&l->lock);
    free(l);
}

static int copy_result(const struct list_result *from, struct list_result *to)
{
    *to = (struct list_result){.n = from->n, .more = from->more, .followed = from->followed};
    buf_add_span(&to->entries, buf_span(&from->entries));
    buf_add_span(&to->next, buf_span(&from->next));
    return to->entries.err < 0 ? to->entries.err : to->next.err;
}

static struct page *find_page(const struct listing *d, const struct list_args *args)
{
    struct page *p = d != NULL ? d->pages : NULL;

    while (p != NULL &&
           (p->limit != args->limit || !span_eq(buf_span(&p->start_after), args->start_after)))
        p = p->next;
    return p;
}

bool listings_get(struct listings *l, const struct list_args *args, struct list_result *out,
                  struct cache_mark *mark)
{
    struct listing *d;
    struct page *p;
    bool there;

    if (l == NULL)
        return false;
    pthread_mutex_lock(&l->lock);
    d = find_locked(l, args->prefix);
    p = find_page(d, args);
    there = p != NULL && copy_result(&p->res, out) == 0;
    if (there) {
        out->cached = true;
        *mark = p->mark;
        list_remove(&d->used);
        list_insert(l->used.next, &d->used);
    } else if (p != NULL) {
        list_result_fini(out);
    }
    pthread_mutex_unlock(&l->lock);
    return there;
}

static bool page_covers(const struct page *p, struct span key)
{
    return span_cmp(buf_span(&p->start_after), key) < 0 &&
           (!p->res.more || span_cmp(key, buf_span(&p->res.next)) <= 0);
}

static bool page_has(const struct page *p, struct span key)
{
    struct cursor c = cursor_of(buf_span(&p->res.entries));
    struct entry e;
    int order = -1;

    while (order < 0 && entry_next(&c, &e) > 0)
        order = span_cmp(e.prefix_len > 0 ? span_of(e.key.data, e.prefix_len) : e.key, key);
    return order == 0;
}

bool listings_contradict(struct listings *l, struct span key, bool exists)
{
    const struct listing *d;
    bool differs = false;

    if (l == NULL)
        return false;
    pthread_mutex_lock(&l->lock);
    d = find_locked(l, key_parent(key));
    for (const struct page *p = d != NULL ? d->pages : NULL; p != NULL && !differs; p = p->next)
        differs = page_covers(p, key) && page_has(p, key) != exists;
    pthread_mutex_unlock(&l->lock);
    return differs;
}

static struct page *page_new(const struct list_args *args, const struct list_result *res)
{
    struct page *p = calloc(1, sizeof(*p));

    if (p == NULL)
        return NULL;
    p->limit = args->limit;
    if (buf_set(&p->start_after, args->start_after) < 0 || copy_result(res, &p->res) < 0) {
        page_free(p);
        return NULL;
    }
    p->bytes = sizeof(*p) + p->start_after.len + p->res.entries.len + p->res.next.len;
    return p;
}

static struct listing *listing_of_locked(struct listings *l, struct span prefix)
{
    struct listing *d = find_locked(l, prefix);

    if (d != NULL)
        return d;
    d = calloc(1, sizeof(*d));
    if (d == NULL)
        return NULL;
    if (buf_set(&d->prefix, prefix) < 0) {
        buf_fini(&d->prefix);
        free(d);
        return NULL;
    }
    hash_table_add(&l->by_prefix, &d->link, hash_xxh3(prefix));
    list_insert(l->used.next, &d->used);
    return d;
}

void listings_put(struct listings *l, const struct list_args *args, const struct list_result *page,
                  const struct cache_mark *mark)
{
    bool missed = page->n == 0 && args->prefix.len > 0;
    struct page *p = l != NULL && mark->epoch != 0 && !missed ? page_new(args, page) : NULL;
    struct listing *d = NULL;

    if (p == NULL)
        return;
    p->mark = *mark;
    pthread_mutex_lock(&l->lock);
    if (p->bytes <= l->bytes_max && cache_mark_holds(l->inodes, mark)) {
        make_room_locked(l, p->bytes);
        d = listing_of_locked(l, args->prefix);
    }
    if (d != NULL && find_page(d, args) == NULL) {
        p->next = d->pages;
        d->pages = p;
        l->bytes += p->bytes;
        p = NULL;
    }
    pthread_mutex_unlock(&l->lock);
    if (p != NULL)
        page_free(p);
}
