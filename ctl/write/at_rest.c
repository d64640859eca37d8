/* at_rest.c - looks, asks about moves, and looks again if there was one. */
#include "ctl/write/at_rest.h"

#include <errno.h>

#include "common/cluster/cluster_move.h"

#define N_LOOKS_MAX 32U

int at_rest_await(struct cluster *cluster, struct span key, struct err *err)
{
    struct move_check check = {0};

    move_check_path(&check, key);
    return cluster_check_moves(cluster, &check, NULL, err);
}

int at_rest_open_cut(struct cluster *cluster, struct span prefix, struct cut **out, struct err *err)
{
    int rc = at_rest_await(cluster, prefix, err);

    for (unsigned i = 0; rc == 0 && i < N_LOOKS_MAX; i++) {
        struct move_check check = {0};

        rc = cluster_cut_open(cluster, prefix, out, err);
        if (rc < 0)
            return rc;
        move_check_cut(&check, *out);
        rc = cluster_check_moves(cluster, &check, NULL, err);
        if (rc == 0 && !check.met)
            return 0;
        cluster_cut_close(cluster, *out);
        *out = NULL;
    }
    return rc < 0 ? rc
                  : err_set(err, -EBUSY,
                            "directories there keep being renamed; stop that, and try again");
}

int at_rest_list(struct cluster *cluster, const struct list_args *args, struct list_result *out)
{
    struct list_args patient = *args;
    int rc;

    patient.at_rest = true;
    while ((rc = cluster_list(cluster, &patient, NULL, out)) == -EAGAIN) /* a rename goes on */
        list_result_fini(out);
    return rc;
}
