/* block_shelf.c - keeps retired blocks apart, so that the memory store's own calls miss them. */
#include "tests/whole/machines/block_shelf.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "common/proto/encodings/compressed.h"
#include "node/store/shard.h"
#include "tests/whole/sched/replaces.h"

REPLACES(store_memory_open);

void shelf_init(struct shelf *s, struct store *in_use)
{
    *s = (struct shelf){.in_use = in_use};
    if (__real_store_memory_open(&s->retired) < 0 || __real_store_memory_open(&s->flags) < 0)
        abort();
}

static void copy_blocks(struct store *from, struct store *to)
{
    static uint8_t bytes[BLOCK_LEN_MAX];
    struct block b = {};
    int len;

    while (from->ops->blocks_list(from, b.ref, &b.ref, 1) == 1) {
        (void)from->ops->blocks_get(from, &b.ref, 1, bytes, &len);
        b.bytes = span_of(bytes, (size_t)len);
        (void)to->ops->blocks_put(to, &b, 1, true);
    }
}

void shelf_copy(struct shelf *to, const struct shelf *from)
{
    copy_blocks(from->in_use, to->in_use);
    copy_blocks(from->retired, to->retired);
    copy_blocks(from->flags, to->flags);
    to->totals = from->totals;
    to->has_queue = from->has_queue;
    to->n_packs = from->n_packs;
    buf_add_span(&to->queue, buf_span(&from->queue));
}

uint8_t shelf_flags(const struct shelf *s, struct block_ref ref)
{
    uint8_t flags = 0;
    int len;

    (void)s->flags->ops->blocks_get(s->flags, &ref, 1, &flags, &len);
    return flags;
}

static struct store *home_of(const struct shelf *s, uint8_t flags)
{
    return flags & IS_RETIRED ? s->retired : s->in_use;
}

const struct shelved *shelf_get(const struct shelf *s, struct block_ref ref)
{
    static struct shelved b;

    b.flags = shelf_flags(s, ref);
    (void)s->in_use->ops->blocks_get(home_of(s, b.flags), &ref, 1, b.bytes, &b.len);
    return &b;
}

static void store_or_drop(struct store *s, struct block_ref ref, struct span bytes, bool is_kept)
{
    if ((is_kept ? s->ops->blocks_put(s, &(struct block){ref, .bytes = bytes}, 1, false)
                 : s->ops->blocks_drop(s, &ref, 1)) < 0)
        abort();
}

void shelf_set(struct shelf *s, struct block_ref ref, struct span bytes, uint8_t flags)
{
    static uint8_t old[BLOCK_LEN_MAX]; /* `bytes` may be those of shelf_get() */
    uint8_t old_flags = shelf_flags(s, ref);
    int old_len = 0;

    if (old_flags != 0)
        (void)s->in_use->ops->blocks_get(home_of(s, old_flags), &ref, 1, old, &old_len);
    pledge_totals_add(&s->totals, -1, old_flags, old_len, old_len);
    pledge_totals_add(&s->totals, 1, flags, (int64_t)bytes.len, (int64_t)bytes.len);
    store_or_drop(s->in_use, ref, bytes, bytes.data != nullptr && !(flags & IS_RETIRED));
    store_or_drop(s->retired, ref, bytes, flags & IS_RETIRED);
    store_or_drop(s->flags, ref, span_of(&flags, 1), flags != 0);
}

int shelf_list_shards(const struct shelf *s, struct block_ref after, struct block_ref *out,
                      unsigned cap)
{
    unsigned n = 0;

    while (n < cap && s->flags->ops->blocks_list(s->flags, after, &after, 1) == 1)
        if (shelf_flags(s, after) == (IS_PLEDGED | IS_SHARD))
            out[n++] = after;
    return (int)n;
}

/* --- the queue --- */

struct pack {
    struct queue_place at;
    struct span refs, row;
};

static bool next_pack(struct cursor *c, struct pack *out)
{
    const uint8_t *start = c->pos;

    if (cursor_left(c) == 0)
        return false;
    out->at.written_s = cursor_u64(c);
    out->at.pack = cursor_u64(c);
    out->refs = cursor_bytes32(c);
    out->row = span_of(start, (size_t)(c->pos - start));
    return true;
}

static bool is_before(struct queue_place a, struct queue_place b)
{
    return a.written_s != b.written_s ? a.written_s < b.written_s : a.pack < b.pack;
}

void shelf_queue_add(struct shelf *s, const struct block *blocks, unsigned n)
{
    struct buf refs = {};

    for (unsigned i = 0; s->has_queue && i < n; i++)
        if (blocks[i].ref.level == 0)
            block_ref_encode(&refs, blocks[i].ref);
    if (refs.len > 0) {
        buf_u64(&s->queue, (uint64_t)time(nullptr));
        buf_u64(&s->queue, ++s->n_packs);
        buf_bytes32(&s->queue, buf_span(&refs));
        s->counts.n_queued++;
    }
    buf_fini(&refs);
}

void shelf_queue_follow(struct shelf *s, bool is_wanted)
{
    struct block b = {};

    if (s->has_queue == is_wanted)
        return;
    s->has_queue = is_wanted;
    buf_clear(&s->queue);
    while (is_wanted && s->in_use->ops->blocks_list(s->in_use, b.ref, &b.ref, 1) == 1)
        shelf_queue_add(s, &b, 1);
}

int shelf_queue_next(const struct shelf *s, struct queue_place *at)
{
    struct queue_place after = *at;
    bool is_found = false;
    struct pack p;

    for (struct cursor c = cursor_of(buf_span(&s->queue)); next_pack(&c, &p);) {
        if (is_before(after, p.at) && (!is_found || is_before(p.at, *at))) {
            *at = p.at;
            is_found = true;
        }
    }
    return is_found;
}

static bool find_pack(const struct shelf *s, struct queue_place at, struct pack *out)
{
    for (struct cursor c = cursor_of(buf_span(&s->queue)); next_pack(&c, out);)
        if (out->at.pack == at.pack)
            return true;
    return false;
}

void shelf_queue_blocks(const struct shelf *s, struct queue_place at, struct buf *out)
{
    struct pack p;

    if (!find_pack(s, at, &p))
        return;
    for (unsigned i = 0; i < block_n_refs(p.refs); i++) {
        struct block b = {.ref = block_ref_at(p.refs, i)};
        const struct shelved *stored = shelf_get(s, b.ref);

        b.bytes = span_of(stored->bytes, stored->len > 0 ? (size_t)stored->len : 0);
        if (!(stored->flags & (IS_RETIRED | IS_SHARD)) &&
            shard_is_worthwhile(block_plain_len(&b), b.bytes.len))
            block_ref_encode(out, b.ref);
    }
}

void shelf_queue_remove(struct shelf *s, struct queue_place at)
{
    struct pack p;
    size_t start;

    if (!find_pack(s, at, &p))
        return;
    start = (size_t)(p.row.data - s->queue.data);
    s->queue.len -= p.row.len;
    memmove(s->queue.data + start, s->queue.data + start + p.row.len, s->queue.len - start);
}
