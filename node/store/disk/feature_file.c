/* feature_file.c - reads and replaces DIR/db/features. */
#include "node/store/disk/feature_file.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "node/store/data_dir.h"
#include "node/store/feature.h"

int feature_file_get(const char *dir, struct buf *out)
{
    return data_dir_load(dir, "db/" STATE_FEATURES, out);
}

int feature_file_put(const char *dir, struct span list)
{
    char db[PATH_MAX];
    int fd, err;

    if (snprintf(db, sizeof(db), "%s/db", dir) >= (int)sizeof(db))
        return -ENAMETOOLONG;
    fd = data_dir_fd(db);
    if (fd < 0)
        return fd;
    err = data_dir_save(fd, STATE_FEATURES, list);
    close(fd);
    return err;
}

int feature_file_check(const char *dir, uint64_t *out, struct err *err)
{
    struct buf list = {};
    int ret = feature_file_get(dir, &list);

    if (ret < 0 && ret != -ENOENT && ret != -ENOTDIR)
        (void)err_set(err, ret, "%s/db/" STATE_FEATURES ": %s", dir, strerror(-ret));
    else if ((ret = feature_list_decode(buf_span(&list), out, err)) < 0)
        (void)err_wrap(err, ret, "%s", dir);
    buf_fini(&list);
    return ret;
}
