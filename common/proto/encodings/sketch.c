/*
 * sketch.c - XXH3 of exactly BLOCK_LEN_MAX bytes, split into the summands of each part and their
 * combination. The library exposes neither half, so this follows the specification, whose "block"
 * is a part. test_sketch.c compares it with the library.
 */
#include "common/proto/encodings/sketch.h"

#include <assert.h>
#include <endian.h>
#include <errno.h>
#include <string.h>

#include "common/base/hash.h"

#define N_LANES ((size_t)8)
#define STRIPE_LEN (N_LANES * sizeof(uint64_t))
#define N_STRIPES (PART_LEN / STRIPE_LEN)

/* Offsets into the secret. */
#define SCRAMBLE_KEY (HASH_XXH3_SECRET_LEN - STRIPE_LEN)
#define LAST_STRIPE_KEY (SCRAMBLE_KEY - 7)
#define MERGE_KEY 11U

#define PRIME32_1 UINT64_C(0x9E3779B1)
#define PRIME32_2 UINT64_C(0x85EBCA77)
#define PRIME32_3 UINT64_C(0xC2B2AE3D)
#define PRIME64_1 UINT64_C(0x9E3779B185EBCA87)
#define PRIME64_2 UINT64_C(0xC2B2AE3D27D4EB4F)
#define PRIME64_3 UINT64_C(0x165667B19E3779F9)
#define PRIME64_4 UINT64_C(0x85EBCA77C2B2AE63)
#define PRIME64_5 UINT64_C(0x27D4EB2F165667C5)
#define PRIME_MX1 UINT64_C(0x165667919E3779F9)

static_assert(N_PARTS == 32, "a mask has one bit for each part");
static_assert(SKETCH_LEN == N_PARTS * STRIPE_LEN, "a part has one summand for each lane");

static uint64_t word_at(const uint8_t *bytes, size_t i)
{
    uint64_t word;

    memcpy(&word, bytes + i * sizeof(word), sizeof(word));
    return le64toh(word);
}

/* Returns the two halves of the 128-bit product, XORed. 32-bit machines lack such a type. */
static uint64_t multiply_and_fold(uint64_t a, uint64_t b)
{
    uint64_t a_low = (uint32_t)a, a_high = a >> 32, b_low = (uint32_t)b, b_high = b >> 32;
    uint64_t cross = (a_low * b_low >> 32) + (uint32_t)(a_high * b_low) + a_low * b_high;

    return a * b ^ (a_high * b_high + (a_high * b_low >> 32) + (cross >> 32));
}

void sketch_set_part(uint8_t *sketch, unsigned part, const uint8_t *bytes)
{
    uint64_t products[N_LANES] = {0}, words[N_LANES] = {0};
    uint8_t secret[HASH_XXH3_SECRET_LEN];

    assert(part < N_PARTS);
    hash_xxh3_secret(secret);
    for (size_t stripe = 0; stripe < N_STRIPES; stripe++, bytes += STRIPE_LEN) {
        bool is_last = part == N_PARTS - 1 && stripe == N_STRIPES - 1;
        const uint8_t *key = secret + (is_last ? LAST_STRIPE_KEY : stripe * sizeof(uint64_t));

        for (size_t lane = 0; lane < N_LANES; lane++) {
            uint64_t word = word_at(bytes, lane), keyed = word ^ word_at(key, lane);

            words[lane] += word;
            products[lane] += (uint32_t)keyed * (keyed >> 32);
        }
    }
    for (size_t lane = 0; lane < N_LANES; lane++)
        products[lane] = htole64(products[lane] + words[lane ^ 1]);
    memcpy(sketch + part * STRIPE_LEN, products, STRIPE_LEN);
}

uint64_t sketch_checksum(const uint8_t *sketch)
{
    uint64_t state[N_LANES] = {PRIME32_3, PRIME64_1, PRIME64_2, PRIME64_3,
                               PRIME64_4, PRIME32_2, PRIME64_5, PRIME32_1};
    uint64_t sum = BLOCK_LEN_MAX * PRIME64_1;
    uint8_t secret[HASH_XXH3_SECRET_LEN];

    hash_xxh3_secret(secret);
    for (size_t part = 0; part < N_PARTS; part++) {
        for (size_t lane = 0; lane < N_LANES; lane++) {
            uint64_t v = state[lane] + word_at(sketch + part * STRIPE_LEN, lane);

            if (part < N_PARTS - 1)
                v = (v ^ v >> 47 ^ word_at(secret + SCRAMBLE_KEY, lane)) * PRIME32_1;
            state[lane] = v;
        }
    }
    for (size_t lane = 0; lane < N_LANES; lane += 2)
        sum += multiply_and_fold(state[lane] ^ word_at(secret + MERGE_KEY, lane),
                                 state[lane + 1] ^ word_at(secret + MERGE_KEY, lane + 1));
    sum = (sum ^ sum >> 37) * PRIME_MX1;
    return sum ^ sum >> 32;
}

uint32_t parts_of_range(size_t offset, size_t len)
{
    assert(len > 0 && offset + len <= BLOCK_LEN_MAX);
    return (ALL_PARTS << offset / PART_LEN) &
           (ALL_PARTS >> (BLOCK_LEN_MAX - offset - len) / PART_LEN);
}

size_t excerpt_len(uint32_t omitted)
{
    return SKETCH_LEN + (size_t)__builtin_popcount(~omitted) * PART_LEN;
}

void excerpt_make(const uint8_t *block, uint32_t omitted, uint8_t *out)
{
    uint8_t *to = out + SKETCH_LEN;

    for (unsigned part = 0; part < N_PARTS; part++, block += PART_LEN) {
        sketch_set_part(out, part, block);
        if (!(omitted >> part & 1))
            to = mempcpy(to, block, PART_LEN);
    }
}

int excerpt_verify(struct block_ref ref, uint32_t omitted, struct span excerpt)
{
    uint8_t sketch[SKETCH_LEN];
    size_t at = SKETCH_LEN;

    if (ref.level > 0 || excerpt.len != excerpt_len(omitted))
        return -EBADMSG;
    memcpy(sketch, excerpt.data, SKETCH_LEN);
    for (unsigned part = 0; part < N_PARTS; part++) {
        if (!(omitted >> part & 1)) {
            sketch_set_part(sketch, part, excerpt.data + at);
            at += PART_LEN;
        }
    }
    if (memcmp(sketch, excerpt.data, SKETCH_LEN) != 0)
        return -EBADMSG;
    return sketch_checksum(sketch) == word_at(ref.sum, 0) ? 0 : -EBADMSG;
}
