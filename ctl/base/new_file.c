/* new_file.c - reads, stages and publishes small files. */
#include "ctl/base/new_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/ring/config.h"

#define TEXT_LEN_MAX (16U << 20)

static int fail(const char *path, int code, struct err *err)
{
    return err_set(err, -code, "%s: %s", path, strerror(code));
}

int new_file_init(struct new_file *f, const char *beside, const char *name, const char *suffix,
                  struct err *err)
{
    char *base;

    if (asprintf(&base, "%s%s", name, suffix) < 0)
        return fail(name, ENOMEM, err);
    f->path = config_resolve_path(beside, base);
    free(base);
    return f->path != NULL ? 0 : fail(name, errno, err);
}

int text_file_read_fd(int fd, const char *name, struct buf *out, struct err *err)
{
    char piece[4096];
    ssize_t n;

    while ((n = read(fd, piece, sizeof(piece))) > 0) {
        if (memchr(piece, '\0', (size_t)n) != NULL)
            return err_set(err, -EINVAL, "%s is not text", name);
        buf_add(out, piece, (size_t)n);
        if (out->err < 0 || out->len > TEXT_LEN_MAX)
            return fail(name, out->err < 0 ? ENOMEM : EFBIG, err);
    }
    return n < 0 ? fail(name, errno, err) : 0;
}

int text_file_read(const char *path, int flags, struct buf *out, struct err *err)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | flags), rc;

    if (fd < 0)
        return fail(path, errno, err);
    rc = text_file_read_fd(fd, path, out, err);
    close(fd);
    return rc;
}

static bool fill(int fd, const struct new_file *f)
{
    mode_t mode = f->secret ? 0600 : 0644;
    struct stat old;

    if (f->mode != 0) {
        if (fchown(fd, (uid_t)-1, f->group) < 0)
            return false;
        mode = f->mode;
    } else if (stat(f->path, &old) == 0) { /* the node's user must be able to read a renewed key */
        if (fchown(fd, old.st_uid, old.st_gid) < 0)
            return false;
        mode = old.st_mode & 0777;
    }
    return fchmod(fd, mode) == 0 &&
           dprintf(fd, "%.*s", (int)f->text.len, (const char *)f->text.data) >= 0 && fsync(fd) == 0;
}

int new_file_stage(struct new_file *f, struct err *err)
{
    char *name;
    int fd, rc;

    if (f->staged != NULL)
        return 0;
    if (f->text.err < 0 || asprintf(&name, "%s.XXXXXX", f->path) < 0)
        return fail(f->path, ENOMEM, err);
    fd = mkostemp(name, O_CLOEXEC);
    rc = fd >= 0 && fill(fd, f) ? 0 : fail(f->path, errno, err);
    if (fd < 0) {
        free(name);
        return rc;
    }
    f->staged = name;
    close(fd);
    return rc;
}

static int stage_all(struct new_file *files, size_t n, struct err *err)
{
    int rc = 0;

    for (size_t i = 0; i < n && rc == 0; i++)
        rc = new_file_stage(&files[i], err);
    return rc;
}

static int sync_directory(const struct new_file *f, struct err *err)
{
    char *dir = config_resolve_path(f->path, ".");
    int fd = dir != NULL ? open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    int rc = fd >= 0 && fsync(fd) == 0 ? 0 : fail(f->path, errno, err);

    if (fd >= 0)
        close(fd);
    free(dir);
    return rc;
}

int new_files_create(struct new_file *files, size_t n, struct err *err)
{
    size_t n_created = 0;
    int rc = stage_all(files, n, err);

    while (rc == 0 && n_created < n) {
        if (link(files[n_created].staged, files[n_created].path) < 0)
            rc = fail(files[n_created].path, errno, err);
        else
            n_created++;
    }
    if (rc == 0)
        rc = sync_directory(files, err);
    while (rc < 0 && n_created > 0)
        unlink(files[--n_created].path);
    return rc;
}

int new_files_replace(struct new_file *files, size_t n, struct err *err)
{
    int rc = stage_all(files, n, err);

    for (size_t i = 0; i < n && rc == 0; i++) {
        if (rename(files[i].staged, files[i].path) < 0)
            return fail(files[i].path, errno, err);
        free(files[i].staged);
        files[i].staged = NULL;
    }
    return rc < 0 ? rc : sync_directory(files, err);
}

void new_files_fini(struct new_file *files, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (files[i].staged != NULL)
            unlink(files[i].staged);
        free(files[i].staged);
        free(files[i].path);
        buf_fini(&files[i].text);
    }
}
