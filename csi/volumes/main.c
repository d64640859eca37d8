/*
 * main.c - kvfs-csi-volumes: what an administrator needs to know of volumes, from kvfs alone.
 *
 *   options.c     the command line
 *   inventory.c   list and objects
 */
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "common/base/log.h"
#include "common/cluster/cluster.h"
#include "csi/base/kvfs_client.h"
#include "csi/provisioner/holders.h"
#include "csi/volumes/inventory.h"

#define READY_TIMEOUT_MS 10000U

static int await_unused(struct cluster *c, const char *prefix, const char *handle, struct err *why)
{
    struct buf observations = {0};
    struct err told = {""};
    struct directory dir;
    int err = directory_init(&dir, c, prefix, handle, why);

    if (err < 0)
        return err;
    while ((err = holders_check(&dir, &observations, why)) == -EBUSY || err == HOLDERS_UNDECIDED) {
        if (told.msg[0] == '\0' || (err == -EBUSY && strcmp(told.msg, why->msg) != 0)) {
            told = *why;
            fprintf(stderr, "Waiting: %s\n", told.msg);
        }
        (void)poll(NULL, 0, HOLDERS_PERIOD_MS);
    }
    buf_fini(&observations);
    return err;
}

static int run(struct cluster *c, const struct volumes_options *o, struct err *why)
{
    int err = cluster_wait_ready(c, READY_TIMEOUT_MS, why);

    if (err < 0)
        return err;
    if (o->action == VOLUMES_LIST)
        return inventory_print_table(c, o, why);
    if (o->action == VOLUMES_OBJECTS)
        return inventory_print_objects(c, o, why);
    for (char *const *handle = o->handles; err == 0 && *handle != NULL; handle++)
        err = await_unused(c, o->prefix, *handle, why);
    return err;
}

int main(int argc, char **argv)
{
    struct volumes_options options;
    struct kvfs_client client = {0};
    struct err why = {""};
    int status, err;

    log_open_std();
    status = volumes_options_read(argc, argv, &options);
    if (status >= 0)
        return status;
    log_open(VOLUMES_PROGRAM, LOG_LEVEL_ERROR);
    err = kvfs_client_open(&client, options.config, options.token_file, &why);
    if (err == 0)
        err = run(client.cluster, &options, &why);
    if (err == 0 && fflush(stdout) != 0)
        err = err_set(&why, -EIO, "cannot write to standard output: %s", strerror(errno));
    kvfs_client_close(&client);
    if (err < 0)
        fprintf(stderr, VOLUMES_PROGRAM ": %s\n", why.msg[0] != '\0' ? why.msg : strerror(-err));
    return err < 0;
}
