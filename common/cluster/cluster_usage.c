/* cluster_usage.c - reads, changes and describes the quotas. */
#include "common/cluster/cluster_usage.h"

struct op *cluster_gather_usage(struct client *c, void *ctx, op_done_fn *done, void *arg)
{
    return client_gather_usage(c, ctx, done, arg);
}

struct op *cluster_query_quotas(struct client *c, void *ctx, op_done_fn *done, void *arg)
{
    return client_query_quotas(c, ctx, done, arg);
}

struct op *cluster_query_disks(struct client *c, void *ctx, op_done_fn *done, void *arg)
{
    return client_query_disks(c, ctx, done, arg);
}

int cluster_read_quotas(struct cluster *c, struct waiter *w, struct usage_table *out)
{
    struct read_args args = {.key = QUOTAS_KEY, .want_value = true, .length = READ_ALL};
    struct read_result res = {0};
    int err = cluster_read(c, &args, w, &res);

    if (err == 0)
        err = usage_table_decode(value_span(res.value), out);
    read_result_fini(&res);
    return err;
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct quota_change *change = ctx;
    struct usage_table quotas = {0};
    struct buf encoded = {0};
    int err = usage_table_decode(value_span(cur_value), &quotas);

    (void)cur;
    if (err == 0)
        err = change->apply(change->ctx, &quotas);
    if (err == 0) {
        change->serial = ++quotas.serial;
        usage_table_sort(&quotas);
        usage_table_encode(&encoded, &quotas);
        err = encoded.err < 0 ? encoded.err : value_copy(buf_span(&encoded), &next->value);
    }
    next->replaces = true;
    buf_fini(&encoded);
    usage_table_fini(&quotas);
    return err;
}

int cluster_change_quotas(struct cluster *c, struct quota_change *change, struct err *why)
{
    struct write_args args = {.key = QUOTAS_KEY, .edit = edit, .ctx = change, .want_value = true};
    struct write_result res = {0};
    int err = cluster_write(c, &args, NULL, &res);

    if (err < 0 && res.why.msg[0] != '\0')
        err_set(why, err, "%s: %s",
                res.certain ? "nothing was changed" : "the change may or may not have been made",
                res.why.msg);
    write_result_fini(&res);
    return err;
}

static void add_amount(struct json *j, const char *name, int64_t n)
{
    json_key(j, name);
    if (n == QUOTA_NO_LIMIT)
        json_none(j);
    else
        json_u64(j, n > 0 ? (uint64_t)n : 0);
}

void quotas_json(struct json *j, const struct usage_table *quotas, struct span scope,
                 double percent_min)
{
    field_begin(j, "quotas", '[');
    for (size_t i = 0; i < quotas->n; i++) {
        const struct usage_row *q = &quotas->rows[i];

        if (!span_has_prefix(q->prefix, scope) || quota_percent(q) < percent_min)
            continue;
        json_begin(j, '{');
        json_field_key(j, "prefix", q->prefix);
        add_amount(j, "bytes", q->used.bytes);
        add_amount(j, "keys", q->used.keys);
        add_amount(j, "max_bytes", q->limit.bytes);
        add_amount(j, "max_keys", q->limit.keys);
        field_double(j, "percent", quota_percent(q));
        json_end(j, '}');
    }
    json_end(j, ']');
}
