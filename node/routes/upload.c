/*
 * upload.c - stages a request body part by part.
 *
 * Each part begins in a small buffer that is not charged. The sender is then paused until there is
 * memory for the part: a claim that suffices for a short one, and a loan for the rest (budget.h).
 * A part is short only if the upload has no other in memory, for whose release it could wait. So
 * admitted uploads never wait for each other, and a slow replica cannot use up the memory of other
 * requests.
 *
 * Every staged value has a lease to renew. To keep their number logarithmic in the size of the
 * body, a further stage joins those that fill a window: an aligned range of UPLOAD_PART_LEN, or of
 * BLOCK_FANOUT smaller windows. No part crosses the end of a window.
 *
 * Nothing is sent before the replicas are known to have room. A write that only a minority stores
 * fails, but later writes may build on it, so a repeated append would show several times.
 */
#include "node/routes/upload.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "common/base/minmax.h"
#include "common/cluster/cluster_usage.h"
#include "common/host/budgets.h"

#define FIRST_CAP (BUDGET_FREE_LEN + UPLOAD_PIECE_MAX)

static_assert(FIRST_CAP < BUDGET_LEAN_LEN, "the first buffer fits into any part");
static_assert(BUDGET_LEAN_LEN % BLOCK_LEN_MAX == 0, "the value shares the data blocks of parts");
static_assert(UPLOAD_PART_LEN % BUDGET_LEAN_LEN == 0, "short parts fill a window");

enum upload_state {
    RECEIVING,
    QUEUED,   /* until the budget admits it */
    PAUSED,   /* until there is memory and a free stage for another part */
    DRAINING, /* the body has ended; until no stage is under way */
    ENDED,
    FREED, /* by its owner; parts and stages may remain */
};

enum room_state { ROOM_UNCHECKED, ROOM_CHECKING, ROOM_CHECKED };

struct upload {
    struct upload_opts opts;
    struct buf key;
    struct value part;    /* being filled; only the caller's thread uses it and the next */
    bool is_charged;      /* `part` is no longer in its first buffer */
    pthread_mutex_t lock; /* all below. Dropping a part takes it */
    unsigned refs;        /* the owner, each part and each stage */
    enum upload_state state;
    struct budget_claim memory;
    uint64_t offset;    /* of `part` in the body */
    size_t granted;     /* the length of `part` once it leaves its first buffer; 0: not known */
    uint64_t held;      /* of `memory`, by that grant and by the parts that exist */
    struct buf extents; /* struct extent[] up to `offset`; no source yet: being staged */
    unsigned n_stages;  /* under way; the check of the room counts as one */
    _Atomic enum room_state room;
    struct disk_query room_query;
    struct run_args room_args;
    struct stage *first_stage; /* while it waits for that check; or NULL */
    int err;
    struct err why;
};

struct stage {
    struct upload *upload;
    uint64_t offset; /* in the body */
    struct stage_args args;
    struct extent sources[BLOCK_FANOUT];
};

static struct extent *extents_of(const struct upload *u)
{
    return (struct extent *)(void *)u->extents.data;
}

static size_t n_extents(const struct upload *u)
{
    return u->extents.len / sizeof(struct extent);
}

static void release_sources(struct extent *extents, size_t n)
{
    for (size_t i = 0; i < n; i++)
        pinned_unref(extents[i].source);
}

/* --- flow control ----------------------------------------------------------------------------- */

/* Returns the memory without which the upload cannot go on. */
static uint64_t need_locked(const struct upload *u)
{
    uint64_t shift_len = min_u64(4 * memory_budget(MEMORY_REWRITE), 2 * UPLOAD_PART_LEN);

    if (u->state == FREED)
        return 0;
    if (u->opts.appends && u->offset > 0) /* its write shifts the staged parts into place */
        return roundup(shift_len, BUDGET_LEAN_LEN);
    return min_u64(u->opts.length, BUDGET_LEAN_LEN);
}

