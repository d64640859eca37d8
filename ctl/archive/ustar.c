/* ustar.c - reads and changes a header block in place. */
#include "ctl/archive/ustar.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { NAME_LEN = 100, MODE_LEN = 8, SIZE_LEN = 12, SUM_LEN = 8, PREFIX_LEN = 155 };

void ustar_init_global(uint8_t block[TAR_BLOCK_LEN], unsigned len)
{
    static const uint8_t magic_and_version[] = {'u', 's', 't', 'a', 'r', 0, '0', '0'};

    memset(block, 0, TAR_BLOCK_LEN);
    snprintf((char *)block, NAME_LEN, "pax_global_header");
    snprintf((char *)block + USTAR_SIZE, SIZE_LEN, "%011o", len);
    memcpy(block + USTAR_MAGIC, magic_and_version, sizeof(magic_and_version));
    block[USTAR_TYPE] = 'g';
    ustar_set_mode(block, 0600);
    ustar_set_checksum(block);
}

void ustar_set_mode(uint8_t block[TAR_BLOCK_LEN], unsigned mode)
{
    snprintf((char *)block + USTAR_MODE, MODE_LEN, "%07o", mode & 07777);
}

/* Some old programs have added the bytes as signed ones. */
static int checksum(const uint8_t block[TAR_BLOCK_LEN], bool is_signed)
{
    int sum = SUM_LEN * ' ';

    for (unsigned i = 0; i < TAR_BLOCK_LEN; i++) {
        if (i < USTAR_SUM || i >= USTAR_SUM + SUM_LEN)
            sum += is_signed ? (int8_t)block[i] : block[i];
    }
    return sum;
}

void ustar_set_checksum(uint8_t block[TAR_BLOCK_LEN])
{
    snprintf((char *)block + USTAR_SUM, SUM_LEN, "%06o",
             (unsigned)checksum(block, false) & 0777777);
    block[USTAR_SUM + SUM_LEN - 1] = ' ';
}

bool ustar_is_header(const uint8_t block[TAR_BLOCK_LEN])
{
    char text[SUM_LEN + 1] = "", *end;
    long sum;

    memcpy(text, block + USTAR_SUM, SUM_LEN);
    sum = strtol(text, &end, 8);
    return end > text && (sum == checksum(block, false) || sum == checksum(block, true));
}

uint64_t ustar_size(const uint8_t block[TAR_BLOCK_LEN])
{
    char text[SIZE_LEN + 1] = "";

    memcpy(text, block + USTAR_SIZE, SIZE_LEN);
    return strtoull(text, NULL, 8);
}

void ustar_path(struct buf *out, const uint8_t block[TAR_BLOCK_LEN])
{
    const char *name = (const char *)block, *prefix = name + USTAR_PREFIX;

    if (*prefix != '\0') {
        buf_add(out, prefix, strnlen(prefix, PREFIX_LEN));
        buf_u8(out, '/');
    }
    buf_add(out, name, strnlen(name, NAME_LEN));
}
