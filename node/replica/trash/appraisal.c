/*
 * appraisal.c - draws the sample from the entries' trees, strikes out what any other tree has, and
 * reads the rest. The sample's mean, less two standard errors, stands for all blocks.
 */
#include "node/replica/trash/appraisal.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/id_map.h"
#include "common/base/minmax.h"
#include "common/proto/encodings/compressed.h"
#include "common/proto/key_class.h"
#include "common/proto/record.h"
#include "node/replica/tables/leases.h"
#include "node/replica/trash/ages.h"
#include "node/store/feature.h"
#include "node/store/pledges.h"

#define SAMPLE_SIZE 1024U
#define SAMPLE_MAX (2 * SAMPLE_SIZE)
#define WALK_STEP 512U /* records and index blocks */
#define READ_STEP 32U  /* blocks of the sample */

enum phase { OF_ENTRIES, OF_OTHERS, OF_SAMPLE };

/* Of the lengths read. */
struct sums {
    uint64_t plain, of_squares;
};

struct appraisal {
    struct store *store;
    enum phase phase;
    struct buf pos;     /* the next key is not below this */
    struct buf unread;  /* references of index blocks */
    struct id_map read; /* the index blocks of other keys, 64 to a slot */

    uint64_t threshold;         /* of a hash, up to which a block is drawn */
    uint64_t n_blocks, n_drawn; /* with repetitions, which free nothing more */
    struct id_map sole;         /* the drawn blocks that no other key is known to have */
    unsigned n_sample, n_read;
    struct sums all, unpledged;
    struct block_ref sample[SAMPLE_MAX];
    uint8_t bytes[BLOCK_LEN_MAX], compressed[BLOCK_LEN_MAX];
};

struct appraisal *appraisal_new(struct store *s, uint64_t tree_len)
{
    struct appraisal *a = calloc(1, sizeof(*a));
    uint64_t n_blocks = tree_len / BLOCK_LEN_MAX;

    if (a == NULL)
        return NULL;
    a->store = s;
    a->threshold = n_blocks <= SAMPLE_SIZE ? UINT64_MAX : UINT64_MAX / n_blocks * SAMPLE_SIZE;
    buf_add_span(&a->pos, key_rules(KEY_TRASH)->prefix);
    return a;
}

void appraisal_free(struct appraisal *a)
{
    if (a == NULL)
        return;
    buf_fini(&a->pos);
    buf_fini(&a->unread);
    id_map_fini(&a->read);
    id_map_fini(&a->sole);
    free(a);
}

/* --- the walks --- */

static int visit_data(struct appraisal *a, struct block_ref ref)
{
    uint64_t id = block_id(ref);

    a->n_blocks += a->phase == OF_ENTRIES;
    if (hash_fmix64(id) > a->threshold)
        return 0;
    if (a->phase == OF_OTHERS)
        return id_map_get(&a->sole, id) != 0 ? id_map_set(&a->sole, id, 0) : 0;
    a->n_drawn++;
    if (a->n_sample == SAMPLE_MAX || id_map_get(&a->sole, id) != 0)
        return 0;
    a->sample[a->n_sample++] = ref;
    return id_map_set(&a->sole, id, 1);
}

static int visit(struct appraisal *a, struct block_ref ref)
{
    uint64_t id = block_id(ref), slot = id | 63, bit = UINT64_C(1) << id % 64;
    uint64_t read = id_map_get(&a->read, slot);

    if (block_is_hole(ref))
        return 0;
    if (ref.level == 0)
        return visit_data(a, ref);
    if (read & bit) /* snapshots share whole trees */
        return 0;
    buf_add(&a->unread, &ref, sizeof(ref));
    if (a->unread.err < 0 || a->phase == OF_ENTRIES)
        return a->unread.err;
    return id_map_set(&a->read, slot, read | bit);
}

/* *out is empty if the block is gone or cannot be read. */
static int load(struct appraisal *a, struct block_ref ref, struct span *out)
{
    int len = 0, err = a->store->ops->blocks_get(a->store, &ref, 1, a->bytes, &len);

    *out = span_of(a->bytes, err == 0 && len > 0 ? (size_t)len : 0);
    return err;
}

static int visit_children(struct appraisal *a)
{
    struct block_ref ref;
    struct span refs;
    int err;

    a->unread.len -= sizeof(ref);
    memcpy(&ref, a->unread.data + a->unread.len, sizeof(ref));
    err = load(a, ref, &refs);
    if (err < 0 || block_verify(ref, refs) < 0)
        return err;
    for (unsigned i = 0; err == 0 && i < block_n_refs(refs); i++)
        err = visit(a, block_ref_at(refs, i));
    return err;
}

