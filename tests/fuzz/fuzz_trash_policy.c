/* fuzz_trash_policy.c - the decoder of the trash's policy, and the rules of what it accepts. */
#include "common/proto/trash/policy.h"
#include "tests/fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    uint64_t now_us = input_u64(&in) >> 8;
    struct span bytes = input_rest(&in);
    struct buf again = {0}, pruned = {0};
    struct trash_policy p;
    struct trash_rule rule;

    if (bytes.len > 0 && trash_policy_decode(bytes, &p) == 0) {
        trash_policy_encode(&again, &p);
        CLAIM(span_eq(buf_span(&again), bytes));
        CLAIM(trash_aged_horizon_us(p.keep_us, now_us) == 1 ||
              trash_aged_horizon_us(p.keep_us, now_us) + p.keep_us <= now_us);
        trash_rules_prune(&pruned, &p, now_us);
        CLAIM(trash_rules_fit(buf_span(&pruned)));
        for (struct cursor c = cursor_of(buf_span(&pruned)); trash_rule_next(&c, &rule);)
            CLAIM(trash_rules_until_us(p.rules, rule.path) >= rule.until_us);
    }
    buf_fini(&again);
    buf_fini(&pruned);
    return 0;
}
