/* fuzz_catalog.c - the decoder of the catalog of snapshots, and the schedule on what it accepts. */
#include "common/cluster/cluster_catalog.h"
#include "common/proto/snapshot/tiers.h"
#include "tests/fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    uint64_t now_us = input_u64(&in) >> 8;
    struct buf again = {0};
    struct value bytes;
    struct catalog c;

    CLAIM(value_copy(input_rest(&in), &bytes) == 0);
    if (bytes.len > 0 && catalog_decode(bytes, &c) == 0) {
        catalog_encode(&again, &c);
        CLAIM(span_eq(buf_span(&again), value_span(bytes)));
        catalog_json(&(struct json){.out = &again}, &c, (struct span){0});
        CLAIM(tiers_overdue_us(&c, now_us) <= now_us);
        CLAIM(tiers_due(&c, now_us) == TIER_MANUAL || c.keep[tiers_due(&c, now_us)] > 0);
        for (struct snap *s; (s = tiers_expired(&c, now_us, now_us)) != NULL; catalog_remove(&c, s))
            CLAIM(s->state == SNAP_CREATING || s->tier != TIER_MANUAL);
        catalog_fini(&c);
    }
    buf_fini(&again);
    value_fini(&bytes);
    return 0;
}
