/* label.c - a label takes the link name of a pax header, and a footer is a global pax comment. */
#include "ctl/archive/label.h"

#include <endian.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/base/hash.h"

#define MAGIC "kvfs-l1"
#define N_FIELDS 8U
#define FIELDS_AT (USTAR_LINK + sizeof(MAGIC))
#define SUM_AT (FIELDS_AT + N_FIELDS * sizeof(uint64_t))
#define COMMENT_LEN 38U

static_assert(SUM_AT + sizeof(uint64_t) <= USTAR_MAGIC, "a label fits in the link name");

static void put_u64(uint8_t *at, uint64_t value)
{
    value = htole64(value);
    memcpy(at, &value, sizeof(value));
}

void label_encode(uint8_t block[TAR_BLOCK_LEN], const struct label *label)
{
    const uint64_t fields[N_FIELDS] = {label->kind,       label->offset,     label->index,
                                       label->header_len, label->header_sum, label->data_len,
                                       label->data_sum,   label->parents};

    memcpy(block + USTAR_LINK, MAGIC, sizeof(MAGIC));
    for (size_t i = 0; i < N_FIELDS; i++)
        put_u64(block + FIELDS_AT + i * sizeof(uint64_t), fields[i]);
    put_u64(block + USTAR_SUM, 0);
    put_u64(block + SUM_AT, 0);
    put_u64(block + SUM_AT, hash_xxh3(span_of(block, TAR_BLOCK_LEN)));
    ustar_set_checksum(block);
}

bool label_is_present(const uint8_t block[TAR_BLOCK_LEN])
{
    return block[USTAR_TYPE] == 'x' && memcmp(block + USTAR_LINK, MAGIC, sizeof(MAGIC)) == 0;
}

bool label_decode(const uint8_t block[TAR_BLOCK_LEN], struct label *out)
{
    struct cursor c = cursor_of(span_of(block + FIELDS_AT, SUM_AT - FIELDS_AT));
    uint64_t kind = cursor_u64(&c);
    uint8_t expected[TAR_BLOCK_LEN];
    struct label label;

    if (!label_is_present(block) || kind < LABEL_WITH_SUM || kind > LABEL_OF_GAPS)
        return false;
    label.kind = (enum label_kind)kind;
    label.offset = cursor_u64(&c);
    label.index = cursor_u64(&c);
    label.header_len = cursor_u64(&c);
    label.header_sum = cursor_u64(&c);
    label.data_len = cursor_u64(&c);
    label.data_sum = cursor_u64(&c);
    label.parents = cursor_u64(&c);
    memcpy(expected, block, sizeof(expected));
    label_encode(expected, &label);
    if (memcmp(expected, block, sizeof(expected)) != 0 || label.header_len > INT32_MAX)
        return false;
    *out = label;
    return true;
}

void footer_encode(uint8_t footer[FOOTER_LEN], uint64_t data_sum)
{
    memset(footer, 0, FOOTER_LEN);
    ustar_init_global(footer, COMMENT_LEN);
    snprintf((char *)footer + TAR_BLOCK_LEN, TAR_BLOCK_LEN, "%u comment=kvfs xxh3=%016" PRIx64 "\n",
             COMMENT_LEN, data_sum);
}

bool footer_has_sum(const uint8_t footer[FOOTER_LEN], uint64_t data_sum)
{
    uint8_t expected[FOOTER_LEN];

    footer_encode(expected, data_sum);
    return memcmp(footer + TAR_BLOCK_LEN, expected + TAR_BLOCK_LEN, COMMENT_LEN) == 0;
}
