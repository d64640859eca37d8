/* parts.c - encodes the sizes of parts as runs of equal ones. */
#include "node/s3/protocol/parts.h"

#include <string.h>

#include "node/s3/protocol/documents.h"

/* A run has 48 bits: the size, and above it the number of parts. */
#define RUN_LEN 6U
#define SIZE_BITS 41U
#define RUN_COUNT_MAX 127U

static_assert(VALUE_SIZE_LIMIT >> SIZE_BITS == 0, "a part's size fits");
static_assert(32 + PARTS_MAX * RUN_LEN + PART_CHECKSUMS_LEN_MAX <= ATTR_VALUE_LEN_MAX,
              "the table fits if no two sizes are equal");

struct run {
    unsigned count;
    uint64_t size;
};

static void add_run(struct buf *out, struct run run)
{
    uint64_t bits = (uint64_t)run.count << SIZE_BITS | run.size;

    buf_u32(out, (uint32_t)bits);
    buf_u16(out, (uint16_t)(bits >> 32U));
}

static struct run take_run(struct cursor *c)
{
    uint64_t bits = cursor_u32(c);

    bits |= (uint64_t)cursor_u16(c) << 32U;
    return (struct run){(unsigned)(bits >> SIZE_BITS), bits & ((UINT64_C(1) << SIZE_BITS) - 1)};
}

/* The MD5 ties the table to its object: older nodes leave it in place when they replace that. */
void part_table_encode(struct buf *out, const struct integrity *integrity, const struct part *parts)
{
    enum algorithm algorithm = integrity->checksum.algorithm;
    struct run run = {0, parts[0].size};

    if (algorithm_info(algorithm)->len * integrity->n_parts > PART_CHECKSUMS_LEN_MAX)
        algorithm = ALGORITHM_NONE;
    buf_add_span(out, digest_span(&integrity->md5));
    buf_u8(out, (uint8_t)algorithm);
    for (unsigned i = 0; i < integrity->n_parts && algorithm != ALGORITHM_NONE; i++)
        buf_add_span(out, digest_span(&parts[i].checksum));
    for (unsigned i = 0; i < integrity->n_parts; i++, run.count++) {
        if (parts[i].size == run.size && run.count < RUN_COUNT_MAX)
            continue;
        add_run(out, run);
        run = (struct run){0, parts[i].size};
    }
    add_run(out, run);
}

static bool runs_add_up(struct span runs, unsigned n_parts, uint64_t size)
{
    struct cursor c = cursor_of(runs);
    uint64_t n = 0, total = 0;

    while (c.err == 0 && cursor_left(&c) > 0) {
        struct run run = take_run(&c);

        n += run.count;
        total += run.count * run.size;
    }
    return c.err == 0 && n == n_parts && total == size;
}

struct part_table part_table_of(const struct record *rec, const struct integrity *integrity)
{
    struct part_table none = {.n = 1, .whole.size = rec->size}, t = {.n = integrity->n_parts};
    struct span md5 = digest_span(&integrity->md5);
    struct cursor c;

    if (!integrity->composite)
        none.whole.checksum = integrity->checksum;
    if (t.n == 0 || !xattr_find(rec->attrs, PARTS_ATTR, &t.encoded))
        return none;
    c = cursor_of(t.encoded);
    if (!span_eq(cursor_bytes(&c, md5.len), md5))
        return none;
    t.algorithm = cursor_u8(&c);
    if (t.algorithm != ALGORITHM_NONE && t.algorithm != integrity->checksum.algorithm)
        return none;
    t.checksums = cursor_bytes(&c, algorithm_info(t.algorithm)->len * t.n);
    t.runs = cursor_bytes(&c, cursor_left(&c));
    return c.err == 0 && runs_add_up(t.runs, t.n, rec->size) ? t : none;
}

struct part part_table_at(const struct part_table *t, unsigned number)
{
    struct part part = {.checksum.algorithm = t->algorithm};
    size_t len = algorithm_info(t->algorithm)->len;
    struct cursor c = cursor_of(t->runs);
    struct run run;

    if (t->encoded.len == 0)
        return t->whole;
    if (len > 0)
        memcpy(part.checksum.bytes, t->checksums.data + (number - 1) * len, len);
    for (run = take_run(&c); number > run.count; run = take_run(&c)) {
        number -= run.count;
        part.offset += run.count * run.size;
    }
    part.offset += (number - 1) * run.size;
    part.size = run.size;
    return part;
}
