/* sizes.c - entries have one length, so a line's number leads to its entry after any seek. */
#include "ctl/offsite/sizes.h"

#include <errno.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"

#define READ_LEN (64U << 10)

int extras_sum_of(int fd, uint64_t *out)
{
    struct hash_stream *sum = hash_stream_new();
    uint8_t bytes[READ_LEN];
    ssize_t n;
    int rc;

    if (sum == NULL)
        return -ENOMEM;
    for (off_t at = 0; (n = pread(fd, bytes, sizeof(bytes), at)) > 0; at += n)
        hash_stream_add(sum, span_of(bytes, (size_t)n));
    rc = n < 0 ? -errno : 0;
    if (rc == 0)
        *out = hash_stream_sum(sum);
    hash_stream_free(sum);
    return rc;
}

void sizes_encode(struct buf *out, uint64_t size)
{
    buf_u64(out, size);
}

static int read_at(FILE *file, void *out, size_t len, off_t offset)
{
    ssize_t n = pread(fileno(file), out, len, offset);

    if (n < 0)
        return -errno;
    return (size_t)n == len ? 0 : -EBADMSG;
}

/* Counts the lines on the way, in either direction. */
static int move_to(struct sizes *s, off_t goal)
{
    uint8_t bytes[READ_LEN];

    while (s->offset != goal) {
        bool is_forward = s->offset < goal;
        size_t len = min_u64(is_forward ? goal - s->offset : s->offset - goal, sizeof(bytes));
        off_t start = is_forward ? s->offset : s->offset - (off_t)len;
        int rc = read_at(s->manifest, bytes, len, start);
        uint64_t n = 0;

        if (rc < 0)
            return rc;
        for (size_t i = 0; i < len; i++)
            n += bytes[i] == '\n';
        s->n_lines = is_forward ? s->n_lines + n : s->n_lines - n;
        s->offset = is_forward ? start + (off_t)len : start;
    }
    return 0;
}

int sizes_find(struct sizes *s, uint64_t *out)
{
    uint8_t entry[sizeof(uint64_t)];
    struct cursor c = cursor_of(span_of(entry, sizeof(entry)));
    off_t line_end = ftello(s->manifest);
    int rc = line_end > 0 ? move_to(s, line_end - 1) : -EBADMSG;

    if (rc == 0)
        rc = read_at(s->file, entry, sizeof(entry), (off_t)(s->n_lines * sizeof(entry)));
    if (rc == 0)
        *out = cursor_u64(&c);
    return rc;
}
