/* saved_range.c - looks a snapshot up in the catalog. */
#include "ctl/backup/saved_range.h"

#include <errno.h>

int saved_range_find(struct saved_range *r, struct cluster *cluster, const char *name,
                     struct span prefix, struct err *err)
{
    const struct snap *s;
    int rc = cluster_read_catalog(cluster, NULL, &r->catalog, err);

    if (rc == 0)
        rc = catalog_find_complete(&r->catalog, span_str(name), &s, err);
    if (rc != 0)
        return rc;
    if (!snap_overlaps(s, prefix))
        return err_set(err, -ENOENT, "the snapshot '%s' has only keys that begin with '%.*s'", name,
                       (int)s->prefix.len, s->prefix.data);
    r->number = s->number;
    r->prefix = s->prefix.len > prefix.len ? s->prefix : prefix;
    return 0;
}

int saved_range_confirm(const struct saved_range *r, struct cluster *cluster, struct err *err)
{
    struct catalog now;
    int rc = cluster_read_catalog(cluster, NULL, &now, err);

    if (rc < 0)
        return rc;
    if (catalog_find_number(&now, r->number) == NULL)
        rc = err_set(err, -ENOENT, "the snapshot was deleted meanwhile");
    catalog_fini(&now);
    return rc;
}

void saved_range_fini(struct saved_range *r)
{
    catalog_fini(&r->catalog);
}
