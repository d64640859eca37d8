/* record.c - each file has one field in each line. Readers ignore further lines. */
#include "csi/plugin/record.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/text.h"

#define FILE_CAP 4096

static_assert(sizeof(struct mount_spec) < FILE_CAP, "a spec fits into its file");

void record_locate(struct volume_record *r, const char *run_dir, const char *name)
{
    (void)snprintf(r->dir, sizeof(r->dir), "%s/%s", run_dir, name);
}

static char *path_of(const struct volume_record *r, const char *name, char out[PATH_MAX])
{
    (void)snprintf(out, PATH_MAX, "%s/%s", r->dir, name);
    return out;
}

static int save(const struct volume_record *r, const char *name, const char *text)
{
    char path[PATH_MAX], temporary[PATH_MAX];
    int fd, err = 0;

    (void)snprintf(temporary, sizeof(temporary), "%s/.draft-%d", r->dir, gettid());
    fd = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (fd < 0)
        return -errno;
    if (dprintf(fd, "%s", text) < 0 || rename(temporary, path_of(r, name, path)) < 0)
        err = -errno;
    close(fd);
    if (err < 0)
        (void)unlink(temporary);
    return err;
}

static int load(const struct volume_record *r, const char *name, char room[FILE_CAP],
                struct span *out)
{
    char path[PATH_MAX];
    int fd = open(path_of(r, name, path), O_RDONLY | O_CLOEXEC);
    ssize_t len;

    if (fd < 0)
        return -errno;
    len = read(fd, room, FILE_CAP);
    close(fd);
    if (len < 0)
        return -EIO;
    *out = span_of(room, (size_t)len);
    return 0;
}

static void take_line(struct span *rest, char *out, size_t cap)
{
    struct span line = text_until(rest, '\n');

    (void)snprintf(out, cap, "%.*s", (int)line.len, line.len > 0 ? (const char *)line.data : "");
}

int record_save_spec(const struct volume_record *r, const struct mount_spec *spec)
{
    char text[FILE_CAP];

    if (mkdir(r->dir, 0700) < 0 && errno != EEXIST)
        return -errno;
    (void)snprintf(text, sizeof(text), "%d\n%s\n%s\n", (int)spec->sharing, spec->staging,
                   spec->options);
    return save(r, "spec", text);
}

int record_load_spec(const struct volume_record *r, struct mount_spec *out)
{
    char room[FILE_CAP];
    struct span rest = {0};
    uint64_t sharing;
    int err = load(r, "spec", room, &rest);

    if (err < 0)
        return err;
    if (!text_number(text_until(&rest, '\n'), SHARING_EXCLUSIVE, &sharing))
        return -EBADMSG;
    out->sharing = (enum sharing)sharing;
    take_line(&rest, out->staging, sizeof(out->staging));
    take_line(&rest, out->options, sizeof(out->options));
    return 0;
}

int record_save_status(const struct volume_record *r, const struct keeper_status *status)
{
    char text[FILE_CAP];

    (void)snprintf(text, sizeof(text), "%d\n%s\n", (int)status->phase, status->diagnostic.msg);
    return save(r, "status", text);
}

static int find_keeper(const struct volume_record *r, pid_t *out)
{
    struct flock lock = {.l_type = F_WRLCK};
    char path[PATH_MAX];
    int err, fd = open(path_of(r, "lock", path), O_RDONLY | O_CLOEXEC);

    if (fd < 0)
        return errno == ENOENT ? 0 : -errno;
    err = fcntl(fd, F_GETLK, &lock) < 0 ? -errno : 0;
    close(fd);
    if (err < 0 || lock.l_type == F_UNLCK)
        return err;
    *out = lock.l_pid;
    return lock.l_pid > 0 ? 0 : -ESRCH; /* it runs in another pid namespace */
}

/* The lock is read first, so that the status of a keeper that has ended is its last. */
int record_load_status(const struct volume_record *r, struct keeper_status *out)
{
    char room[FILE_CAP];
    struct span rest = {0};
    uint64_t phase;
    int err;

    *out = (struct keeper_status){.phase = KEEPER_ABSENT};
    err = find_keeper(r, &out->pid);
    if (err == 0)
        err = load(r, "status", room, &rest);
    if (err < 0)
        return err == -ENOENT ? 0 : err;
    if (!text_number(text_until(&rest, '\n'), KEEPER_FAILED, &phase))
        return -EBADMSG;
    out->phase = (enum keeper_phase)phase;
    take_line(&rest, out->diagnostic.msg, sizeof(out->diagnostic.msg));
    return 0;
}

void record_clear_status(const struct volume_record *r)
{
    char path[PATH_MAX];

    (void)unlink(path_of(r, "status", path));
}

int record_lock(const struct volume_record *r)
{
    char path[PATH_MAX];
    int fd = open(path_of(r, "lock", path), O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

    if (fd < 0)
        return -errno;
    if (fcntl(fd, F_SETLK, &(struct flock){.l_type = F_WRLCK}) == 0)
        return 0;
    close(fd);
    return -EAGAIN;
}

void record_remove(const struct volume_record *r)
{
    DIR *files = opendir(r->dir);

    if (files == NULL)
        return;
    (void)unlinkat(dirfd(files), "spec", 0); /* first, so that a kill leaves it unstaged */
    for (const struct dirent *entry; (entry = readdir(files)) != NULL;)
        (void)unlinkat(dirfd(files), entry->d_name, 0);
    closedir(files);
    (void)rmdir(r->dir);
}

/* --- notes --- */

int record_save_note(const struct volume_record *r, const char *name, const char *line)
{
    return mkdir(r->dir, 0700) < 0 && errno != EEXIST ? -errno : save(r, name, line);
}

/* A note that cannot be read still counts, since each stands for a danger. */
bool record_has_note(const struct volume_record *r, const char *name, struct err *out)
{
    char room[FILE_CAP], path[PATH_MAX];
    struct span rest = {0};

    if (access(path_of(r, name, path), F_OK) < 0 && errno == ENOENT)
        return false;
    if (out != NULL) {
        (void)load(r, name, room, &rest);
        take_line(&rest, out->msg, sizeof(out->msg));
    }
    return true;
}

void record_remove_note(const struct volume_record *r, const char *name)
{
    char path[PATH_MAX];

    (void)unlink(path_of(r, name, path));
}
