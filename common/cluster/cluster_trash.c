/* cluster_trash.c - fetches the pages of a scan on an I/O thread. */
#include "common/cluster/cluster_trash.h"

#include <errno.h>

static struct op *start_fetching(struct client *c, void *scan, op_done_fn *done, void *arg)
{
    return client_scan_trash(c, scan, done, arg);
}

int cluster_next_removal(struct cluster *cluster, struct trash_scan *s, struct waiter *waiter,
                         struct trash_event *out, struct err *why)
{
    int ret;

    while ((ret = trash_scan_next(s, out)) == -EAGAIN)
        if ((ret = cluster_run(cluster, start_fetching, s, waiter, why)) < 0)
            break;
    return ret;
}

int cluster_check_trash(struct cluster *cluster, struct err *why)
{
    struct trash_scan *s = trash_scan_new(&(struct trash_query){.extent = TRASH_OF_NAME});
    struct trash_event event;
    int err = s != NULL ? cluster_next_removal(cluster, s, NULL, &event, why)
                        : err_set(why, -ENOMEM, "out of memory");

    trash_scan_free(s);
    return err < 0 ? err : 0;
}
