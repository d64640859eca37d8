/* dead_ranges.c - a sorted array of disjoint key ranges, split by puts and joined by scans. */
#include "node/replica/tables/dead_ranges.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

/* Scans fill half of this. When puts have split their way through the rest, all is forgotten. */
#define BYTES_MAX (8u << 20)
#define RANGE_OVERHEAD 64u
#define RUN_MIN 16u /* a seek costs about as much as walking over this many */
#define WATCHED_LEN_MAX (256u << 10)
#define SECTIONS_BYTES_MAX (2u << 20)

/* The keys in [from, to). */
struct range {
    struct span from, to;
    uint8_t bytes[];
};

/* A position in key order: that of the key, or the next possible one. */
struct bound {
    struct span key;
    bool above;
};

struct dead_ranges {
    pthread_mutex_t lock;
    struct range **ranges;
    _Atomic size_t n;
    size_t cap, n_bytes;
    _Atomic uint64_t n_deletes;
    struct sections *sections;
    struct list puts; /* pending */
    bool watching;
    struct buf watched; /* the keys put since dead_ranges_watch(), as u16 bytes */
};

static struct span write_bound(uint8_t *out, struct bound b)
{
    memcpy(out, b.key.data, b.key.len);
    out[b.key.len] = 0;
    return span_of(out, b.key.len + b.above);
}

static struct range *range_new(struct bound from, struct bound to)
{
    struct range *r = malloc(sizeof(*r) + from.key.len + to.key.len + 2);

    if (r != NULL) {
        r->from = write_bound(r->bytes, from);
        r->to = write_bound(r->bytes + r->from.len, to);
    }
    return r;
}

static size_t range_size(const struct range *r)
{
    return RANGE_OVERHEAD + r->from.len + r->to.len;
}

/* Returns the index of the first range that ends after the key, or n. */
static size_t search(const struct dead_ranges *d, struct span key)
{
    size_t low = 0, high = d->n;

    while (low < high) {
        size_t mid = low + (high - low) / 2;

        if (span_cmp(d->ranges[mid]->to, key) <= 0)
            low = mid + 1;
        else
            high = mid;
    }
    return low;
}

static bool contains(const struct dead_ranges *d, struct span key, size_t *at)
{
    *at = search(d, key);
    return *at < d->n && span_cmp(d->ranges[*at]->from, key) <= 0;
}

static void erase(struct dead_ranges *d, size_t at, size_t end)
{
    if (at == end)
        return;
    for (size_t i = at; i < end; i++) {
        d->n_bytes -= range_size(d->ranges[i]);
        free(d->ranges[i]);
    }
    memmove(d->ranges + at, d->ranges + end, (d->n - end) * sizeof(struct range *));
    d->n -= end - at;
}

static bool make_room(struct dead_ranges *d)
{
    struct range **grown;

    if (d->n < d->cap)
        return true;
    grown = reallocarray(d->ranges, 2 * d->cap + 16, sizeof(struct range *));
    if (grown == NULL)
        return false;
    d->ranges = grown;
    d->cap = 2 * d->cap + 16;
    return true;
}

/* Takes r, which may be NULL or empty. */
static void insert(struct dead_ranges *d, size_t at, struct range *r)
{
    if (r == NULL || span_cmp(r->from, r->to) >= 0 || !make_room(d)) {
        free(r);
        return;
    }
    memmove(d->ranges + at + 1, d->ranges + at, (d->n - at) * sizeof(struct range *));
    d->ranges[at] = r;
    d->n_bytes += range_size(r);
    d->n++;
}

static void split(struct dead_ranges *d, struct span key)
{
    struct range *left, *right;
    size_t at;

    if (!contains(d, key, &at))
        return;
    if (d->n_bytes > BYTES_MAX) {
        erase(d, 0, d->n);
        sections_mark_all(d->sections);
        d->n_deletes += UINT32_MAX;
        return;
    }
    left = range_new((struct bound){d->ranges[at]->from, false}, (struct bound){key, false});
    right = range_new((struct bound){key, true}, (struct bound){d->ranges[at]->to, false});
    erase(d, at, at + 1);
    insert(d, at, right);
    insert(d, at, left);
}

bool dead_ranges_find(struct dead_ranges *d, struct span key, struct buf *end)
{
    bool found;
    size_t at;

    if (d->n == 0)
        return false;
    pthread_mutex_lock(&d->lock);
    found = contains(d, key, &at);
    if (found)
        buf_set(end, d->ranges[at]->to);
    pthread_mutex_unlock(&d->lock);
    return found && end->err == 0;
}

