/* wal_files.c - lists, reads and copies the write-ahead logs in the directory of a database. */
#include "node/store/disk/wal/wal_files.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "node/store/data_dir.h"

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

int wal_files_read(const char *db, uint64_t number, struct buf *out)
{
    char name[NAME_MAX];

    (void)snprintf(name, sizeof(name), "%06" PRIu64 ".log", number);
    return data_dir_load(db, name, out);
}

int wal_files_copy(const char *db, uint64_t first, int dir_fd, const char *prefix)
{
    struct buf numbers = {0};
    int err = wal_files_list(db, &numbers), read_err = 0;

    for (size_t at = 0; err == 0 && at < numbers.len; at += sizeof(uint64_t)) {
        struct buf log = {0};
        int ret;
        char name[NAME_MAX];
        uint64_t number;

        memcpy(&number, numbers.data + at, sizeof(number));
        if (number < first)
            continue;
        (void)snprintf(name, sizeof(name), "%s%06" PRIu64 ".log", prefix, number);
        ret = wal_files_read(db, number, &log);
        if (ret == 0)
            err = data_dir_save(dir_fd, name, buf_span(&log));
        else
            read_err = ret;
        buf_fini(&log);
    }
    buf_fini(&numbers);
    return err < 0 ? err : read_err;
}
