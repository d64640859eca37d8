/* damage.c - changes a disk's contents directly. */
#include "tests/whole/machines/damage.h"

#include "common/base/log.h"
#include "common/proto/encodings/compressed.h"
#include "common/proto/record.h"
#include "node/store/shard.h"
#include "tests/whole/invariants/changes.h"
#include "tests/whole/machines/disk.h"
#include "tests/whole/report/trace.h"

#define CANDIDATES_MAX 256U

/* All that was ever hit, on any disk, since an image can bring it back. */
static struct buf hit_keys, hit_refs;
static uint8_t bytes[BLOCK_LEN_MAX];

static bool damage_block(struct store *s)
{
    struct block_ref refs[CANDIDATES_MAX];
    int n = s->ops->blocks_list(s, BLOCK_HOLE, refs, CANDIDATES_MAX), len = 0;
    struct block block = {0};

    if (n > 0) {
        block.ref = refs[rng_below(&vt_rng, (uint64_t)n)];
        (void)s->ops->blocks_get(s, &block.ref, 1, bytes, &len);
    }
    if (len <= 0)
        return false;
    bytes[rng_below(&vt_rng, (uint64_t)len)] ^= 1;
    buf_add(&hit_refs, &block.ref, sizeof(block.ref));
    block.bytes = span_of(bytes, (size_t)len);
    return s->ops->blocks_put(s, &block, 1, true) == 0;
}

static void damage_key(const struct node *n, struct span key)
{
    struct store *s = disk_contents(n->disk);
    struct store_item item = STORE_ITEM_NONE;
    struct buf value = {0}, *hit;

    (void)s->ops->get(s, key, true, &item);
    buf_add_span(&value, value_span(item.value));
    hit = value.len > 0 && chance(700) ? &value : &item.record;
    hit->data[rng_below(&vt_rng, hit->len)] ^= 1;
    (void)s->ops->put(s, key, buf_span(&item.record), buf_span(&value), NULL, false);
    buf_bytes16(&hit_keys, key);
    if (hit == &item.record)
        observe_damaged_record(n->machine, key);
    trace(TRACE_CALLS, "the %s of %s is hit", hit == &value ? "value" : "record",
          log_quote(key.data, key.len));
    buf_fini(&value);
    store_item_fini(&item);
}

bool damage_disk(const struct node *n)
{
    struct store *s = disk_contents(n->disk);
    struct buf key = {0};
    struct store_iter *it;
    uint64_t n_keys = 0;

    if (chance(400) && damage_block(s))
        return true;
    if (s->ops->iter_new(s, &it) < 0)
        return false;
    for (s->ops->iter_seek(it, span_str("")); s->ops->iter_valid(it); s->ops->iter_next(it))
        if (rng_below(&vt_rng, ++n_keys) == 0)
            (void)buf_set(&key, s->ops->iter_key(it));
    s->ops->iter_free(it);
    if (n_keys > 0)
        damage_key(n, buf_span(&key));
    buf_fini(&key);
    return n_keys > 0;
}

static bool is_key_damaged(struct store *s, struct span key)
{
    struct store_item item = STORE_ITEM_NONE;
    struct record rec;
    bool is_damaged =
        s->ops->get(s, key, true, &item) == 0 &&
        (record_decode(buf_span(&item.record), key, &rec) < 0 ||
         (value_span(item.value).len > 0 && record_verify(&rec, 0, value_span(item.value)) < 0));

    store_item_fini(&item);
    return is_damaged;
}

bool damage_remains(const struct node *n)
{
    struct store *s = disk_contents(n->disk);

    for (struct cursor c = cursor_of(buf_span(&hit_keys)); cursor_left(&c) > 0;)
        if (is_key_damaged(s, cursor_bytes16(&c)))
            return true;
    for (unsigned i = 0; i < block_n_refs(buf_span(&hit_refs)); i++) {
        struct block_ref ref = block_ref_at(buf_span(&hit_refs), i);
        const struct shelved *stored = shelf_get(disk_shelf(n->disk), ref);
        struct block b = {
            ref, .bytes = span_of(stored->bytes, stored->len > 0 ? (size_t)stored->len : 0)};

        if (stored->len > 0 && block_verify_stored(&b) < 0 && !block_is_shard(&b))
            return true;
    }
    return false;
}
