/* keys.c - the internal keys of lock tables and leases. */
#include "common/lock/keys.h"

#include <string.h>

#define N_DIGITS 16u

static const char digits[] = "0123456789abcdef";

struct span lock_key_make(struct span prefix, uint64_t id, struct lock_key *room)
{
    memcpy(room->bytes, prefix.data, prefix.len);
    for (unsigned i = 0; i < N_DIGITS; i++)
        room->bytes[prefix.len + i] = digits[id >> (60 - 4 * i) & 15];
    return span_of(room->bytes, prefix.len + N_DIGITS);
}

unsigned lock_key_parse(struct span prefix, struct span key, uint64_t *id)
{
    unsigned n_bits = 0;

    *id = 0;
    if (!span_has_prefix(key, prefix) || key.len > prefix.len + N_DIGITS)
        return 0;
    for (size_t i = prefix.len; i < key.len; i++) {
        const char *digit = memchr(digits, key.data[i], sizeof(digits) - 1);

        if (digit == NULL)
            return 0;
        n_bits += 4;
        *id |= (uint64_t)(digit - digits) << (64 - n_bits);
    }
    return n_bits;
}
