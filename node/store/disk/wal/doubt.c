/* doubt.c - the durable mark of a store whose log may have lost writes. */
#include "node/store/disk/wal/doubt.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "node/store/data_dir.h"
#include "node/store/disk/wal/wal_files.h"

#define MARK_NAME "in-doubt"

int doubt_raise(const char *dir, const char *db, const struct wal_report *flaw)
{
    char reason[128];
    int fd = data_dir_fd(dir), err;

    if (fd < 0)
        return fd;
    (void)snprintf(reason, sizeof(reason),
                   "log %06" PRIu64 " is corrupt or incomplete after byte %" PRIu64 "\n", flaw->log,
                   flaw->offset);
    err = data_dir_write(fd, MARK_NAME, reason);
    if (err == 0)
        err = wal_files_copy(db, flaw->log, fd, "doubtful-");
    close(fd);
    return err;
}

int doubt_read(const char *dir, struct err *why)
{
    int fd = data_dir_fd(dir), err;

    *why = (struct err){0};
    if (fd < 0)
        return fd;
    err = data_dir_read(fd, MARK_NAME, why->msg, sizeof(why->msg));
    close(fd);
    why->msg[strcspn(why->msg, "\n")] = '\0';
    if (err == 0 && why->msg[0] == '\0')
        err_set(why, 0, "a log was corrupt or incomplete");
    return err == -ENOENT ? 0 : err;
}

int doubt_clear(const char *dir)
{
    int fd = data_dir_fd(dir), err = 0;

    if (fd < 0)
        return fd;
    if (unlinkat(fd, MARK_NAME, 0) < 0 || fsync(fd) < 0)
        err = errno == ENOENT ? 0 : -errno;
    close(fd);
    return err;
}
