/* batch.c - changes to a file that one write to the cluster will commit together. */
#include "fs/file/batch.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "common/base/transition.h"
#include "common/client/blocks/stripes.h"
#include "common/proto/block.h"
#include "common/proto/attrs/ctime.h"

#define BUFFER_LEN_MAX ((size_t)1 << 20)
#define DENSE_RUN_MIN ((size_t)8 * BLOCK_LEN_MAX)
#define SEGMENT_LEN_MIN ((uint64_t)2 * BLOCK_LEN_MAX) /* each sends the last block again */

struct batch *batch_new(enum batch_kind kind, uint64_t below)
{
    struct batch *b = calloc(1, sizeof(*b));

    if (b == NULL)
        return NULL;
    b->kind = kind;
    b->keep = kind == BATCH_REPLACE ? 0 : UINT64_MAX;
    b->origin = b->size = kind == BATCH_APPEND ? below : 0;
    return b;
}

void batch_free(struct batch *b)
{
    if (b == NULL)
        return;
    extents_fini(&b->extents);
    extents_fini(&b->unstaged.extents);
    pinned_unref(b->buffer);
    write_resume_fini(&b->resume);
    buf_fini(&b->dropped_mtimes);
    buf_fini(&b->call_ends);
    buf_fini(&b->writers);
    free(b);
}

/* --- states --- */

void batch_set_policy(struct batch *b, enum batch_policy next)
{
    static const unsigned transitions[] = {
        [BATCH_WRITE_BACK] = TO(BATCH_OVERWRITE) | TO(BATCH_TRUNCATION) | TO(BATCH_QUEUED),
        [BATCH_OVERWRITE] =
            TO(BATCH_INCOMPLETE) | TO(BATCH_TRUNCATION) | TO(BATCH_WRITE_BACK) | TO(BATCH_QUEUED),
        [BATCH_INCOMPLETE] = TO(BATCH_OVERWRITE) | TO(BATCH_WRITE_BACK),
        [BATCH_TRUNCATION] = TO(BATCH_OVERWRITE) | TO(BATCH_INCOMPLETE) | TO(BATCH_WRITE_BACK),
        [BATCH_QUEUED] = 0,
    };

    TRANSITION(transitions, b->policy, next);
}

void batch_set_phase(struct batch *b, enum batch_phase next)
{
    static const unsigned transitions[] = {
        [BATCH_OPEN] = TO(BATCH_COMMITTING),
        [BATCH_COMMITTING] = TO(BATCH_OPEN) | TO(BATCH_IN_DOUBT) | TO(BATCH_REMAINDER),
        [BATCH_IN_DOUBT] = TO(BATCH_COMMITTING) | TO(BATCH_REMAINDER) | TO(BATCH_OPEN),
        [BATCH_REMAINDER] = TO(BATCH_COMMITTING),
    };

    TRANSITION(transitions, b->phase, next);
}

bool batch_is_withheld(const struct batch *b)
{
    return b->policy != BATCH_WRITE_BACK && b->policy != BATCH_QUEUED;
}

bool batch_needs_writer(const struct batch *b)
{
    return b->policy == BATCH_INCOMPLETE || b->policy == BATCH_TRUNCATION;
}

bool batch_may_be_stored(const struct batch *b)
{
    return b->phase == BATCH_COMMITTING || b->phase == BATCH_IN_DOUBT;
}

bool batch_is_immutable(const struct batch *b)
{
    return batch_may_be_stored(b) || b->policy == BATCH_QUEUED;
}

void batch_note_write(struct batch *b, uint64_t end, int err)
{
    assert(batch_is_withheld(b));
    if (err < 0) { /* after EINTR, programs would repeat the fsync for ever */
        b->gap = (struct gap){err == -EINTR ? -EIO : err, MAX(b->gap.end, end)};
        batch_set_policy(b, BATCH_INCOMPLETE);
    } else if (b->policy == BATCH_INCOMPLETE && end >= b->gap.end) {
        b->gap = (struct gap){0};
        batch_set_policy(b, BATCH_OVERWRITE);
    }
}

/* --- contents --- */

/*
 * Buffers double in size, so that small files stay small. Large ones end where a sequential writer
 * reaches a block boundary, so that full buffers are staged as whole blocks. None crosses a stripe.
 */
static int add_buffer(struct batch *b, uint64_t offset, size_t wanted)
{
    size_t len = MIN(MAX(wanted, b->memory), BUFFER_LEN_MAX);
    struct pinned *buffer;
    struct blob *blob;

    if (len >= DENSE_RUN_MIN)
        len = MIN(roundup(offset + len, (uint64_t)BLOCK_LEN_MAX), roundup(offset + 1, STRIPE_LEN)) -
              offset;
    blob = blob_new(len);
    if (blob == NULL)
        return -ENOMEM;
    buffer = pinned_of_value((struct value){blob, blob->data, len});
    if (buffer != NULL) {
        pinned_unref(b->buffer);
        b->buffer = buffer;
        b->room = blob->data;
        b->room_len = len;
        b->memory += len;
        b->unstaged.memory += len;
    }
    blob_unref(blob);
    return buffer != NULL ? 0 : -ENOMEM;
}

