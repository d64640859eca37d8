/* overlap.c - compares the prefixes of rules with those of credentials. */
#include "ctl/retention/overlap.h"

#include "common/expiry/cluster_expiry.h"
#include "ctl/base/output.h"

static bool overlaps(const struct token_row *row, struct span prefix)
{
    struct scope there = s3_terms_scope(&row->s3, &row->scope, prefix);

    return (span_has_prefix(prefix, scope_prefix(&there)) ||
            span_has_prefix(scope_prefix(&there), prefix)) &&
           prefix_list_find(&row->s3.exceptions, prefix).len == 0;
}

static void warn(const struct token_row *row, struct span list)
{
    struct expiry_rule rule;

    for (struct cursor c = cursor_of(list); row->s3.appends && expiry_rule_next(&c, &rule);)
        if (expiry_rule_deletes(&rule) && overlaps(row, rule.prefix))
            output_warn("the expiry rule of %.*s deletes files of the append-only credentials %s; "
                        "a backup program such as restic needs its old files",
                        (int)rule.prefix.len, rule.prefix.data, row->name);
}

void overlap_warn_of_token(struct cluster *c, const struct token_row *row)
{
    const struct read_args args = expiry_read_args();
    struct buf list = {};

    if (cluster_read_expiry(c, &args, nullptr, &list, nullptr, &(struct err){}) == 0)
        warn(row, buf_span(&list));
    buf_fini(&list);
}

void overlap_warn_of_rules(struct cluster *c, struct span list)
{
    const struct read_args args = {.key = TOKEN_TABLE_KEY, .want_value = true, .length = READ_ALL};
    struct token_table tokens = {};
    struct read_result res = {};

    if (cluster_read(c, &args, nullptr, &res) == 0 &&
        token_table_decode(value_span(res.value), &tokens) == 0)
        for (size_t i = 0; i < tokens.n; i++)
            warn(&tokens.rows[i], list);
    token_table_fini(&tokens);
    read_result_fini(&res);
}
