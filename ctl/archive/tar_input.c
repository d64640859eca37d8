/* tar_input.c - holds back the last block that was read, since it may be the trailer. */
#include "ctl/archive/tar_input.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "ctl/archive/member.h"

#define READ_LEN (256U << 10)

int tar_input_init(struct tar_input *in, int fd)
{
    *in = (struct tar_input){.fd = fd, .checksum = hash_stream_new()};
    return in->checksum != NULL && buf_reserve(&in->buffer, READ_LEN) != NULL ? 0 : -ENOMEM;
}

void tar_input_fini(struct tar_input *in)
{
    hash_stream_free(in->checksum);
    buf_fini(&in->buffer);
}

static size_t n_available(const struct tar_input *in)
{
    size_t n = in->buffer.len - in->n_taken;

    return in->state == INPUT_OPEN ? n - min_u64(n, TAR_BLOCK_LEN) : n;
}

static void end_input(struct tar_input *in)
{
    struct buf *b = &in->buffer;

    in->state = INPUT_ENDED;
    if (b->len < TAR_BLOCK_LEN)
        return;
    memcpy(in->trailer, b->data + b->len - TAR_BLOCK_LEN, TAR_BLOCK_LEN);
    if (span_has_prefix(span_of(in->trailer, TAR_BLOCK_LEN), span_str(TRAILER_MAGIC))) {
        b->len -= TAR_BLOCK_LEN;
        in->state = INPUT_ENDED_IN_TRAILER;
    }
}

static void read_more(struct tar_input *in)
{
    struct buf *b = &in->buffer;
    uint8_t *room;
    ssize_t n;

    b->len -= in->n_taken;
    memmove(b->data, b->data + in->n_taken, b->len);
    in->n_taken = 0;
    room = buf_reserve(b, READ_LEN);
    n = room != NULL ? TEMP_FAILURE_RETRY(read(in->fd, room, READ_LEN)) : -1;
    if (n < 0) {
        in->read_errno = room != NULL ? errno : ENOMEM;
        in->state = INPUT_FAILED;
    } else if (n == 0) {
        end_input(in);
    } else {
        b->len += (size_t)n;
    }
}

struct span tar_input_peek(struct tar_input *in, size_t len)
{
    while (in->state == INPUT_OPEN && n_available(in) < len)
        read_more(in);
    return span_of(in->buffer.data + in->n_taken, min_u64(len, n_available(in)));
}

struct span tar_input_take(struct tar_input *in, uint64_t len)
{
    struct span bytes = tar_input_peek(in, len > 0);
    size_t end = min_u64(len, n_available(in));

    bytes.len = end;
    while (end > 0 && bytes.data[end - 1] == 0)
        end--;
    if (end > 0)
        in->zeros_from = in->position + end;
    hash_stream_add(in->checksum, bytes);
    in->position += bytes.len;
    in->n_taken += bytes.len;
    return bytes;
}

bool tar_input_matches_trailer(const struct tar_input *in)
{
    char expected[TAR_BLOCK_LEN];

    trailer_encode(expected, hash_stream_sum(in->checksum));
    return in->state == INPUT_ENDED_IN_TRAILER &&
           memcmp(expected, in->trailer, sizeof(expected)) == 0;
}

int tar_input_fail(const struct tar_input *in, struct err *err)
{
    if (in->state == INPUT_FAILED)
        return err_set(err, -EIO, "cannot read the archive: %s%s", strerror(in->read_errno),
                       in->read_errno == EIO ? "; copy it with ddrescue, and use the copy" : "");
    return err_set(err, -EBADMSG,
                   "the archive is truncated after %" PRIu64 " bytes; check that the command that "
                   "wrote or copied it succeeded",
                   in->position + n_available(in));
}
