/* mountpoint.c - inspects and configures the mount at a path, see mountpoint.h. */
#include "fs/base/mountpoint.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <linux/openat2.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <time.h>
#include <unistd.h>

#include "common/proto/keypath.h"
#include "common/ring/config.h"

bool mountpoint_is_descriptor(const char *path)
{
    return span_has_prefix(span_str(path), span_str("/dev/fd/"));
}

bool mountpoint_covers(const char *path, const char *file)
{
    char *dir = file != NULL ? config_resolve_path(file, ".") : NULL;
    char *real = dir != NULL ? realpath(dir, NULL) : NULL;
    size_t len = strlen(path);
    bool covers =
        real != NULL && strncmp(real, path, len) == 0 && (real[len] == '/' || real[len] == '\0');

    free(real);
    free(dir);
    return covers;
}

dev_t mountpoint_device(const char *path)
{
    struct statx st;

    if (statx(AT_FDCWD, path, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT, 0, &st) < 0)
        return 0;
    return makedev(st.stx_dev_major, st.stx_dev_minor);
}

int mountpoint_set_nosymfollow(const char *path)
{
    struct mount_attr attr = {.attr_set = MOUNT_ATTR_NOSYMFOLLOW};

    return mount_setattr(AT_FDCWD, path, 0, &attr, sizeof(attr)) < 0 ? -errno : 0;
}

/* A link never takes a directory, but looks its new name up even if the kernel has that cached. */
void mountpoint_visit(const char *path, dev_t device, char *directory)
{
    struct open_how how = {.flags = O_PATH | O_DIRECTORY | O_CLOEXEC,
                           .resolve = RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV};
    int root = mountpoint_device(path) == device ? open(path, O_PATH | O_CLOEXEC) : -1, parent;
    const char *name = basename(directory);

    if (root < 0)
        return;
    parent = (int)syscall(SYS_openat2, root, dirname(directory), &how, sizeof(how));
    if (parent >= 0) {
        for (int n = 0; n < 250 && linkat(root, ".", parent, name, 0) < 0 && errno == ESTALE; n++)
            nanosleep(&(struct timespec){.tv_nsec = 2000000}, NULL); /* a rename locks all moves */
        close(parent);
    }
    close(root);
}

/* Without write-behind, fdatasync(2) of a directory is no barrier. */
static int sync_directory(int root, const char *name, enum sync_when when)
{
    int fd = openat(root, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC), err = 0;

    if (fd < 0)
        return errno == EACCES ? -EPERM : -errno;
    if ((when == SYNC_ALWAYS ? fsync(fd) : fdatasync(fd)) < 0)
        err = -errno;
    close(fd);
    return err;
}

/*
 * A bind mount of a subdirectory has no .kvfs, and an older kvfs ignores its fsync. At the limit of
 * open files only .kvfs opens. That is enough for any kvfs that knows the later LIST_WITHHELD.
 */
int mountpoint_sync(const char *path, enum sync_when when)
{
    int root = open(path, O_PATH | O_CLOEXEC), err;
    bool has_synced;

    if (root < 0)
        return -errno;
    err = sync_directory(root, KEY_CONTROL, when);
    has_synced = err == 0;
    if (err == -ENOENT || (has_synced && when == SYNC_ALWAYS))
        err = sync_directory(root, ".", SYNC_IF_DEFERRING);
    if (err == -ENFILE && has_synced && mountpoint_list_withheld(path, &(struct withheld_files){0}))
        err = 0;
    close(root);
    return err;
}

bool mountpoint_list_withheld(const char *path, struct withheld_files *out)
{
    char name[PATH_MAX + sizeof("/" KEY_CONTROL)];
    bool is_listed;
    int control;

    *out = (struct withheld_files){0};
    (void)snprintf(name, sizeof(name), "%s/" KEY_CONTROL, path);
    control = open(name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (control < 0)
        return false;
    is_listed = ioctl(control, LIST_WITHHELD, out) == 0;
    out->names[sizeof(out->names) - 1] = '\0';
    close(control);
    return is_listed;
}
