/*
 * main.c - kvfs-csi-plugin: mounts volumes for the kubelet (docs/internals/csi-plugin.md).
 *
 * In reading order:
 *   services, request, paths   the gRPC methods, and the checks of their input
 *   node, publishing           stage, publish, their inverses, and statistics
 *   volumes, mount_name        a mount's state, from its record and the mount_table
 *   staging, launcher, keeper  the life of its kvfs process, whose events log_line parses
 *   maintenance                the work that no call asks for
 *   recovery, containers       what happens when a mount ends
 *   admission, heartbeat, loss what this worker learns from the ledger in kvfs, and records there
 *   ../host/, probe, fs_group  system calls on mounts; those that may hang run in a child
 *
 * The main thread starts the maintenance jobs, and "grpc" threads serve the calls. A stop signal is
 * left pending, which ends every wait. The sockets are then closed, and the mounts stay.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/text.h"
#include "common/host/process.h"
#include "csi/grpc/server.h"
#include "csi/plugin/keeper.h"
#include "csi/plugin/maintenance.h"
#include "csi/plugin/services.h"

#define ID_NOTE ".id" /* no valid name of a mount */

/* The lock lasts until the process ends. Its name is no valid handle. */
static int exclude_others(const struct paths *paths, struct err *why)
{
    char path[PATH_MAX];
    int fd;

    (void)snprintf(path, sizeof(path), "%s/.lock", paths->run_dir);
    fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0)
        return err_set(why, -EIO, "%s: %s", path, strerror(errno));
    if (fcntl(fd, F_SETLK, &(struct flock){.l_type = F_WRLCK}) == 0)
        return 0;
    close(fd);
    return err_set(why, -EBUSY, "another plugin is running with %s", paths->run_dir);
}

/* The id must last as long as the mounts, so it is kept beside their records. */
static int identify(struct plugin *p, struct err *why)
{
    struct volume_record top;
    struct err saved = {""};
    uint8_t random[(sizeof(p->id) - 1) / 2];
    int err;

    if (p->opts.node_name != NULL)
        (void)snprintf(p->node_name, sizeof(p->node_name), "%s", p->opts.node_name);
    else if (gethostname(p->node_name, sizeof(p->node_name)) < 0)
        return err_set(why, -EIO, "cannot read the host name: %s", strerror(errno));
    record_locate(&top, p->paths.run_dir, "");
    if (!(record_has_note(&top, ID_NOTE, &saved) &&
          text_unhex(span_str(saved.msg), random, sizeof(random))) &&
        getentropy(random, sizeof(random)) < 0)
        return err_set(why, -EIO, "cannot draw a random id: %s", strerror(errno));
    text_hex(span_of(random, sizeof(random)), p->id);
    err = record_save_note(&top, ID_NOTE, p->id);
    return err < 0 ? err_set(why, err, "cannot write to %s: %s", top.dir, strerror(-err)) : 0;
}

/* The server replaces a deleted socket, and the kubelet takes that for a new plugin. */
static void offer_again_if_due(struct plugin *p, const char *registration)
{
    uint64_t due_us = p->offer_us;

    if (due_us != 0 && clock_now_us() >= due_us &&
        atomic_compare_exchange_strong(&p->offer_us, &due_us, 0))
        (void)unlink(registration);
}

static void tend_until_stopped(struct plugin *p, const char *registration)
{
    struct pollfd stop = {.events = POLLIN};
    struct maintenance maintenance;
    sigset_t signals;

    process_stop_signals(&signals);
    stop.fd = signalfd(-1, &signals, SFD_CLOEXEC); /* it only shortens the last pause */
    maintenance_init(&maintenance, p);
    while (!process_is_told_to_stop()) {
        maintenance_step(&maintenance);
        offer_again_if_due(p, registration);
        (void)poll(&stop, 1, MAINTENANCE_PERIOD_MS);
    }
    kvfs_client_stop(&p->client);
    maintenance_fini(&maintenance);
    if (stop.fd >= 0)
        close(stop.fd);
}

/* The kubelet calls as soon as it sees the registration socket, so that one opens last. */
static int serve(struct plugin *p, struct err *why)
{
    struct grpc_server *csi = NULL, *registration = NULL;
    const char *dir = p->paths.kubelet_dir;
    char path[PATH_MAX];
    int err;

    (void)snprintf(p->endpoint, sizeof(p->endpoint), "%s/plugins/" CSI_DRIVER_NAME "/csi.sock",
                   dir);
    (void)snprintf(path, sizeof(path), "%s/plugins_registry/" CSI_DRIVER_NAME "-reg.sock", dir);
    volumes_init(p);
    err = grpc_server_new(p->endpoint, services_handler(p), &csi, why);
    if (err == 0)
        err = grpc_server_new(path, services_handler(p), &registration, why);
    if (err == 0) {
        log_event(EVENT_LISTENING, "endpoint=%s prefix=%s", p->endpoint, p->opts.prefix);
        process_notify("READY=1");
        tend_until_stopped(p, path);
        log_event(EVENT_STOPPING, "effect=\"the volumes stay mounted\"");
    }
    grpc_server_free(registration);
    grpc_server_free(csi);
    volumes_fini(p);
    return err;
}

static int run(struct plugin *p, struct err *why)
{
    sigset_t blocked;
    int err;

    log_open(PLUGIN_PROGRAM, LOG_LEVEL_INFO);
    process_block_signals(&blocked);
    (void)signal(SIGCHLD, SIG_IGN); /* see child.h */
    (void)process_raise_nofile();
    err = paths_init(&p->paths, &p->opts, why);
    if (err == 0)
        err = exclude_others(&p->paths, why);
    if (err == 0)
        err = identify(p, why);
    if (err == 0)
        err = kvfs_client_open(&p->client, p->paths.config,
                               p->paths.token_file[0] != '\0' ? p->paths.token_file : NULL, why);
    if (err == 0)
        err = serve(p, why);
    kvfs_client_close(&p->client);
    return err;
}

int main(int argc, char **argv)
{
    struct plugin p = {0};
    struct err why = {""};
    int code;

    setlinebuf(stderr);
    log_open_std();
    code = plugin_options_read(argc, argv, &p.opts);
    if (code >= 0)
        return code;
    if ((p.opts.keep != NULL ? keeper_run(&p.opts, &why) : run(&p, &why)) == 0)
        return 0;
    fprintf(stderr, "%s: %s\n", p.opts.keep != NULL ? KEEPER_PROGRAM : PLUGIN_PROGRAM, why.msg);
    return 1;
}
