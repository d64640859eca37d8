/* read_cache.c - runs of blocks in a short LRU list, fetched asynchronously. */
#include "fs/file/read_cache.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/param.h>

#include "common/host/budgets.h"

#define RUN_LEN_MAX ((uint64_t)CHUNK_SIZE) /* no run crosses a multiple of this */
#define AHEAD_MAX (8 * RUN_LEN_MAX)
#define SEQUENTIAL_MIN ((uint64_t)128 << 10) /* bytes in sequence that start read-ahead */
#define REORDER_MAX ((uint64_t)256 << 10)    /* the kernel's requests overtake each other */
/* Each block of such a region stays, so that its pages may be read in any order. */
#define REGION_LEN ((uint64_t)4 << 20)
#define RUNS_MAX (REGION_LEN / BLOCK_LEN_MAX + 1)
#define EXCERPTED_SIZE_MIN ((uint64_t)8 << 20) /* much of a smaller value stays cached here */
/* A read that follows a short one in its block outweighs this many that nothing follows. */
#define FOLLOWER_WEIGHT 4u
#define FOLLOWERS_MAX 64u

struct run {
    struct read_cache *cache;
    struct list link; /* empty once evicted */
    unsigned refs;    /* the list, the fetch, and readers */
    const void *owner;
    struct fetch_args args; /* references args.from */
    bool done;
    struct fetch_result result;
    uint64_t n_read; /* bytes handed out */
};

/* How a read relates to its reader's earlier ones. */
struct stride {
    uint64_t before; /* bytes read in sequence before it */
    bool is_nearby;  /* it is within one region of the last */
};

struct read_cache {
    struct cluster *cluster;
    uint64_t len_max;     /* of all runs */
    pthread_mutex_t lock; /* guards all below, and the runs */
    pthread_cond_t fetched;
    struct list runs; /* least recently used first */
    uint64_t len;
    unsigned n_runs, n_fetching;
    unsigned followers; /* the weight of such reads lately: they need whole blocks */
};

static void unref_locked(struct run *r, unsigned n)
{
    r->refs -= n;
    if (r->refs > 0)
        return;
    assert(list_empty(&r->link));
    pinned_unref(r->args.from);
    value_fini(&r->result.value);
    free(r);
}

/* Returns the number of references, 0 or 1, that pass from the list to the caller. */
static unsigned unlist_locked(struct run *r)
{
    if (list_empty(&r->link))
        return 0;
    list_remove(&r->link);
    r->cache->n_runs--;
    r->cache->len -= r->args.length;
    return 1;
}

struct read_cache *read_cache_new(struct cluster *cluster)
{
    struct read_cache *c = calloc(1, sizeof(*c));

    if (c == NULL)
        return NULL;
    c->cluster = cluster;
    c->len_max = memory_budget(MEMORY_READ_AHEAD);
    pthread_mutex_init(&c->lock, NULL);
    pthread_cond_init(&c->fetched, NULL);
    list_init(&c->runs);
    return c;
}

void read_cache_free(struct read_cache *c)
{
    if (c == NULL)
        return;
    pthread_cond_destroy(&c->fetched);
    pthread_mutex_destroy(&c->lock);
    free(c);
}

void read_cache_evict(struct read_cache *c, const void *owner)
{
    pthread_mutex_lock(&c->lock);
    for (struct list *l = c->runs.next, *next; l != &c->runs; l = next) {
        struct run *r = container_of(l, struct run, link);

        next = l->next;
        if (r->owner == owner)
            unref_locked(r, unlist_locked(r));
    }
    pthread_mutex_unlock(&c->lock);
}

/* Ends the fetch. Its reference passes to the caller. */
static void complete_locked(struct run *r, const struct fetch_result *res)
{
    r->result = *res;
    r->done = true;
    r->cache->n_fetching--;
    if (res->err < 0)
        r->refs -= unlist_locked(r);
    pthread_cond_broadcast(&r->cache->fetched);
}