int batch_write(struct batch *b, uint64_t *offset, struct span *data)
{
    struct extent e;

    if (b->room_len == 0 && add_buffer(b, *offset, data->len) < 0)
        return -ENOMEM;
    e = (struct extent){.offset = *offset,
                        .length = MIN(data->len, b->room_len),
                        .source = b->buffer,
                        .source_offset = pinned_size(b->buffer) - b->room_len};
    memcpy(b->room, data->data, e.length);
    b->room += e.length;
    b->room_len -= e.length;
    if (extents_put(&b->unstaged.extents, e) < 0 || batch_put(b, e) < 0)
        return -ENOMEM;
    *offset += e.length;
    *data = span_of(data->data + e.length, data->len - e.length);
    return 0;
}

int batch_put(struct batch *b, struct extent e)
{
    int err = extents_put(&b->extents, e);

    if (err == 0)
        b->size = MAX(b->size, extent_end(&e));
    if (err == 0)
        b->filled += MIN(e.length, pinned_data_len(e.source));
    return err;
}

void batch_truncate(struct batch *b, uint64_t size)
{
    extents_truncate(&b->extents, size);
    extents_truncate(&b->unstaged.extents, size);
    b->keep = MIN(b->keep, size);
    b->size = size;
}

void batch_supersede(struct batch *b, const struct batch *dropped)
{
    struct attr_change attrs = dropped->attrs;

    attr_change_add(&attrs, &b->attrs);
    attrs.ctime_ns = batch_ctime(b, dropped->attrs.ctime_ns, b->dating.n_changes);
    b->attrs = attrs;
    b->dating.n_changes += dropped->dating.n_changes;
    b->dating.postdated_ns = dropped->dating.postdated_ns;
    buf_add_span(&b->dropped_mtimes, buf_span(&dropped->dropped_mtimes));
    if (dropped->phase == BATCH_IN_DOUBT)
        buf_u64(&b->dropped_mtimes, (uint64_t)dropped->drafted.mtime_ns);
}

bool batch_has_superseded(const struct batch *b, const struct meta *now)
{
    for (struct cursor c = cursor_of(buf_span(&b->dropped_mtimes)); cursor_left(&c) > 0;) {
        if (cursor_u64(&c) == (uint64_t)now->mtime_ns)
            return true;
    }
    return false;
}

struct unstaged batch_take_unstaged(struct batch *b)
{
    struct unstaged taken = b->unstaged;

    b->unstaged = (struct unstaged){0};
    pinned_unref(b->buffer);
    b->buffer = NULL;
    b->room_len = 0;
    b->n_stages++;
    return taken;
}

bool batch_is_scattered(const struct batch *b)
{
    const struct extents *map = &b->unstaged.extents;
    size_t n_gaps = 0;

    for (size_t i = 1; i < map->n; i++)
        n_gaps += map->at[i].offset != extent_end(&map->at[i - 1]);
    return n_gaps * DENSE_RUN_MIN > b->unstaged.memory;
}

uint32_t batch_unstaged_stripe(const struct batch *b)
{
    const struct extents *map = &b->unstaged.extents;
    uint64_t len = map->n > 0 ? extent_end(&map->at[map->n - 1]) - map->at[0].offset : 0;

    if (len < DENSE_RUN_MIN || len > STRIPE_LEN + BUFFER_LEN_MAX || batch_is_scattered(b))
        return STRIPE_ANY;
    return stripe_at(map->at[0].offset + len / 2);
}

bool batch_completes_stripe(const struct batch *b)
{
    const struct extents *map = &b->unstaged.extents;

    return b->room_len == 0 && map->n > 0 && extent_end(&map->at[map->n - 1]) % STRIPE_LEN == 0 &&
           batch_unstaged_stripe(b) != STRIPE_ANY;
}

bool batch_is_blank(const struct batch *b)
{
    return b->size == b->origin;
}

uint64_t batch_data_len(const struct batch *b)
{
    uint64_t len = 0;

    for (size_t i = 0; i < b->extents.n; i++)
        len += b->extents.at[i].source != NULL ? b->extents.at[i].length : 0;
    return len;
}

void batch_count_change(struct batch *b, int64_t now_ns)
{
    b->attrs.ctime_ns = ctime_after(b->attrs.ctime_ns, 1, now_ns);
    b->dating.n_changes++;
}

int64_t batch_ctime(const struct batch *b, int64_t below_ns, int64_t n_changes)
{
    if (below_ns == b->dating.postdated_ns)
        return b->attrs.ctime_ns;
    return ctime_after(below_ns, n_changes, b->attrs.ctime_ns);
}

