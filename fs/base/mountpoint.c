/* mountpoint.c - inspects and configures the mount at a path, see mountpoint.h. */
#include "fs/base/mountpoint.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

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

void mountpoint_visit(const char *path, dev_t device, const char *directory)
{
    struct open_how how = {.flags = O_PATH | O_DIRECTORY | O_CLOEXEC,
                           .resolve = RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV};
    int root = mountpoint_device(path) == device ? open(path, O_PATH | O_CLOEXEC) : -1;
    long fd;

    if (root < 0)
        return;
    fd = syscall(SYS_openat2, root, directory, &how, sizeof(how));
    if (fd >= 0)
        close((int)fd);
    close(root);
}
