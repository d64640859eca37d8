/* worker.c - a worker's side of the channel. While it serves, a thread of its own listens there. */
#include "fs/worker.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "common/base/limits.h"
#include "common/base/log.h"
#include "common/proto/version.h"
#include "common/ring/config.h"
#include "fs/daemon.h"
#include "fs/restart/channel.h"
#include "fs/restart/handover.h"
#include "fs/restart/takeover.h"
#include "fs/server.h"

struct worker {
    enum worker_role role;
    struct config *cfg;
    struct server server;
    pthread_t listener;
    enum server_end end; /* belongs to the listener while that runs */

    pthread_mutex_t lock;
    struct reload_status reload; /* under the lock; its restarts are constant */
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
        channel_say(WORKER_FD_CHANNEL, CHANNEL_WANTS_RELOAD, "");
    }
    *out = w->reload;
    pthread_mutex_unlock(&w->lock);
    return err;
}

static void refuse_reload(struct worker *w, const char *why)
{
    log_event(LOG_LEVEL_WARN, "reload-refused", "reason=%s", log_text(why));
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
        channel_say(WORKER_FD_CHANNEL, CHANNEL_NO_RELOAD, why.msg);
        refuse_reload(w, why.msg);
        return;
    }
    w->end = END_HAND_OVER;
    channel_say(WORKER_FD_CHANNEL, CHANNEL_HANDED_OVER, "");
    pump_exit(s->mount.pump);
}

static void *listen_to_supervisor(void *arg)
{
    struct worker *w = arg;
    struct channel_message m;

    while (channel_receive(WORKER_FD_CHANNEL, &m)) {
        if (m.type == CHANNEL_HAND_OVER)
            try_hand_over(w);
        else if (m.type == CHANNEL_NO_RELOAD)
            refuse_reload(w, m.text);
    }
    if (!pump_has_exited(w->server.mount.pump)) {
        log_event(LOG_LEVEL_ERROR, "supervisor-gone", "mountpoint=%s effect=stopping",
                  log_text(w->server.opts->mountpoint));
        (void)kill(getpid(), SIGTERM);
    }
    return NULL;
}

/* --- starting --- */

static int load_state(struct server *s, struct err *why)
{
    int err = state_table_load(s->state, why);

    return err < 0 ? err : server_explain(joining_prepare(&s->joining, s->feeding.client), why);
}

static int join_first(struct server *s, struct err *why)
{
    int err = load_state(s, why);

    if (err == 0)
        err = join_now(&s->joining, why);
    return err < 0 ? err : server_export_metrics(s, why);
}

/* Does all that is possible while another worker serves, so that a reload fails early. */
static int get_ready(struct worker *w, struct err *why)
{
    struct server *s = &w->server;
    int err = config_load(s->opts->config, &w->cfg, why);

    s->cfg = w->cfg;
    if (err == 0)
        err = config_check_client(w->cfg, why);
    if (err == 0)
        err = state_table_open(WORKER_FD_STATE, &s->state, why);
    if (err == 0)
        err = server_open(s, why);
    if (err == 0 && w->role == WORKER_FIRST)
        err = join_first(s, why);
    if (err == 0 && w->role == WORKER_RELOADED)
        err = joining_check(&s->joining, why);
    return err < 0 ? err : server_prepare(s, why);
}

/* The mount matters more than its metrics, if another program has taken their port. */
static int join_again(struct server *s, struct err *why)
{
    if (server_export_metrics(s, why) < 0)
        log_event(LOG_LEVEL_ERROR, "no-metrics", "reason=%s", log_text(why->msg));
    return server_explain(join_later(&s->joining), why);
}

static int take_connection(struct worker *w, struct err *why)
{
    struct server *s = &w->server;
    struct channel_message m = {.type = CHANNEL_READY,
                                .is_read_only = cluster_is_read_only(s->cluster),
                                .cluster_id = w->cfg->cluster_id};
    int err;

    channel_send(WORKER_FD_CHANNEL, &m, -1);
    if (!channel_receive(WORKER_FD_CHANNEL, &m) || m.type != CHANNEL_SERVE)
        return err_set(why, -ECANCELED, "the supervisor has no use for this worker");
    err = w->role != WORKER_FIRST ? load_state(s, why) : 0;
    if (err == 0)
        err = server_explain(pump_new(&s->mount, s->session, WORKER_FD_FUSE, WORKER_FD_REQUESTS),
                             why);
    if (err == 0)
        err = server_explain(pump_greet(s->mount.pump), why);
    if (err == 0)
        err = take_over(&s->mount, why);
    if (err == 0 && w->role != WORKER_FIRST)
        err = join_again(s, why);
    return err < 0 ? err : server_start(s, (dev_t)m.device, why);
}

static int start(struct worker *w, struct err *why)
{
    int err = get_ready(w, why);

    if (err == 0)
        err = take_connection(w, why);
    if (err < 0)
        return err;
    w->server.mount.on_reload = on_reload_request;
    w->server.mount.callback_arg = w;
    return server_explain(-pthread_create(&w->listener, NULL, listen_to_supervisor, w), why);
}

/* --- serving --- */

static int serve(struct worker *w, struct err *why)
{
    struct server *s = &w->server;
    int err, stop_err;

    if (!s->opts->foreground)
        daemon_detach();
    if (w->role != WORKER_FIRST)
        log_event(LOG_LEVEL_INFO, w->role == WORKER_RELOADED ? "reloaded" : "recovered",
                  "mountpoint=%s version=" KVFS_VERSION, log_text(s->opts->mountpoint));
    channel_say(WORKER_FD_CHANNEL, CHANNEL_SERVING, "");
    err = pump_run(s->mount.pump);
    channel_stop_receiving(WORKER_FD_CHANNEL);
    pthread_join(w->listener, NULL);
    stop_err = server_stop(s, w->end, why);
    if (w->end == END_MOUNT)
        channel_say(WORKER_FD_CHANNEL, CHANNEL_STOPPED, "");
    return err < 0 ? err_set(why, err, "serving: %s", strerror(-err)) : stop_err;
}

/* What a successor has restored belongs to the mount, which another worker may yet serve. */
static void give_up(struct worker *w, struct err *why)
{
    channel_say(WORKER_FD_CHANNEL, CHANNEL_FAILED, why->msg);
    if (w->server.state != NULL)
        (void)state_table_seal(w->server.state);
    w->end = w->role == WORKER_FIRST ? END_MOUNT : END_HAND_OVER;
    (void)server_stop(&w->server, w->end, why);
    why->msg[0] = '\0';
}

int worker_run(struct options *opts, struct err *why)
{
    struct worker w = {.server = {.opts = opts, .restarts = &w.reload.restarts},
                       .lock = PTHREAD_MUTEX_INITIALIZER};
    struct channel_message m;
    int err;

    if (!channel_receive(WORKER_FD_CHANNEL, &m) || m.type != CHANNEL_START)
        return err_set(why, -EINVAL, "--worker is only for the supervisor of the option restart");
    (void)prctl(PR_SET_NAME, "kvfs");
    w.role = m.role;
    w.reload.restarts = m.restarts;
    if (w.role != WORKER_FIRST && !opts->foreground)
        log_to_syslog();
    err = m.text[0] != '\0' ? options_set_token_file(opts, m.text, why) : 0;
    if (err == 0)
        err = start(&w, why);
    if (err < 0)
        give_up(&w, why);
    else
        err = serve(&w, why);
    server_close(&w.server, w.end);
    state_table_close(w.server.state);
    config_free(w.cfg);
    return err;
}
