/* forecast.c - sums the growth of a plan by quota. */
#include "ctl/write/forecast.h"

#include <stdlib.h>

#include "common/client/usage/room.h"
#include "common/cluster/cluster_usage.h"

void forecast_init(struct forecast *f, struct cluster *cluster, struct span prefix)
{
    struct quota_query q = {.prefix = prefix, .node = MESSAGE_NODE_NONE};
    struct err ignored;

    *f = (struct forecast){0};
    if (cluster_run(cluster, cluster_query_quotas, &q, NULL, &ignored) == 0 && q.counted)
        f->growth = calloc(q.table.n + 1, sizeof(*f->growth));
    if (f->growth != NULL)
        f->quotas = q.table;
    else
        usage_table_fini(&q.table);
}

void forecast_fini(struct forecast *f)
{
    usage_table_fini(&f->quotas);
    free(f->growth);
}

void forecast_add(struct forecast *f, struct span key, struct usage growth)
{
    for (const struct usage_row *q = usage_table_innermost(&f->quotas, key); q != NULL;
         q = q->outer)
        f->growth[q - f->quotas.rows] = usage_plus(f->growth[q - f->quotas.rows], growth);
}

bool forecast_take(struct forecast *f, struct span key, struct usage growth)
{
    const struct usage_row *q = usage_table_innermost(&f->quotas, key);
    struct usage more = usage_max(growth, (struct usage){0});

    if (q == NULL)
        return false;
    for (; q != NULL; q = q->outer) {
        struct usage *left = &f->growth[q - f->quotas.rows];

        *left = usage_minus(*left, more);
        f->is_taken |= (more.bytes > 0 && left->bytes < 0) || (more.keys > 0 && left->keys < 0);
    }
    return f->is_taken || usage_is_zero(more);
}

int forecast_check(const struct forecast *f, struct err *err)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < f->quotas.n; i++)
        rc = quota_check_room(&f->quotas.rows[i], f->growth[i], err);
    return rc;
}
