/*
 * main.c - kvfs: mounts the cluster's keys as files.
 *
 * The folders; each uses only those above it:
 *   base/         parts that need neither inodes nor struct fs
 *   cache/        inode table, attributes and listings, and their invalidation
 *   core/         mount state, name resolution, cluster calls, directory times
 *   file/         an open file: read, write, write-back
 *   vfs/          file system operations and .kvfs/; no FUSE types
 *   lock/         flock and fcntl locks
 *   ops/          FUSE handlers and kernel notifications
 *   ./            start-up and shutdown
 *
 * Threads: main (waits for the end of the session), libfuse's workers (run the handlers,
 * max_threads at most), the cluster's I/O threads, "kvfs-disk" (writes large answers to temporary
 * files), "signals" (caller.c), "notify" (ops_notify.c), and the one that waits for signals
 * (shutdown.h). "kvfs-lock" and "kv-unlock" finish lock calls, and "tracker" threads follow
 * others' changes. "kv-credentials" reloads the CAs and the token, and "resolver" threads look up
 * host names. The option metrics adds libmicrohttpd's (exporter.h), and writebehind "tree-lock".
 * watchdog.h starts a process.
 */
#include <errno.h>
#include <malloc.h>
#include <mntent.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/ops/ops.h"

#include "common/base/clock.h"
#include "common/base/limits.h"
#include "common/base/log.h"
#include "common/base/process.h"
#include "common/cluster/tree_lock.h"
#include "common/io/spool.h"
#include "common/transport/transport_http.h"
#include "fs/base/mountpoint.h"
#include "fs/cache/feeding.h"
#include "fs/daemon.h"
#include "fs/exporter.h"
#include "fs/options.h"
#include "fs/shutdown.h"
#include "fs/vfs/tracker.h"
#include "fs/watchdog.h"

#define EXIT_USAGE 1 /* exit codes of mount(8) */
#define EXIT_FAIL 32
#define ARENAS_MAX 2
#define IDLE_THREADS 10u
#define N_WORKERS 2u
#define NOFILE_KEPT 192u /* descriptors for connections and files; threads get the rest */

struct program {
    struct options opts;
    struct config *cfg;
    struct credentials *credentials;
    struct workers *workers; /* for work that waits long for the disk */
    struct cluster *cluster;
    struct feeding feeding;
    struct tree_lock *tree_lock;   /* NULL without writebehind */
    void (*guest_idle)(void *arg); /* see stop_guests() */
    void *guest_idle_arg;
    struct exporter *exporter; /* NULL without the option metrics */
    struct mount mount;
    struct fuse_session *session;
    struct tracker *tracker;
    pid_t watchdog; /* not positive: there is none */
    struct buf tmpdir; /* $TMPDIR as an absolute path, if it is a relative one */
    int ready_fd; /* -1: in the foreground */
    struct shutdown *shutdown;
};

/* --- stopping --------------------------------------------------------------------------------- */

/*
 * libfuse unmounts by path, where after `umount -l` another file system may be mounted. It only
 * frees its state if the session's descriptor polls as broken, so in that case the descriptor is
 * replaced by a broken pipe, which also closes it.
 */
static void unmount_own(struct program *p)
{
    bool safe = mountpoint_device(p->opts.mountpoint) == p->mount.device;
    int fds[2];

    if (!safe && pipe(fds) == 0) {
        close(fds[0]);
        safe = dup2(fds[1], fuse_session_fd(p->session)) >= 0;
        close(fds[1]);
    }
    if (safe)
        fuse_session_unmount(p->session);
}

/* --- starting --------------------------------------------------------------------------------- */

/* Called on a worker thread when the kernel has sent INIT. */
static void on_ready(void *arg)
{
    struct program *p = arg;

    if (p->ready_fd >= 0)
        log_to_syslog();
    log_event(LOG_LEVEL_INFO, "mounted", "config=%s mountpoint=%s", log_text(p->cfg->path),
              log_text(p->opts.mountpoint));
    process_notify("READY=1");
    if (p->ready_fd >= 0)
        daemon_ready(p->ready_fd);
}

static int fail(const char *what, const char *why)
{
    fprintf(stderr, "kvfs: %s%s%s\n", what, why[0] != 0 ? ": " : "", why);
    return EXIT_FAIL;
}