/* Returns the loan that would raise `has` to len. */
static uint64_t shortfall(uint64_t has, uint64_t len)
{
    return roundup(len - min_u64(has, len), BUDGET_LEAN_LEN);
}

static void give_back_locked(struct upload *u)
{
    struct budget_claim *m = &u->memory;
    uint64_t kept = max_u64(u->held, need_locked(u));

    budget_repay(m, m->borrowed - min_u64(m->borrowed, shortfall(m->len, kept)));
    if (u->state == FREED)
        budget_give(m, m->len - min_u64(m->len, kept));
}

/* Finds memory for the current part of an admitted upload, without waiting. */
static bool grant_part_locked(struct upload *u)
{
    struct budget_claim *m = &u->memory;
    uint64_t len =
        min_u64(u->opts.length - u->offset, UPLOAD_PART_LEN - u->offset % UPLOAD_PART_LEN);
    uint64_t has = m->len + m->borrowed, need = need_locked(u);

    if (u->held == 0 && has >= need)
        budget_borrow(m, shortfall(has, len));
    else if (!budget_borrow_ahead(m, shortfall(has, max_u64(u->held + len, need))))
        return false;
    u->granted = (size_t)min_u64(len, m->len + m->borrowed - u->held);
    u->held += u->granted;
    return true;
}

static void note_admission_locked(struct upload *u, int err)
{
    u->state = RECEIVING;
    if (err < 0)
        u->err = err_set(&u->why, err, NO_ROOM_TEXT);
    else
        (void)grant_part_locked(u); /* it has what it needs, and holds nothing */
}

static void on_admission(struct budget_claim *c, int err)
{
    struct upload *u = container_of(c, struct upload, memory);

    pthread_mutex_lock(&u->lock);
    note_admission_locked(u, err);
    pthread_mutex_unlock(&u->lock);
    u->opts.wake(u->opts.arg);
}

/* Gets memory for the current part, or makes the upload wait. It is queued only with no part. */
static void request_part_locked(struct upload *u)
{
    int r;

    u->state = PAUSED;
    if (u->room == ROOM_CHECKING || u->n_stages >= UPLOAD_STAGES_MAX)
        return;
    if (u->memory.len > 0 && grant_part_locked(u)) {
        u->state = RECEIVING;
    } else if (u->held == 0) {
        budget_repay(&u->memory, u->memory.borrowed);
        r = budget_reserve(&u->memory, need_locked(u), on_admission);
        if (r == BUDGET_WAIT)
            u->state = QUEUED;
        else
            note_admission_locked(u, r);
    }
}

/* Drops a reference, and wakes the owner if its wait is over. */
static void unref_unlock(struct upload *u)
{
    const struct upload_opts opts = u->opts;
    bool last = --u->refs == 0;
    enum upload_state before = u->state;
    bool wakes;

    if (before == PAUSED && u->err < 0)
        u->state = RECEIVING;
    else if (before == PAUSED)
        request_part_locked(u);
    else if (before == DRAINING && (u->err < 0 || u->n_stages == 0))
        u->state = ENDED;
    wakes = u->state != before && u->state != QUEUED;
    pthread_mutex_unlock(&u->lock);
    if (wakes)
        opts.wake(opts.arg);
    if (last) {
        pthread_mutex_destroy(&u->lock);
        buf_fini(&u->key);
        free(u);
    }
}

/* --- staging ---------------------------------------------------------------------------------- */

/* Moves n extents from index `first` on into a new stage, and leaves one in their place. */
static struct stage *stage_new_locked(struct upload *u, size_t first, size_t n)
{
    struct extent *run = extents_of(u) + first;
    struct stage *s = malloc(sizeof(*s));
    uint64_t size = run[n - 1].offset + run[n - 1].length - run->offset;

