/* kvfs_client.c - loads the configuration and the credentials, and opens the cluster. */
#include "csi/base/kvfs_client.h"

#include "common/cluster/cluster.h"
#include "common/transport/transport_http.h"

#define TIMEOUT_MS 10000U

int kvfs_client_open(struct kvfs_client *c, const char *config, const char *token_file,
                     struct err *why)
{
    struct cluster_opts opts = {
        .n_threads = 1, .timeout_ms = TIMEOUT_MS, .self = MESSAGE_NODE_NONE};
    struct credentials_opts files = {.token_file = token_file};
    int err = transport_http_setup();

    if (err < 0)
        return err_set(why, err, "cannot initialize libcurl");
    err = config_load(config, &c->config, why);
    opts.cfg = files.cfg = c->config;
    if (err == 0)
        err = credentials_open(&files, &c->credentials, why);
    opts.credentials = c->credentials;
    return err < 0 ? err : cluster_open(&opts, &c->cluster, why);
}

void kvfs_client_stop(struct kvfs_client *c)
{
    if (c->cluster != NULL)
        cluster_stop(c->cluster);
}

void kvfs_client_close(struct kvfs_client *c)
{
    cluster_close(c->cluster);
    credentials_close(c->credentials);
    config_free(c->config);
    *c = (struct kvfs_client){0};
}
