/* tar_input.c - holds back the end of what was read, since it may be the trailer and padding. */
#include "ctl/archive/tar_input.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "ctl/archive/member.h"

#define READ_LEN (256U << 10)
#define PADDING_LEN_MAX (64U << 20) /* more than any tape's block */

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
    return in->n_released - in->n_taken;
}

/* Makes the buffer available up to `end`. */
static void release(struct tar_input *in, size_t end)
{
    if (end <= in->n_released)
        return;
    hash_stream_add(in->checksum, span_of(in->buffer.data + in->n_released, end - in->n_released));
    in->n_released = end;
}

static bool has_magic_at(const struct tar_input *in, size_t at)
{
    return span_has_prefix(span_of(in->buffer.data + at, in->buffer.len - at),
                           span_str(TRAILER_MAGIC));
}

/* Returns where the trailer begins if the input ends now: in the last block, or before zeros. */
static size_t find_trailer(const struct tar_input *in)
{
    size_t len = in->buffer.len, last = len - min_u64(len - in->n_released, TAR_BLOCK_LEN);
    uint64_t back = in->n_zeros + TRAILER_TEXT_LEN;

    if (back > len - in->n_released || back > PADDING_LEN_MAX || !has_magic_at(in, len - back))
        return last;
    return min_u64(len - back, last);
}

/* A trailer before zeros may be that of a backup that is a file in this archive. */
static void end_input(struct tar_input *in)
{
    size_t at = in->n_released, len = in->buffer.len - at;

    if (len >= TAR_BLOCK_LEN && has_magic_at(in, at)) {
        memcpy(in->trailer, in->buffer.data + at, TAR_BLOCK_LEN);
        in->state = INPUT_ENDED_IN_TRAILER;
        if (len == TAR_BLOCK_LEN || tar_input_matches_trailer(in))
            return;
    }
    in->state = INPUT_ENDED;
    release(in, in->buffer.len);
}

static size_t without_zeros(const uint8_t *bytes, size_t len)
{
    while (len > 0 && bytes[len - 1] == 0)
        len--;
    return len;
}

static void read_more(struct tar_input *in)
{
    struct buf *b = &in->buffer;
    uint8_t *room;
    ssize_t n;

    b->len -= in->n_taken;
    if (in->n_taken > 0)
        memmove(b->data, b->data + in->n_taken, b->len);
    in->n_released -= in->n_taken;
    in->n_taken = 0;
    room = buf_reserve(b, READ_LEN);
    n = room != NULL ? TEMP_FAILURE_RETRY(read(in->fd, room, READ_LEN)) : -1;
    if (n < 0) {
        in->read_errno = room != NULL ? errno : ENOMEM;
        in->state = INPUT_FAILED;
        release(in, b->len);
    } else if (n == 0) {
        end_input(in);
    } else {
        size_t end = without_zeros(room, (size_t)n);

        in->n_zeros = (end == 0 ? in->n_zeros : 0) + (size_t)n - end;
        b->len += (size_t)n;
        release(in, find_trailer(in));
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
    size_t end;

    bytes.len = min_u64(len, n_available(in));
    end = without_zeros(bytes.data, bytes.len);
    if (end > 0)
        in->zeros_from = in->position + end;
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
