/* expiry_rules.c - encodes, changes and searches the rules. */
#include "common/expiry/expiry_rules.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "common/base/hash.h"
#include "common/cluster/s3_terms.h"
#include "common/proto/keypath.h"

#define FORMAT 1U

enum : unsigned { FLAG_DISABLED = 1, FLAG_BARE_PREFIX = 2, FLAG_DATE = 4, FLAGS_KNOWN = 7 };

uint64_t expiry_rule_due_day(const struct expiry_rule *r, int64_t changed_s,
                             const struct corrections *past, struct time_reading now)
{
    return max_u64(age_first_day(r->days, changed_s, past, now), r->date);
}

bool expiry_rule_is_due(const struct expiry_rule *r, int64_t changed_s,
                        const struct corrections *past, struct time_reading now)
{
    return age_is_known(now) && expiry_rule_due_day(r, changed_s, past, now) <= day_reached(now);
}

struct expiry_term expiry_rule_term(const struct expiry_rule *r)
{
    const time_t midnight = (time_t)r->date * DAY_S;
    struct expiry_term t = {"-"};

    if (r->days > 0)
        (void)snprintf(t.text, sizeof(t.text), "%" PRIu32 "d", r->days);
    if (r->date > 0)
        (void)strftime(t.text, sizeof(t.text), "from %F", gmtime_r(&midnight, &(struct tm){}));
    return t;
}

void expiry_rule_add(struct buf *list, const struct expiry_rule *rule)
{
    char id[sizeof("kvfs-") + 16];

    assert(rule->days == 0 || rule->date == 0);
    (void)snprintf(id, sizeof(id), "kvfs-%016" PRIx64, hash_xxh3(rule->prefix) + list->len);
    buf_bytes16(list, rule->prefix);
    buf_bytes16(list, rule->id.len > 0 ? rule->id : span_str(id));
    buf_u32(list, rule->date > 0 ? rule->date : rule->days);
    buf_u32(list, rule->abort_days);
    buf_u8(list, (rule->is_disabled ? FLAG_DISABLED : 0) |
                     (rule->has_bare_prefix ? FLAG_BARE_PREFIX : 0) |
                     (rule->date > 0 ? FLAG_DATE : 0));
}

bool expiry_rule_next(struct cursor *c, struct expiry_rule *out)
{
    uint32_t days;
    unsigned flags;

    if (cursor_left(c) == 0)
        return false;
    out->prefix = cursor_bytes16(c);
    out->id = cursor_bytes16(c);
    days = cursor_u32(c);
    out->abort_days = cursor_u32(c);
    flags = cursor_u8(c);
    out->days = flags & FLAG_DATE ? 0 : days;
    out->date = flags & FLAG_DATE ? days : 0;
    out->is_disabled = flags & FLAG_DISABLED;
    out->has_bare_prefix = flags & FLAG_BARE_PREFIX;
    if (flags > FLAGS_KNOWN || ((flags & FLAG_DATE) && days == 0)) /* a flag may narrow the rule */
        c->err = -EBADMSG;
    return c->err == 0;
}

static bool is_sound(const struct expiry_rule *r)
{
    return key_check(r->prefix) == 0 && s3_bucket_of(r->prefix).len > 0 && r->id.len > 0 &&
           r->id.len <= EXPIRY_ID_LEN_MAX && r->days <= EXPIRY_DAYS_MAX &&
           r->date <= EXPIRY_DATE_MAX && r->abort_days <= EXPIRY_DAYS_MAX;
}

int expiry_rules_check(struct span list)
{
    struct cursor c = cursor_of(list);
    struct expiry_rule rule;

    while (expiry_rule_next(&c, &rule))
        if (!is_sound(&rule))
            return -EBADMSG;
    return c.err < 0 || list.len > EXPIRY_RULES_LEN_MAX ? -EBADMSG : 0;
}

int expiry_rules_decode(struct span value, struct expiry_rules *out)
{
    struct cursor c = cursor_of(value);

    *out = (struct expiry_rules){};
    if (value.len == 0)
        return 0;
    if (cursor_u8(&c) != FORMAT)
        return -EBADMSG;
    corrections_decode(&c, &out->past);
    out->list = cursor_bytes(&c, cursor_left(&c));
    return c.err < 0 ? -EBADMSG : expiry_rules_check(out->list);
}

static bool is_dropped(const struct expiry_change *change, const struct expiry_rule *r)
{
    return change->drops_below ? span_has_prefix(r->prefix, change->prefix)
                               : span_eq(r->prefix, change->prefix);
}

static bool bucket_has_room(struct span list, struct span bucket)
{
    struct cursor c = cursor_of(list);
    size_t n = 0, len = 0;
    struct expiry_rule rule;

    for (size_t left = list.len; expiry_rule_next(&c, &rule); left = cursor_left(&c)) {
        if (span_eq(s3_bucket_of(rule.prefix), bucket)) {
            n++;
            len += left - cursor_left(&c);
        }
    }
    return n <= EXPIRY_BUCKET_RULES_MAX && len <= EXPIRY_BUCKET_LEN_MAX;
}

int expiry_rules_change(const struct expiry_rules *rules, const struct expiry_change *change,
                        struct buf *value, struct err *why)
{
    struct corrections past = rules->past;
    bool has_news = rules->list.len > 0 && corrections_add(&past, change->correction);
    struct expiry_rule rule;
    struct span list;
    size_t list_at;

    buf_u8(value, FORMAT);
    corrections_encode(value, &past);
    list_at = value->len;
    for (struct cursor c = cursor_of(rules->list); expiry_rule_next(&c, &rule);)
        if (!is_dropped(change, &rule))
            expiry_rule_add(value, &rule);
    buf_add_span(value, change->added);
    if (value->err < 0)
        return value->err;
    list = span_of(value->data + list_at, value->len - list_at);
    if (list.len > EXPIRY_RULES_LEN_MAX)
        return err_set(why, -E2BIG, "a cluster has at most %u KiB of expiry rules",
                       EXPIRY_RULES_LEN_MAX >> 10);
    if (!bucket_has_room(list, s3_bucket_of(change->prefix)))
        return err_set(why, -E2BIG, "a bucket has at most %u expiry rules, of %u KiB together",
                       EXPIRY_BUCKET_RULES_MAX, EXPIRY_BUCKET_LEN_MAX >> 10);
    return has_news || !span_eq(list, rules->list) ? 0 : -EALREADY;
}

bool expiry_rules_find(struct span list, struct span key, uint64_t day, struct expiry_rule *out)
{
    struct expiry_rule rule;

    *out = (struct expiry_rule){};
    for (struct cursor c = cursor_of(list); expiry_rule_next(&c, &rule);)
        if (expiry_rule_deletes(&rule) && rule.date <= day && span_has_prefix(key, rule.prefix) &&
            (!expiry_rule_deletes(out) || rule.days < out->days))
            *out = rule;
    return expiry_rule_deletes(out);
}

struct span expiry_rules_next_prefix(struct span list, struct span after)
{
    struct expiry_rule rule;
    struct span first = {};

    for (struct cursor c = cursor_of(list); expiry_rule_next(&c, &rule);) {
        bool is_later = after.len == 0 ||
                        (span_cmp(rule.prefix, after) > 0 && !span_has_prefix(rule.prefix, after));

        if (expiry_rule_deletes(&rule) && is_later &&
            (first.len == 0 || span_cmp(rule.prefix, first) < 0))
            first = rule.prefix;
    }
    return first;
}
