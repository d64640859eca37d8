/* server.c - builds the parts of a serving process from its options, and takes them down. */
#include "fs/server.h"

#include <sys/resource.h>

#include "common/base/log.h"
#include "common/io/spool.h"
#include "common/transport/transport_http.h"
#include "fs/base/mountpoint.h"
#include "fs/exporter.h"
#include "fs/ops/pump.h"
#include "fs/session.h"
#include "fs/shutdown.h"
#include "fs/vfs/tracker.h"

#define N_WORKERS 2U
#define NOFILE_KEPT 192U /* descriptors for connections and files; threads get the rest */

/* --- the cluster --- */

static int open_credentials(struct server *s, struct err *why)
{
    struct credentials_opts opts = {.cfg = s->cfg, .token_file = s->opts->token_file};
    const char *at = s->opts->mountpoint;

    /* Otherwise they would be reloaded from the cluster, where any writer could replace them. */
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

static void stop_tree_lock(void *arg)
{
    struct server *s = arg;

    tree_lock_stop(s->joining.tree_lock, stop_feeding, s);
}

/* The locks and the change feed share the cluster's guest thread, and stop in that order. */
static void stop_guests(void *feeding, void (*idle)(void *arg), void *idle_arg)
{
    struct server *s = container_of(feeding, struct server, feeding);

    s->guest_idle = idle;
    s->guest_idle_arg = idle_arg;
    locks_stop(s->mount.locks, stop_tree_lock, s);
}

static int open_cluster(struct server *s, struct err *why)
{
    struct cluster_opts opts = {.cfg = s->cfg,
                                .workers = s->workers,
                                .timeout_ms = s->opts->timeout_ms,
                                .hard_ms = s->opts->hard_ms,
                                .self = MESSAGE_NODE_NONE,
                                .may_sleep = true,
                                .guest_start = feeding_guest_start,
                                .guest_stop = stop_guests,
                                .arg = &s->feeding};
    int err =
        transport_http_setup() < 0 ? err_set(why, -ENOMEM, "no memory") : open_credentials(s, why);

    if (err < 0)
        return err;
    opts.credentials = s->credentials;
    err = cluster_open(&opts, &s->cluster, why);
    return err < 0 ? err_wrap(why, err, "%s", s->opts->config) : 0;
}

/* --- the file system --- */

/* Returns how many threads may serve calls, after process_raise_nofile(). Each has a descriptor of
 * its own, though most threads only exist once they are needed. */
static unsigned threads_max(unsigned wanted)
{
    struct rlimit lim;
    rlim_t most;

    wanted += wanted == 1; /* one may be waiting for the kernel, which needs another */
    if (getrlimit(RLIMIT_NOFILE, &lim) != 0 || lim.rlim_cur >= wanted + NOFILE_KEPT)
        return wanted;
    most = lim.rlim_cur > (rlim_t)2 * NOFILE_KEPT ? lim.rlim_cur - NOFILE_KEPT : lim.rlim_cur / 2;
    log_event(LOG_LEVEL_WARN, "few-descriptors",
              "limit=%llu effect=\"%u calls may wait for nodes at a time\" remedy=\"a limit "
              "(RLIMIT_NOFILE) of at least %u\"",
              (unsigned long long)lim.rlim_cur, (unsigned)most, wanted + NOFILE_KEPT);
    return (unsigned)most;
}

static uint32_t choose_lease_ms(const struct options *o)
{
    uint32_t safe_ms = LOCK_LEASE_TIMEOUTS * o->timeout_ms;

    if (o->lock_lease_ms == 0)
        return safe_ms > LOCK_LEASE_DEFAULT_MS ? safe_ms : LOCK_LEASE_DEFAULT_MS;
    if (o->lock_lease_ms < safe_ms && !o->local_lock)
        log_event(LOG_LEVEL_WARN, "short-lock-lease",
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

/* With write-behind, data waits in its open file and then in a batch. */
static uint32_t choose_delay_ms(const struct options *o)
{
    uint32_t ms = o->writeback_ms != 0 ? o->writeback_ms : WRITEBACK_DEFAULT_MS;

    return o->writebehind ? (ms + 1) / 2 : ms;
}

static int start_keycache(struct server *s)
{
    struct keycache_opts opts = {.write_behind = s->opts->writebehind,
                                 .tree = buf_span(&s->opts->subdir),
                                 .delay_ms = choose_delay_ms(s->opts),
                                 .clean_bytes_max = KEYCACHE_CLEAN_BYTES_MAX,
                                 .changed = cache_on_change,
                                 .diverged = feeding_on_diverged,
                                 .arg = fs_inodes(s->mount.fs),
                                 .setback = file_on_setback,
                                 .identified = file_on_identified,
                                 .unstored = file_on_unstored,
                                 .files_arg = s->mount.fs};

    return s->opts->nocto ? cluster_start_keycache(s->cluster, opts) : 0;
}

static int make_core(struct server *s)
{
    struct fs_opts opts = {
        .cluster = s->cluster,
        .subdir = buf_span(&s->opts->subdir),
        .read_one = s->opts->read_one,
        .read_only = s->opts->flags & MS_RDONLY,
        .state = s->state,
        .nocto = s->opts->nocto,
        .write_behind = s->opts->writebehind,
        .checks_permissions = s->opts->default_permissions,
        .max_threads = threads_max(s->opts->max_threads),
        .max_names = s->opts->max_names,
        .hard_ms = s->opts->hard_ms,
        .writeback = {.delay_ms = choose_delay_ms(s->opts),
                      .timeout_ms = s->opts->hard_ms != 0 ? s->opts->hard_ms : s->opts->timeout_ms,
                      .overwrite = s->opts->overwrite},
        .defaults = {.uid = s->opts->uid, .gid = s->opts->gid, .umask = s->opts->umask}};
    int err = callers_new(&s->mount.callers);

    s->mount.metrics = metrics_new();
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
                                              .timeout_ms = s->opts->timeout_ms,
                                              .max_threads = opts.max_threads});
    s->mount.path = s->opts->mountpoint;
    s->mount.attr_timeout_s = s->opts->attr_timeout_s;
    s->mount.max_threads = opts.max_threads;
    s->mount.checks_permissions = opts.checks_permissions;
    s->mount.noacl = s->opts->noacl;
    s->mount.write_behind = s->opts->writebehind;
    s->mount.sync = s->opts->flags & MS_SYNCHRONOUS;
    return 0;
}

/* --- starting --- */

int server_explain(int err, struct err *why)
{
    return err < 0 ? err_set(why, err, "starting: %s", strerror(-err)) : 0;
}

int server_open(struct server *s, struct err *why)
{
    int err = server_explain(workers_new(N_WORKERS, "kvfs-disk", &s->workers), why);

    s->joining = (struct joining){.opts = s->opts, .mount = &s->mount};
    spool_set_workers(s->workers);
    if (err == 0)
        err = open_cluster(s, why);
    return err < 0 ? err : server_explain(make_core(s), why);
}

int server_export_metrics(struct server *s, struct err *why)
{
    const struct options *o = s->opts;
    struct exporter_source source = {control_metrics, s->mount.control};
    int err = 0;

    if (o->metrics_host != NULL)
        err = exporter_open(o->metrics_host, o->metrics_port, source, &s->exporter, why);
    return err < 0 ? err_wrap(why, err, "option metrics") : 0;
}

int server_prepare(struct server *s, struct err *why)
{
    struct mount *m = &s->mount;
    int err = session_new(s->opts, cluster_is_read_only(s->cluster), m, &s->session, why);

    if (err < 0)
        return err;
    m->notifier = notifier_new(s->session, m);
    err = m->notifier != NULL ? tracker_start(m->fs, m->callers, &s->tracker) : -ENOMEM;
    if (err == 0)
        (void)tracker_pause(s->tracker);
    return server_explain(err, why);
}

int server_start(struct server *s, dev_t device, struct err *why)
{
    struct mount *m = &s->mount;
    int err;

    m->device = m->fs->device = device;
    err = shutdown_watch(s->opts, m, s->session, &s->shutdown);
    if (err == 0)
        err = notifier_start(m->notifier);
    if (err < 0)
        return server_explain(err, why);
    tracker_resume(s->tracker);
    if (s->opts->attr_timeout_s > 0) /* from now on, what was read can be cached */
        feeding_begin(&s->feeding, s->cluster, fs_inodes(m->fs));
    return 0;
}

/* --- stopping --- */

int server_stop(struct server *s, enum server_end end, struct err *why)
{
    bool is_complete;

    joining_stop(&s->joining);
    tracker_stop(s->tracker);
    if (s->shutdown == NULL)
        return 0;
    notifier_stop(s->mount.notifier);
    if (end == END_MOUNT)
        tree_lock_close(s->joining.tree_lock);
    is_complete = shutdown_finish(s->shutdown);
    if (end == END_MOUNT) {
        locks_drain(s->mount.locks);
        log_event(LOG_LEVEL_INFO, "unmounted", "mountpoint=%s", log_text(s->opts->mountpoint));
    }
    if (is_complete)
        return 0;
    return err_set(why, -EIO, "%s: changes to open files were not stored (see not_stored)",
                   s->opts->mountpoint);
}

void server_close(struct server *s, enum server_end end)
{
    struct mount *m = &s->mount;

    if (s->session != NULL)
        session_end(s->session, s->state == NULL ? s->opts->mountpoint : NULL, m->device);
    if (end == END_MOUNT)
        tree_lock_release(s->joining.tree_lock);
    else
        tree_lock_leave(s->joining.tree_lock);
    exporter_close(s->exporter);
    if (s->workers != NULL)
        workers_hurry(s->workers);
    cluster_close(s->cluster);
    credentials_close(s->credentials);
    locks_free(m->locks);
    tree_lock_free(s->joining.tree_lock);
    feeding_fini(&s->feeding);
    pump_free(m->pump);
    notifier_free(m->notifier);
    open_table_free(m->opened);
    control_free(m->control);
    callers_free(m->callers);
    metrics_free(m->metrics);
    fs_free(m->fs);
    workers_free(s->workers);
    spool_set_workers(NULL);
}
