/*
 * ops_log.h - the request log: a memory file with the beginning of each request that a worker has
 * read. The kernel copies a request straight into a cell, so no crash can come in between. The next
 * worker asks the kernel which of them still wait for an answer.
 *
 * The layout belongs to STATE_TABLE_VERSION. Not thread-safe; nothing here blocks.
 */
#ifndef KVFS_FS_OPS_OPS_LOG_H
#define KVFS_FS_OPS_OPS_LOG_H

#include <linux/fuse.h>

#include "common/base/list.h"

#define CELL_REQUEST_LEN 1016U /* holds a rename with two names of the greatest length */

struct request_cell {
    struct fuse_in_header head;
    char body[CELL_REQUEST_LEN - sizeof(struct fuse_in_header)];
    _Atomic uint64_t progress; /* see struct caller */
};

/* The right to use a cell. */
struct logged_request {
    struct list link;
    struct request_cell *cell;
};

struct request_log {
    int fuse_fd;
    struct log_file *file;
    struct list unused;
};

static inline struct logged_request *logged_at(struct list *link)
{
    return container_of(link, struct logged_request, link);
}

/* Maps the file, or private memory if log_fd is -1. Close *log even after an error. */
int request_log_open(struct request_log *log, int log_fd);
/* Takes the cells over, once no other worker uses them. Unanswered requests go to *pending. */
int request_log_load(struct request_log *log, int fuse_fd, struct list *pending);
void request_log_close(struct request_log *log); /* all cells must have been given back */
/* Returns an unused cell, on no list. NULL: there is none. */
struct logged_request *request_log_take(struct request_log *log);
void request_log_give_back(struct request_log *log, struct logged_request *r);
/* Answers a request with an errno. */
void request_log_fail(const struct request_log *log, const struct request_cell *cell, int code);
/* Has the kernel report again that the caller got a signal, if it did. */
void request_log_renew_interrupt(const struct request_log *log, const struct request_cell *cell);

#endif
