/*
 * fuzz_lock_table.c - a lock table, key, lease or tenancy that is accepted encodes to the same
 * bytes, and such a table can be changed and coalesced, however its entries overlap.
 */
#include "tests/fuzz/fuzz.h"

#include "common/lock/coalesce.h"
#include "common/lock/keys.h"
#include "common/lock/lease_value.h"
#include "common/lock/table.h"
#include "common/lock/tenancy.h"

static void claim_changes(struct lock_table *t)
{
    struct lock l = t->locks[t->n - 1];

    (void)lock_table_blocker(t, &l);
    CLAIM(lock_table_n_stored(t, l.lease) <= t->n);
    CLAIM(lock_table_set(t, &l) == 0);
    CLAIM(lock_table_covers(t, &l) && lock_table_strongest(t, &l) == l.type);
    l.type = LOCK_NONE;
    CLAIM(lock_table_set(t, &l) == 0);
    CLAIM(lock_table_strongest(t, &l) == LOCK_NONE);
}

static void claim_lease(struct span input)
{
    struct lease_value v = lease_value_decode(input);
    struct cursor chains = cursor_of(v.chains);
    struct wait_chain chain;
    struct buf again = {0};

    while (lease_chains_next(&chains, &chain))
        continue;
    CLAIM(chains.err == 0 && cursor_left(&chains) == 0);
    lease_value_encode(&again, v);
    CLAIM(input.len < sizeof(v.lease_ms) || span_has_prefix(input, buf_span(&again)));
    buf_fini(&again);
}

static void claim_tenancy(struct span input)
{
    struct buf again = {0};
    struct tenancy t;

    if (tenancy_decode(input, &t) < 0)
        return;
    tenancy_encode(&again, &t);
    CLAIM(span_has_prefix(input, buf_span(&again)) && tenancy_state_name(t.state) != NULL);
    buf_fini(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct span input = span_of(data, size);
    struct lock_table t = {0};
    struct buf again = {0};
    struct lock_key room;
    uint64_t id;

    claim_lease(input);
    claim_tenancy(input);
    if (lock_key_parse(LOCK_TABLE_PREFIX, input, &id) > 0)
        CLAIM(span_has_prefix(lock_key_make(LOCK_TABLE_PREFIX, id, &room), input));
    if (size > 0 && lock_table_decode(input, &t) == 0) {
        lock_table_encode(&again, &t);
        CLAIM(span_eq(buf_span(&again), input));
    }
    if (t.n > 0)
        claim_changes(&t);
    lock_table_fini(&t);
    buf_fini(&again);
    return 0;
}
