/* where.c - encodes places, and names their rows. */
#include "node/store/disk/rows/where.h"

#include <assert.h>
#include <errno.h>

#include "common/proto/key_class.h"

static bool has_number(enum place place)
{
    return place == PLACE_NUMBERED || place == PLACE_INHERITED;
}

void where_encode(struct buf *out, struct where w)
{
    buf_u8(out, (uint8_t)w.place);
    if (w.place != PLACE_NONE)
        buf_u64(out, w.id);
    if (has_number(w.place))
        buf_u64(out, w.number);
}

/* A row without any record is damaged: it must not look like an absent key. */
int where_decode(struct span meta, struct where *out, struct span *record)
{
    struct cursor c = cursor_of(meta);
    struct where w = {.place = (enum place)cursor_u8(&c)};

    if (w.place > PLACE_INHERITED)
        return -EBADMSG;
    if (w.place != PLACE_NONE)
        w.id = cursor_u64(&c);
    if (has_number(w.place))
        w.number = cursor_u64(&c);
    if (c.err < 0 || cursor_left(&c) == 0)
        return -EBADMSG;
    *out = w;
    *record = cursor_bytes(&c, cursor_left(&c));
    return 0;
}

/* Only keys with removals have numbered rows. No stored key continues one of those with a NUL. */
int where_row(struct where w, struct span key, struct buf *scratch, struct span *out)
{
    struct trash_place place;

    assert(where_has_row(w));
    *out = key;
    if (w.place == PLACE_INLINE)
        return 0;
    buf_clear(scratch);
    if (w.place == PLACE_NUMBERED)
        buf_add_span(scratch, key);
    else if (key_trash_place(key, &place))
        trash_place_key(scratch, place);
    else
        return -EBADMSG;
    if (w.number != 0) {
        buf_u8(scratch, 0);
        buf_u64(scratch, w.number);
    }
    *out = buf_span(scratch);
    return scratch->err;
}

int where_take_value(struct where w, struct span row, struct span *out)
{
    struct cursor c = cursor_of(row);

    if (cursor_u64(&c) != w.id || c.err < 0)
        return -EAGAIN;
    *out = cursor_bytes(&c, cursor_left(&c));
    return 0;
}
