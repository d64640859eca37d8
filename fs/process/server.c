/* server.c - builds the parts of a serving process from its options, and takes them down. */
#include "fs/process/server.h"

#include <assert.h>
#include <pwd.h>
#include <unistd.h>

#include "common/activity/actor.h"
#include "common/base/log.h"
#include "common/host/budgets.h"
#include "common/io/spool.h"
#include "common/transport/transport_http.h"
#include "fs/base/mountpoint.h"
#include "fs/base/exporter.h"
#include "fs/ops/pump.h"
#include "fs/process/takeover.h"
#include "fs/process/shutdown.h"
#include "fs/vfs/tracker.h"

#define N_WORKERS 2U

/* --- the cluster --- */

/* Returns the user as whom the package runs the nodes, or else root. */
static uid_t find_service_uid(void)
{
    struct passwd entry, *found = NULL;
    char strings[4096];

    (void)getpwnam_r("kvfs", &entry, strings, sizeof(strings), &found);
    return found != NULL ? found->pw_uid : 0;
}

int server_load_credentials(struct server *s, struct err *why)
{
    struct credentials_opts opts = {.cfg = s->cfg, .token_file = s->opts->token_file};
    const char *at = s->opts->mountpoint;
    char label[LABEL_LINE_SIZE];

    opts.signature = label_write(CLIENT_MOUNT, at, label);
    opts.label = label;
    if (s->cfg->cluster_id == 0)
        opts.listeners = (struct listener_trust){true, find_service_uid()};
    /* A file that the mount hides would be reloaded from kvfs, where any writer can replace it. */
    opts.no_reload = mountpoint_covers(at, s->cfg->absolute_path) ||
                     mountpoint_covers(at, s->cfg->tls.ca_file) ||
                     mountpoint_covers(at, s->cfg->auth.token_file) ||
                     mountpoint_covers(at, opts.token_file);
    return credentials_open(&opts, &s->credentials, why);
}

static void stop_feeding(void *arg)
{
    struct server *s = arg;

    feeding_guest_stop(&s->feeding, s->guest_idle, s->guest_idle_arg);
}

static void stop_tree_hold(void *arg)
{
    struct server *s = arg;

    tree_hold_stop(&s->hold, stop_feeding, s);
}

/* Stops the file locks, the tree's hold and the change feed, which share one I/O thread. */
static void stop_guests(void *feeding, void (*idle)(void *arg), void *idle_arg)
{
    struct server *s = container_of(feeding, struct server, feeding);

    s->guest_idle = idle;
    s->guest_idle_arg = idle_arg;
    locks_stop(s->mount.locks, stop_tree_hold, s);
}

static int open_cluster(struct server *s, struct err *why)
{
    struct cluster_opts opts = {.cfg = s->cfg,
                                .cluster_id = s->cluster_id,
                                .credentials = s->credentials,
                                .workers = s->workers,
                                .timeout_ms = s->opts->timeout_ms,
                                .hard_ms = s->opts->hard_ms,
                                .self = MESSAGE_NODE_NONE,
                                .may_sleep = true,
                                .is_fenced = s->opts->policy.is_fenced,
                                .guest_start = feeding_guest_start,
                                .guest_stop = stop_guests,
                                .arg = &s->feeding};
    int err;

    if (s->opts->policy.defers_changes) {
        if (getentropy(&opts.holder, sizeof(opts.holder)) < 0)
            return err_set(why, -EIO, "no randomness: %s", strerror(errno));
        opts.holder |= 1;
    }
    err = cluster_open(&opts, &s->cluster, why);
    return err < 0 ? err_wrap(why, err, "%s", s->opts->config) : 0;
}

/* --- the file system --- */

static uint32_t choose_lease_ms(const struct options *o)
{
    uint32_t safe_ms = LOCK_LEASE_TIMEOUTS * o->timeout_ms;

    if (o->lock_lease_ms == 0)
        return safe_ms > LOCK_LEASE_DEFAULT_MS ? safe_ms : LOCK_LEASE_DEFAULT_MS;
    if (o->lock_lease_ms < safe_ms && !o->local_lock && !o->policy.is_fenced)
        log_event(EVENT_SHORT_LOCK_LEASE,
                  "effect=\"a delayed write may be stored after its lock is lost\" "
                  "remedy=\"lock_lease=%g or more, or a lower timeout\"",
                  safe_ms / 1000.0);
    return o->lock_lease_ms;
}

