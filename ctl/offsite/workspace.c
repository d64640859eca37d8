/* workspace.c - the server's output goes to a file, whose end explains a failure. */
#include "ctl/offsite/workspace.h"

#include <errno.h>
#include <ftw.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ctl/deploy/paths.h"
#include "ctl/base/program.h"
#include "ctl/base/stop.h"

#define WALK_DESCRIPTORS 8

int workspace_open(struct workspace *w, const char *name, struct err *err)
{
    const char *parent = getenv("TMPDIR");
    char path[PATH_MAX];

    if (parent == NULL || parent[0] != '/')
        parent = "/var/tmp";
    snprintf(path, sizeof(path), "%s/kvfs-offsite-XXXXXX", parent);
    if (mkdtemp(path) == NULL || (w->path = realpath(path, NULL)) == NULL)
        return err_wrap(err, path_error(parent, err), "set TMPDIR to a writable directory");
    snprintf(path, sizeof(path), "%s/%s", w->path, name);
    if (mkdir(path, 0700) < 0 || (w->mount_point = strdup(path)) == NULL)
        return path_error(path, err);
    return 0;
}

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

int workspace_mount(struct workspace *w, struct command_line server, struct err *err)
{
    FILE *log;
    int rc;

    if (access("/dev/fuse", R_OK | W_OK) < 0)
        return err_set(err, -ENODEV,
                       "/dev/fuse: %s; install fuse3, or give the container that device",
                       strerror(errno));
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

static int remove_entry(const char *path, const struct stat *st, int type, struct FTW *at)
{
    (void)st, (void)type, (void)at;
    return remove(path);
}

/* A server that has crashed leaves its mount behind. */
static void unmount(const char *mount_point)
{
    const char *argv[] = {"fusermount3", "-uqz", "--", mount_point, NULL};
    struct buf ignored = {0};

    (void)program_capture(argv, STDERR_FILENO, &ignored, NULL);
    buf_fini(&ignored);
}

void workspace_close(struct workspace *w)
{
    if (w->server != 0)
        program_stop(w->server);
    if (w->mount_point != NULL && rmdir(w->mount_point) < 0)
        unmount(w->mount_point);
    if (w->path != NULL)
        (void)nftw(w->path, remove_entry, WALK_DESCRIPTORS, FTW_DEPTH | FTW_MOUNT | FTW_PHYS);
    free(w->path);
    free(w->mount_point);
    *w = (struct workspace){0};
}
