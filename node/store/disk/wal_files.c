/* wal_files.c - lists, opens and reads the write-ahead logs in the directory of a database. */
#include "node/store/disk/wal_files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/minmax.h"

int wal_files_list(const char *db, struct buf *out)
{
    DIR *dir = opendir(db);
    const struct dirent *e;

    if (dir == NULL)
        return -errno;
    while ((e = readdir(dir)) != NULL) {
        char *end;
        uint64_t number = strtoull(e->d_name, &end, 10);

        if (end != e->d_name && strcmp(end, ".log") == 0)
            buf_add(out, &number, sizeof(number));
    }
    closedir(dir);
    if (out->err == 0 && out->len > 0)
        qsort(out->data, out->len / sizeof(uint64_t), sizeof(uint64_t), u64_cmp);
    return out->err;
}

int wal_files_find(const char *db, uint64_t limit, uint64_t *out)
{
    struct buf numbers = {0};
    int err = wal_files_list(db, &numbers);

    *out = 0;
    for (size_t at = 0; err == 0 && at < numbers.len; at += sizeof(uint64_t)) {
        uint64_t number;

        memcpy(&number, numbers.data + at, sizeof(number));
        if (number <= limit)
            *out = number;
    }
    buf_fini(&numbers);
    return err;
}

int wal_files_open(const char *db, uint64_t number, int flags)
{
    char path[PATH_MAX];
    int fd;

    if (snprintf(path, sizeof(path), "%s/%06" PRIu64 ".log", db, number) >= (int)sizeof(path))
        return -ENAMETOOLONG;
    fd = open(path, flags | O_CLOEXEC);
    return fd < 0 ? -errno : fd;
}

int wal_files_read(const char *db, uint64_t number, struct buf *out)
{
    struct stat st = {0};
    int fd = wal_files_open(db, number, O_RDONLY), err;

    if (fd < 0)
        return fd;
    err = fstat(fd, &st) < 0 ? -errno : 0;
    while (err == 0 && out->len < (size_t)st.st_size) {
        size_t left = (size_t)st.st_size - out->len;
        uint8_t *to = buf_reserve(out, left);
        ssize_t n = to == NULL ? 0 : read(fd, to, left);

        if (n > 0)
            out->len += (size_t)n;
        else
            err = to == NULL ? -ENOMEM : n < 0 ? -errno : -EIO;
    }
    close(fd);
    return err;
}
