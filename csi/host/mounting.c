/* mounting.c - unmounting runs in a child, because the last unmount writes back mapped pages. */
#include "csi/host/mounting.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "csi/base/volume.h"
#include "csi/host/child.h"

static int explain(int err, const char *action, const char *path, struct err *why)
{
    if (err == 0)
        return 0;
    return err_set(why, err == -ETIMEDOUT ? err : -EIO, "cannot %s %s: %s", action, path,
                   strerror(-err));
}

int mounting_make_point(const char *path, struct err *why)
{
    return mkdir(path, 0750) < 0 && errno != EEXIST ? explain(-errno, "create", path, why) : 0;
}

/* Closes tree. */
static int attach(int tree, const char *path, bool is_read_only)
{
    struct mount_attr attr = {.attr_set = MOUNT_ATTR_RDONLY};
    int err = 0;

    if ((is_read_only && mount_setattr(tree, "", AT_EMPTY_PATH, &attr, sizeof(attr)) < 0) ||
        move_mount(tree, "", AT_FDCWD, path, MOVE_MOUNT_F_EMPTY_PATH) < 0)
        err = -errno;
    close(tree);
    return err;
}

static int clone_tree(const char *path)
{
    return open_tree(AT_FDCWD, path, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_SYMLINK_NOFOLLOW);
}

int mounting_guard(const char *path, enum mount_role role, const char *name, struct err *why)
{
    char source[32 + VOLUME_HANDLE_LEN_MAX];
    int tree;

    (void)snprintf(source, sizeof(source), "%s%s", mount_role_prefix(role), name);
    if (mount(source, path, "tmpfs", MS_RDONLY | MS_NOSUID | MS_NODEV, "mode=0,size=4k") == 0)
        return 0;
    /* A subPath may be a file, whose guard is a read-only bind mount of itself. */
    tree = errno == ENOTDIR ? clone_tree(path) : -1;
    return explain(tree < 0 ? -errno : attach(tree, path, true), "protect", path, why);
}

int mounting_bind(const char *from, dev_t device, const char *to, bool is_read_only,
                  struct err *why)
{
    int tree = clone_tree(from);
    struct statx st;

    if (tree < 0)
        return explain(-errno, "bind", from, why);
    if (statx(tree, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &st) < 0 ||
        makedev(st.stx_dev_major, st.stx_dev_minor) != device) {
        close(tree);
        return err_set(why, -EIO, "the mount at %s has just ended", from);
    }
    return explain(attach(tree, to, is_read_only), "bind the volume to", to, why);
}

static int detach(void *data)
{
    const char *const *path = data;

    if (umount2(*path, MNT_DETACH | UMOUNT_NOFOLLOW) == 0)
        return 0;
    return errno == EINVAL || errno == ENOENT ? 0 : -errno;
}

int mounting_detach(const char *path, uint64_t deadline_us, struct err *why)
{
    return explain(child_run(detach, &path, 0, deadline_us), "unmount", path, why);
}

static int remove_point(void *data)
{
    const char *const *path = data;

    while (umount2(*path, MNT_DETACH | UMOUNT_NOFOLLOW) == 0)
        continue;
    return rmdir(*path) < 0 && errno != ENOENT ? -errno : 0;
}

int mounting_remove_point(const char *path, uint64_t deadline_us, struct err *why)
{
    return explain(child_run(remove_point, &path, 0, deadline_us), "remove", path, why);
}
