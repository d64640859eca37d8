/*
 * data_dir.c - a node's data directory: created, locked against a second process, bound to one node
 * id.
 */
#include "node/store/data_dir.h"

#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <libgen.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/limits.h"
#include "common/base/log.h"
#include "node/store/store.h"

#define LOCK_NAME "kvnode.lock"
#define ID_NAME "node-id"
#define PROBE_NAME "probe"

int data_dir_fd(const char *dir)
{
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    return fd >= 0 ? fd : -errno;
}

static int sync_dir(const char *path)
{
    int fd = data_dir_fd(path), err = 0;

    if (fd < 0)
        return fd;
    if (fsync(fd) < 0)
        err = -errno;
    close(fd);
    return err;
}

/*
 * As mkdir -p; only the last directory is closed to others. Each new name is on the disk before
 * anything is stored below it.
 */
static int make_dirs(const char *dir)
{
    char *path = strdup(dir), *parent = strdup(dir);
    size_t len = strlen(dir);
    int err = 0;

    if (path == NULL || parent == NULL)
        err = -ENOMEM;
    for (size_t i = 1; err == 0 && i <= len; i++) {
        if (dir[i] != '/' && dir[i] != '\0')
            continue;
        path[i] = '\0';
        if (mkdir(path, dir[i + strspn(dir + i, "/")] == '\0' ? 0700 : 0777) == 0) {
            memcpy(parent, path, i + 1);
            err = sync_dir(dirname(parent));
        } else if (errno != EEXIST) {
            err = -errno;
        }
        path[i] = dir[i];
    }
    free(parent);
    free(path);
    return err;
}

int data_dir_sync(const char *dir, struct err *err)
{
    int ret = sync_dir(dir);

    return ret < 0 ? err_set(err, ret, "%s: %s", dir, strerror(-ret)) : 0;
}

static int lock_dir(int dir_fd, const char *dir, int *out, struct err *err)
{
    int fd = openat(dir_fd, LOCK_NAME, O_RDWR | O_CREAT | O_CLOEXEC, 0600), ret;

    if (fd < 0) {
        ret = -errno;
        return err_set(err, ret, "%s/" LOCK_NAME ": %s", dir, strerror(-ret));
    }
    if (flock(fd, LOCK_EX | LOCK_NB) < 0) {
        ret = errno == EWOULDBLOCK ? -EBUSY : -errno;
        close(fd);
        return err_set(err, ret, "%s: %s", dir,
                       ret == -EBUSY ? "in use by another kvnode" : strerror(-ret));
    }
    *out = fd;
    return 0;
}

int data_dir_read(int dir_fd, const char *name, char *text, size_t cap)
{
    int fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC), err = 0;
    ssize_t n;

    if (fd < 0)
        return -errno;
    n = read(fd, text, cap - 1);
    if (n < 0)
        err = -errno;
    else
        text[n] = '\0';
    close(fd);
    return err;
}

