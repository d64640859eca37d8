/* rope.c - a byte string made of shared pieces. */
#include "common/base/rope.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

static int rope_grow(struct rope *r)
{
    size_t cap = r->cap > 0 ? 2 * r->cap : 8;
    struct value *pieces = reallocarray(r->pieces, cap, sizeof(*pieces));

    if (pieces == NULL)
        return -ENOMEM;
    r->pieces = pieces;
    r->cap = cap;
    return 0;
}

static bool follows(struct value a, struct value b)
{
    return a.blob == b.blob && a.data + a.len == b.data;
}

int rope_add(struct rope *r, struct value piece)
{
    if (piece.len == 0)
        return 0;
    if (r->n > 0 && follows(r->pieces[r->n - 1], piece))
        r->pieces[r->n - 1].len += piece.len;
    else if (r->n < r->cap || rope_grow(r) == 0)
        r->pieces[r->n++] = value_ref(piece);
    else
        return -ENOMEM;
    r->len += piece.len;
    return 0;
}

size_t rope_read(const struct rope *r, size_t offset, void *out, size_t room)
{
    size_t done = 0;

    for (size_t i = 0; i < r->n && done < room; i++) {
        struct value piece = r->pieces[i];
        size_t n;

        if (offset >= piece.len) {
            offset -= piece.len;
            continue;
        }
        n = piece.len - offset < room - done ? piece.len - offset : room - done;
        memcpy((uint8_t *)out + done, piece.data + offset, n);
        done += n;
        offset = 0;
    }
    return done;
}

void rope_fini(struct rope *r)
{
    for (size_t i = 0; i < r->n; i++)
        value_fini(&r->pieces[i]);
    free(r->pieces);
    *r = (struct rope){0};
}