/* With drop_privileges, mount.fuse3 has mounted already, and passes only the descriptor. */
static bool is_descriptor(const char *mountpoint)
{
    return span_has_prefix(span_str(mountpoint), span_str("/dev/fd/"));
}

/* Finds errors that can be known before anything is started. */
static int check_mountpoint(const char *path)
{
    struct stat st;

    if (stat(path, &st) < 0)
        return fail(path, errno == ENOTCONN
                              ? "the file system mounted here no longer responds (umount it)"
                              : strerror(errno));
    if (!S_ISDIR(st.st_mode) && !(S_ISCHR(st.st_mode) && is_descriptor(path)))
        return fail(path, strerror(ENOTDIR));
    return 0;
}

/*
 * True if what is mounted at path, which is absolute, is a kvfs. A second one above it would hide
 * the first, which then could not unmount itself.
 */
static bool is_mounted(const char *path)
{
    FILE *mounts = setmntent("/proc/self/mounts", "r");
    const struct mntent *m;
    bool found = false;

    if (mounts == NULL)
        return false;
    while ((m = getmntent(mounts)) != NULL) {
        if (strcmp(m->mnt_dir, path) == 0)
            found = strcmp(m->mnt_type, "fuse.kvfs") == 0;
    }
    endmntent(mounts);
    return found;
}

/* Creates the session with FUSE's own options: the name in /proc/mounts, and what the command line
 * passes on. */
static int session_new(struct program *p)
{
    char *source = realpath(p->opts.config, NULL);
    struct fuse_args args = FUSE_ARGS_INIT(0, NULL);
    const char *name = source != NULL ? source : p->opts.config;
    struct buf list = {0};
    int err = -ENOMEM;

    options_add_escaped(&list, "fsname", name); /* a later fsname= overrides it */
    buf_add_span(&list, buf_span(&p->opts.fuse));
    if ((p->opts.flags & MS_NOSYMFOLLOW) && HAVE_LIBFUSE_3_17)
        buf_add_str(&list, "nosymfollow,");
    if (cluster_is_read_only(p->cluster))
        buf_add_str(&list, "ro,");
    buf_add_str(&list, "subtype=kvfs");
    buf_u8(&list, 0);
    free(source);
    if (list.err == 0 && fuse_opt_add_arg(&args, "kvfs") == 0 &&
        fuse_opt_add_arg(&args, "-o") == 0 &&
        fuse_opt_add_arg(&args, (const char *)list.data) == 0) {
        p->session = fuse_session_new(&args, &ops_table, sizeof(ops_table), &p->mount);
        err = p->session == NULL ? -EINVAL : 0; /* libfuse has printed the reason */
    }
    fuse_opt_free_args(&args);
    buf_fini(&list);
    return err;
}

/*
 * Keeps the meaning of a relative $TMPDIR, since a process in the background works in "/".
 */
static int set_tmpdir(struct program *p)
{
    const char *dir = spool_get_dir();
    char *cwd = dir[0] != '/' ? getcwd(NULL, 0) : NULL;

    if (cwd != NULL) {
        buf_addf(&p->tmpdir, "%s/%s", cwd, dir);
        buf_u8(&p->tmpdir, 0);
        free(cwd);
        if (p->tmpdir.err < 0)
            return fail("no memory", "");
        spool_set_dir((const char *)p->tmpdir.data);
    }
    spool_check();
    return 0;
}

/* True if the mount will cover this file; path may be NULL. */
static bool is_covered(const struct program *p, const char *path)
{
    char *dir = path != NULL ? config_resolve_path(path, ".") : NULL;
    char *real = dir != NULL ? realpath(dir, NULL) : NULL;
    size_t len = strlen(p->opts.mountpoint);
    bool covered = real != NULL && strncmp(real, p->opts.mountpoint, len) == 0 &&
                   (real[len] == '/' || real[len] == '\0');

    free(real);
    free(dir);
    return covered;
}

static int open_credentials(struct program *p, struct err *err)
{
    struct credentials_opts opts = {.cfg = p->cfg, .token_file = p->opts.token_file};

    /* Otherwise they would be reloaded from the cluster, where any writer could replace them. */
    opts.no_reload = is_covered(p, p->cfg->absolute_path) || is_covered(p, p->cfg->tls.ca_file) ||
                     is_covered(p, p->cfg->auth.token_file) || is_covered(p, p->opts.token_file);
    return credentials_open(&opts, &p->credentials, err);
}