    assert(n <= BLOCK_FANOUT);
    if (s == NULL) {
        u->err = -ENOMEM;
        return NULL;
    }
    s->upload = u;
    s->offset = run->offset;
    s->args = (struct stage_args){
        .key = buf_span(&u->key),
        .patch = {.size = size, .extents = s->sources, .n_extents = n},
        .is_first = first == 0 && n == 1,
        .stripe = u->opts.is_whole_value ? stripe_at(s->offset) : STRIPE_ANY,
    };
    for (size_t i = 0; i < n; i++) {
        s->sources[i] = run[i];
        s->sources[i].offset -= s->offset;
    }
    *run = (struct extent){.offset = s->offset, .length = size};
    memmove(run + 1, run + n, (n_extents(u) - first - n) * sizeof(*run));
    u->extents.len -= (n - 1) * sizeof(*run);
    u->n_stages++;
    u->refs++;
    return s;
}

/* Takes the result of a stage. Returns the stage that joins the window it fills, or NULL. */
static struct stage *add_staged_locked(struct upload *u, uint64_t offset, struct pinned *staged)
{
    struct extent *extents = extents_of(u);
    uint64_t window = UPLOAD_PART_LEN, start;
    size_t first = 0, end;

    while (extents[first].offset != offset)
        first++;
    extents[first].source = pinned_ref(staged);
    while (window <= extents[first].length)
        window *= BLOCK_FANOUT;
    start = offset - offset % window;
    if (start + window > u->offset)
        return NULL;
    while (extents[first].offset > start)
        first--;
    for (end = first; end < n_extents(u) && extents[end].offset < start + window; end++)
        if (extents[end].source == NULL)
            return NULL;
    return stage_new_locked(u, first, end - first);
}

static void note_end_locked(struct upload *u, const struct stage_result *res)
{
    u->n_stages--;
    if (u->err == 0 && res->err < 0) {
        u->err = res->err;
        u->why = res->why;
    }
}

/* Frees the stage. Returns the one that follows from it, or NULL. */
static struct stage *stage_end(struct stage *s, const struct stage_result *res)
{
    struct upload *u = s->upload;
    struct stage *join = NULL;

    release_sources(s->sources, s->args.patch.n_extents);
    pthread_mutex_lock(&u->lock);
    note_end_locked(u, res);
    if (u->err == 0)
        join = add_staged_locked(u, s->offset, res->pinned);
    assert(join == NULL || u->refs > 1);
    unref_unlock(u);
    free(s);
    return join;
}

static void on_staged(void *arg, struct stage_result *res);

static void stage_start(struct stage *s)
{
    while (s != NULL) {
        int err = cluster_stage_async(s->upload->opts.cluster, &s->args, on_staged, s);

        s = err < 0 ? stage_end(s, &(struct stage_result){.err = err}) : NULL;
    }
}

static void on_staged(void *arg, struct stage_result *res)
{
    stage_start(stage_end(arg, res));
}

/* --- room on the replicas --------------------------------------------------------------------- */

/* The first stage starts before the owner is woken, which may send the next. */
static void end_room_check(struct upload *u, int err, const struct err *why)
{
    struct stage_result res = {.err = err, .why = *why};

    if (u->first_stage != NULL)
        stage_start(err == 0 ? u->first_stage : stage_end(u->first_stage, &res));
    pthread_mutex_lock(&u->lock);
    u->room = ROOM_CHECKED;
    note_end_locked(u, &res);
    pthread_mutex_unlock(&u->lock);
}

static void on_room_checked(void *arg, int err, const struct err *why)
{
    struct upload *u = arg;

    end_room_check(u, err, why);
    pthread_mutex_lock(&u->lock);
    unref_unlock(u);
}

/* Only the first part counts, since replaced values make way for the rest. */
static uint64_t room_needed(const struct upload *u)
{
    uint64_t len = u->offset + u->part.len;

    return len > 0 && u->opts.appends ? len + INLINE_VALUE_MAX : len; /* it rewrites the end */
}

