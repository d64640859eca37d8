/* markers.c - looks for markers. */
#include "ctl/write/markers.h"

#include <errno.h>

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
