/*
 * tar_input.h - the bytes of an archive up to its trailer, with look-ahead and their checksum.
 * Calls block as the file does. A read error looks like the end, and tar_input_fail() reports it.
 */
#ifndef KVFS_CTL_ARCHIVE_TAR_INPUT_H
#define KVFS_CTL_ARCHIVE_TAR_INPUT_H

#include "common/base/err.h"
#include "ctl/archive/ustar.h"

struct tar_input {
    uint64_t position;   /* bytes taken */
    uint64_t zeros_from; /* the bytes taken from here on are all zero */
    enum { INPUT_OPEN, INPUT_ENDED, INPUT_ENDED_IN_TRAILER, INPUT_FAILED } state;

    /* Private: */
    int fd, read_errno;
    struct hash_stream *checksum;
    struct buf buffer;
    size_t n_taken, n_released; /* of the buffer; the latter are in the checksum */
    uint64_t n_zeros;           /* at the end of what was read */
    char trailer[TAR_BLOCK_LEN];
};

/* Borrows fd. 0 or -ENOMEM; call tar_input_fini() either way. */
int tar_input_init(struct tar_input *in, int fd);
void tar_input_fini(struct tar_input *in);
/* Returns the next `len` bytes, or fewer at the end. They are valid until the next call. */
struct span tar_input_peek(struct tar_input *in, size_t len);
/* The same, but moves on, and may return fewer than `len` unless they were peeked at. */
struct span tar_input_take(struct tar_input *in, uint64_t len);
/* True if there is a trailer, and it has the checksum of the bytes before it. */
bool tar_input_matches_trailer(const struct tar_input *in);
/* Explains why the input has ended too soon. Returns -EBADMSG, or -EIO after a read error. */
int tar_input_fail(const struct tar_input *in, struct err *err);

#endif
