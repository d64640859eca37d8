/* codec.c - lays a redo set out as one value, and reads it back. */
#include "common/client/journal/codec.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "common/client/blocks/overlay.h"

#define MAGIC 0x014a564bU /* "KVJ", version 1 */
#define ZEROS UINT64_MAX  /* in place of the position of an extent's bytes */
#define EXTENT_LEN 24U
/* Adjacent extents of this length in all are aligned as in their file, and so share its blocks. */
#define RUN_LEN_MIN (4ULL * BLOCK_LEN_MAX)

/* Returns the number of extents from e on that have bytes and no gap between them; at least 1. */
static size_t count_run(const struct extent *e, const struct extent *end)
{
    size_t n = 1;

    while (e->source != NULL && e + n < end && e[n].source != NULL &&
           e[n].offset == extent_end(&e[n - 1]))
        n++;
    return n;
}

static bool is_long(const struct extent *run, size_t n)
{
    return run->source != NULL && extent_end(&run[n - 1]) - run->offset >= RUN_LEN_MIN;
}

static void append(struct journal_value *v, struct extent e)
{
    assert(e.length > 0);
    e.offset = v->patch.size;
    v->extents[v->patch.n_extents++] = e;
    v->patch.size += e.length;
}

static void encode_extents(struct buf *table, const struct patch *p, struct journal_value *v)
{
    for (size_t i = 0, run_end = 0; i < p->n_extents; i++) {
        const struct extent *e = &p->extents[i];

        if (i == run_end) {
            run_end += count_run(e, p->extents + p->n_extents);
            if (is_long(e, run_end - i))
                v->patch.size += (e->offset - v->patch.size) % BLOCK_LEN_MAX;
        }
        buf_u64(table, e->offset);
        buf_u64(table, e->length);
        buf_u64(table, e->source != NULL ? v->patch.size : ZEROS);
        if (e->source != NULL)
            append(v, *e);
    }
}

static void encode_after(struct buf *out, const struct redo *rd)
{
    struct record after = rd->after;
    struct buf notes = {0};

    if (rd->removal.kind != REMOVAL_NONE) {
        notes_with_removal(&notes, (struct span){0}, &rd->removal);
        after.notes = buf_span(&notes);
        after.generation += after.generation == 0; /* notes need one */
    }
    if (notes.err < 0)
        out->err = notes.err;
    else
        record_encode(out, rd->key, &after);
    buf_fini(&notes);
}

static void encode_change(struct buf *table, const struct redo *rd, struct buf *scratch)
{
    buf_clear(scratch);
    encode_after(scratch, rd);
    if (scratch->err < 0)
        table->err = scratch->err;
    buf_bytes16(table, rd->key);
    buf_u64(table, rd->base.state);
    buf_u64(table, rd->base.identity);
    buf_u64(table, rd->base.last_write);
    buf_u64(table, rd->base.tree_size);
    if (rd->base.tree_size > 0)
        block_ref_encode(table, rd->base.root);
    buf_bytes32(table, buf_span(scratch));
    buf_u8(table, rd->same_value);
    buf_u64(table, rd->patch.keep);
    buf_u64(table, rd->patch.size);
    buf_u32(table, (uint32_t)rd->patch.n_extents);
}

static int append_table(struct journal_value *v, struct buf *table)
{
    struct value bytes;

    if (table->len > JOURNAL_TABLE_LEN_MAX ||
        v->patch.size + table->len + JOURNAL_TRAILER_LEN > VALUE_SIZE_LIMIT)
        return -E2BIG;
    buf_u64(table, v->patch.size);
    buf_u32(table, MAGIC);
    if (table->err < 0 || value_copy(buf_span(table), &bytes) < 0)
        return -ENOMEM;
    v->table = pinned_of_value(bytes);
    value_fini(&bytes);
    append(v, (struct extent){.length = table->len, .source = v->table});
    return v->table != NULL ? 0 : -ENOMEM;
}

int journal_encode(const struct redo_set *set, struct journal_value *out)
{
    struct buf table = {0}, scratch = {0};
    int err;

    *out = (struct journal_value){.extents = calloc(set->n_extents + 1, sizeof(*out->extents))};
    if (out->extents == NULL)
        return -ENOMEM;
    out->patch.extents = out->extents;
    buf_u32(&table, set->born.epoch);
    buf_u64(&table, set->born.counter);
    buf_u32(&table, (uint32_t)set->n);
    buf_u32(&table, (uint32_t)set->n_extents);
    for (size_t i = 0; i < set->n; i++) {
        encode_change(&table, &set->records[i], &scratch);
        encode_extents(&table, &set->records[i].patch, out);
    }
    err = append_table(out, &table);
    buf_fini(&table);
    buf_fini(&scratch);
    return err;
}

