/* stored_files.c - each value is one index block over data blocks that are all full. */
#include "tests/lib/unit/stored_files.h"

#include <assert.h>

#include "common/proto/key_class.h"
#include "common/proto/record.h"

static struct block_ref put_block(struct store *s, struct block_series *series, unsigned level,
                                  struct span bytes)
{
    struct block block = {.ref = block_name(series, level, bytes), .bytes = bytes};
    int err = s->ops->blocks_put(s, &block, 1, true);

    assert(err == 0);
    return block.ref;
}

struct block_ref stored_file_make(struct store *s)
{
    static const uint8_t bytes[BLOCK_LEN_MAX] = {1};
    static uint64_t n_made;
    struct block_series series = block_series_of(++n_made, 1);
    struct block_ref refs[BLOCK_FANOUT];

    for (unsigned i = 0; i < BLOCK_FANOUT; i++)
        refs[i] = put_block(s, &series, 0, span_of(bytes, sizeof(bytes)));
    return put_block(s, &series, 1, span_of(refs, sizeof(refs)));
}

static struct buf key_in(uint64_t snapshot, const char *name)
{
    struct buf key = {0};

    if (snapshot != 0)
        key_derive(&key, KEY_SNAPSHOT, snapshot, span_str(name));
    else
        buf_add_str(&key, name);
    return key;
}

void stored_file_put(struct store *s, struct span key, struct block_ref root)
{
    struct record rec = {.version = {.counter = 1, .proposer = 1},
                         .flags = RECORD_TREE,
                         .size = STORED_FILE_LEN,
                         .generation = 1,
                         .root = root};
    struct buf encoded = {0};
    int err;

    record_encode(&encoded, key, &rec);
    err = s->ops->put(s, key, buf_span(&encoded), span_str(""), NULL, false);
    assert(err == 0);
    buf_fini(&encoded);
}

void stored_file_link(struct store *s, uint64_t snapshot, const char *name, struct block_ref root)
{
    struct buf key = key_in(snapshot, name);

    stored_file_put(s, buf_span(&key), root);
    buf_fini(&key);
}
