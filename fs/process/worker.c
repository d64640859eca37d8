/* worker.c - runs a server for the supervisor, while a listener thread reads the IPC socket. */
#include "fs/process/worker.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "common/base/limits.h"
#include "common/base/log.h"
#include "common/proto/version.h"
#include "common/ring/config.h"
#include "fs/base/crash_guard.h"
#include "fs/process/daemonize.h"
#include "fs/process/ipc.h"
#include "fs/process/handover.h"
#include "common/host/process.h"
#include "fs/process/server.h"

#define SETTINGS_RETRY_MS 200

struct worker {
    struct config *cfg;
    struct server server;
    pthread_t listener;
    enum server_end end; /* only the listener uses this until it is joined */

    pthread_mutex_t lock;
    struct reload_status reload; /* guarded by lock, except for the constant reload.restarts */
};

/* --- reloading --- */

static int on_reload_request(void *arg, bool begins, struct reload_status *out)
{
    struct worker *w = arg;
    int err = 0;

    pthread_mutex_lock(&w->lock);
    if (begins && w->reload.is_pending) {
        err = -EBUSY;
    } else if (begins) {
        w->reload.is_pending = true;
        ipc_say(WORKER_FD_IPC, IPC_WANTS_RELOAD, "");
    }
    *out = w->reload;
    pthread_mutex_unlock(&w->lock);
    return err;
}

static void refuse_reload(struct worker *w, const char *why)
{
    log_event(EVENT_RELOAD_REFUSED, "reason=%s", log_text(why));
    pthread_mutex_lock(&w->lock);
    w->reload.is_pending = false;
    (void)snprintf(w->reload.refusal, sizeof(w->reload.refusal), "%.*s",
                   (int)sizeof(w->reload.refusal) - 1, why);
    pthread_mutex_unlock(&w->lock);
}

static void try_hand_over(struct worker *w)
{
    struct server *s = &w->server;
    struct err why = {0};

    if (hand_over(&s->mount, s->tracker, &why) < 0) {
        ipc_say(WORKER_FD_IPC, IPC_NO_RELOAD, why.msg);
        refuse_reload(w, why.msg);
        return;
    }
    w->end = END_HAND_OVER;
    ipc_say(WORKER_FD_IPC, IPC_HANDED_OVER, "");
    pump_exit(s->mount.pump);
}

static void *listen_to_supervisor(void *arg)
{
    struct worker *w = arg;
    struct ipc_message m;

    while (ipc_receive(WORKER_FD_IPC, &m)) {
        if (m.type == IPC_HAND_OVER)
            try_hand_over(w);
        else if (m.type == IPC_NO_RELOAD)
            refuse_reload(w, m.text);
    }
    if (!pump_has_exited(w->server.mount.pump)) {
        log_event(EVENT_SUPERVISOR_GONE, "mountpoint=%s effect=stopping",
                  log_text(w->server.opts->mountpoint));
        (void)kill(getpid(), SIGTERM);
    }
    return NULL;
}

/* --- starting --- */

/*
 * Requests SIGTERM for when the supervisor dies. A worker that waits for its cluster or its tree
 * does not read the IPC socket, but a stop signal ends those waits. PR_SET_PDEATHSIG follows the
 * parent thread, which is the supervisor's only one.
 */
static void stop_with_supervisor(void)
{
    (void)prctl(PR_SET_PDEATHSIG, SIGTERM);
    if (poll(&(struct pollfd){.fd = WORKER_FD_IPC}, 1, 0) > 0) /* the supervisor is dead */
        (void)kill(getpid(), SIGTERM);
}

static int load_settings(struct worker *w, struct err *why)
{
    struct server *s = &w->server;
    int err;

    config_free(w->cfg);
    w->cfg = NULL;
    err = config_load(s->opts->config, &w->cfg, why);
    s->cfg = w->cfg;
    if (err == 0)
        err = config_check_client(w->cfg, why);
    return err < 0 ? err : server_load_credentials(s, why);
}

/*
 * A running worker ignores a broken cluster.json, CA or token file, so such a file must not end the
 * mount after a crash either. Calls wait until the file is fixed. -EINTR: the mount is stopping.
 */
static int await_settings(struct worker *w, struct err *why)
{
    struct pollfd supervisor = {.fd = WORKER_FD_IPC};
    struct err logged = {0};

    while (load_settings(w, why) < 0) {
        if (strcmp(why->msg, logged.msg) != 0)
            log_event(EVENT_WAITING_FOR_CONFIG,
                      "mountpoint=%s reason=%s effect=\"calls wait until the file is fixed\"",
                      log_text(w->server.opts->mountpoint), log_text(why->msg));
        logged = *why;
        if (poll(&supervisor, 1, SETTINGS_RETRY_MS) > 0 || process_is_told_to_stop())
            return -EINTR;
    }
    return 0;
}