static int visit_record(struct appraisal *a, struct store_iter *it)
{
    const struct store_ops *ops = a->store->ops;
    struct span key = ops->iter_key(it);
    struct record rec;
    int err = 0;

    buf_set(&a->pos, key);
    if (a->pos.err < 0)
        return -ENOMEM;
    if (record_decode(ops->iter_record(it), buf_span(&a->pos), &rec) == 0 && record_is_tree(&rec))
        err = visit(a, rec.root);
    buf_u8(&a->pos, 0);
    ops->iter_next(it);
    return err < 0 ? err : a->pos.err;
}

static bool is_at_entry(const struct store_ops *ops, struct store_iter *it)
{
    return ops->iter_valid(it) && key_class_of(ops->iter_key(it)) == KEY_TRASH;
}

/* False at the end of the phase's keys. */
static bool find_record(struct appraisal *a, struct store_iter *it)
{
    const struct store_ops *ops = a->store->ops;

    if (a->phase == OF_ENTRIES)
        return is_at_entry(ops, it);
    if (is_at_entry(ops, it))
        ops->iter_seek(it, TRASH_KEYS_END);
    return ops->iter_valid(it);
}

static int walk(struct appraisal *a)
{
    const struct store_ops *ops = a->store->ops;
    struct store_iter *it;
    int err = a->pos.err < 0 ? a->pos.err : ops->iter_new(a->store, &it);
    bool is_over = false;

    if (err < 0)
        return err;
    ops->iter_seek(it, buf_span(&a->pos));
    for (unsigned n = 0; err == 0 && !is_over && n < WALK_STEP; n++) {
        if (a->unread.len > 0)
            err = visit_children(a);
        else if (find_record(a, it))
            err = visit_record(a, it);
        else
            is_over = true;
    }
    if (err == 0)
        err = ops->iter_err(it);
    ops->iter_free(it);
    if (is_over) {
        buf_clear(&a->pos);
        a->phase = a->phase == OF_ENTRIES && a->n_sample > 0 ? OF_OTHERS : OF_SAMPLE;
    }
    return err;
}

/* --- the sample --- */

static void add_len(struct sums *s, uint64_t len)
{
    s->plain += len;
    s->of_squares += len * len;
}

/* A store that compresses will do so to a plain block, or has done so inside its tables. */
static int read_sample(struct appraisal *a, struct block_ref ref)
{
    struct block b = {.ref = ref};
    int err = load(a, ref, &b.bytes);
    uint64_t len = b.bytes.len;
    uint8_t state = PLEDGE_NONE;

    if (err == 0 && a->store->pledges != NULL && feature_is_used(a->store, FEATURE_SHARDS))
        err = a->store->pledges->states(a->store, &ref, 1, false, &state);
    if (len > 0 && a->store->compresses && !block_is_compressed(&b)) {
        struct span shrunk = block_compress(&(struct compressor){0}, &b, a->compressed);

        len = shrunk.len > 0 ? shrunk.len : len;
    }
    add_len(&a->all, len);
    add_len(&a->unpledged, state == PLEDGE_NONE ? len : 0);
    return err;
}

static uint64_t square_root(uint64_t n)
{
    uint64_t root = 0;

    while (root * root < n)
        root++;
    return root;
}

static uint64_t estimate_gain(const struct appraisal *a, struct sums s)
{
    uint64_t n = a->n_drawn, mean, variance;

    if (n == a->n_blocks || n == 0)
        return s.plain;
    mean = s.plain / n;
    variance = s.of_squares / n - mean * mean;
    return a->n_blocks * (mean - min_u64(mean, 2 * square_root(variance / n)));
}

int appraisal_step(struct appraisal *a, struct appraised *out)
{
    int err = 0;

    if (a->phase != OF_SAMPLE)
        return walk(a);
    for (unsigned n = 0; err == 0 && n < READ_STEP && a->n_read < a->n_sample; n++) {
        struct block_ref ref = a->sample[a->n_read++];

        if (id_map_get(&a->sole, block_id(ref)) != 0)
            err = read_sample(a, ref);
    }
    if (err < 0 || a->n_read < a->n_sample)
        return err;
    *out = (struct appraised){a->n_blocks * BLOCK_LEN_MAX, estimate_gain(a, a->all),
                              estimate_gain(a, a->unpledged)};
    return 1;
}