void dead_ranges_begin_put(struct dead_ranges *d, struct pending_put *put, struct span key)
{
    put->key = key;
    pthread_mutex_lock(&d->lock);
    list_insert(&d->puts, &put->link);
    split(d, key);
    pthread_mutex_unlock(&d->lock);
}

void dead_ranges_end_put(struct dead_ranges *d, struct pending_put *put, bool tombstone)
{
    if (tombstone)
        sections_mark(d->sections, put->key);
    pthread_mutex_lock(&d->lock);
    list_remove(&put->link);
    d->n_deletes += tombstone;
    if (d->watching) {
        buf_bytes16(&d->watched, put->key);
        d->watching = d->watched.err == 0 && d->watched.len <= WATCHED_LEN_MAX;
    }
    pthread_mutex_unlock(&d->lock);
}

uint64_t dead_ranges_n_deletes(const struct dead_ranges *d)
{
    return d->n_deletes;
}

struct sections *dead_ranges_sections(const struct dead_ranges *d)
{
    return d->sections;
}

static bool begins_within(const struct dead_ranges *d, size_t i, const struct dead_run *run)
{
    return i < d->n && (run->before.len == 0 || span_cmp(d->ranges[i]->from, run->before) < 0);
}

static bool wants(const struct dead_ranges *d, const struct dead_run *run)
{
    return (run->n >= RUN_MIN && d->n_bytes <= BYTES_MAX / 2) ||
           begins_within(d, search(d, run->after), run);
}

bool dead_ranges_wants(struct dead_ranges *d, const struct dead_run *run)
{
    bool wanted;

    pthread_mutex_lock(&d->lock);
    wanted = wants(d, run);
    pthread_mutex_unlock(&d->lock);
    return wanted;
}

/* A key outside the run is still in no range. A mass deletion puts thousands during each scan. */
static void split_if_within(struct dead_ranges *d, const struct dead_run *run, struct span key)
{
    if (span_cmp(key, run->after) >= 0 && (run->before.len == 0 || span_cmp(key, run->before) <= 0))
        split(d, key);
}

/* Replaces the ranges within the run by one that spans them and its tombstones. */
static void join(struct dead_ranges *d, const struct dead_run *run)
{
    struct bound from = {run->first, false}, to = {run->last, true};
    size_t at = search(d, run->after), end = at;
    struct range *joined;

    while (begins_within(d, end, run))
        end++;
    if (at < end && (run->first.len == 0 || span_cmp(d->ranges[at]->from, run->first) < 0))
        from.key = d->ranges[at]->from;
    if (at < end && span_cmp(d->ranges[end - 1]->to, run->last) > 0)
        to = (struct bound){d->ranges[end - 1]->to, false};
    joined = range_new(from, to);
    erase(d, at, end);
    insert(d, at, joined);
    for (struct cursor c = cursor_of(buf_span(&d->watched)); cursor_left(&c) > 0;)
        split_if_within(d, run, cursor_bytes16(&c));
    for (struct list *put = d->puts.next; put != &d->puts; put = put->next)
        split_if_within(d, run, container_of(put, struct pending_put, link)->key);
}

bool dead_ranges_add(struct dead_ranges *d, const struct dead_run *run)
{
    bool kept;

    pthread_mutex_lock(&d->lock);
    kept = d->watching && wants(d, run);
    if (kept)
        join(d, run);
    pthread_mutex_unlock(&d->lock);
    return kept;
}

static void set_watching(struct dead_ranges *d, bool watching)
{
    pthread_mutex_lock(&d->lock);
    buf_fini(&d->watched);
    d->watching = watching;
    pthread_mutex_unlock(&d->lock);
}

void dead_ranges_watch(struct dead_ranges *d)
{
    set_watching(d, true);
}

void dead_ranges_unwatch(struct dead_ranges *d)
{
    set_watching(d, false);
}

int dead_ranges_new(struct dead_ranges **out)
{
    struct dead_ranges *d = calloc(1, sizeof(*d));

    if (d == NULL || (d->sections = sections_new(SECTIONS_BYTES_MAX)) == NULL) {
        free(d);
        return -ENOMEM;
    }
    pthread_mutex_init(&d->lock, NULL);
    list_init(&d->puts);
    *out = d;
    return 0;
}

void dead_ranges_free(struct dead_ranges *d)
{
    if (d == NULL)
        return;
    erase(d, 0, d->n);
    free(d->ranges);
    sections_free(d->sections);
    buf_fini(&d->watched);
    pthread_mutex_destroy(&d->lock);
    free(d);
}
