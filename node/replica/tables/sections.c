/* sections.c - a sorted array, in which each section ends where the next one begins. */
#include "node/replica/tables/sections.h"

#include <assert.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"

struct section {
    uint64_t mark;   /* the serial of its last deletion; 0: scanned since */
    uint64_t weight; /* how many sections were merged into it */
    struct span after;
    uint8_t bytes[];
};

struct sections {
    pthread_mutex_t lock;
    struct section **all; /* the first has an empty `after` */
    size_t n, n_bytes, bytes_max;
    uint64_t serial;
};

static struct section *section_new(struct span after, uint64_t mark)
{
    struct section *new = malloc(sizeof(*new) + after.len);

    if (new == NULL)
        return NULL;
    *new = (struct section){mark, 1, span_of(new->bytes, after.len)};
    if (after.len > 0)
        memcpy(new->bytes, after.data, after.len);
    return new;
}

static size_t size_of(const struct section *section)
{
    return sizeof(struct section *) + sizeof(*section) + section->after.len;
}

/* Returns the index of the section that holds the keys just above this one. */
static size_t index_above(const struct sections *s, struct span key)
{
    size_t low = 0, high = s->n;

    while (high - low > 1) {
        size_t mid = low + (high - low) / 2;

        if (span_cmp(s->all[mid]->after, key) <= 0)
            low = mid;
        else
            high = mid;
    }
    return low;
}

static size_t index_of(const struct sections *s, struct span key)
{
    size_t at = index_above(s, key);

    return at - (at > 0 && span_eq(s->all[at]->after, key));
}

void sections_mark(struct sections *s, struct span key)
{
    pthread_mutex_lock(&s->lock);
    s->all[index_of(s, key)]->mark = ++s->serial;
    pthread_mutex_unlock(&s->lock);
}

void sections_mark_all(struct sections *s)
{
    pthread_mutex_lock(&s->lock);
    s->serial++;
    for (size_t i = 0; i < s->n; i++)
        s->all[i]->mark = s->serial;
    pthread_mutex_unlock(&s->lock);
}

uint64_t sections_seek(struct sections *s, struct buf *after)
{
    size_t first, at;
    uint64_t serial;

    pthread_mutex_lock(&s->lock);
    at = first = index_above(s, buf_span(after));
    while (at < s->n && s->all[at]->mark == 0)
        at++;
    serial = at < s->n ? s->serial : 0;
    if (at < s->n && at > first)
        buf_set(after, s->all[at]->after);
    pthread_mutex_unlock(&s->lock);
    return serial;
}

/* Merges the light sections, so that all end up alike. That removes at least a third. */
static void coarsen(struct sections *s)
{
    uint64_t total = 0;
    size_t n_kept = 1;

    for (size_t i = 0; i < s->n; i++)
        total += s->all[i]->weight;
    for (size_t i = 1; i < s->n; i++) {
        struct section *last = s->all[n_kept - 1], *next = s->all[i];

        if ((last->weight + next->weight) * s->n > 3 * total) {
            s->all[n_kept++] = next;
            continue;
        }
        last->weight += next->weight;
        last->mark = max_u64(last->mark, next->mark);
        s->n_bytes -= size_of(next);
        free(next);
    }
    s->n = n_kept;
}

/* Puts the n new sections in place of those in [at, end). False: out of memory. */
static bool replace(struct sections *s, size_t at, size_t end, struct section **new, size_t n)
{
    struct section **all = reallocarray(s->all, s->n + n, sizeof(struct section *));

    if (all == NULL)
        return false;
    s->all = all;
    for (size_t i = at; i < end; i++) {
        s->n_bytes -= size_of(all[i]);
        free(all[i]);
    }
    memmove(all + at + n, all + end, (s->n - end) * sizeof(struct section *));
    for (size_t i = 0; i < n; i++) {
        all[at + i] = new[i];
        s->n_bytes += size_of(new[i]);
    }
    s->n += n - (end - at);
    return true;
}

static bool redraw_locked(struct sections *s, const struct scanned_page *page, struct section **new)
{
    struct span last = page->more ? page->ends[page->n_ends - 1] : (struct span){0};
    size_t first = index_above(s, page->after), end = page->more ? index_above(s, last) + 1 : s->n;
    size_t covered = page->more ? index_of(s, last) + 1 : s->n;
    uint64_t mark = 0;

    for (size_t i = first; i < covered; i++)
        mark = max_u64(mark, s->all[i]->mark);
    for (size_t i = 0; i <= page->n_ends; i++)
        new[i]->mark = mark > page->serial ? mark : 0;
    if (page->more) { /* the rest of the section in which the page ends */
        new[page->n_ends]->mark = s->all[end - 1]->mark;
        new[page->n_ends]->weight = s->all[end - 1]->weight;
    }
    first += !span_eq(s->all[first]->after, page->after);
    return replace(s, first, end, new, page->n_ends + 1);
}

void sections_redraw(struct sections *s, const struct scanned_page *page)
{
    struct section **new = calloc(page->n_ends + 1, sizeof(struct section *));
    size_t n = 0;

    assert(!page->more || page->n_ends > 0);
    while (new != NULL && n <= page->n_ends &&
           (new[n] = section_new(n > 0 ? page->ends[n - 1] : page->after, 0)) != NULL)
        n++;
    pthread_mutex_lock(&s->lock);
    if (n > page->n_ends && redraw_locked(s, page, new))
        n = 0;
    if (s->n_bytes > s->bytes_max)
        coarsen(s);
    pthread_mutex_unlock(&s->lock);
    while (n > 0)
        free(new[--n]);
    free(new);
}

struct sections *sections_new(size_t bytes_max)
{
    struct sections *s = malloc(sizeof(*s));
    struct section *only = section_new((struct span){0}, 1);

    if (s != NULL)
        *s = (struct sections){PTHREAD_MUTEX_INITIALIZER, .bytes_max = bytes_max, .serial = 1};
    if (s != NULL && only != NULL && replace(s, 0, 0, &only, 1))
        return s;
    free(only);
    free(s);
    return NULL;
}

void sections_free(struct sections *s)
{
    if (s == NULL)
        return;
    for (size_t i = 0; i < s->n; i++)
        free(s->all[i]);
    free(s->all);
    pthread_mutex_destroy(&s->lock);
    free(s);
}
