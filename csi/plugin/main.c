/*
 * main.c - kvfs-csi-plugin: mounts volumes for the kubelet (docs/internals/csi-plugin.md).
 *
 * In reading order:
 *   services, request, paths   the gRPC methods, and the checks of their input
 *   node                       stage, publish, their inverses, and statistics
 *   volumes                    a volume's state, from its record and the mount_table
 *   staging, launcher, keeper  the life of its kvfs process
 *   recovery, containers       what happens when that ends
 *   mounting, probe, fs_group  system calls on mounts; those that may hang run in a child
 *
 * The main thread runs the recovery, and "grpc" threads serve the calls. A stop signal is left
 * pending, which ends every wait. The sockets are then closed, and the mounts stay.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/base/process.h"
#include "csi/grpc/server.h"
#include "csi/plugin/keeper.h"
#include "csi/plugin/recovery.h"
#include "csi/plugin/services.h"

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

static void recover_until_stopped(struct plugin *p)
{
    struct pollfd stop = {.events = POLLIN};
    sigset_t signals;

    process_stop_signals(&signals);
    stop.fd = signalfd(-1, &signals, SFD_CLOEXEC); /* it only shortens the last pause */
    while (!process_is_told_to_stop()) {
        recovery_step(p);
        (void)poll(&stop, 1, RECOVERY_PERIOD_MS);
    }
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
        log_event(LOG_LEVEL_INFO, "listening", "endpoint=%s prefix=%s", p->endpoint,
                  p->opts.prefix);
        process_notify("READY=1");
        recover_until_stopped(p);
        log_event(LOG_LEVEL_INFO, "stopping", "effect=\"the volumes stay mounted\"");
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
    return err < 0 ? err : serve(p, why);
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