static void on_bound(uint64_t cluster_id)
{
    ipc_send(WORKER_FD_IPC, &(struct ipc_message){.type = IPC_BOUND, .cluster_id = cluster_id}, -1);
}

static int await_connection(struct server *s, struct err *why)
{
    struct ipc_message m = {.type = IPC_READY,
                            .is_read_only = cluster_is_read_only(s->cluster),
                            .cluster_id = s->cfg->cluster_id};

    /* From here on, the IPC socket reports the supervisor's death. */
    (void)prctl(PR_SET_PDEATHSIG, 0);
    ipc_send(WORKER_FD_IPC, &m, -1);
    if (!ipc_receive(WORKER_FD_IPC, &m) || m.type != IPC_SERVE)
        return err_set(why, -ECANCELED, "the supervisor has no use for this worker");
    s->connection.device = (dev_t)m.device;
    return 0;
}

static int start(struct worker *w, struct err *why)
{
    struct server *s = &w->server;
    int err = s->role == WORKER_RESTARTED ? await_settings(w, why) : load_settings(w, why);

    if (err == 0)
        err = state_table_open(WORKER_FD_STATE, &s->state, why);
    if (err == 0)
        err = server_prepare(s, why);
    if (err == 0)
        err = await_connection(s, why);
    if (err == 0)
        err = server_start(s, why);
    if (err < 0)
        return err;
    s->mount.on_reload = on_reload_request;
    s->mount.callback_arg = w;
    err = -pthread_create(&w->listener, NULL, listen_to_supervisor, w);
    return err < 0 ? err_set(why, err, "cannot start a thread: %s", strerror(-err)) : 0;
}

/* --- serving --- */

static int serve(struct worker *w, struct err *why)
{
    struct server *s = &w->server;
    int err, stop_err;

    if (!s->opts->foreground)
        daemon_detach();
    if (s->role != WORKER_FIRST)
        log_event(s->role == WORKER_RELOADED ? EVENT_RELOADED : EVENT_RECOVERED,
                  "mountpoint=%s version=" KVFS_VERSION, log_text(s->opts->mountpoint));
    ipc_say(WORKER_FD_IPC, IPC_SERVING, "");
    err = server_run(s, why);
    ipc_stop_receiving(WORKER_FD_IPC);
    pthread_join(w->listener, NULL);
    stop_err = server_stop(s, w->end, why);
    if (w->end == END_MOUNT)
        ipc_say(WORKER_FD_IPC, IPC_STOPPED, "");
    return err < 0 ? err : stop_err;
}

/*
 * Stops after a failed start. Only the first worker releases its locks. A later one leaves the
 * restored state intact, since another worker may yet serve the mount.
 */
static void give_up(struct worker *w, int err, struct err *why)
{
    bool is_stopped =
        err == -EINTR && (w->server.role == WORKER_RESTARTED || w->server.opts->is_standby);

    ipc_say(WORKER_FD_IPC, is_stopped ? IPC_STOPPED : IPC_FAILED, why->msg);
    if (w->server.state != NULL)
        (void)state_table_make_read_only(w->server.state);
    w->end = w->server.role == WORKER_FIRST ? END_MOUNT : END_HAND_OVER;
    (void)server_stop(&w->server, w->end, why);
    why->msg[0] = '\0';
}

int worker_run(struct options *opts, struct err *why)
{
    struct worker w = {.server = {.opts = opts, .restarts = &w.reload.restarts},
                       .lock = PTHREAD_MUTEX_INITIALIZER};
    struct ipc_message m;
    int err;

    if (!ipc_receive(WORKER_FD_IPC, &m) || m.type != IPC_START)
        return err_set(why, -EINVAL, "--worker is only for the supervisor of the option restart");
    (void)prctl(PR_SET_NAME, "kvfs");
    stop_with_supervisor();
    crash_guard_install(0); /* the connection must outlive a worker */
    w.server.role = m.role;
    w.server.cluster_id = m.cluster_id;
    w.server.on_bound = on_bound;
    w.reload.restarts = m.restarts;
    if (w.server.role != WORKER_FIRST && !opts->foreground)
        log_to_syslog();
    err = m.text[0] != '\0' ? options_set_token_file(opts, m.text, why) : 0;
    if (err == 0 && opts->lacks_checks) /* Only for 0.11.0: later supervisors mount with them. */
        err = err_set(why, -EOPNOTSUPP,
                      "this release leaves permission checks to the kernel, which cannot turn "
                      "them on for an existing mount; unmount and mount again");
    if (err == 0)
        err = start(&w, why);
    if (err < 0)
        give_up(&w, err, why);
    else
        err = serve(&w, why);
    server_fini(&w.server, w.end);
    state_table_close(w.server.state);
    config_free(w.cfg);
    return err;
}
