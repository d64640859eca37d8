/*
 * main.c - kvfs-csi-provisioner, which gives Kubernetes claims their volumes.
 *
 *   options.c            the command line
 *   controller.c         watches claims or volumes, and reconciles each name in its queue.c
 *   rules.c              decides what an object needs
 *   reconcile_claim.c    provisions and expands, with mount_check.c; manifest.c builds the objects
 *   reconcile_volume.c   deletes, and records the description.c of a volume
 *   loss_events.c        passes the workers' reports of lost data on to Kubernetes
 *   directory.c, size.c, holders.c   a volume in kvfs: its keys, its quota and its mounts
 *   ../kube/             the client of the Kubernetes API
 *
 * A stop ends the requests to Kubernetes, then those to kvfs, and then joins the threads. It waits
 * for no pass, since the next process can continue from any step.
 */
#include <errno.h>
#include <limits.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/host/process.h"
#include "csi/base/kvfs_client.h"
#include "csi/base/kvfs_path.h"
#include "csi/provisioner/loss_events.h"
#include "csi/provisioner/options.h"

struct provisioner {
    struct kvfs_client client;
    char kvfs[PATH_MAX];
    int stop_fd;
    _Atomic uint64_t resume_us;
    struct controller *claims, *volumes;
    struct loss_events *losses;
};

static int start_threads(struct provisioner *p, const struct provisioner_options *o,
                         struct err *why)
{
    struct controller_opts opts = {
        .kube = {o->server, o->kube_ca_file, o->kube_token_file, p->stop_fd, &p->resume_us},
        .cluster = p->client.cluster,
        .prefix = o->prefix,
        .kvfs = p->kvfs};
    int err = controller_new(&opts, KUBE_CLAIM, &p->claims, why);

    if (err == 0)
        err = controller_new(&opts, KUBE_VOLUME, &p->volumes, why);
    if (err == 0)
        err = loss_events_new(&opts, &p->losses, why);
    if (err == 0)
        err = controller_start(p->claims);
    return err < 0 ? err : controller_start(p->volumes);
}

static void stop(struct provisioner *p)
{
    (void)eventfd_write(p->stop_fd, 1);
    kvfs_client_stop(&p->client);
    controller_free(p->claims);
    controller_free(p->volumes);
    loss_events_free(p->losses);
    kvfs_client_close(&p->client);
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
    err = kvfs_path_find(o->kvfs, p.kvfs, why);
    if (err == 0)
        err = kvfs_client_open(&p.client, o->config, o->token_file, why);
    if (err == 0)
        err = start_threads(&p, o, why);
    if (err == 0) {
        log_event(EVENT_STARTED, "server=%s prefix=%s", log_text(o->server), o->prefix);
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
        log_event(EVENT_CANNOT_START, "error=%s",
                  log_text(why.msg[0] != '\0' ? why.msg : strerror(-err)));
    return err < 0;
}
