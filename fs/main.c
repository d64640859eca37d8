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
 *   process/      start-up, restarts and shutdown; see its README.md
 *
 * Threads: main (waits for the end of the session), those of pump.h (run the handlers,
 * max_threads and a spare), the cluster's I/O threads, "kvfs-disk" (writes large answers to
 * temporary files), "signals" (caller.c), "notify" (ops_notify.c), and the one that waits for
 * signals (shutdown.h). "kvfs-lock" and "kv-unlock" finish lock calls, and "tracker" threads follow
 * others' changes. "kv-credentials" reloads the CAs and the token, and "resolver" threads look up
 * host names. The option metrics adds libmicrohttpd's (exporter.h), and writebehind "tree-lock".
 * "kv-join" is that of joining.h. With the option restart, all of them are in the worker.
 */
#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <mntent.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/limits.h"
#include "common/base/log.h"
#include "common/cli/linked.h"
#include "common/host/process.h"
#include "common/io/spool.h"
#include "common/proto/version.h"
#include "fs/base/mountpoint.h"
#include "fs/base/reload.h"
#include "fs/process/daemonize.h"
#include "fs/process/standalone.h"
#include "fs/process/supervisor.h"
#include "fs/process/worker.h"

#define ARENAS_MAX 2

struct program {
    struct options opts;
    struct config *cfg;
    int ready_fd; /* -1: in the foreground */
};

static int fail(const char *what, const char *why)
{
    fprintf(stderr, "kvfs: %s%s%s\n", what, why[0] != 0 ? ": " : "", why);
    return EXIT_FAIL;
}

/* --- mounting --------------------------------------------------------------------------------- */

/* Finds errors that can be known before anything is started. */
static int check_mountpoint(const char *path)
{
    struct statx st;

    if (statx(AT_FDCWD, path, AT_STATX_FORCE_SYNC, STATX_TYPE, &st) < 0)
        return fail(path, errno == ENOTCONN
                              ? "the file system mounted here no longer responds (umount it)"
                              : strerror(errno));
    if (!S_ISDIR(st.stx_mode) && !(S_ISCHR(st.stx_mode) && mountpoint_is_descriptor(path)))
        return fail(path, strerror(ENOTDIR));
    return 0;
}

struct mounted {
    bool is_kvfs;
    unsigned long privileges; /* MS_NOSUID and MS_NODEV, if it lacks them */
};

/* Describes the topmost mount at an absolute path. */
static struct mounted mounted_at(const char *path)
{
    FILE *mounts = setmntent("/proc/self/mounts", "r");
    struct mounted found = {0};
    const struct mntent *m;

    if (mounts == NULL)
        return found;
    while ((m = getmntent(mounts)) != NULL) {
        if (strcmp(m->mnt_dir, path) == 0)
            found = (struct mounted){strcmp(m->mnt_type, "fuse.kvfs") == 0,
                                     (hasmntopt(m, "nosuid") == NULL ? MS_NOSUID : 0) |
                                         (hasmntopt(m, "nodev") == NULL ? MS_NODEV : 0)};
    }
    endmntent(mounts);
    return found;
}

/* A second kvfs above one would hide the first, which then could not unmount itself. */
static bool is_mounted(const char *path)
{
    return mounted_at(path).is_kvfs;
}

/* Keeps the meaning of a relative $TMPDIR, since a process in the background works in "/". */
static int set_tmpdir(void)
{
    char *dir = spool_get_dir()[0] != '/' ? config_resolve_path(NULL, spool_get_dir()) : NULL;
    int code = dir != NULL && setenv("TMPDIR", dir, 1) < 0 ? fail("no memory", "") : 0;

    free(dir);
    spool_check();
    return code;
}

static int run(struct program *p)
{
    struct err why = {0};
    sigset_t blocked;
    int result;

    (void)process_raise_nofile(); /* connections and large open files take one each */
    process_block_signals(&blocked);
    if (p->opts.command == COMMAND_WORKER)
        result = worker_run(&p->opts, &why);
    else if (p->opts.restart)
        result = supervise(&p->opts, p->cfg, p->ready_fd, &why);
    else
        result = standalone_run(&p->opts, p->cfg, p->ready_fd, &why);
    if (result == -EINTR && p->opts.is_standby) /* a standby was stopped */
        return 0;
    if (result < 0)
        return why.msg[0] != 0 ? fail(why.msg, "") : EXIT_FAIL;
    return result;
}

