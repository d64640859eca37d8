/* block_queue.c - blocks that wait in memory for the next write: a ring. */
#include "node/store/disk/block_queue.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

struct entry {
    struct block_ref ref;
    struct value bytes;
};

struct block_queue {
    pthread_cond_t released;
    pthread_mutex_t lock; /* guards the fields below; never held during I/O */
    bool has_writer;
    uint64_t head, tail; /* how many blocks were ever popped, and added */
    struct entry ring[BLOCK_QUEUE_MAX];
};

static struct entry *entry_at(struct block_queue *q, uint64_t position)
{
    return &q->ring[position % BLOCK_QUEUE_MAX];
}

struct block_queue *block_queue_new(void)
{
    struct block_queue *q = calloc(1, sizeof(*q));

    if (q == NULL)
        return NULL;
    pthread_cond_init(&q->released, NULL);
    pthread_mutex_init(&q->lock, NULL);
    return q;
}

void block_queue_free(struct block_queue *q)
{
    if (q == NULL)
        return;
    block_queue_pop(q, (unsigned)(q->tail - q->head));
    pthread_mutex_destroy(&q->lock);
    pthread_cond_destroy(&q->released);
    free(q);
}

static bool add_locked(struct block_queue *q, const struct block *blocks, unsigned n)
{
    if (q->tail - q->head + n > BLOCK_QUEUE_MAX)
        return false;
    for (unsigned i = 0; i < n; i++) {
        struct entry *e = entry_at(q, q->tail + i);

        e->ref = blocks[i].ref;
        if (value_copy(blocks[i].bytes, &e->bytes) < 0) {
            for (unsigned k = 0; k < i; k++)
                value_fini(&entry_at(q, q->tail + k)->bytes);
            return false;
        }
    }
    q->tail += n;
    return true;
}

bool block_queue_add(struct block_queue *q, const struct block *blocks, unsigned n)
{
    bool added;

    pthread_mutex_lock(&q->lock);
    added = add_locked(q, blocks, n);
    pthread_mutex_unlock(&q->lock);
    return added;
}

int block_queue_get(struct block_queue *q, struct block_ref ref, uint8_t *out)
{
    int len = -ENOENT;

    pthread_mutex_lock(&q->lock);
    for (uint64_t at = q->tail; at > q->head && len < 0; at--) {
        const struct entry *e = entry_at(q, at - 1);

        if (!block_ref_eq(e->ref, ref))
            continue;
        len = (int)e->bytes.len;
        if (out != NULL && len > 0)
            memcpy(out, e->bytes.data, e->bytes.len);
    }
    pthread_mutex_unlock(&q->lock);
    return len;
}

/* Becomes the writer, unless the head reaches `goal` first. */
static bool acquire_locked(struct block_queue *q, uint64_t goal)
{
    while (q->has_writer && q->head < goal)
        pthread_cond_wait(&q->released, &q->lock);
    if (q->head >= goal)
        return false;
    q->has_writer = true;
    return true;
}

void block_queue_acquire(struct block_queue *q)
{
    pthread_mutex_lock(&q->lock);
    (void)acquire_locked(q, UINT64_MAX);
    pthread_mutex_unlock(&q->lock);
}

bool block_queue_acquire_if_pending(struct block_queue *q)
{
    bool acquired;

    pthread_mutex_lock(&q->lock);
    acquired = acquire_locked(q, q->tail);
    pthread_mutex_unlock(&q->lock);
    return acquired;
}

unsigned block_queue_peek(struct block_queue *q, struct block out[BLOCK_QUEUE_MAX])
{
    unsigned n = 0;

    pthread_mutex_lock(&q->lock);
    for (uint64_t at = q->head; at < q->tail; at++) {
        const struct entry *e = entry_at(q, at);

        out[n++] = (struct block){.ref = e->ref, .bytes = value_span(e->bytes)};
    }
    pthread_mutex_unlock(&q->lock);
    return n;
}

void block_queue_pop(struct block_queue *q, unsigned n)
{
    pthread_mutex_lock(&q->lock);
    for (unsigned i = 0; i < n; i++)
        value_fini(&entry_at(q, q->head++)->bytes);
    pthread_mutex_unlock(&q->lock);
}

void block_queue_release(struct block_queue *q)
{
    pthread_mutex_lock(&q->lock);
    q->has_writer = false;
    pthread_cond_broadcast(&q->released);
    pthread_mutex_unlock(&q->lock);
}
