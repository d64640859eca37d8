/* payload.c - the bytes of one request and of its answer. */
#include "common/transport/payload.h"

#include <errno.h>
#include <string.h>

#include "common/base/limits.h"
#include "common/io/spool.h"

#define ROOM_FIRST (16u << 10) /* for an answer of unknown length */

/* Copies the bytes of part from position pos on; part itself begins at position `start`. */
static size_t copy_from(struct span part, uint64_t start, uint64_t pos, uint8_t *out, size_t room)
{
    size_t skip, n;

    if (pos < start || pos - start >= part.len)
        return 0;
    skip = (size_t)(pos - start);
    n = part.len - skip < room ? part.len - skip : room;
    memcpy(out, part.data + skip, n);
    return n;
}

/*
 * Calls spool_pass() for what was sent, except for the last chunk: the same value may be on its way
 * to other nodes, at about the same speed.
 */
static void pass_sent(const struct payload *x, uint64_t sent)
{
    uint64_t to = sent > x->head.len + CHUNK_SIZE ? sent - x->head.len - CHUNK_SIZE : 0, from;

    if (to > x->body.len)
        to = x->body.len;
    from = to > 2 * CHUNK_SIZE ? to - 2 * CHUNK_SIZE : 0;

    spool_pass(x->body, (size_t)from, (size_t)to);
}

size_t payload_read(struct payload *x, void *out, size_t room)
{
    uint8_t *to = out;
    size_t n = copy_from(x->head, 0, x->sent, to, room);

    n += copy_from(value_span(x->body), x->head.len, x->sent + n, to + n, room - n);
    if (n < room)
        n += rope_read(&x->blocks, x->sent + n - x->head.len - x->body.len, to + n, room - n);
    if ((x->sent + n) / CHUNK_SIZE != x->sent / CHUNK_SIZE)
        pass_sent(x, x->sent + n);
    x->sent += n;
    return n;
}

size_t payload_gather(const struct payload *x, uint64_t pos, struct iovec *parts, size_t cap)
{
    const struct span leading[] = {x->head, value_span(x->body)};
    size_t n = 0;

    for (size_t i = 0; i < 2 + x->blocks.n && n < cap; i++) {
        struct span s = i < 2 ? leading[i] : value_span(x->blocks.pieces[i - 2]);

        if (pos < s.len)
            parts[n++] = (struct iovec){(void *)(uintptr_t)(s.data + pos), s.len - (size_t)pos};
        pos -= pos < s.len ? pos : s.len;
    }
    return n;
}

int payload_seek(struct payload *x, uint64_t pos)
{
    if (pos > payload_len(x))
        return -EINVAL;
    x->sent = pos;
    return 0;
}

/* The length that was announced; without one, doubles the room. */
static uint64_t room_for(const struct payload *x, uint64_t need, int64_t announced)
{
    uint64_t room = x->answer == NULL ? ROOM_FIRST : 2 * (uint64_t)x->answer->len;

    if (announced >= 0 && x->answer == NULL)
        room = (uint64_t)announced;
    if (room > x->answer_len_max)
        room = x->answer_len_max;
    return room < need ? need : room;
}

int payload_write(struct payload *x, struct span part, int64_t announced)
{
    uint64_t need = (uint64_t)x->answer_len + part.len;
    int err = 0;

    if (need > x->answer_len_max || announced > (int64_t)x->answer_len_max)
        return -EFBIG;
    if (x->answer == NULL || x->answer->len < need)
        err = spool_reserve(&x->answer, x->answer_len, (size_t)room_for(x, need, announced));
    if (err == 0)
        err = spool_write(x->answer, x->answer_len, part);
    if (err == 0)
        x->answer_len += part.len;
    return err;
}

int payload_take_answer(struct payload *x, struct blob **out)
{
    struct blob *b = x->answer != NULL ? x->answer : blob_new(0);

    if (b == NULL)
        return -ENOMEM;
    b->len = x->answer_len;
    x->answer = NULL;
    *out = b;
    return 0;
}

void payload_fini(struct payload *x)
{
    blob_unref(x->answer);
    x->answer = NULL;
}
