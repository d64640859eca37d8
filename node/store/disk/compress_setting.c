/*
 * compress_setting.c - applies --compress. The file DIR/compress remembers it, so that it outlasts
 * a database that is set aside. It exists only if the directory has ever compressed.
 */
#include "node/store/disk/store_open.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "node/store/data_dir.h"
#include "node/store/disk/store_disk.h"
#include "node/store/feature.h"

#define FILE_NAME "compress"

static const char *const texts[] = {[COMPRESSION_ON] = "on\n", [COMPRESSION_OFF] = "off\n"};

static int read_setting(int dir_fd, enum store_compression *out)
{
    char text[sizeof("off\n") + 1];
    int err = data_dir_read(dir_fd, FILE_NAME, text, sizeof(text));

    *out = COMPRESSION_NOT_GIVEN;
    if (err < 0)
        return err == -ENOENT ? 0 : err;
    for (enum store_compression c = COMPRESSION_ON; c <= COMPRESSION_OFF; c++)
        if (strcmp(text, texts[c]) == 0)
            *out = c;
    return *out != COMPRESSION_NOT_GIVEN ? 0 : -EBADMSG;
}

/* Returns the setting that now holds, or -errno. */
static int update_setting(const struct disk *s, enum store_compression wanted)
{
    enum store_compression before;
    int dir_fd = data_dir_fd(s->dir), err;

    if (dir_fd < 0)
        return dir_fd;
    err = read_setting(dir_fd, &before);
    if (wanted == COMPRESSION_NOT_GIVEN ||
        (wanted == COMPRESSION_OFF && before == COMPRESSION_NOT_GIVEN && err == 0))
        wanted = before;
    else if (wanted != before)
        err = data_dir_write(dir_fd, FILE_NAME, texts[wanted]);
    close(dir_fd);
    return err < 0 ? err : (int)wanted;
}

int store_rocksdb_compress(struct store *base, enum store_compression wanted, struct err *err)
{
    struct disk *s = disk_of(base);
    int ret = update_setting(s, wanted);

    if (ret == -EBADMSG)
        return err_set(err, -EINVAL, "%s/" FILE_NAME " is damaged: give --compress on or off",
                       s->dir);
    base->compresses = ret == COMPRESSION_ON;
    if (base->compresses)
        ret = feature_use(base, FEATURE_COMPRESSION);
    if (ret < 0)
        return err_set(err, ret, "%s: cannot set compression: %s", s->dir, strerror(-ret));
    if (base->compresses)
        rocks_compress(s->rocks);
    return 0;
}
