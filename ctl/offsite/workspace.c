/* workspace.c - the server's output goes to a file, whose end explains a failure. */
#include "ctl/offsite/workspace.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/wait.h>
#include <unistd.h>

#include "ctl/base/stop.h"
#include "ctl/deploy/paths.h"

#define NAME_PREFIX "kvfs-work-"
#define MODE_LOCKED (S_IFDIR | S_ISVTX | S_IRWXU) /* set once locked, so a new one is left alone */

/* --- trees --- */

/* A server that has crashed leaves its mount behind. */
static void unmount(const char *mount_point)
{
    struct command_line c = {0};
    pid_t pid;

    command_line_add(&c, "fusermount3", "-uqz", "--", mount_point, NULL);
    if (program_start(&c, STDERR_FILENO, STDERR_FILENO, &pid, NULL) == 0)
        (void)waitpid(pid, NULL, 0); /* program_run() would refuse after an interrupt */
}

static void walk(const char *path, bool removes)
{
    char *roots[] = {strdup(path), NULL};
    FTS *tree =
        roots[0] != NULL ? fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR | FTS_XDEV, NULL) : NULL;

    for (const FTSENT *e; tree != NULL && (e = fts_read(tree)) != NULL;) {
        mode_t needed = e->fts_info == FTS_D ? S_IRWXU : S_IRUSR;

        if (e->fts_info == FTS_D || (e->fts_info == FTS_F && !removes)) {
            if ((e->fts_statp->st_mode & needed) != needed)
                (void)chmod(e->fts_path, needed);
        } else if (removes && remove(e->fts_path) < 0 && (errno == EBUSY || errno == ENOTCONN)) {
            unmount(e->fts_path);
            (void)rmdir(e->fts_path);
        }
    }
    if (tree != NULL)
        (void)fts_close(tree);
    free(roots[0]);
}

void tree_make_readable(const char *path)
{
    walk(path, false);
}

void tree_remove(const char *path)
{
    walk(path, true);
}

/* --- the directory --- */

static void remove_if_abandoned(const char *parent, const char *name)
{
    char path[PATH_MAX];
    struct stat st;
    int fd;

    snprintf(path, sizeof(path), "%s/%s", parent, name);
    fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0)
        return;
    if (fstat(fd, &st) == 0 && st.st_uid == geteuid() && (st.st_mode & ~S_ISGID) == MODE_LOCKED &&
        flock(fd, LOCK_EX | LOCK_NB) == 0)
        tree_remove(path);
    close(fd);
}

static void remove_abandoned(const char *parent)
{
    DIR *dir = opendir(parent);

    if (dir == NULL)
        return;
    for (const struct dirent *e; (e = readdir(dir)) != NULL;) {
        if (span_has_prefix(span_str(e->d_name), span_str(NAME_PREFIX)))
            remove_if_abandoned(parent, e->d_name);
    }
    closedir(dir);
}

int workspace_open(struct workspace *w, struct err *err)
{
    const char *parent = getenv("TMPDIR");
    char path[PATH_MAX];

    if (parent == NULL || parent[0] != '/')
        parent = "/var/tmp";
    remove_abandoned(parent);
    snprintf(path, sizeof(path), "%s/" NAME_PREFIX "XXXXXX", parent);
    if (mkdtemp(path) == NULL || (w->path = realpath(path, NULL)) == NULL)
        return err_wrap(err, path_error(parent, err), "set TMPDIR to a writable directory");
    w->lock_fd = open(w->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (w->lock_fd < 0)
        return path_error(w->path, err);
    if (flock(w->lock_fd, LOCK_EX) == 0) /* not every filesystem has locks */
        (void)fchmod(w->lock_fd, MODE_LOCKED & ALLPERMS);
    return 0;
}

void workspace_close(struct workspace *w)
{
    if (w->server != 0)
        program_stop(w->server);
    if (w->path != NULL)
        tree_remove(w->path);
    if (w->path != NULL && w->lock_fd >= 0)
        close(w->lock_fd);
    free(w->path);
    free(w->mount_point);
    *w = (struct workspace){0};
}

/* --- the mount --- */

static FILE *open_log(const struct workspace *w, const char *mode)
{
    char path[PATH_MAX];

    snprintf(path, sizeof(path), "%s/log", w->path);
    return fopen(path, mode);
}

static bool is_mounted(const struct workspace *w)
{
    struct stat outer, inner;

    return stat(w->path, &outer) == 0 && stat(w->mount_point, &inner) == 0 &&
           outer.st_dev != inner.st_dev;
}

int workspace_check(const struct workspace *w, struct err *err)
{
    char line[sizeof(err->msg)] = "";
    FILE *log;

    if (!program_has_ended(w->server) && is_mounted(w))
        return 0;
    log = open_log(w, "re");
    if (log != NULL) {
        while (fgets(line, sizeof(line), log) != NULL)
            continue;
        (void)fclose(log);
    }
    return err_set(err, -EIO, "the temporary mount has failed: %.*s", (int)strcspn(line, "\n"),
                   line);
}

int workspace_mount(struct workspace *w, const char *name, struct command_line server,
                    struct err *err)
{
    char path[PATH_MAX];
    FILE *log;
    int rc;

    if (access("/dev/fuse", R_OK | W_OK) < 0)
        return err_set(err, -ENODEV,
                       "/dev/fuse: %s; install fuse3, or give the container that device",
                       strerror(errno));
    snprintf(path, sizeof(path), "%s/%s", w->path, name);
    if (mkdir(path, 0700) < 0 || (w->mount_point = strdup(path)) == NULL)
        return path_error(path, err);
    log = open_log(w, "ae");
    if (log == NULL)
        return path_error(w->path, err);
    command_line_add(&server, w->mount_point, NULL);
    rc = program_start(&server, fileno(log), fileno(log), &w->server, err);
    (void)fclose(log);
    while (rc == 0 && !program_has_ended(w->server) && !is_mounted(w))
        rc = stop_wait(STOP_POLL_MS, err);
    return rc < 0 ? rc : workspace_check(w, err);
}