static int mount_and_serve(struct program *p)
{
    char *mountpoint;
    struct err err = {0};
    int code;

    if (config_load(p->opts.config, &p->cfg, &err) < 0 || config_check_client(p->cfg, &err) < 0)
        return fail(err.msg, "");
    code = check_mountpoint(p->opts.mountpoint);
    if (code != 0)
        return code;
    mountpoint = mountpoint_is_descriptor(p->opts.mountpoint) ? strdup(p->opts.mountpoint)
                                                              : realpath(p->opts.mountpoint, NULL);
    if (mountpoint == NULL)
        return fail(p->opts.mountpoint, strerror(errno));
    p->opts.mountpoint = mountpoint;
    if (is_mounted(mountpoint))
        code = fail(mountpoint, "a kvfs is mounted here already (umount it first)");
    if (code == 0)
        code = set_tmpdir();
    if (code == 0 && !p->opts.foreground) {
        int failed = daemon_start(EXIT_FAIL, &p->ready_fd);

        if (failed < 0)
            code = fail("starting", strerror(-failed));
    }
    if (code == 0)
        code = run(p);
    free(mountpoint);
    return code;
}

/* --- commands for a mount that exists --------------------------------------------------------- */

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

static int sync_mount(const char *path)
{
    struct withheld_files withheld;
    int err = mountpoint_sync(path, SYNC_ALWAYS);

    if (err < 0)
        return fail_sync(path, err);
    (void)mountpoint_list_withheld(path, &withheld);
    if (withheld.n > 0)
        fprintf(stderr, "kvfs: %s: warning: unfinished overwrites were not flushed (%llu): %s\n",
                path, (unsigned long long)withheld.n, withheld.names);
    return 0;
}

static int sync_or_reload(const struct options *o)
{
    char *path = realpath(o->mountpoint, NULL);
    struct err why = {0};
    int code = 0;

    if (path == NULL)
        code = fail(o->mountpoint, strerror(errno));
    else if (!is_mounted(path))
        code = fail(path, "no kvfs is mounted here");
    else if (o->command == COMMAND_SYNC)
        code = sync_mount(path);
    else if (err_wrap(&why, reload_mount(path, &why), "not reloaded") < 0)
        code = fail(path, why.msg);
    free(path);
    return code;
}

/*
 * The flags belong to the kernel, so the process that serves the mount need not know. mount(8)
 * repeats them without allow_suid and allow_dev, so suid and dev keep what the mount has.
 */
static int remount(const struct options *o)
{
    char *path = realpath(o->mountpoint, NULL);
    struct mounted old = path != NULL ? mounted_at(path) : (struct mounted){0};
    unsigned long flags = o->flags & ~(old.privileges & o->asks.lifted);
    int code = 0, err = 0;

    if (path != NULL && !old.is_kvfs)
        code = fail(path, "no kvfs is mounted here");
    else if (path == NULL || mount(NULL, path, NULL, MS_REMOUNT | MS_NOATIME | flags, NULL) < 0)
        code = fail(o->mountpoint, strerror(errno));
    else if (o->flags & MS_RDONLY)
        err = mountpoint_sync(path, SYNC_IF_DEFERRING);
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
        printf("kvfs " KVFS_VERSION "\n%s", linked_libraries);
    } else if (p.opts.command == COMMAND_SYNC || p.opts.command == COMMAND_RELOAD) {
        code = sync_or_reload(&p.opts);
    } else if (p.opts.command == COMMAND_CHECK) {
        code = 0;
    } else if (p.opts.remount) {
        code = remount(&p.opts);
    } else {
        log_open("kvfs", p.opts.debug ? LOG_LEVEL_DEBUG : LOG_LEVEL_INFO);
        code = p.opts.command == COMMAND_WORKER ? run(&p) : mount_and_serve(&p);
    }
    options_fini(&p.opts);
    config_free(p.cfg);
    return code;
}
