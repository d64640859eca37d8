/* paths.c - opens directories one component at a time, and reads regular files. */
#include "ctl/deploy/paths.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "ctl/base/new_file.h"

#define DIRECTORY_FLAGS (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)

int path_error(const char *path, struct err *err)
{
    int code = errno;

    return err_set(err, -code, "%s: %s", path, strerror(code));
}

/* Returns a descriptor or -errno. */
static int open_child(int parent, const char *name, enum if_missing if_missing)
{
    int fd = openat(parent, name, DIRECTORY_FLAGS);

    if (fd < 0 && errno == ENOENT && if_missing == MISSING_IS_CREATED &&
        mkdirat(parent, name, 0755) == 0 && fsync(parent) == 0)
        fd = openat(parent, name, DIRECTORY_FLAGS);
    return fd < 0 ? -errno : fd;
}

int path_open_directory(const char *path, enum if_missing if_missing, struct err *err)
{
    char copy[PATH_MAX], *rest = copy + 1;
    int fd;

    if (snprintf(copy, sizeof(copy), "%s", path) >= (int)sizeof(copy))
        return err_set(err, -ENAMETOOLONG, "the path is too long: %s", path);
    fd = open_child(AT_FDCWD, "/", MISSING_FAILS);
    while (fd >= 0 && rest != NULL) {
        int parent = fd;

        fd = open_child(parent, strsep(&rest, "/"), if_missing);
        close(parent);
    }
    if (fd == -ENOTDIR || fd == -ELOOP)
        return err_set(err, fd, "%s: a part of this path is a symlink or a file", path);
    return fd < 0 ? err_set(err, fd, "%s: %s", path, strerror(-fd)) : fd;
}

int path_read(const char *path, struct buf *out, struct stat *st, struct err *err)
{
    if (lstat(path, st) < 0)
        return path_error(path, err);
    if (!S_ISREG(st->st_mode))
        return err_set(err, -EINVAL, "%s is %s", path,
                       S_ISLNK(st->st_mode) ? "a symlink" : "not a regular file");
    return text_file_read(path, O_NOFOLLOW, out, err);
}