static int make_locks(struct server *s)
{
    struct locks_opts opts = {.fs = s->mount.fs,
                              .callers = s->mount.callers,
                              .client = s->feeding.client,
                              .mountpoint = s->opts->mountpoint};

    opts.lease_ms = s->opts->lock_lease_ms = choose_lease_ms(s->opts);
    return s->opts->local_lock ? 0 : locks_new(&opts, &s->mount.locks);
}

static int make_control(struct server *s)
{
    struct control_opts opts = {.source = {s->mount.fs, s->mount.callers, s->mount.metrics,
                                           .mountpoint = s->opts->mountpoint,
                                           .restarts = s->restarts},
                                .report_locks = locks_report,
                                .locks = s->mount.locks};
    int err = control_new(&opts, &s->mount.control);

    if (err < 0)
        return err;
    s->mount.opened = open_table_new(s->mount.fs, s->mount.control);
    return s->mount.opened != NULL ? 0 : -ENOMEM;
}

/* With write-behind, data waits in its open file and then in a batch, for half the delay each. */
static uint32_t choose_delay_ms(const struct options *o)
{
    uint32_t ms = o->writeback_ms != 0 ? o->writeback_ms : WRITEBACK_DEFAULT_MS;

    return o->policy.defers_changes ? (ms + 1) / 2 : ms;
}

static int start_keycache(struct server *s)
{
    struct keycache_opts opts = {.defers_changes = s->opts->policy.defers_changes,
                                 .tree = buf_span(&s->opts->subdir),
                                 .delay_ms = choose_delay_ms(s->opts),
                                 .clean_bytes_max = memory_budget(MEMORY_KEY_CACHE),
                                 .changed = cache_on_change,
                                 .diverged = feeding_on_diverged,
                                 .arg = fs_inodes(s->mount.fs),
                                 .setback = file_on_setback,
                                 .identified = file_on_identified,
                                 .unstored = file_on_unstored,
                                 .files_arg = s->mount.fs};

    return s->opts->policy.trusts_cache ? cluster_start_keycache(s->cluster, opts) : 0;
}

static int make_core(struct server *s)
{
    struct fs_opts opts = {
        .cluster = s->cluster,
        .subdir = buf_span(&s->opts->subdir),
        .read_one = s->opts->read_one,
        .read_only = s->opts->flags & MS_RDONLY,
        .shows_snapshot = s->opts->snapshot.len > 0,
        .state = s->state,
        .policy = s->opts->policy,
        .checks_permissions = !s->opts->no_permissions,
        .max_names = s->opts->max_names,
        .hard_ms = s->opts->hard_ms,
        .writeback = {.delay_ms = choose_delay_ms(s->opts),
                      .timeout_ms = s->opts->hard_ms != 0 ? s->opts->hard_ms : s->opts->timeout_ms,
                      .overwrite = s->opts->overwrite},
        .defaults = {.uid = s->opts->uid, .gid = s->opts->gid, .umask = s->opts->umask}};
    int err = callers_new(&s->mount.callers);

    s->mount.metrics = mount_metrics_new();
    if (s->mount.metrics == NULL)
        err = -ENOMEM;
    if (err == 0)
        err = fs_new(&opts, &s->mount.fs);
    if (err == 0)
        err = start_keycache(s);
    if (err == 0)
        err = make_locks(s);
    if (err == 0)
        err = make_control(s);
    if (err < 0)
        return err;
    fs_restrict_root(s->mount.fs); /* until the mount has joined */
    callers_set_policy(s->mount.callers,
                       (struct outage_policy){.health = cluster_health(s->cluster),
                                              .hard = s->opts->hard_ms != 0,
                                              .timeout_ms = s->opts->timeout_ms});
    s->mount.path = s->opts->mountpoint;
    s->mount.attr_timeout_s = s->opts->attr_timeout_s;
    /* A thread may wait for the kernel, while the kernel waits for a second request. */
    s->mount.max_threads = s->opts->max_threads > 1 ? s->opts->max_threads : 2;
    s->mount.max_outage_threads = s->opts->max_outage_threads;
    s->mount.idmap = s->opts->allow_idmap ? IDMAP_WANTED : IDMAP_OFF;
    s->mount.async_dio = s->opts->async_dio;
    s->mount.noacl = s->opts->noacl;
    s->mount.sync = s->opts->flags & MS_SYNCHRONOUS;
    return 0;
}

