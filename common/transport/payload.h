/*
 * payload.h - the bytes of one request and of its answer, sent and received in whatever pieces an
 * HTTP library asks for or delivers. No network I/O.
 */
#ifndef KVFS_COMMON_TRANSPORT_PAYLOAD_H
#define KVFS_COMMON_TRANSPORT_PAYLOAD_H

#include <sys/uio.h>

#include "common/base/rope.h"

struct payload {
    struct span head; /* what is sent, in this order; borrowed */
    struct value body;
    struct rope blocks;
    uint64_t sent;           /* bytes sent so far */
    uint64_t answer_len_max; /* a longer answer is refused */
    struct blob *answer;     /* the bytes received; its len is the room for them */
    size_t answer_len;       /* bytes received so far */
};

/* Returns the length of the request. */
static inline uint64_t payload_len(const struct payload *x)
{
    return x->head.len + x->body.len + x->blocks.len;
}

/* Copies the next bytes to send, at most `room` of them. Returns how many. */
size_t payload_read(struct payload *x, void *out, size_t room);
/*
 * Lists the bytes from position pos on without copying them, in at most `cap` parts, of which none
 * is empty. Returns their number.
 */
size_t payload_gather(const struct payload *x, uint64_t pos, struct iovec *parts, size_t cap);
/* Continues sending from position pos. 0, or -EINVAL if the request is shorter. */
int payload_seek(struct payload *x, uint64_t pos);
/*
 * Adds the next bytes of the answer. announced: the length of the whole answer according to its
 * sender, or -1. The part may already lie in its place. 0, -EFBIG, -ENOMEM, or as spool.h.
 */
int payload_write(struct payload *x, struct span part, int64_t announced);
/* Moves the answer, which may be empty, to *out. 0 or -ENOMEM. */
int payload_take_answer(struct payload *x, struct blob **out);
void payload_fini(struct payload *x);

#endif
