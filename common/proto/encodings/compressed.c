/* compressed.c - zstd for single blocks. */
#include "common/proto/encodings/compressed.h"

#include <endian.h>
#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <zstd.h>

#include "common/base/hash.h"

#define LEVEL 1
#define SKIP_MAX 16U
#define CHECK_LEN sizeof(uint64_t)
#define TRAILER_LEN (sizeof(uint16_t) + CHECK_LEN)
/* Idle contexts of each kind. They take 1 MiB in all, however many threads have used one. */
#define N_SPARES 4U

static_assert(BLOCK_LEN_MAX <= UINT16_MAX, "the trailer has the plain length");

static _Atomic(void *) spare_compressors[N_SPARES], spare_expanders[N_SPARES];

static void *take_spare(_Atomic(void *) *spares)
{
    void *context = NULL;

    for (unsigned i = 0; i < N_SPARES && context == NULL; i++)
        context = atomic_exchange(&spares[i], NULL);
    return context;
}

/* Returns a context for which there is no room, or NULL. */
static void *keep_spare(_Atomic(void *) *spares, void *context)
{
    for (unsigned i = 0; i < N_SPARES && context != NULL; i++)
        context = atomic_exchange(&spares[i], context);
    return context;
}

static uint64_t check_of(struct block_ref ref, struct span checked)
{
    return hash_xxh3(checked) ^ block_ref_hash(ref);
}

/* Returns the frame's length, or 0 if it would exceed `cap`. */
static size_t make_frame(struct span plain, uint8_t *out, size_t cap)
{
    ZSTD_CCtx *context = take_spare(spare_compressors);
    size_t len;

    if (context == NULL)
        context = ZSTD_createCCtx();
    if (context == NULL)
        return 0;
    len = ZSTD_compressCCtx(context, out, cap, plain.data, plain.len, LEVEL);
    (void)ZSTD_freeCCtx(keep_spare(spare_compressors, context));
    return ZSTD_isError(len) ? 0 : len;
}

struct span block_compress(struct compressor *c, const struct block *plain, uint8_t *out)
{
    size_t cap = plain->bytes.len * 7 / 8, len;
    uint16_t plain_len = htole16((uint16_t)plain->bytes.len);
    uint64_t check;

    if (plain->ref.level > 0 || cap <= TRAILER_LEN)
        return (struct span){0};
    if (c->n_to_skip > 0) {
        c->n_to_skip--;
        return (struct span){0};
    }
    len = make_frame(plain->bytes, out, cap - TRAILER_LEN);
    if (len == 0) {
        c->n_to_skip = c->penalty;
        c->penalty = c->penalty < SKIP_MAX / 2 ? c->penalty * 2 + 1 : SKIP_MAX;
        return (struct span){0};
    }
    c->penalty = 0;
    memcpy(out + len, &plain_len, sizeof(plain_len));
    len += sizeof(plain_len);
    check = htole64(check_of(plain->ref, span_of(out, len)));
    memcpy(out + len, &check, CHECK_LEN);
    return span_of(out, len + CHECK_LEN);
}

/* Some builds of zstd also read its old formats, which have other magic numbers. */
size_t block_plain_len(const struct block *b)
{
    struct cursor c = cursor_of(b->bytes);
    size_t len = b->bytes.len, plain_len;

    if (b->ref.level > 0 || len <= TRAILER_LEN || cursor_u32(&c) != ZSTD_MAGICNUMBER)
        return len;
    c = cursor_of(span_of(b->bytes.data + len - TRAILER_LEN, TRAILER_LEN));
    plain_len = cursor_u16(&c);
    if (plain_len <= len || plain_len > BLOCK_LEN_MAX ||
        cursor_u64(&c) != check_of(b->ref, span_of(b->bytes.data, len - CHECK_LEN)))
        return len;
    return plain_len;
}

bool block_is_compressed(const struct block *b)
{
    return block_plain_len(b) > b->bytes.len;
}

int block_verify_stored(const struct block *b)
{
    return block_is_compressed(b) ? 0 : block_verify(b->ref, b->bytes);
}

/* Writes at most `len` bytes. -EBADMSG unless there is one frame, which yields exactly so many. */
static int expand_frame(struct span compressed, uint8_t *out, size_t len)
{
    struct span frame = span_of(compressed.data, compressed.len - TRAILER_LEN);
    ZSTD_DCtx *context;
    size_t got;

    if (ZSTD_findFrameCompressedSize(frame.data, frame.len) != frame.len)
        return -EBADMSG;
    context = take_spare(spare_expanders);
    if (context == NULL)
        context = ZSTD_createDCtx();
    if (context == NULL)
        return -ENOMEM;
    got = ZSTD_decompressDCtx(context, out, len, frame.data, frame.len);
    (void)ZSTD_freeDCtx(keep_spare(spare_expanders, context));
    return got == len ? 0 : -EBADMSG;
}

