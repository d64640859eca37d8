/* lease_value.c - the encoding of a lease's value. */
#include "common/lock/lease_value.h"

#include "common/base/limits.h"

#define CHAIN_LEN ((size_t)16)

static_assert(4 + WAIT_CHAINS_MAX * CHAIN_LEN <= INLINE_VALUE_MAX, "any token may store a lease");

void lease_value_encode(struct buf *out, struct lease_value v)
{
    buf_u32(out, v.lease_ms);
    buf_add_span(out, v.chains);
}

struct lease_value lease_value_decode(struct span bytes)
{
    struct cursor c = cursor_of(bytes);
    struct lease_value v = {.lease_ms = cursor_u32(&c)};

    if (c.err == 0)
        v.chains = cursor_bytes(&c, cursor_left(&c) / CHAIN_LEN * CHAIN_LEN);
    return v;
}

void lease_chains_add(struct buf *chains, struct wait_chain chain)
{
    struct wait_chain old;

    if (chains->len >= WAIT_CHAINS_MAX * CHAIN_LEN)
        return;
    for (struct cursor c = cursor_of(buf_span(chains)); lease_chains_next(&c, &old);) {
        if (old.waiter == chain.waiter && old.behind == chain.behind)
            return;
    }
    buf_u64(chains, chain.waiter);
    buf_u64(chains, chain.behind);
}

bool lease_chains_next(struct cursor *chains, struct wait_chain *out)
{
    if (cursor_left(chains) < CHAIN_LEN)
        return false;
    out->waiter = cursor_u64(chains);
    out->behind = cursor_u64(chains);
    return true;
}
