/* buffer_pool.c - a few spare buffers, each large enough for any block list. */
#include "node/replica/tables/buffer_pool.h"

#include <assert.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "common/base/limits.h"
#include "common/proto/block.h"

#define POOLED_LEN_MIN CHUNK_SIZE /* a few of these exceed the node's M_TRIM_THRESHOLD */
/*
 * malloc() puts large buffers 16 bytes into a page, and AMD processors copy there from the page
 * cache at a third of their speed.
 */
#define ALIGNMENT 4096u

static void give_back(void *arg, void *data, size_t len)
{
    struct buffer_pool *p = arg;

    (void)len;
    for (unsigned i = 0; i < BUFFER_POOL_SPARES && data != NULL; i++)
        data = atomic_exchange(&p->spares[i], data);
    free(data);
}

struct blob *buffer_pool_get(struct buffer_pool *p, size_t len)
{
    struct blob *blob;
    void *data = NULL;

    assert(len <= BLOCK_LIST_LEN_MAX);
    if (len < POOLED_LEN_MIN)
        return blob_new(len);
    atomic_store(&p->used, true);
    for (unsigned i = 0; i < BUFFER_POOL_SPARES && data == NULL; i++)
        data = atomic_exchange(&p->spares[i], NULL);
    if (data == NULL)
        data = aligned_alloc(ALIGNMENT, BLOCK_LIST_LEN_MAX);
    blob = data != NULL ? blob_borrow(data, len, give_back, p) : NULL;
    if (blob == NULL)
        free(data);
    return blob;
}

void buffer_pool_trim(struct buffer_pool *p)
{
    for (unsigned i = 0; i < BUFFER_POOL_SPARES; i++)
        free(atomic_exchange(&p->spares[i], NULL));
}

void buffer_pool_tick(struct buffer_pool *p)
{
    if (!atomic_exchange(&p->used, false))
        buffer_pool_trim(p);
}