/* --- preparing --- */

static int explain(int err, struct err *why)
{
    return err < 0 ? err_set(why, err, "starting: %s", strerror(-err)) : 0;
}

static int open_components(struct server *s, struct err *why)
{
    int err =
        transport_http_setup() < 0 ? -ENOMEM : workers_new(N_WORKERS, "kvfs-disk", &s->workers);

    if (err < 0)
        return explain(err, why);
    s->joining = (struct joining){
        .opts = s->opts, .mount = &s->mount, .hold = &s->hold, .on_bound = s->on_bound};
    spool_set_workers(s->workers);
    err = open_cluster(s, why);
    return err < 0 ? err : explain(make_core(s), why);
}

static int export_metrics(struct server *s, struct err *why)
{
    const struct options *o = s->opts;
    struct exporter_source source = {control_metrics, s->mount.control};
    int err = 0;

    if (o->metrics_host != NULL)
        err = exporter_open(o->metrics_host, o->metrics_port, source, &s->exporter, why);
    return err < 0 ? err_wrap(why, err, "option metrics") : 0;
}

static int load_state(struct server *s, struct err *why)
{
    int err = s->state != NULL ? state_table_load(s->state, why) : 0;

    return err < 0 ? err : explain(tree_hold_prepare(&s->hold, s->opts, &s->mount), why);
}

static int join_first(struct server *s, struct err *why)
{
    int err = load_state(s, why);

    if (err == 0)
        err = join_now(&s->joining, why);
    return err < 0 ? err : export_metrics(s, why);
}

static int open_session(struct server *s, struct err *why)
{
    struct connection *c = &s->connection;
    struct mount *m = &s->mount;
    bool is_worker = s->state != NULL;
    int err = connection_open(c, s->opts, cluster_is_read_only(s->cluster), m, why);

    if (err == 0 && is_worker)
        err = connection_attach(c, WORKER_FD_FUSE, why);
    if (err < 0)
        return err;
    m->notifier = notifier_new(c->session, m);
    err = m->notifier != NULL ? tracker_start(m->fs, m->callers, &s->tracker) : -ENOMEM;
    if (err < 0)
        return explain(err, why);
    (void)tracker_pause(s->tracker);
    return explain(pump_new(m, c->session, is_worker ? WORKER_FD_REQUESTS : -1), why);
}

static int replay_init(struct server *s, struct err *why)
{
    struct buf request = {0};
    int err = state_table_peek(s->state, STATE_INIT, &request);

    if (err == 0)
        err = ops_replay_init(&s->mount, s->connection.session, &request);
    buf_fini(&request);
    return err < 0 ? err_set(why, err, "cannot resume the FUSE session: %s", strerror(-err)) : 0;
}

int server_prepare(struct server *s, struct err *why)
{
    int err;

    assert(s->phase == SERVER_NEW && s->credentials != NULL);
    err = open_components(s, why);
    if (err == 0 && s->role == WORKER_FIRST)
        err = join_first(s, why);
    if (err == 0 && s->role == WORKER_RELOADED)
        err = joining_check(&s->joining, why);
    if (err == 0)
        err = open_session(s, why);
    if (err == 0 && s->role != WORKER_FIRST)
        err = replay_init(s, why);
    if (err == 0)
        s->phase = SERVER_PREPARED;
    return err;
}

/* --- serving --- */

static int answer_init(struct server *s, struct err *why)
{
    struct buf request = {0};
    int err = ops_answer_init(&s->mount, s->connection.session, &request);

    if (err == 0)
        state_put(s->state, &(struct state_slot){0}, STATE_INIT, &request);
    buf_fini(&request);
    return err < 0 ? err_set(why, err, "cannot begin the FUSE session: %s", strerror(-err)) : 0;
}

