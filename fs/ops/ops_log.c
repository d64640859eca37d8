/* ops_log.c - the cells of the request log, and what the kernel knows about their requests. */
#include "fs/ops/ops_log.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#define CELLS_MAX 65536U /* one for each thread, and for each call that waits without one */
#define INTERRUPT_BIT 1U /* in the id of the interrupt that belongs to a request */

struct log_file {
    _Atomic uint64_t n_cells; /* that were ever used */
    alignas(sizeof(struct request_cell)) struct request_cell cells[CELLS_MAX];
};

static int answer(const struct request_log *log, uint64_t unique, int code)
{
    struct fuse_out_header reply = {.len = sizeof(reply), .error = -code, .unique = unique};

    return write(log->fuse_fd, &reply, sizeof(reply)) < 0 ? -errno : 0;
}

/* Answering a request's interrupt has no effect, but fails once the request is answered. */
static bool is_pending(const struct request_log *log, const struct request_cell *cell)
{
    return cell->head.opcode != FUSE_INTERRUPT && cell->head.unique != 0 &&
           answer(log, cell->head.unique | INTERRUPT_BIT, 0) != -ENOENT;
}

void request_log_fail(const struct request_log *log, const struct request_cell *cell, int code)
{
    (void)answer(log, cell->head.unique, code);
}

void request_log_renew_interrupt(const struct request_log *log, const struct request_cell *cell)
{
    (void)answer(log, cell->head.unique | INTERRUPT_BIT, EAGAIN);
}

static struct logged_request *logged_new(struct request_cell *cell)
{
    struct logged_request *r = malloc(sizeof(*r));

    if (r != NULL) {
        list_init(&r->link);
        r->cell = cell;
    }
    return r;
}

void request_log_give_back(struct request_log *log, struct logged_request *r)
{
    list_remove(&r->link);
    list_insert(&log->unused, &r->link);
}

struct logged_request *request_log_take(struct request_log *log)
{
    struct logged_request *r;

    if (!list_empty(&log->unused)) {
        r = logged_at(log->unused.prev);
        list_remove(&r->link);
        return r;
    }
    return log->file->n_cells < CELLS_MAX ? logged_new(&log->file->cells[log->file->n_cells++])
                                          : NULL;
}

int request_log_open(struct request_log *log, int log_fd)
{
    int flags = log_fd >= 0 ? MAP_SHARED : MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;
    void *mapping;

    *log = (struct request_log){.fuse_fd = -1};
    list_init(&log->unused);
    if (log_fd >= 0 && ftruncate(log_fd, sizeof(*log->file)) < 0)
        return -errno;
    mapping = mmap(NULL, sizeof(*log->file), PROT_READ | PROT_WRITE, flags, log_fd, 0);
    if (mapping == MAP_FAILED)
        return -errno;
    log->file = mapping;
    return 0;
}

int request_log_load(struct request_log *log, int fuse_fd, struct list *pending)
{
    log->fuse_fd = fuse_fd;
    if (log->file->n_cells > CELLS_MAX)
        return -EBADMSG;
    for (size_t i = 0; i < log->file->n_cells; i++) {
        struct logged_request *r = logged_new(&log->file->cells[i]);

        if (r == NULL)
            return -ENOMEM;
        list_insert(is_pending(log, r->cell) ? pending : &log->unused, &r->link);
    }
    return 0;
}

void request_log_close(struct request_log *log)
{
    for (struct list *l = log->unused.next, *next; l != &log->unused; l = next) {
        next = l->next;
        free(logged_at(l));
    }
    if (log->file != NULL)
        (void)munmap(log->file, sizeof(*log->file));
}
