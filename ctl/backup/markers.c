/* markers.c - looks for markers, and deletes them. */
#include "ctl/backup/markers.h"

#include <errno.h>

#include "ctl/backup/deleter.h"
#include "ctl/base/output.h"

int marker_is_missing(struct cluster *cluster, struct span key, bool *out, struct err *err)
{
    struct read_result res = {0};
    int rc = cluster_read(cluster, &(struct read_args){.key = key}, NULL, &res);

    *out = rc == 0 && !record_is_live(&res.rec.rec);
    if (rc == -EACCES)
        rc = 0;
    if (rc < 0)
        *err = res.why;
    read_result_fini(&res);
    return output_blame_key(err, rc, key);
}

static int on_deleted(void *ctx, struct span key, int rc)
{
    (void)ctx, (void)key;
    return rc == -ENOENT ? 0 : rc;
}

int markers_delete(struct cluster *cluster, const struct buf *keys, struct err *err)
{
    struct cursor left = cursor_of(buf_span(keys));
    struct deleter deleter;
    int rc = keys->err;

    deleter_init(&deleter, cluster, on_deleted, NULL, err);
    while (rc == 0 && cursor_left(&left) > 0)
        rc = deleter_add(&deleter, cursor_bytes16(&left), (struct listed_state){0});
    return deleter_wait(&deleter, rc);
}
