/* extensions.c - encodes and decodes a list of tagged fields. */
#include "common/proto/extensions.h"

#include <assert.h>
#include <errno.h>

#define TAG_REQUIRED 0x8000U

/* Ascending. A tag that has been released is never used for anything else. */
static const uint16_t tags[] = {
    [EXT_WALL_CLOCK] = 1,     [EXT_DISK_FULL] = 2,     [EXT_SELF] = 3,
    [EXT_ROSTER] = 4,         [EXT_DEPARTURE] = 5,     [EXT_RELIANCE] = 6,
    [EXT_OVER_QUOTA] = 7,     [EXT_QUOTAS] = 8,        [EXT_DISK_ROOM] = 10,
    [EXT_FEED] = 16,          [EXT_QUEUE] = 19,        [EXT_READ_TIME] = 24,
    [EXT_WORK_TIME] = 25,     [EXT_RELEASE] = 26,      [EXT_COMPRESSES] = 40,
    [EXT_CHECK_MOVES] = 41,   [EXT_HOLDER] = 42,       [EXT_FLUSH] = 43,
    [EXT_PASSIVE] = 44,       [EXT_RECALL] = 45,       [EXT_DELEGATES] = 46,
    [EXT_AUTHOR] = 47,        [EXT_RELAYED] = 48,      [EXT_TRASH_SERIAL] = 50,
    [EXT_TRASH_HORIZON] = 51, [EXT_TRASH_BEGINS] = 52, [EXT_TRASH_ROOM] = 53,
    [EXT_HIDES_HOMES] = 54,   [EXT_TRASH_GROUP] = 55,  [EXT_PARITY] = 56,
    [EXT_HELD_UP] = 57,       [EXT_NO_SHARD] = 58,
};
static_assert(sizeof(tags) / sizeof(*tags) == N_EXTENSIONS && N_EXTENSIONS <= EXTENSIONS_MAX);

uint16_t extension_tag(enum extension e)
{
    return tags[e];
}

void extension_set(struct extensions *x, enum extension e, uint64_t number)
{
    x->present |= UINT64_C(1) << e;
    x->numbers[e] = number;
}

void extension_require(struct extensions *x, enum extension e, uint64_t number)
{
    extension_set(x, e, number);
    x->required |= UINT64_C(1) << e;
}

static void add_number(struct buf *out, uint64_t number)
{
    uint8_t bytes[sizeof(number)];
    size_t len = 0;

    for (; number != 0; number >>= 8)
        bytes[len++] = (uint8_t)number;
    buf_bytes16(out, span_of(bytes, len));
}

static uint64_t number_of(struct span bytes, struct cursor *c)
{
    uint64_t number = 0;

    if (bytes.len > sizeof(number) || (bytes.len > 0 && bytes.data[bytes.len - 1] == 0))
        c->err = -EBADMSG;
    for (size_t i = bytes.len; c->err == 0 && i > 0; i--)
        number = number << 8 | bytes.data[i - 1];
    return number;
}

void extensions_encode(struct buf *out, const struct extensions *x)
{
    assert(x->is_listed || x->required == 0);
    if (!x->is_listed)
        return;
    buf_u8(out, (uint8_t)__builtin_popcountll(x->present));
    for (enum extension e = 0; x->present >> e != 0; e++) {
        if (extension_is_set(x, e)) {
            buf_u16(out, tags[e] | (x->required >> e & 1 ? TAG_REQUIRED : 0));
            if (e == EXT_RELAYED)
                buf_bytes16(out, x->relayed);
            else
                add_number(out, x->numbers[e]);
        }
    }
}

void extensions_decode(struct cursor *c, struct extensions *out)
{
    size_t len = cursor_left(c);
    unsigned n = len > 0 ? cursor_u8(c) : 0, last_tag = 0;
    bool lacks_required = false;
    enum extension e = 0;

    *out = (struct extensions){.is_listed = len > 0};
    if (c->err == 0 && (n > EXTENSIONS_MAX || len > EXTENSIONS_LEN_MAX))
        c->err = -EBADMSG;
    for (; c->err == 0 && n > 0; n--) {
        unsigned word = cursor_u16(c), tag = word & ~TAG_REQUIRED;
        struct span value = cursor_bytes16(c);

        while (e < N_EXTENSIONS && tags[e] < tag)
            e++;
        if (tag <= last_tag)
            c->err = -EBADMSG;
        else if (e == N_EXTENSIONS || tags[e] != tag)
            lacks_required |= (word & TAG_REQUIRED) != 0;
        else if (word & TAG_REQUIRED)
            extension_require(out, e, e != EXT_RELAYED ? number_of(value, c) : 0);
        else
            extension_set(out, e, e != EXT_RELAYED ? number_of(value, c) : 0);
        if (tag == tags[EXT_RELAYED])
            out->relayed = value;
        last_tag = tag;
    }
    if (c->err == 0 && cursor_left(c) > 0)
        c->err = -EBADMSG;
    if (c->err == 0 && lacks_required)
        c->err = -EPROTO;
}