/* Starts the stage, which may be NULL, once the replicas are known to have room. */
static void start_with_room(struct upload *u, struct stage *s)
{
    struct disk_query q = {buf_span(&u->key), room_needed(u), DISK_QUERY_FRESH_US};
    int err;

    if (u->room == ROOM_UNCHECKED && q.needed > 0 &&
        !disk_query_is_needless(cluster_health(u->opts.cluster), &q)) {
        /* No other thread knows the upload yet. */
        u->room = ROOM_CHECKING;
        u->room_query = q;
        u->room_args = (struct run_args){cluster_query_disks, &u->room_query};
        u->first_stage = s;
        u->n_stages++;
        u->refs++;
        err = cluster_run_async(u->opts.cluster, &u->room_args, on_room_checked, u);
        if (err < 0) {
            end_room_check(u, err, &(struct err){0});
            u->refs--; /* the owner is calling, so it is not the last, and nobody waits */
        }
        return;
    }
    if (u->room == ROOM_UNCHECKED)
        u->room = ROOM_CHECKED;
    stage_start(s);
}

/* --- parts ------------------------------------------------------------------------------------ */

static void on_part_released(void *arg, void *data, size_t len)
{
    struct upload *u = arg;

    free(data);
    pthread_mutex_lock(&u->lock);
    u->held -= len;
    give_back_locked(u);
    unref_unlock(u);
}

/* Moves the current part out of its first buffer, if it has been granted memory. */
static int grow_part_locked(struct upload *u)
{
    struct value first = u->part;
    struct blob *blob;
    void *data;

    if (u->granted == 0)
        return 0;
    data = malloc(u->granted);
    blob = data == NULL ? NULL : blob_borrow(data, u->granted, on_part_released, u);
    if (blob == NULL) {
        free(data);
        return -ENOMEM;
    }
    u->part = (struct value){blob, memcpy(data, first.data, first.len), first.len};
    u->is_charged = true;
    u->granted = 0;
    u->refs++;
    value_fini(&first);
    return 0;
}

/* Appends an extent with the bytes of the current part. */
static int add_part_locked(struct upload *u)
{
    struct extent e = {.offset = u->offset, .length = u->part.len};

    if (buf_reserve(&u->extents, sizeof(e)) == NULL)
        return -ENOMEM;
    e.source = pinned_of_value(u->part);
    if (e.source == NULL)
        return -ENOMEM;
    buf_add(&u->extents, &e, sizeof(e));
    u->offset += e.length;
    return 0;
}

/* Stages the current part, which is full. */
static int stage_part(struct upload *u)
{
    struct stage *s = NULL;
    int err;

    assert(u->is_charged);
    pthread_mutex_lock(&u->lock);
    err = add_part_locked(u);
    if (err == 0)
        s = stage_new_locked(u, n_extents(u) - 1, 1);
    pthread_mutex_unlock(&u->lock);
    if (err < 0)
        return err;
    value_fini(&u->part);
    u->is_charged = false;
    start_with_room(u, s);
    return 0;
}

/* Stages the current part, if there is one, and begins the next in a first buffer. */
static int next_part(struct upload *u)
{
    int err = u->part.blob != NULL ? stage_part(u) : 0;
    struct blob *blob;

    if (err < 0)
        return err;
    blob = blob_new((size_t)min_u64(u->opts.length - u->offset, FIRST_CAP));
    if (blob == NULL)
        return -ENOMEM;
    u->part = (struct value){blob, blob->data, 0};
    return 0;
}

/* --- the owner's calls ------------------------------------------------------------------------ */

/*
 * False if len bytes exceed the capacity of too many of the key's replicas. Their free space would
 * not tell: replaced values make way when a disk fills.
 */
static bool may_fit(struct cluster *c, struct span key, uint64_t len)
{
    const struct ring *ring = cluster_layout(c)->ring;
    const unsigned *replicas = ring_replicas(ring, key);
    unsigned n = 0;

    for (unsigned i = 0; i < ring_n_replicas(ring); i++) {
        uint64_t capacity = health_get(cluster_health(c), replicas[i]).disk_total;

        n += capacity == 0 || len <= capacity; /* 0: not known */
    }
    return n >= ring_majority(ring);
}

