/*
 * upload.c - stages a request body part by part.
 *
 * Every staged value has a lease to renew. To keep their number logarithmic in the size of the
 * body, each run of BLOCK_FANOUT equally long ones is joined into one by a further stage.
 *
 * The first bytes go to a buffer that is not charged. A longer body is then admitted with the
 * memory for two parts, which are short unless memory is plentiful. From there on the sender is
 * paused until the memory for the next part is reserved. That comes from the budget while much of
 * it is free, otherwise from the next own part that is released. So admitted uploads never wait for
 * each other, and a slow replica cannot use up the memory of other requests.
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

#include "common/base/minmax.h"
#include "common/cluster/cluster_usage.h"

#define FIRST_CAP (BUDGET_FREE_LEN + UPLOAD_PIECE_MAX)
#define LEAN_PART_LEN (BUDGET_LEAN_LEN / 2)

_Static_assert(FIRST_CAP < LEAN_PART_LEN, "the first buffer is never staged as a full part");
_Static_assert(LEAN_PART_LEN % BLOCK_LEN_MAX == 0, "the value shares the data blocks of parts");

enum upload_state {
    RECEIVING,
    QUEUED,   /* until the budget admits it */
    PAUSED,   /* until there is memory and a free stage for another part */
    DRAINING, /* the body has ended; until no stage is under way */
    ENDED,
};

enum room_state { ROOM_UNCHECKED, ROOM_CHECKING, ROOM_CHECKED };

