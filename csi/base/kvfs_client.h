/* kvfs_client.h - a program's connection to the kvfs cluster. */
#ifndef KVFS_CSI_BASE_KVFS_CLIENT_H
#define KVFS_CSI_BASE_KVFS_CLIENT_H

#include "common/base/err.h"

/* {0} is closed. */
struct kvfs_client {
    struct config *config;
    struct credentials *credentials;
    struct cluster *cluster;
};

/*
 * Starts the client's threads, and does not wait for the nodes. Borrows token_file; NULL: the one
 * that the configuration names. 0, or -errno with *why. Close the client after a failure too.
 */
int kvfs_client_open(struct kvfs_client *c, const char *config, const char *token_file,
                     struct err *why);
/* Makes current and later calls fail, so that the threads that use the client can be joined. */
void kvfs_client_stop(struct kvfs_client *c);
void kvfs_client_close(struct kvfs_client *c);

#endif
