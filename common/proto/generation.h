/*
 * generation.h - the count of uploads that a record's generation carries. Pure.
 *
 * An *upload* is a PUT or copy over HTTP or S3 onto an existing file. Mounts show it as a rename.
 * But the record keeps its number, by which locks and writers find the file. So the generation
 * counts uploads instead, and any other overwrite passes the count on:
 *
 *     bits 63-48  UPLOAD_TAG     bits 47-32  the count, never 0     bits 31-0  random, and odd
 *
 * Any other generation has the count 0. Listings carry generations.
 */
#ifndef KVFS_COMMON_PROTO_GENERATION_H
#define KVFS_COMMON_PROTO_GENERATION_H

#include <stdint.h>

#define UPLOAD_TAG UINT64_C(0xb10b)

static inline uint16_t generation_n_uploads(uint64_t generation)
{
    return generation >> 48U == UPLOAD_TAG && generation % 2 == 1 ? (uint16_t)(generation >> 32U)
                                                                  : 0;
}

/* Makes a generation of random bits. It is 0 only if those are. */
static inline uint64_t generation_make(uint64_t bits, uint16_t n_uploads)
{
    if (n_uploads != 0)
        return UPLOAD_TAG << 48U | (uint64_t)n_uploads << 32U | (uint32_t)bits | 1U;
    return generation_n_uploads(bits) != 0 ? bits ^ UINT64_C(1) << 48U : bits;
}

/* Returns the generation that follows `old` when the value is replaced. */
static inline uint64_t generation_after(uint64_t old, uint64_t bits)
{
    return generation_make(bits, generation_n_uploads(old));
}

static inline uint64_t generation_count_upload(uint64_t generation)
{
    return generation_make(generation, generation_n_uploads(generation) % UINT16_MAX + 1);
}

#endif