static void on_fetched(void *arg, struct fetch_result *res)
{
    struct run *r = arg;
    struct read_cache *c = r->cache;

    pthread_mutex_lock(&c->lock);
    complete_locked(r, res);
    res->value = (struct value){0};
    unref_locked(r, 1);
    pthread_mutex_unlock(&c->lock);
}

static bool covers(const struct run *r, uint64_t offset, uint64_t length)
{
    return offset < r->args.offset + r->args.length && r->args.offset < offset + length;
}

/* Returns the latest run that has some of these bytes, or NULL. */
static struct run *find_locked(struct read_cache *c, const struct pinned *from, uint64_t offset,
                               uint64_t length)
{
    for (struct list *l = c->runs.prev; l != &c->runs; l = l->prev) {
        struct run *r = container_of(l, struct run, link);

        if (r->args.from == from && covers(r, offset, length))
            return r;
    }
    return NULL;
}

/* Returns the run of whole blocks from `offset` towards `end`. */
static struct fetch_args blocks_of(struct pinned *from, uint64_t offset, uint64_t end)
{
    offset -= offset % BLOCK_LEN_MAX;
    end = MIN(roundup(end, (uint64_t)BLOCK_LEN_MAX), roundup(offset + 1, RUN_LEN_MAX));
    end = MIN(end, pinned_size(from));
    return (struct fetch_args){.from = from, .offset = offset, .length = end - offset};
}

/*
 * Starts fetching a run, and releases the lock meanwhile. Returns it with a reference; NULL: out of
 * memory. is_awaited: the caller has nothing else to start.
 */
static struct run *fetch_locked(struct read_cache *c, const void *owner, struct fetch_args args,
                                bool is_awaited)
{
    struct run *r = malloc(sizeof(*r));
    int err;

    if (r == NULL)
        return NULL;
    *r = (struct run){.cache = c, .refs = 3, .owner = owner, .args = args};
    pinned_ref(args.from);
    list_insert(&c->runs, &r->link);
    c->n_fetching++;
    c->n_runs++;
    c->len += args.length;
    while (c->n_runs > RUNS_MAX || c->len > c->len_max) {
        struct run *oldest = container_of(c->runs.next, struct run, link);

        assert(oldest != r && !list_empty(&oldest->link));
        unref_locked(oldest, unlist_locked(oldest));
    }
    pthread_mutex_unlock(&c->lock);
    err = is_awaited ? cluster_fetch_here(c->cluster, &r->args, on_fetched, r)
                     : cluster_fetch_async(c->cluster, &r->args, on_fetched, r);
    pthread_mutex_lock(&c->lock);
    if (err < 0) {
        complete_locked(r, &(struct fetch_result){.err = err});
        r->refs--;
    }
    return r;
}

static struct stride track_locked(struct readahead *ra, uint64_t offset, uint64_t length)
{
    uint64_t slack = MIN(ra->run_len, REORDER_MAX), end = offset + length;
    struct stride stride = {.is_nearby =
                                MAX(offset, ra->next) - MIN(offset, ra->next) <= REGION_LEN};

    if (offset > ra->next + slack || end + slack < ra->next)
        *ra = (struct readahead){0};
    stride.before = ra->run_len;
    if (end > ra->next) { /* a step back must not widen the slack for the next */
        ra->run_len += MIN(length, end - ra->next);
        ra->next = end;
    }
    return stride;
}

/*
 * Records whether a read follows another in its block. True if the rest of that block is unlikely
 * to be read soon: the read is short and random, as most have been lately, and the value is large.
 * A reader that comes from afar may meet a known block by chance.
 */
static bool is_isolated_locked(struct read_cache *c, const struct extent *range,
                               struct stride stride, bool is_block_known)
{
    uint64_t skip = range->source_offset % BLOCK_LEN_MAX;

    if (is_block_known && stride.before < BLOCK_LEN_MAX)
        c->followers = MIN(c->followers + FOLLOWER_WEIGHT, FOLLOWERS_MAX);
    if (stride.before > 0 || (is_block_known && stride.is_nearby))
        return false;
    c->followers -= c->followers > 0 && !is_block_known;
    return c->followers < 2 * FOLLOWER_WEIGHT && range->source_offset > 0 &&
           range->length <= MIN(BLOCK_LEN_MAX / 2, BLOCK_LEN_MAX - skip) &&
           pinned_size(range->source) > EXCERPTED_SIZE_MIN;
}