void journal_value_fini(struct journal_value *v)
{
    free(v->extents);
    pinned_unref(v->table);
    *v = (struct journal_value){0};
}

void journal_share(struct redo_set *set, const struct journal_value *v, struct pinned *stored)
{
    const struct extent *place = v->extents;
    struct value local;

    assert(pinned_size(stored) == v->patch.size);
    for (const struct redo *rd = set->records; rd < set->records + set->n; rd++) {
        for (size_t i = 0, n; i < rd->patch.n_extents; i += n) {
            struct extent *run = set->extents + (rd->patch.extents - set->extents) + i;
            bool shares;

            n = count_run(run, rd->patch.extents + rd->patch.n_extents);
            shares = is_long(run, n);
            for (struct extent *e = run; e < run + n && e->source != NULL; e++, place++)
                if (shares && pinned_bytes(e->source, &local))
                    *e = (struct extent){e->offset, e->length, stored, place->offset};
        }
    }
}

/* --- reading ---------------------------------------------------------------------------------- */

int journal_find_table(struct span trailer, uint64_t size, uint64_t *offset, uint64_t *length)
{
    struct cursor c = cursor_of(trailer);
    uint64_t at = cursor_u64(&c);

    if (cursor_u32(&c) != MAGIC || size < JOURNAL_TRAILER_LEN || at >= size - JOURNAL_TRAILER_LEN ||
        size - JOURNAL_TRAILER_LEN - at > JOURNAL_TABLE_LEN_MAX)
        return -EILSEQ;
    *offset = at;
    *length = size - JOURNAL_TRAILER_LEN - at;
    return 0;
}

static void decode_change(struct cursor *c, struct redo *rd)
{
    rd->key = cursor_bytes16(c);
    rd->base.state = cursor_u64(c);
    rd->base.identity = cursor_u64(c);
    rd->base.last_write = cursor_u64(c);
    rd->base.tree_size = cursor_u64(c);
    if (rd->base.tree_size > 0)
        rd->base.root = block_ref_decode(c);
    if (record_decode(cursor_bytes32(c), rd->key, &rd->after) < 0 || rd->after.size > 0 ||
        ballot_is_none(rd->after.version))
        c->err = -EBADMSG;
    rd->removal = record_removal(&rd->after);
    rd->after.notes = rd->after.entry = (struct span){0};
    rd->same_value = cursor_u8(c) != 0;
    rd->patch.keep = cursor_u64(c);
    rd->patch.size = cursor_u64(c);
    rd->patch.n_extents = cursor_u32(c);
}

static struct extent decode_extent(struct cursor *c, struct pinned *stored)
{
    struct extent e = {.offset = cursor_u64(c)};

    e.length = cursor_u64(c);
    e.source_offset = cursor_u64(c);
    e.source = e.source_offset != ZEROS ? stored : NULL;
    return e;
}

int journal_decode(struct span table, struct pinned *stored, struct redo_set *set)
{
    struct cursor c = cursor_of(table);
    uint32_t n, n_extents;

    set->born.epoch = cursor_u32(&c);
    set->born.counter = cursor_u64(&c);
    n = cursor_u32(&c);
    n_extents = cursor_u32(&c);
    if (n > JOURNAL_MUTATIONS_MAX || n_extents > cursor_left(&c) / EXTENT_LEN)
        return -EILSEQ;
    if (redo_set_reserve(set, n, n_extents) < 0)
        return -ENOMEM;
    while (set->n < n) {
        struct redo *rd = &set->records[set->n++];

        decode_change(&c, rd);
        if (c.err < 0 || rd->patch.n_extents > n_extents - set->n_extents)
            return -EILSEQ;
        rd->patch.extents = set->extents + set->n_extents;
        for (size_t i = 0; i < rd->patch.n_extents; i++)
            set->extents[set->n_extents++] = decode_extent(&c, stored);
    }
    if (c.err < 0 || cursor_left(&c) > 0 || set->n_extents < n_extents)
        return -EILSEQ;
    return redo_set_is_valid(set) ? 0 : -EILSEQ;
}
