/* saved_rules.c - a restored file has just changed, so a restored rule gives it its full age. */
#include "ctl/backup/saved_rules.h"

#include <errno.h>

#include "common/cluster/cluster_trash.h"
#include "common/expiry/cluster_expiry.h"
#include "ctl/base/output.h"

int saved_rules_read(struct cluster *c, struct read_args args, struct buf *out, struct err *why)
{
    int rc;

    args.key = EXPIRY_RULES_KEY;
    rc = cluster_read_expiry(c, &args, nullptr, out, nullptr, why);
    return rc == -EACCES ? 0 : rc; /* Only for 0.11.0: it has no rules, and hides their key. */
}

/* Such a rule would delete the restored files at the next midnight. */
static bool is_overdue(const struct expiry_rule *rule, uint64_t today)
{
    return expiry_rule_deletes(rule) && rule->date > 0 && rule->date <= today;
}

int saved_rules_restore(struct cluster *c, struct span saved)
{
    uint64_t today = day_reached(cluster_now(c));
    struct expiry_edit edit = {.is_first = true};
    struct expiry_rule rule;
    struct buf list = {};
    struct err why;
    int rc;

    for (struct cursor at = cursor_of(saved); expiry_rule_next(&at, &rule);) {
        rule.is_disabled |= is_overdue(&rule, today);
        expiry_rule_add(&list, &rule);
    }
    edit.change.added = buf_span(&list);
    rc = list.err < 0 ? list.err : cluster_check_trash(c, &why);
    if (rc == 0)
        rc = cluster_change_expiry(c, &edit, nullptr, &why);
    for (struct cursor at = cursor_of(saved); rc == 0 && expiry_rule_next(&at, &rule);)
        if (is_overdue(&rule, today))
            output_warn("disabled the expiry rule %.*s %s, or it would delete the restored files",
                        (int)rule.prefix.len, rule.prefix.data, expiry_rule_term(&rule).text);
    buf_fini(&list);
    return rc;
}

static bool has_rule(struct span list, const struct expiry_rule *wanted)
{
    struct expiry_rule rule;

    for (struct cursor c = cursor_of(list); expiry_rule_next(&c, &rule);)
        if (expiry_rule_deletes(&rule) && rule.days == wanted->days && rule.date == wanted->date &&
            span_eq(rule.prefix, wanted->prefix))
            return true;
    return false;
}

size_t saved_rules_warn(struct span saved, struct span own, const char *reason)
{
    struct expiry_rule rule;
    size_t n = 0;

    for (struct cursor c = cursor_of(saved); expiry_rule_next(&c, &rule);) {
        if (!expiry_rule_deletes(&rule) || has_rule(own, &rule))
            continue;
        output_warn("left out the expiry rule %.*s %s: %s", (int)rule.prefix.len, rule.prefix.data,
                    expiry_rule_term(&rule).text, reason);
        n++;
    }
    return n;
}