static void stop_feeding(void *arg)
{
    struct program *p = arg;

    feeding_guest_stop(&p->feeding, p->guest_idle, p->guest_idle_arg);
}

static void stop_tree_lock(void *arg)
{
    struct program *p = arg;

    tree_lock_stop(p->tree_lock, stop_feeding, p);
}

/* The locks and the change feed share the cluster's guest thread, and stop in that order. */
static void stop_guests(void *feeding, void (*idle)(void *arg), void *idle_arg)
{
    struct program *p = container_of(feeding, struct program, feeding);

    p->guest_idle = idle;
    p->guest_idle_arg = idle_arg;
    locks_stop(p->mount.locks, stop_tree_lock, p);
}

/* Connects to the cluster and waits until it answers. */
static int connect_cluster(struct program *p)
{
    struct cluster_opts opts = {.cfg = p->cfg,
                                .workers = p->workers,
                                .timeout_ms = p->opts.timeout_ms,
                                .hard_ms = p->opts.hard_ms,
                                .self = MESSAGE_NODE_NONE,
                                .may_sleep = true,
                                .guest_start = feeding_guest_start,
                                .guest_stop = stop_guests,
                                .arg = &p->feeding};
    struct err err = {0};
    int ready;

    if (transport_http_setup() < 0)
        return fail("no memory", "");
    if (open_credentials(p, &err) < 0)
        return fail(err.msg, "");
    opts.credentials = p->credentials;
    if (cluster_open(&opts, &p->cluster, &err) < 0)
        return fail(p->opts.config, err.msg);
    ready = cluster_wait_ready(p->cluster, p->opts.timeout_ms, &err);
    if (ready < 0 && !(ready == -EHOSTDOWN && cluster_is_partly_ready(p->cluster)))
        return fail(p->opts.config, err.msg);
    if (ready < 0)
        log_event(LOG_LEVEL_WARN, "partly-available", "reason=%s", log_text(err.msg));
    return 0;
}

/* Returns how many threads may serve calls, after process_raise_nofile(). Each has a descriptor of
 * its own, though most threads only exist once they are needed. */
