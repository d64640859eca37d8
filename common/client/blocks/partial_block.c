/* partial_block.c - finds and copies the parts that an overlay replaces. */
#include "common/client/blocks/partial_block.h"

#include <string.h>

#include "common/base/minmax.h"
#include "common/proto/encodings/sketch.h"

static bool keeps_base(const struct overlay *l, const struct extent *e)
{
    return e->source->kind == PINNED_TREE && block_ref_eq(e->source->root, l->base) &&
           e->source_offset == e->offset;
}

static const uint8_t *local_bytes(const struct extent *e, uint64_t offset)
{
    return e->source->bytes.data + extent_source_at(e, offset);
}

uint32_t partial_block_parts(const struct overlay *l, uint64_t offset)
{
    const struct extent *e = &l->extents[overlay_find(l, offset)];
    uint64_t end = offset + BLOCK_LEN_MAX;
    bool has_data = false;
    uint32_t parts = 0;

    for (uint64_t from = offset, to; from < end; from = to, e++) {
        if (e == l->extents + l->n || e->offset > from || from % PART_LEN != 0)
            return 0;
        to = min_u64(end, extent_end(e));
        if (keeps_base(l, e))
            continue;
        if (e->source->kind != PINNED_LOCAL)
            return 0;
        parts |= parts_of_range(from - offset, to - from);
        has_data |= !block_is_zeros(span_of(local_bytes(e, from), to - from));
    }
    return has_data ? parts : 0;
}

void partial_block_make(const struct overlay *l, uint64_t offset, uint32_t parts, uint8_t *bytes,
                        uint8_t *sketch)
{
    for (unsigned part = 0; part < N_PARTS; part++, offset += PART_LEN, bytes += PART_LEN) {
        if (parts >> part & 1) {
            memcpy(bytes, local_bytes(&l->extents[overlay_find(l, offset)], offset), PART_LEN);
            sketch_set_part(sketch, part, bytes);
        }
    }
}
