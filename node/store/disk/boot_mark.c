/* boot_mark.c - tells whether a power loss may have taken acknowledged writes. */
#include "node/store/disk/boot_mark.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "node/store/data_dir.h"

#define MARK_NAME "in-use"
#define BOOT_ID "/proc/sys/kernel/random/boot_id"
#define MARK_LEN 64 /* a line with the boot id, one with a number, NUL */

/*
 * Returns a number that changes when the file system is mounted anew; 0: there is none. A mount id
 * would also change with each mount namespace, as when systemd restarts the node. The directory
 * /sys/fs/TYPE/DEVICE lives exactly as long as the superblock, and its inode number is not reused.
 */
static unsigned long long superblock_id(int dir_fd)
{
    static const char *const types[] = {"ext4", "xfs", "f2fs"};
    char path[PATH_MAX], device[PATH_MAX / 2] = "";
    struct stat st;

    if (fstat(dir_fd, &st) < 0)
        return 0;
    (void)snprintf(path, sizeof(path), "/sys/dev/block/%u:%u", major(st.st_dev), minor(st.st_dev));
    if (readlink(path, device, sizeof(device) - 1) < 0 || strrchr(device, '/') == NULL)
        return 0;
    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++) {
        (void)snprintf(path, sizeof(path), "/sys/fs/%s%s", types[i], strrchr(device, '/'));
        if (stat(path, &st) == 0)
            return st.st_ino;
    }
    return 0;
}

/* Writes the mark of the present boot and mount; "" if the boot cannot be told. */
static void make_mark(int dir_fd, char out[MARK_LEN])
{
    unsigned long long superblock = superblock_id(dir_fd);

    if (data_dir_read(AT_FDCWD, BOOT_ID, out, MARK_LEN) < 0)
        out[0] = '\0';
    else if (superblock != 0)
        (void)snprintf(out + strlen(out), MARK_LEN - strlen(out), "%llu\n", superblock);
}

/* A mark may name the boot alone. An empty one matches none. */
static bool is_current(const char *mark, const char *now)
{
    size_t len = strlen(mark);

    return len > 0 && mark[len - 1] == '\n' && strncmp(mark, now, len) == 0;
}

int boot_mark_check(const char *dir, bool *lost)
{
    char mark[MARK_LEN], now[MARK_LEN];
    int fd = data_dir_fd(dir), err;

    if (fd < 0)
        return fd;
    err = data_dir_read(fd, MARK_NAME, mark, MARK_LEN);
    if (err == 0) {
        make_mark(fd, now);
        *lost = !is_current(mark, now);
        if (!*lost && syncfs(fd) < 0)
            err = -errno;
    } else if (err == -ENOENT) {
        *lost = false;
        err = 0;
    }
    close(fd);
    return err;
}

int boot_mark_set(const char *dir)
{
    char now[MARK_LEN];
    int fd = data_dir_fd(dir), err;

    if (fd < 0)
        return fd;
    make_mark(fd, now);
    err = data_dir_write(fd, MARK_NAME, now);
    close(fd);
    return err;
}

int boot_mark_clear(const char *dir)
{
    int fd = data_dir_fd(dir), err = 0;

    if (fd < 0)
        return fd;
    if (faccessat(fd, MARK_NAME, F_OK, 0) < 0)
        err = errno == ENOENT ? 0 : -errno;
    else if (syncfs(fd) < 0 || unlinkat(fd, MARK_NAME, 0) < 0 || fsync(fd) < 0)
        err = -errno;
    close(fd);
    return err;
}
