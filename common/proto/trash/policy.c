/* policy.c - encodes and decodes the policy, and applies its rules. */
#include "common/proto/trash/policy.h"

#include <assert.h>
#include <errno.h>

#include "common/base/limits.h"
#include "common/base/minmax.h"

#define FORMAT 1U
#define STEPS 24U /* of the horizon, in one retention */

bool trash_rule_next(struct cursor *c, struct trash_rule *out)
{
    if (cursor_left(c) == 0)
        return false;
    out->path = cursor_bytes16(c);
    out->until_us = cursor_u64(c);
    return c->err == 0;
}

void trash_rule_add(struct buf *rules, struct trash_rule rule)
{
    buf_bytes16(rules, rule.path);
    buf_u64(rules, rule.until_us);
}

bool trash_rule_covers(struct span path, struct span name)
{
    return span_has_prefix(name, path) && (path.len == 0 || path.data[path.len - 1] == '/' ||
                                           name.len == path.len || name.data[path.len] == '/');
}

uint64_t trash_rules_until_us(struct span rules, struct span name)
{
    struct trash_rule rule;
    uint64_t until_us = 0;

    for (struct cursor c = cursor_of(rules); trash_rule_next(&c, &rule);)
        if (trash_rule_covers(rule.path, name))
            until_us = max_u64(until_us, rule.until_us);
    return until_us;
}

void trash_rules_prune(struct buf *out, const struct trash_policy *p, uint64_t latest_us)
{
    struct trash_rule rule;

    for (struct cursor c = cursor_of(p->rules); trash_rule_next(&c, &rule);)
        if (rule.until_us == TRASH_FOR_EVER ||
            (rule.until_us > p->horizon_us &&
             rule.until_us - min_u64(rule.until_us, latest_us) <= TRASH_LEAD_MAX_US))
            trash_rule_add(out, rule);
}

bool trash_rules_fit(struct span rules)
{
    struct cursor c = cursor_of(rules);
    struct trash_rule rule;
    unsigned n = 0;

    for (; trash_rule_next(&c, &rule); n++)
        if (rule.path.len > KEY_LEN_MAX)
            return false;
    return c.err == 0 && n <= TRASH_RULES_MAX && rules.len <= TRASH_RULES_LEN_MAX;
}

void trash_policy_encode(struct buf *out, const struct trash_policy *p)
{
    assert(p->mode != TRASH_UNDECIDED);
    buf_u8(out, FORMAT);
    buf_u64(out, p->serial);
    buf_u8(out, p->mode);
    buf_u64(out, p->keep_us);
    buf_u64(out, p->horizon_us);
    buf_add_span(out, p->rules);
}

int trash_policy_decode(struct span bytes, struct trash_policy *out)
{
    struct cursor c = cursor_of(bytes);
    struct trash_policy p = {0};
    unsigned format;

    if (bytes.len == 0) {
        *out = p;
        return 0;
    }
    format = cursor_u8(&c);
    p.serial = cursor_u64(&c);
    p.mode = cursor_u8(&c);
    p.keep_us = cursor_u64(&c);
    p.horizon_us = cursor_u64(&c);
    p.rules = cursor_bytes(&c, cursor_left(&c));
    if (c.err != 0 || format != FORMAT || p.serial == 0 || p.serial > INT64_MAX ||
        (p.mode != TRASH_ON && p.mode != TRASH_OFF) || p.keep_us < TRASH_KEEP_MIN_US ||
        p.keep_us > TRASH_KEEP_MAX_US || p.horizon_us == 0 || p.horizon_us > INT64_MAX ||
        !trash_rules_fit(p.rules))
        return -EBADMSG;
    *out = p;
    return 0;
}

uint64_t trash_aged_horizon_us(uint64_t keep_us, uint64_t now_us)
{
    uint64_t exact_us = now_us - min_u64(now_us, keep_us);

    assert(keep_us >= TRASH_KEEP_MIN_US);
    return max_u64(exact_us - exact_us % (keep_us / STEPS), 1);
}

const char *trash_mode_name(enum trash_mode mode)
{
    static const char *const names[] = {
        [TRASH_UNDECIDED] = "undecided", [TRASH_ON] = "on", [TRASH_OFF] = "off"};

    return names[mode];
}