void batch_apply_attrs(const struct batch *b, struct meta *m)
{
    int64_t ctime_ns = batch_ctime(b, m->ctime_ns, b->dating.n_changes);

    /* A segment leaves 1 ns for each later byte, so that the last one gets the batch's ctime. */
    if (b->segment_end != 0)
        ctime_ns = ctime_after(m->ctime_ns < ctime_ns ? m->ctime_ns : 0, 1,
                               ctime_ns - (int64_t)(b->size - b->segment_end));
    meta_apply(m, &b->attrs);
    m->ctime_ns = ctime_ns;
}

/* Returns what to add to an extent's offset, modulo 2^64, to get its offset in the result. */
static uint64_t shift_of(const struct batch *b, uint64_t below)
{
    return b->kind == BATCH_APPEND ? below - b->origin : 0;
}

uint64_t batch_size(const struct batch *b, uint64_t below)
{
    uint64_t kept = MIN(below, b->keep);

    return MAX(kept, b->size + shift_of(b, below));
}

bool batch_resolve(const struct batch *b, uint64_t below, struct extent *range)
{
    uint64_t shift = shift_of(b, below), kept = MIN(below, b->keep);
    bool before_all = b->kind == BATCH_APPEND && range->offset < below;
    size_t i = before_all ? 0 : extents_search(&b->extents, range->offset - shift);

    if (i < b->extents.n) {
        struct extent next = b->extents.at[i];

        next.offset += shift;
        if (next.offset <= range->offset) {
            *range = extent_clip(next, range->offset, extent_end(range));
            return true;
        }
        range->length = MIN(range->length, next.offset - range->offset);
    }
    if (range->offset >= kept) {
        range->source = NULL;
        return true;
    }
    range->length = MIN(range->length, kept - range->offset);
    return false;
}

/* --- committing --- */

static bool may_end_segment(const struct batch *b)
{
    uint64_t last = b->origin;

    assert(b->kind == BATCH_APPEND);
    if (b->call_ends.len > 0) {
        struct cursor c =
            cursor_of(span_of(b->call_ends.data + b->call_ends.len - sizeof(last), sizeof(last)));

        last = cursor_u64(&c);
    }
    return b->size >= last + SEGMENT_LEN_MIN;
}

/* Without memory, segments only get longer. */
void batch_note_call_end(struct batch *b)
{
    if (may_end_segment(b))
        buf_u64(&b->call_ends, b->size);
}

/* Returns the offset up to which the batch can be stored by uploading len bytes. */
static uint64_t reach_of_upload(const struct batch *b, uint64_t below, uint64_t len)
{
    for (size_t i = 0; i < b->extents.n; i++) {
        struct extent placed = b->extents.at[i];

        placed.offset += shift_of(b, below);
        if (extent_upload_len(&placed) > len)
            return b->extents.at[i].offset + len;
        len -= extent_upload_len(&placed);
    }
    return b->size;
}

void batch_choose_segment(struct batch *b, uint64_t below, uint64_t len_max)
{
    uint64_t reach = len_max != 0 ? reach_of_upload(b, below, len_max) : b->size;
    struct cursor c = cursor_of(buf_span(&b->call_ends));

    assert(!write_resume_has_begun(&b->resume));
    b->segment_end = 0;
    while (reach < b->size && cursor_left(&c) > 0) {
        uint64_t end = cursor_u64(&c);

        if (end >= b->size || (end > reach && b->segment_end != 0))
            break;
        if (end > b->origin)
            b->segment_end = end;
    }
}

uint64_t batch_committed_size(const struct batch *b, uint64_t below)
{
    return b->segment_end != 0 ? b->segment_end + shift_of(b, below) : batch_size(b, below);
}

struct patch batch_patch(const struct batch *b, uint64_t below, struct extent *room)
{
    uint64_t end = b->segment_end != 0 ? b->segment_end : UINT64_MAX;
    size_t n = 0;

    for (; n < b->extents.n && b->extents.at[n].offset < end; n++) {
        room[n] = extent_clip(b->extents.at[n], 0, end);
        room[n].offset += shift_of(b, below);
        if (room[n].source == NULL)
            room[n].source_offset = 0;
    }
    return (struct patch){.keep = MIN(below, b->keep),
                          .size = batch_committed_size(b, below),
                          .extents = room,
                          .n_extents = n};
}

void batch_drop_segment(struct batch *b)
{
    assert(b->kind == BATCH_APPEND && b->origin < b->segment_end && b->segment_end < b->size);
    extents_drop_before(&b->extents, b->segment_end);
    extents_drop_before(&b->unstaged.extents, b->segment_end);
    b->origin = b->segment_end;
    b->filled = b->size - b->origin;
    b->segment_end = 0;
    batch_set_phase(b, BATCH_REMAINDER);
    b->dating.n_changes = 1; /* its ctime has included the others since the commit started */
    write_resume_fini(&b->resume);
}
