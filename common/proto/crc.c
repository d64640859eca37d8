/* crc.c - slicing-by-8, and joining by arithmetic on polynomials over GF(2), both as in zlib. */
#include "common/proto/crc.h"

#include <endian.h>
#include <pthread.h>
#include <string.h>

/* Reflected: the highest bit is the coefficient of x^0. */
static const struct model {
    uint64_t polynomial, ones;
} models[N_CRC_KINDS] = {
    [CRC_32] = {0xEDB88320, UINT32_MAX},
    [CRC_32C] = {0x82F63B78, UINT32_MAX},
    [CRC_64_NVME] = {0x9A6C9329AC4BC9B5, UINT64_MAX},
};

/* [k][b]: the remainder of the byte b, followed by k zero bytes. */
static uint64_t tables[N_CRC_KINDS][8][256];
static pthread_once_t tables_once = PTHREAD_ONCE_INIT;

static uint64_t times_x(const struct model *m, uint64_t p)
{
    return p & 1 ? p >> 1 ^ m->polynomial : p >> 1;
}

static void make_tables(void)
{
    for (unsigned kind = 0; kind < N_CRC_KINDS; kind++) {
        for (unsigned byte = 0; byte < 256; byte++) {
            uint64_t p = byte;

            for (unsigned bit = 0; bit < 64; bit++) {
                p = times_x(&models[kind], p);
                tables[kind][bit / 8][byte] = p;
            }
        }
    }
}

uint64_t crc_add(enum crc_kind kind, uint64_t crc, struct span bytes)
{
    uint64_t(*t)[256] = tables[kind];
    size_t i = 0;

    pthread_once(&tables_once, make_tables);
    crc ^= models[kind].ones;
    for (; bytes.len - i >= 8; i += 8) {
        uint64_t w;

        memcpy(&w, bytes.data + i, sizeof(w));
        w = le64toh(w) ^ crc;
        crc = t[7][w & 255] ^ t[6][w >> 8 & 255] ^ t[5][w >> 16 & 255] ^ t[4][w >> 24 & 255] ^
              t[3][w >> 32 & 255] ^ t[2][w >> 40 & 255] ^ t[1][w >> 48 & 255] ^ t[0][w >> 56];
    }
    for (; i < bytes.len; i++)
        crc = t[0][(crc ^ bytes.data[i]) & 255] ^ crc >> 8;
    return crc ^ models[kind].ones;
}

static uint64_t one(const struct model *m)
{
    return m->ones / 2 + 1;
}

static uint64_t multiply(const struct model *m, uint64_t a, uint64_t b)
{
    uint64_t product = 0;

    for (uint64_t bit = one(m); bit != 0; bit >>= 1, b = times_x(m, b))
        if (a & bit)
            product ^= b;
    return product;
}

uint64_t crc_join(enum crc_kind kind, uint64_t first, uint64_t second, uint64_t second_len)
{
    const struct model *m = &models[kind];

    /* Each further byte multiplies the first CRC by x^8. */
    for (uint64_t power = one(m) >> 8; second_len > 0; second_len >>= 1) {
        if (second_len & 1)
            first = multiply(m, first, power);
        power = multiply(m, power, power);
    }
    return first ^ second;
}
