/*
 * frames.c - an intact label says where the next one is. After a damaged label, each block is
 * examined. A label then counts only at the offset that it names, because a file in the backup may
 * itself be a backup.
 */
#include "ctl/archive/frames.h"

#include <errno.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/text.h"
#include "common/proto/keypath.h"
#include "ctl/archive/member.h"

#define SKIPPED_LEN_MAX (1U << 20) /* in which a name is sought; no pax header is longer */

int frames_init(struct frames *f, struct tar_input *in)
{
    *f = (struct frames){.in = in, .data_sum = hash_stream_new()};
    return f->data_sum != NULL ? 0 : -ENOMEM;
}

void frames_fini(struct frames *f)
{
    hash_stream_free(f->data_sum);
    buf_fini(&f->lost.name);
    buf_fini(&f->gaps);
    buf_fini(&f->skipped);
}

/* --- inside a frame --- */

static struct span take_from(struct frames *f, uint64_t *left)
{
    struct span bytes = tar_input_take(f->in, *left);

    *left -= bytes.len;
    return bytes;
}

struct span frames_read(struct frames *f)
{
    struct span bytes;

    if (f->header_left > 0)
        return take_from(f, &f->header_left);
    if (f->data_left == 0)
        return take_from(f, &f->padding_left);
    bytes = take_from(f, &f->data_left);
    hash_stream_add(f->data_sum, bytes);
    return bytes;
}

static_assert(FOOTER_LEN == END_MARKER_LEN, "the end marker can take the place of a footer");

enum frame_step frames_check(struct frames *f)
{
    uint64_t sum;

    while (frames_read(f).len > 0)
        continue;
    if (f->data_left > 0)
        return FRAME_TRUNCATED;
    sum = hash_stream_sum(f->data_sum);
    if (f->label.kind != LABEL_WITH_FOOTER)
        return sum == f->label.data_sum ? FRAME_FOUND : FRAME_LOST;
    if (tar_input_peek(f->in, FOOTER_LEN).len < FOOTER_LEN)
        return FRAME_TRUNCATED;
    if (footer_has_sum(tar_input_take(f->in, FOOTER_LEN).data, sum))
        return FRAME_FOUND;
    /* The last member has no footer, so only the trailer can confirm it. */
    return tar_input_peek(f->in, 1).len == 0 && tar_input_matches_trailer(f->in) ? FRAME_FOUND
                                                                                 : FRAME_LOST;
}

/* --- damage --- */

static void name_from_record(struct buf *name, struct span header)
{
    static const char tag[] = MEMBER_XATTR "=";
    const uint8_t *at = header.len > 0 ? memmem(header.data, header.len, tag, strlen(tag)) : NULL;
    struct buf storage = {0};
    struct tar_member m;

    if (at == NULL)
        return;
    header = text_from(header, (size_t)(at - header.data) + strlen(tag));
    if (member_decode(text_until(&header, '\n'), &storage, &m) == 0)
        buf_set(name, m.key);
    buf_fini(&storage);
}

static void name_from_path(struct buf *name, const uint8_t block[TAR_BLOCK_LEN])
{
    static const char sparse[] = "GNUSparseFile.0/"; /* precedes the name of a file with holes */
    uint8_t *at;

    ustar_path(name, block);
    at = name->len > 0 ? memmem(name->data, name->len, sparse, strlen(sparse)) : NULL;
    if (at != NULL) {
        name->len -= strlen(sparse);
        memmove(at, at + strlen(sparse), name->len - (size_t)(at - name->data));
    }
    if (span_eq(buf_span(name), span_str("./")))
        buf_set(name, span_str(ROOT_KEY));
}

/* The key is in the pax records, and the path in the block after them. Each has a checksum. */
static enum frame_step lose(struct frames *f, uint64_t n, struct span bytes)
{
    f->lost.n = n;
    buf_clear(&f->lost.name);
    for (size_t at = TAR_BLOCK_LEN; at + TAR_BLOCK_LEN <= bytes.len; at += TAR_BLOCK_LEN) {
        if (!ustar_is_header(bytes.data + at))
            continue;
        if (bytes.data[at + USTAR_TYPE] != 'x' && bytes.data[at + USTAR_TYPE] != 'g')
            name_from_path(&f->lost.name, bytes.data + at);
        bytes.len = at;
    }
    name_from_record(&f->lost.name, bytes);
    f->n_seen += n;
    return FRAME_LOST;
}

/* --- the next frame --- */

static bool find_label(struct frames *f)
{
    uint64_t start = f->in->position;
    struct span block;

    buf_clear(&f->skipped);
    while ((block = tar_input_peek(f->in, TAR_BLOCK_LEN)).len > 0) {
        if (block.len == TAR_BLOCK_LEN && label_decode(block.data, &f->label) &&
            (f->in->position == start || f->label.offset == f->in->position + f->shift)) {
            f->shift = f->label.offset - f->in->position;
            return true;
        }
        if (f->skipped.len < SKIPPED_LEN_MAX)
            buf_add_span(&f->skipped, block);
        (void)tar_input_take(f->in, block.len);
    }
    return false;
}

/* Checks the `len` bytes after the last frame. */
static enum frame_step end_frames(struct frames *f, uint64_t len)
{
    static const uint8_t marker[END_MARKER_LEN];
    struct span rest = buf_span(&f->skipped);

    /* The trailer itself is damaged; or it has another checksum, and padding follows. */
    if (f->in->state == INPUT_ENDED && len >= END_MARKER_LEN + TAR_BLOCK_LEN &&
        span_has_prefix(rest, span_of(marker, sizeof(marker))) &&
        (len < END_MARKER_LEN + 2 * TAR_BLOCK_LEN ||
         (f->in->position - f->in->zeros_from == len - END_MARKER_LEN - TRAILER_TEXT_LEN &&
          span_has_prefix(text_from(rest, END_MARKER_LEN), span_str(TRAILER_MAGIC)))))
        return FRAME_END;
    if (f->in->state != INPUT_ENDED_IN_TRAILER)
        return FRAME_TRUNCATED;
    if (len <= END_MARKER_LEN)
        return FRAME_END;
    f->lost.may_be_more = true;
    return lose(f, 1, rest);
}

static enum frame_step enter_frame(struct frames *f)
{
    struct span header = tar_input_peek(f->in, TAR_BLOCK_LEN + f->label.header_len);

    if (header.len < TAR_BLOCK_LEN + f->label.header_len)
        return FRAME_TRUNCATED;
    f->header_left = header.len;
    f->data_left = f->label.data_len;
    f->padding_left = ustar_padding(f->label.data_len);
    hash_stream_reset(f->data_sum);
    if (hash_xxh3(text_from(header, TAR_BLOCK_LEN)) != f->label.header_sum) {
        (void)lose(f, 1, header);
        return frames_check(f) == FRAME_TRUNCATED ? FRAME_TRUNCATED : FRAME_LOST;
    }
    f->n_seen++;
    return FRAME_FOUND;
}

enum frame_step frames_next(struct frames *f)
{
    for (;;) {
        uint64_t start = f->in->position;
        enum frame_step step;

        if (!find_label(f))
            return end_frames(f, f->in->position - start);
        if (f->label.index > f->n_seen)
            return lose(f, f->label.index - f->n_seen, buf_span(&f->skipped));
        step = enter_frame(f);
        if (step != FRAME_FOUND || f->label.kind != LABEL_OF_GAPS)
            return step;
        buf_set(&f->gaps, text_from(frames_read(f), TAR_BLOCK_LEN));
    }
}
