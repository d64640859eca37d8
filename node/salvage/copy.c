/* copy.c - copies inline values, value files and trees of blocks. */
#include "node/salvage/copy.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/limits.h"
#include "common/base/minmax.h"
#include "common/proto/encodings/compressed.h"
#include "common/proto/record.h"
#include "node/store/pledges.h"
#include "node/store/shard.h"

/* to: room for BLOCK_LEN_MAX bytes, which *out borrows. */
static int read_block(const struct copier *c, struct block_ref ref, uint8_t *to, struct block *out)
{
    uint8_t shard_bytes[SHARD_LEN_MAX];
    struct block shard = {.ref = ref}; /* the last that was intact */

    for (unsigned i = 0; i < c->n_sources; i++) {
        struct store *s = c->sources[i];
        uint8_t room[BLOCK_LEN_MAX];
        struct block plain;
        int len = -ENOENT, err;

        if (store_get_with_retired(s, &ref, 1, to, &len) < 0 || len < 0)
            continue;
        plain = (struct block){.ref = ref, .bytes = span_of(to, (size_t)len)};
        if (shard.bytes.len > 0 && shard_complete(&shard, plain.bytes, room) == 0) {
            plain.bytes.len = shard_plain_len(shard.bytes);
            memcpy(to, room, plain.bytes.len);
        } else if (block_is_shard(&plain)) {
            shard.bytes = span_of(memcpy(shard_bytes, to, (size_t)len), (size_t)len);
        }
        *out = plain;
        err = block_expand(&plain, room);
        if (err == 0 && !c->target->compresses)
            out->bytes = span_of(memmove(to, plain.bytes.data, plain.bytes.len), plain.bytes.len);
        if (err != -EBADMSG)
            return err;
    }
    return -EBADMSG;
}

/* Children go first, so a block that the target has needs no further look. */
static int copy_trees(const struct copier *c, struct span refs)
{
    uint8_t *bytes = malloc((size_t)block_n_refs(refs) * BLOCK_LEN_MAX);
    struct store *target = c->target;
    struct block blocks[BLOCK_FANOUT];
    unsigned n = 0;
    int err = bytes != NULL ? 0 : -ENOMEM;

    for (unsigned i = 0; err == 0 && i < block_n_refs(refs); i++) {
        struct block_ref ref = block_ref_at(refs, i);
        bool is_there = block_is_hole(ref);

        if (!is_there)
            err = target->ops->blocks_has(target, &ref, 1, &is_there);
        if (err < 0 || is_there)
            continue;
        err = read_block(c, ref, bytes + (size_t)n * BLOCK_LEN_MAX, &blocks[n]);
        if (err == 0 && ref.level > 0)
            err = copy_trees(c, blocks[n].bytes);
        n++;
    }
    if (err == 0 && n > 0)
        err = target->ops->blocks_put(target, blocks, n, false);
    free(bytes);
    return err;
}

/* The caller aborts *out after an error. */
static int copy_file(struct store *target, const struct record *rec, struct store_reader *from,
                     struct store_file **out)
{
    uint8_t *chunk = malloc(CHUNK_SIZE);
    int err = chunk != NULL ? target->ops->file_begin(target, rec->size, out) : -ENOMEM;

    for (uint64_t at = 0; err == 0 && at < rec->size; at += CHUNK_SIZE) {
        struct span part = span_of(chunk, min_u64(rec->size - at, CHUNK_SIZE));

        if (from->ops->read(from, chunk, part.len, at) < 0 || record_verify(rec, at, part) < 0)
            err = -EBADMSG;
        else
            err = target->ops->file_write(*out, part);
    }
    free(chunk);
    return err < 0 ? err : target->ops->file_finish(*out);
}

static int copy_item(const struct copier *c, struct span key, const struct store_item *item)
{
    struct span record = buf_span(&item->record), value = value_span(item->value);
    struct store_file *file = NULL;
    struct record rec;
    int err = 0;

    if (record_decode(record, key, &rec) < 0)
        return -EBADMSG;
    if (record_is_tree(&rec))
        err = copy_trees(c, span_of(&rec.root, sizeof(rec.root)));
    else if (item->large != NULL)
        err = copy_file(c->target, &rec, item->large, &file);
    else if (value.len != rec.size || (value.len > 0 && record_verify(&rec, 0, value) < 0))
        err = -EBADMSG;
    if (err == 0)
        err = c->target->ops->put(c->target, key, record, value, file, false);
    if (err < 0)
        c->target->ops->file_abort(file);
    return err;
}

/* err: the result of reading the item, which this releases. */
static int copy_if_current(const struct copier *c, struct span key, struct span record,
                           struct store_item *item, int err)
{
    if (err == 0 && span_eq(buf_span(&item->record), record))
        err = copy_item(c, key, item);
    else if (err != -ENOMEM)
        err = -EBADMSG;
    store_item_fini(item);
    return err;
}

/*
 * get() needs fewer tables, but stops at the first row that it meets, and in a rebuilt database
 * that may be an outdated one. A view compares all rows of the key.
 */
int copy_key(const struct copier *c, struct store *from, struct store_iter *view, struct span key,
             struct span record)
{
    struct store_item found = STORE_ITEM_NONE, newest = STORE_ITEM_NONE;
    int err = copy_if_current(c, key, record, &found, from->ops->get(from, key, true, &found));

    if (err != -EBADMSG)
        return err;
    return copy_if_current(c, key, record, &newest, from->ops->view_get(from, view, key, &newest));
}