int block_expand(struct block *b, uint8_t *room)
{
    size_t len = block_plain_len(b);

    if (len > b->bytes.len) {
        int err = expand_frame(b->bytes, room, len);

        if (err < 0)
            return err;
        b->bytes = span_of(room, len);
    }
    return block_verify(b->ref, b->bytes);
}

/* Appends the table of the plain list, and returns the length of its blocks. */
static uint64_t encode_plain_table(struct block_list list, struct buf *out)
{
    uint64_t len = 0;
    struct block b;

    buf_u32(out, list.n);
    while (block_list_next(&list, &b)) {
        b.bytes.len = block_plain_len(&b);
        block_list_encode_row(out, &b);
        len += b.bytes.len;
    }
    return len;
}

static int expand_blocks(struct block_list list, uint8_t *to)
{
    struct block b;
    int err = 0;

    while (err == 0 && block_list_next(&list, &b)) {
        size_t len = block_plain_len(&b);

        if (len > b.bytes.len)
            err = expand_frame(b.bytes, to, len);
        else if (len > 0)
            memcpy(to, b.bytes.data, len);
        to += len;
    }
    return err;
}

int block_list_expand(struct value *list)
{
    struct block_list blocks;
    struct buf table = {0};
    struct blob *plain = NULL;
    uint64_t len;
    int err;

    if (block_list_open(value_span(*list), &blocks) < 0 || !blocks.has_compressed)
        return 0;
    len = encode_plain_table(blocks, &table);
    len += table.len;
    err = len > BLOCK_LIST_LEN_MAX ? -EBADMSG : table.err;
    if (err == 0) {
        plain = blob_new(len);
        err = plain != NULL ? expand_blocks(blocks, plain->data + table.len) : -ENOMEM;
    }
    if (err == 0) {
        memcpy(plain->data, table.data, table.len);
        value_fini(list);
        *list = (struct value){blob_ref(plain), plain->data, len};
    }
    blob_unref(plain);
    buf_fini(&table);
    return err;
}

void block_list_encode_stored(struct buf *out, const struct block *blocks, unsigned n)
{
    static const uint8_t zeros[BLOCK_LIST_PADDED_TO];
    bool has_compressed = false;
    size_t n_zeros = 0;

    for (unsigned i = 0; i < n && !has_compressed; i++)
        has_compressed = block_is_compressed(&blocks[i]);
    if (has_compressed)
        n_zeros = block_list_encode_padded_table(out, blocks, n);
    else
        block_list_encode_table(out, blocks, n);
    for (unsigned i = 0; i < n; i++)
        buf_add_span(out, blocks[i].bytes);
    buf_add(out, zeros, n_zeros);
}

/* `room` is as long as the list. Returns true if some block has shrunk. */
static bool compress_blocks(struct block_list list, struct block *out, uint8_t *room)
{
    bool has_shrunk = false;

    for (struct block *b = out; block_list_next(&list, b); b++) {
        struct span compressed = {0};

        /* The check of the compressed form would vouch for a damaged block. */
        if (block_verify(b->ref, b->bytes) == 0)
            compressed = block_compress(&(struct compressor){0}, b, room);
        if (compressed.len > 0) {
            b->bytes = compressed;
            room += compressed.len;
            has_shrunk = true;
        }
    }
    return has_shrunk;
}

int block_list_compress(struct value *list)
{
    struct block_list plain;
    struct buf encoded = {0};
    struct value compressed = {0};
    struct block *blocks;
    int err = 0;

    if (block_list_open(value_span(*list), &plain) < 0 || plain.has_compressed)
        return 0;
    blocks = malloc((plain.n + 1) * sizeof(*blocks) + list->len);
    if (blocks == NULL)
        return -ENOMEM;
    if (compress_blocks(plain, blocks, (uint8_t *)(blocks + plain.n + 1))) {
        block_list_encode_stored(&encoded, blocks, plain.n);
        err = encoded.err < 0 ? encoded.err : value_copy(buf_span(&encoded), &compressed);
    }
    if (compressed.len > 0) {
        value_fini(list);
        *list = compressed;
    }
    buf_fini(&encoded);
    free(blocks);
    return err;
}
