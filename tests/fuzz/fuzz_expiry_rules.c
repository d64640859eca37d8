/* fuzz_expiry_rules.c - the decoder of the expiry rules, and the searches in what it accepts. */
#include <errno.h>

#include "common/expiry/expiry_rules.h"
#include "tests/fuzz/fuzz.h"

/* The scans cover each rule once. */
static void check_prefixes(struct span list)
{
    struct expiry_rule rule, first;

    for (struct cursor c = cursor_of(list); expiry_rule_next(&c, &rule);) {
        unsigned n_scans = 0;

        if (!expiry_rule_deletes(&rule))
            continue;
        for (struct span at = {}; (at = expiry_rules_next_prefix(list, at)).len > 0;)
            n_scans += span_has_prefix(rule.prefix, at);
        CLAIM(n_scans == 1);
        CLAIM(expiry_rules_find(list, rule.prefix, rule.date, &first) && first.days <= rule.days);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    int64_t changed_s = (int64_t)input_u64(&in) / 1000000000;
    uint64_t now_us = input_u64(&in) >> 8;
    const struct time_reading now = {TIME_MAJORITY, now_us, now_us, .latest_us = now_us};
    struct expiry_rules rules, again;
    struct buf value = {};

    if (size > 2048 || expiry_rules_decode(input_rest(&in), &rules) < 0)
        return 0;
    check_prefixes(rules.list);
    CLAIM(expiry_rules_change(&rules, &(struct expiry_change){}, &value, nullptr) == -EALREADY);
    CLAIM(expiry_rules_decode(buf_span(&value), &again) == 0 && span_eq(again.list, rules.list));
    if (expiry_rule_is_due(&(struct expiry_rule){.days = 1}, changed_s, &rules.past, now))
        CLAIM(changed_s + DAY_S < (int64_t)(now_us / 1000000));
    buf_fini(&value);
    return 0;
}