/* Another program may have taken the metrics port. The mount then continues without metrics. */
static int join_again(struct server *s, struct err *why)
{
    if (export_metrics(s, why) < 0)
        log_event(EVENT_NO_METRICS, "reason=%s", log_text(why->msg));
    return explain(join_later(&s->joining), why);
}

static int start_threads(struct server *s)
{
    struct mount *m = &s->mount;
    int err = shutdown_watch(s->opts, m, &s->shutdown);

    if (err == 0)
        err = notifier_start(m->notifier);
    if (err < 0)
        return err;
    tracker_resume(s->tracker);
    if (s->opts->attr_timeout_s > 0) /* caching depends on the change feed */
        feeding_begin(&s->feeding, s->cluster, fs_inodes(m->fs));
    s->phase = SERVER_STARTED;
    return 0;
}

int server_start(struct server *s, struct err *why)
{
    struct mount *m = &s->mount;
    int err;

    assert(s->phase == SERVER_PREPARED);
    err = s->role == WORKER_FIRST ? answer_init(s, why) : load_state(s, why);
    if (err < 0)
        return err;
    m->device = m->fs->device = s->connection.device;
    kernel_set_ops(fs_inodes(m->fs), m->kernel);
    err = explain(pump_connect(m->pump), why);
    if (err == 0 && s->state != NULL)
        err = take_over(m, why);
    if (err == 0 && s->role != WORKER_FIRST)
        err = join_again(s, why);
    return err < 0 ? err : explain(start_threads(s), why);
}

/* Nobody can tell whether the user or mount(8) has asked for these, so only the log says it. */
static void warn_of_ignored(const struct options *o)
{
    if (o->flags & o->asks.lifted & MS_NOSUID)
        log_event(EVENT_OPTION_IGNORED, "option=suid remedy=\"allow_suid, or nosuid\"");
    if (o->flags & o->asks.lifted & MS_NODEV)
        log_event(EVENT_OPTION_IGNORED, "option=dev remedy=\"allow_dev, or nodev\"");
}

int server_run(struct server *s, struct err *why)
{
    int err;

    assert(s->phase == SERVER_STARTED);
    if (s->role == WORKER_FIRST)
        warn_of_ignored(s->opts);
    err = pump_run(s->mount.pump);
    return err < 0 ? err_set(why, err, "serving: %s", strerror(-err)) : 0;
}

/* --- stopping --- */

int server_stop(struct server *s, enum server_end end, struct err *why)
{
    bool is_complete;

    s->phase = SERVER_STOPPED;
    joining_stop(&s->joining);
    tracker_stop(s->tracker);
    if (s->shutdown == NULL)
        return 0;
    notifier_stop(s->mount.notifier);
    if (end == END_MOUNT)
        tree_hold_close(&s->hold);
    is_complete = shutdown_finish(s->shutdown);
    if (end == END_MOUNT) {
        locks_drain(s->mount.locks);
        log_event(EVENT_UNMOUNTED, "mountpoint=%s", log_text(s->opts->mountpoint));
    }
    if (is_complete)
        return 0;
    return err_set(why, -EIO, "%s: changes to open files were not stored (see not_stored)",
                   s->opts->mountpoint);
}

void server_fini(struct server *s, enum server_end end)
{
    struct mount *m = &s->mount;

    assert(s->phase == SERVER_STOPPED);
    connection_close(&s->connection);
    if (s->cluster != NULL)
        cluster_return_delegations(s->cluster);
    if (end == END_MOUNT)
        tree_hold_release(&s->hold);
    else
        tree_hold_leave(&s->hold);
    exporter_close(s->exporter);
    if (s->workers != NULL)
        workers_hurry(s->workers);
    cluster_close(s->cluster);
    credentials_close(s->credentials);
    locks_free(m->locks);
    tree_hold_fini(&s->hold);
    feeding_fini(&s->feeding);
    pump_free(m->pump);
    notifier_free(m->notifier);
    open_table_free(m->opened);
    control_free(m->control);
    callers_free(m->callers);
    mount_metrics_free(m->metrics);
    fs_free(m->fs);
    workers_free(s->workers);
    spool_set_workers(NULL);
}
