/* forecast.c - sums the difference between a snapshot and the live keys, by quota. */
#include "ctl/snapshot/forecast.h"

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
    link_table_fini(&f->live_files);
    link_table_fini(&f->saved_files);
}

int forecast_measure(struct link_table *counted, struct span name, const struct cut_row *row,
                     struct usage *out)
{
    uint64_t group = row != NULL ? row->rec.rec.links.group : 0;

    *out = row != NULL ? usage_of(name, &row->rec.rec) : (struct usage){0};
    if (group == 0)
        return 0;
    if (link_table_find(counted, group).len > 0)
        out->bytes = 0;
    return link_table_add(counted, group, name);
}

int forecast_add(struct forecast *f, const struct name_pair *p)
{
    const struct usage_row *quota = usage_table_innermost(&f->quotas, p->name);
    struct usage live, saved;
    int rc;

    if (quota == NULL || p->difference == DIFF_KEPT || p->difference == DIFF_BLOCKED)
        return 0;
    rc = forecast_measure(&f->live_files, p->name, p->live, &live);
    if (rc == 0)
        rc = forecast_measure(&f->saved_files, p->name, p->saved, &saved);
    for (; rc == 0 && quota != NULL; quota = quota->outer) {
        struct usage *growth = &f->growth[quota - f->quotas.rows];

        *growth = usage_plus(*growth, usage_minus(saved, live));
    }
    return rc;
}

int forecast_check(const struct forecast *f, struct err *err)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < f->quotas.n; i++)
        rc = quota_check_room(&f->quotas.rows[i], f->growth[i], err);
    return rc;
}