struct upload {
    struct upload_opts opts;
    struct buf key;
    struct value part;    /* being filled; only the caller's thread uses it */
    pthread_mutex_t lock; /* all below. Dropping a part takes it */
    unsigned refs;        /* the owner, each part and each stage */
    enum upload_state state;
    struct budget_claim memory;
    size_t part_len;    /* of a full part; 0 before the admission */
    uint64_t offset;    /* of `part` in the body */
    size_t reserved;    /* of `memory`, for parts to come */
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

/* Returns the length of the part that starts at this offset; 0 beyond the end. */
static size_t part_len_at(const struct upload *u, uint64_t offset)
{
    uint64_t left = offset < u->opts.length ? u->opts.length - offset : 0;

    return (size_t)min_u64(left, u->part_len);
}

static bool reserve_next_part_locked(struct upload *u)
{
    size_t len = part_len_at(u, u->offset + u->part_len);

    if (u->reserved >= len)
        return true;
    if (!budget_try(&u->memory, u->memory.len + len - u->reserved, FOR_PIPELINING))
        return false;
    u->reserved = len;
    return true;
}

static bool may_receive_locked(struct upload *u)
{
    return u->room != ROOM_CHECKING && u->n_stages < UPLOAD_STAGES_MAX &&
           reserve_next_part_locked(u);
}

static void note_admission_locked(struct upload *u, int err)
{
    u->state = RECEIVING;
    u->reserved = (size_t)u->memory.len;
    if (err < 0)
        u->err = err_set(&u->why, err, NO_ROOM_TEXT);
}

static void on_admission(struct budget_claim *c, int err)
{
    struct upload *u = container_of(c, struct upload, memory);

    pthread_mutex_lock(&u->lock);
    note_admission_locked(u, err);
    pthread_mutex_unlock(&u->lock);
    u->opts.wake(u->opts.arg);
}

/* An append is never lean: it needs the memory again, to shift its staged parts into place. */
static void admit_locked(struct upload *u)
{
    uint64_t len = min_u64(u->opts.length, 2 * UPLOAD_PART_LEN);
    bool is_lean = len > BUDGET_LEAN_LEN && !u->opts.appends &&
                   !budget_try(&u->memory, len, FOR_LARGE_BUFFERS);
    int r = budget_reserve(&u->memory, is_lean ? BUDGET_LEAN_LEN : len, on_admission);

    u->part_len = is_lean ? LEAN_PART_LEN : UPLOAD_PART_LEN;
    if (r == BUDGET_WAIT)
        u->state = QUEUED;
    else
        note_admission_locked(u, r);
}

/* Drops a reference, and wakes the owner if its wait is over. */
static void unref_unlock(struct upload *u)
{
    const struct upload_opts opts = u->opts;
    bool last = --u->refs == 0;
    bool resumes = u->state == PAUSED && (u->err < 0 || may_receive_locked(u));
    bool drained = u->state == DRAINING && (u->err < 0 || u->n_stages == 0);

    if (resumes || drained)
        u->state = resumes ? RECEIVING : ENDED;
    pthread_mutex_unlock(&u->lock);
    if (resumes || drained)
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
    uint64_t size = n * run->length;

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

/* Takes the result of a stage. Returns the stage that joins the run it completes, or NULL. */
static struct stage *add_staged_locked(struct upload *u, uint64_t offset, struct pinned *staged)
{
    struct extent *extents = extents_of(u);
    size_t at = 0, rank;

    while (extents[at].offset != offset)
        at++;
    extents[at].source = pinned_ref(staged);
    rank = (size_t)(offset / extents[at].length % BLOCK_FANOUT);
    if (at - rank + BLOCK_FANOUT > n_extents(u))
        return NULL;
    for (size_t i = at - rank; i < at - rank + BLOCK_FANOUT; i++)
        if (extents[i].source == NULL || extents[i].length != extents[at].length)
            return NULL;
    return stage_new_locked(u, at - rank, BLOCK_FANOUT);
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
    if (u->reserved == 0 && (u->state == RECEIVING || u->state == PAUSED))
        u->reserved = len;
    else
        budget_give(&u->memory, len);
    unref_unlock(u);
}

/* Allocates an empty part with room for cap bytes. */
static int part_new_locked(struct upload *u, size_t cap, struct value *out)
{
    struct blob *blob;
    void *data;

    if (u->err < 0) /* it has ended a wait for memory */
        return u->err;
    assert(cap > 0 && cap <= u->reserved);
    data = malloc(cap);
    blob = data == NULL ? NULL : blob_borrow(data, cap, on_part_released, u);
    if (blob == NULL) {
        free(data);
        return -ENOMEM;
    }
    u->reserved -= cap;
    u->refs++;
    *out = (struct value){blob, blob->data, 0};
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

/* Allocates the first buffer, or replaces it with a whole part. */
static int grow_part(struct upload *u)
{
    struct value old = u->part;
    int err;

    if (old.blob == NULL) {
        u->part.blob = blob_new((size_t)min_u64(u->opts.length, FIRST_CAP));
        if (u->part.blob == NULL)
            return -ENOMEM;
        u->part.data = u->part.blob->data;
        return 0;
    }
    pthread_mutex_lock(&u->lock);
    err = part_new_locked(u, part_len_at(u, 0), &u->part);
    pthread_mutex_unlock(&u->lock);
    if (err < 0)
        return err;
    memcpy(u->part.blob->data, old.data, old.len);
    u->part.len = old.len;
    value_fini(&old);
    return 0;
}

/* Stages the current part, which is full, and begins the next. */
static int next_part(struct upload *u)
{
    struct value full = u->part;
    struct stage *s = NULL;
    int err;

    pthread_mutex_lock(&u->lock);
    err = add_part_locked(u);
    if (err == 0)
        err = part_new_locked(u, part_len_at(u, u->offset), &u->part);
    if (err == 0)
        s = stage_new_locked(u, n_extents(u) - 1, 1);
    pthread_mutex_unlock(&u->lock);
    if (err < 0)
        return err;
    value_fini(&full);
    start_with_room(u, s);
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
    u->state = ENDED;
    u->err = -ECANCELED; /* from here on, stages leave the extents alone */
    budget_give(&u->memory, u->reserved);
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
            int err = u->part.len <= FIRST_CAP ? grow_part(u) : next_part(u);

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
    err = copy_to_parts(u, bytes);
    pthread_mutex_lock(&u->lock);
    if (u->err == 0)
        u->err = err;
    if (u->err == 0 && u->part_len == 0 && u->part.len > BUDGET_FREE_LEN)
        admit_locked(u);
    else if (u->err == 0 && u->offset > 0 && !may_receive_locked(u))
        u->state = PAUSED;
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
