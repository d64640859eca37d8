/* key_filter.c - a key sets one bit. */
#include "node/repair/key_filter.h"

#include <stdlib.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"

#define WORD_BITS 32U
#define WORDS_MIN (1U << 12) /* the expected number of keys is a rough estimate */
#define WORDS_MAX (1U << 24)

struct key_filter {
    uint64_t n_bits;
    uint32_t words[];
};

struct key_filter *key_filter_new(uint64_t n_expected)
{
    uint64_t n_words = min_u64(max_u64(n_expected, WORDS_MIN), WORDS_MAX);
    struct key_filter *f = calloc(1, sizeof(*f) + n_words * sizeof(f->words[0]));

    if (f != NULL)
        f->n_bits = n_words * WORD_BITS;
    return f;
}

void key_filter_add(struct key_filter *f, struct span key)
{
    uint64_t bit = hash_xxh3(key) % f->n_bits;

    f->words[bit / WORD_BITS] |= 1U << (bit % WORD_BITS);
}

bool key_filter_may_have(const struct key_filter *f, struct span key)
{
    uint64_t bit = hash_xxh3(key) % f->n_bits;

    return f->words[bit / WORD_BITS] & (1U << (bit % WORD_BITS));
}
