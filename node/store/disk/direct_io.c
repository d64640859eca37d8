/* direct_io.c - copies to an aligned buffer, because blocks lie anywhere in their message. */
#include "node/store/disk/direct_io.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/base/minmax.h"
#include "common/host/budgets.h"

#define BUFFER_LEN (2U << 20) /* one huge page, which the kernel pins at once */
#define BUDGET_DIVISOR 8U     /* the buffers are this much smaller than the messages' budget */

/* NULL: all are in use, or memory is short. */
static struct direct_buffer *take_buffer(struct direct_io *d)
{
    uint64_t n = memory_budget(MEMORY_BLOCK_BODIES) / BUDGET_DIVISOR / BUFFER_LEN;

    for (size_t i = 0; i < min_u64(n, DIRECT_IO_BUFFERS_MAX); i++) {
        struct direct_buffer *b = &d->buffers[i];

        if (atomic_exchange(&b->is_taken, true))
            continue;
        if (b->data == NULL && (b->data = aligned_alloc(BUFFER_LEN, BUFFER_LEN)) != NULL)
            (void)madvise(b->data, BUFFER_LEN, MADV_HUGEPAGE);
        if (b->data != NULL)
            return b;
        b->is_taken = false;
    }
    return NULL;
}

/* EINVAL means that the device needs a coarser alignment, or that a short write has lost it. */
static int write_pages(int fd, uint8_t *buffer, struct span *rest)
{
    while (rest->len >= DIRECT_IO_ALIGNMENT) {
        size_t len = min_u64(rest->len - rest->len % DIRECT_IO_ALIGNMENT, BUFFER_LEN);
        ssize_t n = write(fd, memcpy(buffer, rest->data, len), len);

        if (n < 0)
            return errno == EINVAL || errno == EINTR ? 0 : -errno;
        *rest = span_of(rest->data + n, rest->len - (size_t)n);
    }
    return 0;
}

int direct_io_write(struct direct_io *d, int fd, struct span *rest)
{
    struct direct_buffer *b = rest->len >= DIRECT_IO_ALIGNMENT ? take_buffer(d) : NULL;
    int err = 0;

    if (b == NULL)
        return 0;
    if (fcntl(fd, F_SETFL, O_DIRECT) == 0) {
        err = write_pages(fd, b->data, rest);
        if (fcntl(fd, F_SETFL, 0) < 0 && err == 0)
            err = -errno;
    }
    b->is_taken = false;
    return err;
}

void direct_io_fini(struct direct_io *d)
{
    for (size_t i = 0; i < DIRECT_IO_BUFFERS_MAX; i++)
        free(d->buffers[i].data);
}
