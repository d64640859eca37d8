/* standalone.c - prepares a server, mounts, and runs the server until the mount ends. */
#include "fs/process/standalone.h"

#include "fs/base/crash_guard.h"
#include "fs/process/daemonize.h"
#include "fs/process/server.h"

int standalone_run(struct options *opts, const struct config *cfg, int ready_fd, struct err *why)
{
    struct server s = {.opts = opts, .cfg = cfg, .role = WORKER_FIRST};
    int err = server_load_credentials(&s, why);
    pid_t watchdog = 0;

    if (err == 0)
        err = server_prepare(&s, why);
    if (err == 0)
        err = connection_mount(&s.connection, opts, why);
    if (err == 0) {
        watchdog = connection_start_watchdog(&s.connection);
        crash_guard_install(watchdog);
        err = server_start(&s, why);
    }
    if (err == 0) {
        daemon_announce(ready_fd, cfg->path, opts->mountpoint);
        err = server_run(&s, why);
    }
    crash_guard_check();
    if (server_stop(&s, END_MOUNT, why) < 0)
        err = -EIO;
    server_fini(&s, END_MOUNT);
    connection_stop_watchdog(watchdog);
    return err;
}