int upload_check_capacity(const struct upload_opts *opts, struct err *why)
{
    if (opts->length != UINT64_MAX && opts->length > UPLOAD_PART_LEN &&
        !may_fit(opts->cluster, opts->key, opts->length))
        return err_set(why, -ENOSPC, "%llu bytes exceed the capacity of this key's replicas",
                       (unsigned long long)opts->length);
    return 0;
}

int upload_new(const struct upload_opts *opts, struct upload **out)
{
    struct upload *u = calloc(1, sizeof(*u));
    int err;

    if (u == NULL)
        return -ENOMEM;
    u->opts = *opts;
    u->memory = (struct budget_claim){.budget = opts->memory, .x = opts->x};
    u->refs = 1;
    pthread_mutex_init(&u->lock, NULL);
    buf_add_span(&u->key, opts->key);
    err = u->key.err;
    if (err < 0)
        upload_free(u);
    else
        *out = u;
    return err;
}

void upload_free(struct upload *u)
{
    if (u == NULL)
        return;
    pthread_mutex_lock(&u->lock);
    assert(u->state == RECEIVING || u->state == ENDED);
    u->state = FREED;
    u->err = -ECANCELED; /* from here on, stages leave the extents alone */
    u->held -= u->granted;
    give_back_locked(u);
    budget_detach(&u->memory);
    pthread_mutex_unlock(&u->lock);
    release_sources(extents_of(u), n_extents(u));
    buf_fini(&u->extents);
    value_fini(&u->part);
    pthread_mutex_lock(&u->lock);
    unref_unlock(u);
}

/* Returns what upload_add() and upload_finish() return. */
static int result_unlock(struct upload *u, struct err *why)
{
    int r = u->state == RECEIVING || u->state == ENDED ? u->err : UPLOAD_WAIT;

    if (r < 0)
        *why = u->why;
    pthread_mutex_unlock(&u->lock);
    return r;
}

static int copy_to_parts(struct upload *u, struct span bytes)
{
    while (bytes.len > 0) {
        size_t n;

        if (u->part.blob == NULL || u->part.len == u->part.blob->len) {
            int err = next_part(u);

            if (err < 0)
                return err;
        }
        n = u->part.blob->len - u->part.len;
        n = n < bytes.len ? n : bytes.len;
        memcpy(u->part.blob->data + u->part.len, bytes.data, n);
        u->part.len += n;
        bytes = span_of(bytes.data + n, bytes.len - n);
    }
    return 0;
}

int upload_add(struct upload *u, struct span bytes, struct err *why)
{
    int err;

    assert(bytes.len <= UPLOAD_PIECE_MAX && u->offset + u->part.len + bytes.len <= u->opts.length);
    pthread_mutex_lock(&u->lock);
    err = u->err < 0 ? u->err : grow_part_locked(u);
    pthread_mutex_unlock(&u->lock);
    if (err == 0)
        err = copy_to_parts(u, bytes);
    pthread_mutex_lock(&u->lock);
    if (u->err == 0)
        u->err = err;
    if (u->err == 0 && !u->is_charged && u->offset + u->part.len > BUDGET_FREE_LEN)
        request_part_locked(u);
    return result_unlock(u, why);
}

int upload_finish(struct upload *u, struct err *why)
{
    start_with_room(u, NULL);
    pthread_mutex_lock(&u->lock);
    u->state = u->err == 0 && u->n_stages > 0 ? DRAINING : ENDED;
    if (u->state == ENDED && u->err == 0 && u->part.len > 0)
        u->err = add_part_locked(u);
    return result_unlock(u, why);
}

struct patch upload_patch(struct upload *u, uint64_t keep)
{
    struct extent *extents = extents_of(u);
    struct patch p = {.keep = keep, .size = keep, .extents = extents, .n_extents = n_extents(u)};

    for (size_t i = 0; i < p.n_extents; i++) {
        extents[i].offset = p.size;
        p.size += extents[i].length;
    }
    return p;
}
