/*
 * fs_group.c - the walk runs as root while pods may change the tree. It therefore works only on
 * descriptors, and follows no symlink.
 */
#include "csi/plugin/fs_group.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/log.h"

#define DEPTH_MAX 512u
#define DIRECTORY_BITS (S_ISGID | 0770u)
#define FILE_BITS 0660u

struct walk {
    const char *root;
    dev_t device;
    gid_t group;
    pid_t plugin;
    unsigned n_skipped;
    int skip_err;      /* of the first skipped entry */
    char skipped[256]; /* its name */
};

static int visit(struct walk *w, int parent, const char *name, unsigned depth);

static bool is_skipped(const char *name, unsigned depth)
{
    return strcmp(name, ".") == 0 || strcmp(name, "..") == 0 ||
           (depth == 0 && strcmp(name, ".kvfs") == 0);
}

/* readdir() would allocate, which a child must not. */
static int visit_children(struct walk *w, int fd, unsigned depth)
{
    struct dirent64 entries[8];
    int err = 0, dir = openat(fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    ssize_t len = 0;

    if (dir < 0)
        return -errno;
    while (err == 0 && (len = getdents64(dir, entries, sizeof(entries))) > 0) {
        for (ssize_t at = 0; err == 0 && at < len;) {
            const struct dirent64 *entry = (const void *)((const char *)entries + at);

            if (!is_skipped(entry->d_name, depth))
                err = visit(w, dir, entry->d_name, depth + 1);
            at += entry->d_reclen;
        }
    }
    if (len < 0)
        err = -errno;
    close(dir);
    return err;
}

/* The mode is read after chown, which clears set-ID bits that must not pass to the new group. */
static int grant(const struct walk *w, int fd, struct stat *st)
{
    mode_t bits = S_ISDIR(st->st_mode) ? DIRECTORY_BITS : FILE_BITS;
    char path[32];

    if (st->st_gid != w->group &&
        (fchownat(fd, "", (uid_t)-1, w->group, AT_EMPTY_PATH) < 0 || fstat(fd, st) < 0))
        return -errno;
    if (S_ISLNK(st->st_mode) || (st->st_mode & bits) == bits)
        return 0;
    (void)snprintf(path, sizeof(path), "/proc/self/fd/%d", fd); /* fchmod() refuses O_PATH */
    return chmod(path, (st->st_mode & ALLPERMS) | bits) < 0 ? -errno : 0;
}

static int visit_opened(struct walk *w, int fd, unsigned depth)
{
    struct stat st;
    int err;

    if (getppid() != w->plugin) /* the plugin's successor starts a walk of its own */
        return -ECANCELED;
    if (depth > DEPTH_MAX)
        return -ENAMETOOLONG;
    if (fstat(fd, &st) < 0)
        return -errno;
    if (st.st_dev != w->device)
        return depth == 0 ? -ENOTCONN : 0;
    if (depth == 0 && st.st_gid == w->group && (st.st_mode & DIRECTORY_BITS) == DIRECTORY_BITS)
        return 0;
    err = S_ISDIR(st.st_mode) ? visit_children(w, fd, depth) : 0;
    return err < 0 ? err : grant(w, fd, &st);
}

/* After these, the root must stay as it is, so that the next walk does the rest. */
static bool is_fatal(int err)
{
    return err == -ECANCELED || err == -ENOTCONN || err == -ECONNABORTED || err == -EHOSTDOWN ||
           err == -EINTR || err == -ENOMEM || err == -EMFILE || err == -ENOSPC;
}

static int visit(struct walk *w, int parent, const char *name, unsigned depth)
{
    int fd = openat(parent, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    int err = fd < 0 ? -errno : visit_opened(w, fd, depth);

    if (fd >= 0)
        close(fd);
    if (err == 0 || depth == 0 || is_fatal(err))
        return err;
    if (err != -ENOENT && err != -ESTALE && w->n_skipped++ == 0) { /* else a pod has deleted it */
        w->skip_err = err;
        (void)snprintf(w->skipped, sizeof(w->skipped), "%s", name);
    }
    return 0;
}

static int walk_volume(void *data)
{
    struct walk *w = data;

    return visit(w, AT_FDCWD, w->root, 0);
}

static int await_walk(struct volume *v, struct err *why)
{
    gid_t group = v->memory->walk_group;
    struct walk w = {0};
    int err = child_wait(v->memory->walk, &w, v->deadline_us);

    if (err == -ETIMEDOUT)
        return err_set(why, err, "its files are still being changed to fsGroup %u", group);
    fs_group_cancel(v);
    if (err < 0)
        return err_set(why, -EIO, "cannot change its files to fsGroup %u: %s", group,
                       strerror(-err));
    if (w.n_skipped > 0)
        log_event(EVENT_FS_GROUP_SKIPPED, "volume=%s n=%u first=%s error=%s", v->name.text,
                  w.n_skipped, log_text(w.skipped), log_text(strerror(-w.skip_err)));
    return 0;
}

int fs_group_apply(struct volume *v, gid_t group, struct err *why)
{
    struct walk w = {
        .root = v->spec.staging, .device = v->device, .group = group, .plugin = getpid()};
    int err = v->memory->walk != NULL ? await_walk(v, why) : 0;

    if (err < 0)
        return err;
    err = child_new(walk_volume, &w, sizeof(w), &v->memory->walk);
    if (err < 0)
        return err_set(why, -EIO, "cannot apply fsGroup: %s", strerror(-err));
    v->memory->walk_group = group;
    return await_walk(v, why);
}

void fs_group_cancel(struct volume *v)
{
    child_free(v->memory->walk);
    v->memory->walk = NULL;
}