static void read_ahead_locked(struct read_cache *c, struct readahead *ra, const struct run *current,
                              uint64_t end)
{
    ra->issued = MAX(ra->issued, current->args.offset + current->args.length);
    while (ra->issued < end && c->n_fetching < c->len_max / RUN_LEN_MAX / 2) {
        uint64_t offset = ra->issued;
        struct run *r = find_locked(c, current->args.from, offset, 1);

        ra->issued = roundup(offset + 1, RUN_LEN_MAX);
        if (r != NULL && r->args.what != FETCH_EXCERPT)
            continue;
        r = fetch_locked(c, current->owner, blocks_of(current->args.from, offset, ra->issued),
                         false);
        if (r != NULL)
            unref_locked(r, 1);
    }
}

/* Limits a reader's window to its share, so that many readers do not evict each other's runs. */
static uint64_t window_max_locked(const struct read_cache *c)
{
    return RUN_LEN_MAX * MAX(2, (c->len_max - c->len) / RUN_LEN_MAX / 2);
}

static int wait_locked(struct caller *who, const struct run *r)
{
    while (!r->done) {
        if (caller_stopped(who))
            return -EINTR;
        caller_wait_step(&r->cache->fetched, &r->cache->lock);
    }
    if (r->result.err < 0)
        who->why = r->result.why;
    return r->result.err;
}

/* Returns the run that has the start of the range, with a reference; NULL: out of memory. */
static struct run *provide_locked(struct read_cache *c, const void *owner,
                                  const struct extent *range, struct stride stride, uint64_t ahead)
{
    uint64_t offset = range->source_offset, block = offset - offset % BLOCK_LEN_MAX;
    struct run *r = find_locked(c, range->source, block, BLOCK_LEN_MAX);
    bool is_isolated = is_isolated_locked(c, range, stride, r != NULL);
    struct fetch_args args = blocks_of(range->source, offset, offset + range->length + ahead);

    if (r != NULL && covers(r, offset, 1)) {
        list_move(&c->runs, &r->link);
        r->refs++;
        return r;
    }
    if (r != NULL) /* an excerpt of other bytes */
        unref_locked(r, unlist_locked(r));
    if (is_isolated && cluster_prefers_excerpt(c->cluster, range->source))
        args = (struct fetch_args){.from = range->source,
                                   .what = FETCH_EXCERPT,
                                   .offset = offset,
                                   .length = range->length};
    return fetch_locked(c, owner, args, ahead == 0);
}

/* An excerpt stays, to show that its block was asked for. */
static bool is_used_up(const struct run *r)
{
    return r->n_read >= r->args.length && r->args.what != FETCH_EXCERPT;
}

int read_cache_read(struct read_cache *c, struct caller *who, const void *owner,
                    struct readahead *ra, const struct extent *range, struct value *out)
{
    uint64_t offset = range->source_offset, ahead = 0;
    struct stride stride;
    struct run *r;
    int err = -ENOMEM;

    pthread_mutex_lock(&c->lock);
    stride = track_locked(ra, offset, range->length);
    if (stride.before >= SEQUENTIAL_MIN)
        ahead = MIN(MIN(8 * stride.before, AHEAD_MAX), window_max_locked(c));
    r = provide_locked(c, owner, range, stride, ahead);
    if (r != NULL) {
        if (ahead > 0)
            read_ahead_locked(c, ra, r,
                              MIN(offset + range->length + ahead, pinned_size(range->source)));
        err = wait_locked(who, r);
        if (err == 0) {
            uint64_t skip = offset - r->args.offset;

            *out = value_slice(r->result.value, skip, MIN(range->length, r->args.length - skip));
            r->n_read += out->len;
        }
        unref_locked(r, 1 + (is_used_up(r) ? unlist_locked(r) : 0));
    }
    pthread_mutex_unlock(&c->lock);
    return err;
}