static unsigned threads_max(unsigned wanted)
{
    struct rlimit lim;
    rlim_t most;

    wanted += wanted == 1; /* one may be waiting for the kernel, which needs another */
    if (getrlimit(RLIMIT_NOFILE, &lim) != 0 || lim.rlim_cur >= wanted + NOFILE_KEPT)
        return wanted;
    most = lim.rlim_cur > 2 * NOFILE_KEPT ? lim.rlim_cur - NOFILE_KEPT : lim.rlim_cur / 2;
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

static int make_locks(struct program *p)
{
    struct locks_opts opts = {
        .fs = p->mount.fs, .callers = p->mount.callers, .client = p->feeding.client};

    opts.lease_ms = p->opts.lock_lease_ms = choose_lease_ms(&p->opts);
    return p->opts.local_lock ? 0 : locks_new(&opts, &p->mount.locks);
}

static int make_control(struct program *p)
{
    struct control_opts opts = {
        .source = {p->mount.fs, p->mount.callers, p->mount.metrics,
                   .mountpoint = p->opts.mountpoint},
        .report_locks = locks_report,
        .locks = p->mount.locks};

    return control_new(&opts, &p->mount.control);
}

/* With write-behind, data waits in its open file and then in a batch. */
static uint32_t choose_delay_ms(const struct options *o)
{
    uint32_t ms = o->writeback_ms != 0 ? o->writeback_ms : WRITEBACK_DEFAULT_MS;

    return o->writebehind ? (ms + 1) / 2 : ms;
}

static int start_keycache(struct program *p)
{
    struct keycache_opts opts = {.write_behind = p->opts.writebehind,
                                 .tree = buf_span(&p->opts.subdir),
                                 .delay_ms = choose_delay_ms(&p->opts),
                                 .clean_bytes_max = KEYCACHE_CLEAN_BYTES_MAX,
                                 .changed = cache_on_change,
                                 .diverged = feeding_on_diverged,
                                 .arg = fs_inodes(p->mount.fs),
                                 .setback = file_on_setback,
                                 .identified = file_on_identified,
                                 .files_arg = p->mount.fs};

    return p->opts.nocto ? cluster_start_keycache(p->cluster, opts) : 0;
}

static int make_core(struct program *p)
{
    struct fs_opts opts = {
        .cluster = p->cluster,
        .subdir = buf_span(&p->opts.subdir),
        .read_one = p->opts.read_one,
        .read_only = (p->opts.flags & MS_RDONLY) || cluster_is_read_only(p->cluster),
        .nocto = p->opts.nocto,
        .write_behind = p->opts.writebehind,
        .checks_permissions = p->opts.default_permissions,
        .max_threads = threads_max(p->opts.max_threads),
        .hard_ms = p->opts.hard_ms,
        .writeback = {.delay_ms = choose_delay_ms(&p->opts),
                      .timeout_ms = p->opts.hard_ms != 0 ? p->opts.hard_ms : p->opts.timeout_ms,
                      .overwrite = p->opts.overwrite},
        .defaults = {.uid = p->opts.uid, .gid = p->opts.gid, .umask = p->opts.umask}};
    int err = callers_new(&p->mount.callers);

    p->mount.metrics = metrics_new();
    if (p->mount.metrics == NULL)
        err = -ENOMEM;
    if (err == 0)
        err = fs_new(&opts, &p->mount.fs);
    if (err == 0)
        err = start_keycache(p);
    if (err == 0)
        err = make_locks(p);
    if (err == 0)
        err = make_control(p);
    if (err < 0)
        return fail("starting", strerror(-err));
    callers_set_policy(p->mount.callers,
                       (struct outage_policy){.health = cluster_health(p->cluster),
                                              .hard = p->opts.hard_ms != 0,
                                              .timeout_ms = p->opts.timeout_ms,
                                              .max_threads = opts.max_threads});
    p->mount.path = p->opts.mountpoint;
    p->mount.attr_timeout_s = p->opts.attr_timeout_s;
    p->mount.max_threads = opts.max_threads;
    p->mount.checks_permissions = opts.checks_permissions;
    p->mount.noacl = p->opts.noacl;
    p->mount.write_behind = p->opts.writebehind;
    p->mount.sync = p->opts.flags & MS_SYNCHRONOUS;
    p->mount.on_ready = on_ready;
    p->mount.on_ready_arg = p;
    return 0;
}

static int load_root(struct program *p)
{
    struct caller who;
    int err;

    caller_begin(p->mount.callers, CALL_NONE, 0, 0, 0, &who);
    caller_limit_to_timeout(&who);
    err = fs_load_root(p->mount.fs, &who);
    caller_end(&who);
    if (err == -ENOENT)
        return fail("option subdir: no such directory",
                    log_quote(p->opts.subdir.data, p->opts.subdir.len));
    if (err == -EACCES)
        return fail("option subdir must lie within the token's prefix", who.why.msg);
    return err < 0 && err != -EHOSTDOWN ? fail("reading the root directory", who.why.msg) : 0;
}

static int lock_tree(struct program *p)
{
    struct tree_lock_opts opts = {.cluster = p->cluster,
                                  .client = p->feeding.client,
                                  .tree = buf_span(&p->opts.subdir),
                                  .lease_ms = p->opts.lock_lease_ms,
                                  .is_interrupted = process_is_told_to_stop};
    struct err why = {0};

    if (cluster_is_read_only(p->cluster))
        return fail("option writebehind", "the token may only read");
    if (tree_lock_new(&opts, &p->tree_lock) < 0)
        return fail("no memory", "");
    return tree_lock_take(p->tree_lock, &why) < 0 ? fail("option writebehind", why.msg) : 0;
}

static int start_exporter(struct program *p)
{
    const struct options *o = &p->opts;
    struct exporter_source source = {control_metrics, p->mount.control};
    struct err err;

    if (exporter_open(o->metrics_host, o->metrics_port, source, &p->exporter, &err) < 0)
        return fail("option metrics", err.msg);
    return 0;
}

static int run_loop(struct program *p)
{
    struct fuse_loop_config *loop = fuse_loop_cfg_create();
    sigset_t wake;
    int err;

    if (loop == NULL)
        return -ENOMEM;
    fuse_loop_cfg_set_clone_fd(loop, 1);
    fuse_loop_cfg_set_max_threads(loop, p->mount.max_threads);
    fuse_loop_cfg_set_idle_threads(loop, p->mount.max_threads < IDLE_THREADS ? p->mount.max_threads
                                                                             : IDLE_THREADS);
    /* Not earlier: libfuse fails the mount if its wait for mount(8) is interrupted. */
    sigemptyset(&wake);
    sigaddset(&wake, SIGUSR1);
    pthread_sigmask(SIG_UNBLOCK, &wake, NULL);
    err = fuse_session_loop_mt(p->session, loop);
    fuse_loop_cfg_destroy(loop);
    return err;
}

static int serve_mounted(struct program *p)
{
    int err;

    p->mount.device = is_descriptor(p->opts.mountpoint) ? 0 : mountpoint_device(p->opts.mountpoint);
    p->mount.fs->device = p->mount.device;
    if ((p->opts.flags & MS_NOSYMFOLLOW) && !HAVE_LIBFUSE_3_17) {
        err = mountpoint_set_nosymfollow(p->opts.mountpoint);
        if (err < 0)
            return fail("nosymfollow needs libfuse 3.17, or root and Linux 5.14", strerror(-err));
    }
    p->watchdog = watchdog_start(p->mount.device);
    err = ops_init_io(p->session);
    if (err == 0)
        err = notifier_start(p->mount.notifier);
    if (err == 0)
        err = tracker_start(p->mount.fs, p->mount.callers, &p->tracker);
    if (err == 0 && p->opts.attr_timeout_s > 0) /* from now on, what was read can be cached */
        feeding_begin(&p->feeding, p->cluster, fs_inodes(p->mount.fs));
    if (err == 0)
        err = run_loop(p);
    return err < 0 ? fail("serving", strerror(-err)) : 0;
}

static int serve(struct program *p)
{
    int code, err = workers_new(N_WORKERS, "kvfs-disk", &p->workers);
    bool mounted;

    if (err < 0)
        return fail("starting", strerror(-err));
    spool_set_workers(p->workers);
    code = connect_cluster(p);
    if (code == 0)
        code = make_core(p);
    if (code == 0 && p->opts.writebehind)
        code = lock_tree(p);
    if (code == 0)
        code = load_root(p);
    if (code == 0 && p->opts.metrics_host != NULL)
        code = start_exporter(p);
    if (code != 0)
        return code;
    err = session_new(p);
    if (err == 0) {
        p->mount.notifier = notifier_new(p->session, &p->mount);
        err = p->mount.notifier != NULL ? 0 : -ENOMEM;
    }
    if (err == 0)
        err = shutdown_watch(&p->opts, &p->mount, p->session, &p->shutdown);
    if (err < 0)
        return fail("starting", strerror(-err));
    mounted = fuse_session_mount(p->session, p->opts.mountpoint) == 0;
    code = mounted ? serve_mounted(p) : fail(p->opts.mountpoint, "cannot be mounted");
    tracker_stop(p->tracker);
    notifier_stop(p->mount.notifier);
    tree_lock_close(p->tree_lock);
    if (!shutdown_finish(p->shutdown))
        code = fail(p->opts.mountpoint, "changes to open files were not stored (see not_stored)");
    locks_drain(p->mount.locks);
    if (mounted) {
        log_event(LOG_LEVEL_INFO, "unmounted", "mountpoint=%s", log_text(p->opts.mountpoint));
        unmount_own(p);
    }
    return code;
}

static int mount_and_serve(struct program *p)
{
    sigset_t blocked;
    char *mountpoint;
    struct err err = {0};
    int code;

    log_open("kvfs", p->opts.debug ? LOG_LEVEL_DEBUG : LOG_LEVEL_INFO);
    if (config_load(p->opts.config, &p->cfg, &err) < 0 || config_check_client(p->cfg, &err) < 0)
        return fail(err.msg, "");
    code = check_mountpoint(p->opts.mountpoint);
    if (code != 0)
        return code;
    mountpoint = is_descriptor(p->opts.mountpoint) ? strdup(p->opts.mountpoint)
                                                   : realpath(p->opts.mountpoint, NULL);
    if (mountpoint == NULL)
        return fail(p->opts.mountpoint, strerror(errno));
    p->opts.mountpoint = mountpoint;
    if (is_mounted(mountpoint))
        code = fail(mountpoint, "a kvfs is mounted here already (umount it first)");
    if (code == 0)
        code = set_tmpdir(p);
    if (code == 0 && !p->opts.foreground) {
        int failed = daemon_start(EXIT_FAIL, &p->ready_fd);

        if (failed < 0)
            code = fail("starting", strerror(-failed));
    }
    if (code == 0) {
        (void)process_raise_nofile(); /* connections and large open files take one each */
        process_block_signals(&blocked);
        code = serve(p);
    }
    tree_lock_release(p->tree_lock);
    watchdog_stop(p->watchdog);
    exporter_close(p->exporter);
    if (p->session != NULL)
        fuse_session_destroy(p->session);
    if (p->workers != NULL)
        workers_hurry(p->workers);
    cluster_close(p->cluster);
    credentials_close(p->credentials);
    locks_free(p->mount.locks);
    tree_lock_free(p->tree_lock);
    feeding_fini(&p->feeding);
    notifier_free(p->mount.notifier);
    control_free(p->mount.control);
    callers_free(p->mount.callers);
    metrics_free(p->mount.metrics);
    fs_free(p->mount.fs);
    workers_free(p->workers);
    spool_set_workers(NULL);
    spool_set_dir(NULL);
    buf_fini(&p->tmpdir);
    free(mountpoint);
    return code;
}

static int fail_sync(const char *path, int err)
{
    if (err == -ESTALE)
        return fail(path, "some changes conflicted with another client's; see write-conflict in "
                          "the log of kvfs");
    if (err == -EIO)
        return fail(path, "some changes were not stored; see not_stored in the log of kvfs");
    if (err == -EPERM)
        return fail(path, "permission denied; run this as the user who mounted it");
    fprintf(stderr, "kvfs: %s: cannot flush the changes: %s\n", path, strerror(-err));
    return EXIT_FAIL;
}

static int sync_mount(const char *mountpoint)
{
    char *path = realpath(mountpoint, NULL);
    int code = 0, err;

    if (path == NULL)
        code = fail(mountpoint, strerror(errno));
    else if (!is_mounted(path))
        code = fail(path, "no kvfs is mounted here");
    else if ((err = mountpoint_sync(path, SYNC_ALWAYS)) < 0)
        code = fail_sync(path, err);
    free(path);
    return code;
}

/* The flags belong to the kernel, so the process that serves the mount need not know. */
static int remount(const struct options *o)
{
    char *path = realpath(o->mountpoint, NULL);
    int code = 0, err = 0;

    if (path != NULL && !is_mounted(path))
        code = fail(path, "no kvfs is mounted here");
    else if (path == NULL || mount(NULL, path, NULL, MS_REMOUNT | o->flags, NULL) < 0)
        code = fail(o->mountpoint, strerror(errno));
    else if (o->flags & MS_RDONLY)
        err = mountpoint_sync(path, SYNC_IF_WRITE_BEHIND);
    if (err < 0 && err != -EPERM) /* even root may not enter another user's mount */
        code = fail_sync(path, err);
    free(path);
    return code;
}

int main(int argc, char **argv)
{
    struct program p = {.ready_fd = -1};
    struct err err = {0};
    int code = 0;

    setlinebuf(stderr); /* one write per message, or log lines of other threads split it */
    log_open_std();
    /* Otherwise memory that one thread allocates and another frees is scattered over many arenas
     * and never returned. */
    mallopt(M_ARENA_MAX, ARENAS_MAX);
    /* The heap keeps a reader's buffers; else glibc returns them, and each read faults them in. */
    mallopt(M_MMAP_THRESHOLD, MEMORY_BLOB_MAX);
    mallopt(M_TRIM_THRESHOLD, 2 * MEMORY_BLOB_MAX);
    if (options_parse(argc, argv, &p.opts, &err) < 0) {
        fprintf(stderr, "kvfs: %s\nTry 'kvfs --help'.\n", err.msg);
        code = EXIT_USAGE;
    } else if (p.opts.help) {
        options_print_usage();
    } else if (p.opts.version) {
        puts("kvfs " KVFS_VERSION);
    } else if (p.opts.sync) {
        code = sync_mount(p.opts.mountpoint);
    } else if (p.opts.remount) {
        code = remount(&p.opts);
    } else {
        code = mount_and_serve(&p);
    }
    options_fini(&p.opts);
    config_free(p.cfg);
    return code;
}
