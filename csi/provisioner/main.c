/*
 * main.c - kvfs-csi-provisioner, which gives Kubernetes claims their volumes.
 *
 *   options.c       the command line
 *   controller.c    watches claims or volumes, and runs a pass for each name in its queue.c
 *   rules.c         decides what an object needs
 *   claim_pass.c    provisions and expands; draft.c builds the PersistentVolume
 *   volume_pass.c   deletes
 *   directory.c, size.c, holders.c   a volume in kvfs: its keys, its quota and its exclusive mounts
 *   ../kube/        the client of the Kubernetes API
 *
 * A stop ends the requests to Kubernetes, then those to kvfs, and then joins the threads. It waits
 * for no pass, since the next process can continue from any step.
 */
#include <errno.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/base/process.h"
#include "common/cluster/cluster.h"
#include "common/transport/transport_http.h"
#include "csi/provisioner/controller.h"
#include "csi/provisioner/options.h"

#define KVFS_TIMEOUT_MS 10000U

struct provisioner {
    struct config *config;
    struct credentials *credentials;
    struct cluster *cluster;
    int stop_fd;
    struct controller *claims, *volumes;
};

/* Does not wait for the nodes: in an outage, claims should get events that say so. */
static int open_cluster(struct provisioner *p, const struct provisioner_options *o, struct err *why)
{
    struct cluster_opts opts = {
        .n_threads = 1, .timeout_ms = KVFS_TIMEOUT_MS, .self = MESSAGE_NODE_NONE};
    struct credentials_opts files = {.token_file = o->token_file};
    int err = transport_http_setup();

    if (err == 0)
        err = config_load(o->config, &p->config, why);
    opts.cfg = files.cfg = p->config;
    if (err == 0)
        err = credentials_open(&files, &p->credentials, why);
    opts.credentials = p->credentials;
    return err < 0 ? err : cluster_open(&opts, &p->cluster, why);
}

static int start_controllers(struct provisioner *p, const struct provisioner_options *o,
                             struct err *why)
{
    struct controller_opts opts = {
        {o->server, o->kube_ca_file, o->kube_token_file, p->stop_fd}, p->cluster, o->prefix};
    int err = controller_new(&opts, KUBE_CLAIM, &p->claims, why);

    if (err == 0)
        err = controller_new(&opts, KUBE_VOLUME, &p->volumes, why);
    if (err == 0)
        err = controller_start(p->claims);
    return err < 0 ? err : controller_start(p->volumes);
}

static void stop(struct provisioner *p)
{
    (void)eventfd_write(p->stop_fd, 1);
    if (p->cluster != NULL)
        cluster_stop(p->cluster);
    controller_free(p->claims);
    controller_free(p->volumes);
    cluster_close(p->cluster);
    credentials_close(p->credentials);
    config_free(p->config);
    close(p->stop_fd);
}

static int run(const struct provisioner_options *o, struct err *why)
{
    struct provisioner p = {.stop_fd = eventfd(0, EFD_CLOEXEC)};
    sigset_t signals;
    int err, received;

    if (p.stop_fd < 0)
        return -errno;
    process_block_signals(&signals);
    process_raise_nofile();
    json_object_seed(0); /* before any thread uses jansson */
    err = open_cluster(&p, o, why);
    if (err == 0)
        err = start_controllers(&p, o, why);
    if (err == 0) {
        log_event(LOG_LEVEL_INFO, "started", "server=%s prefix=%s", log_text(o->server), o->prefix);
        process_notify("READY=1");
        process_stop_signals(&signals);
        (void)sigwait(&signals, &received);
        process_notify("STOPPING=1");
    }
    stop(&p);
    return err;
}

int main(int argc, char **argv)
{
    struct provisioner_options options;
    struct err why = {{0}};
    int status, err;

    log_open_std();
    status = provisioner_options_read(argc, argv, &options);
    if (status >= 0)
        return status;
    log_open("kvfs-csi-provisioner", LOG_LEVEL_INFO);
    err = run(&options, &why);
    if (err < 0)
        log_event(LOG_LEVEL_ERROR, "cannot-start", "error=%s",
                  log_text(why.msg[0] != '\0' ? why.msg : strerror(-err)));
    return err < 0;
}