/* The text is written under another name first. */
static int replace_file(int dir_fd, const char *name, struct span bytes)
{
    char temporary[64];
    int fd, err;

    (void)snprintf(temporary, sizeof(temporary), "%s.new", name);
    fd = openat(dir_fd, temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (fd < 0)
        return -errno;
    err = store_write_all(fd, bytes);
    if (err == 0 && fsync(fd) < 0)
        err = -errno;
    close(fd);
    if (err == 0 && (renameat(dir_fd, temporary, dir_fd, name) < 0 || fsync(dir_fd) < 0))
        err = -errno;
    return err;
}

/*
 * Threads take turns, since a name has one temporary file. A temporary name per call would need no
 * lock, but each crash would leave a file behind. The directory's lock keeps other processes out.
 */
int data_dir_save(int dir_fd, const char *name, struct span bytes)
{
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    int err;

    pthread_mutex_lock(&lock);
    err = replace_file(dir_fd, name, bytes);
    pthread_mutex_unlock(&lock);
    return err;
}

int data_dir_write(int dir_fd, const char *name, const char *text)
{
    return data_dir_save(dir_fd, name, span_str(text));
}

int data_dir_load(const char *dir, const char *name, struct buf *out)
{
    char path[PATH_MAX];
    struct stat st = {0};
    int fd, err;

    if (snprintf(path, sizeof(path), "%s/%s", dir, name) >= (int)sizeof(path))
        return -ENAMETOOLONG;
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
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

bool data_dir_is_removed(int fd, const char *path)
{
    struct stat ours, found;

    if (fstat(fd, &ours) < 0)
        return false;
    if (stat(path, &found) < 0)
        return errno == ENOENT || errno == ENOTDIR;
    return found.st_dev != ours.st_dev || found.st_ino != ours.st_ino;
}

int data_dir_probe(const char *dir)
{
    int fd = data_dir_fd(dir), err;

    if (fd < 0)
        return fd;
    err = data_dir_write(fd, PROBE_NAME, "ok\n");
    (void)unlinkat(fd, PROBE_NAME, 0);
    close(fd);
    return err;
}

/* RocksDB keeps its old text logs as LOG.old.*. */
static bool is_never_read(const char *name)
{
    return strcmp(name, "lost+found") == 0 || span_has_prefix(span_str(name), span_str("LOG.old."));
}

int data_dir_check_access(const char *dir, const char *name, struct err *why)
{
    const FTSENT *file;
    struct stat st;
    char *top;
    FTS *walk;
    int ret;

    if (asprintf(&top, "%s/%s", dir, name) < 0)
        return -ENOMEM;
    walk = fts_open((char *[]){top, NULL}, FTS_PHYSICAL | FTS_COMFOLLOW | FTS_NOCHDIR | FTS_NOSTAT,
                    NULL);
    ret = walk != NULL ? 0 : -ENOMEM;
    while (ret == 0 && (file = fts_read(walk)) != NULL)
        if (faccessat(AT_FDCWD, file->fts_path, R_OK | W_OK, AT_EACCESS) < 0 && errno == EACCES &&
            !is_never_read(file->fts_name) && stat(file->fts_path, &st) == 0)
            ret = err_set(why, -EACCES,
                          "no permission for %s, which belongs to uid %u: run 'chown -R %u' on "
                          "the data directory",
                          file->fts_path + strlen(dir) + 1, st.st_uid, geteuid());
    if (walk != NULL)
        fts_close(walk);
    free(top);
    return ret;
}

/*
 * Binds a new directory to the node, and checks an old one. If there is data but no id, a person
 * has to say whose it is: mixing the data of two nodes would lose it.
 */
static int bind_id(int dir_fd, const char *dir, const char *node_id, struct err *err)
{
    char id[NODE_ID_LEN_MAX + 2] = "";
    int ret = data_dir_read(dir_fd, ID_NAME, id, sizeof(id));

    id[strcspn(id, "\n")] = '\0';
    if (ret == -ENOENT && faccessat(dir_fd, "db", F_OK, 0) == 0)
        return err_set(err, -EINVAL,
                       "%s has data but no file " ID_NAME
                       ": write the id of the node whose data it "
                       "is into that",
                       dir);
    if (ret == -ENOENT) {
        (void)snprintf(id, sizeof(id), "%s\n", node_id);
        ret = data_dir_write(dir_fd, ID_NAME, id);
    } else if (ret == 0 && strcmp(id, node_id) != 0) {
        return err_set(err, -EINVAL, "%s holds the data of node %s, not of %s (file " ID_NAME ")",
                       dir, log_text(id), node_id);
    }
    if (ret < 0)
        return err_set(err, ret, "%s/" ID_NAME ": %s", dir, strerror(-ret));
    return 0;
}

int data_dir_open(const char *dir, const char *node_id, int *lock_fd, struct err *err)
{
    int dir_fd = -1, fd = -1, ret;

    if (strlen(node_id) > NODE_ID_LEN_MAX)
        return err_set(err, -EINVAL, "the node id is longer than %u bytes", NODE_ID_LEN_MAX);
    ret = make_dirs(dir);
    if (ret < 0)
        return err_set(err, ret, "%s: %s", dir, strerror(-ret));
    dir_fd = data_dir_fd(dir);
    if (dir_fd < 0)
        return err_set(err, dir_fd, "%s: %s", dir, strerror(-dir_fd));
    ret = lock_dir(dir_fd, dir, &fd, err);
    if (ret == 0)
        ret = bind_id(dir_fd, dir, node_id, err);
    close(dir_fd);
    if (ret < 0) {
        if (fd >= 0)
            close(fd);
        return ret;
    }
    *lock_fd = fd;
    return 0;
}

bool data_dir_is_bound(const char *dir)
{
    int fd = data_dir_fd(dir);
    bool bound = fd >= 0 && faccessat(fd, ID_NAME, F_OK, 0) == 0;

    if (fd >= 0)
        close(fd);
    return bound;
}

bool data_dir_is_locked(const char *dir)
{
    int dir_fd = data_dir_fd(dir), fd;
    bool locked;

    if (dir_fd < 0)
        return false;
    fd = openat(dir_fd, LOCK_NAME, O_RDONLY | O_CLOEXEC);
    close(dir_fd);
    if (fd < 0)
        return false;
    locked = flock(fd, LOCK_SH | LOCK_NB) < 0 && errno == EWOULDBLOCK;
    close(fd);
    return locked;
}
