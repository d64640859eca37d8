/* destination.c - opens the output of a backup, and replaces a regular file atomically. */
#include "ctl/backup/destination.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <libgen.h>
#include <limits.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/base/quantity.h"
#include "ctl/base/output.h"

#define PARTIAL_MARK ".partial-"
#define ABANDONED_S 3600

static char temporary[PATH_MAX];
static atomic_bool temporary_exists;

static void on_signal(int signum)
{
    if (temporary_exists)
        unlink(temporary);
    signal(signum, SIG_DFL);
    raise(signum);
}

/*
 * Names the temporary files that killed backups have left beside `path`. Those of other archives
 * count once they are old, since backups may run side by side. None is deleted: its writer may
 * still run on another machine, and --keep-going can restore its keys.
 */
static void warn_of_leftovers(const char *path)
{
    const char *slash = strrchr(path, '/'), *name = slash != NULL ? slash + 1 : path;
    int dir_len = (int)(name - path);
    char dir_path[PATH_MAX];
    DIR *dir;

    snprintf(dir_path, sizeof(dir_path), "%.*s.", dir_len, path);
    dir = opendir(dir_path);
    if (dir == NULL)
        return;
    for (const struct dirent *e; (e = readdir(dir)) != NULL;) {
        struct stat st;
        struct span archive;

        if (fnmatch("*" PARTIAL_MARK "??????", e->d_name, 0) != 0 ||
            fstatat(dirfd(dir), e->d_name, &st, 0) != 0)
            continue;
        archive = span_of(e->d_name, strlen(e->d_name) - strlen(PARTIAL_MARK "XXXXXX"));
        if (span_eq(archive, span_str(name)) || st.st_mtime < time(NULL) - ABANDONED_S)
            output_warn("%.*s%s (%s) is an unfinished backup; delete it unless that still runs",
                        dir_len, path, e->d_name, quantity_size((uint64_t)st.st_size).text);
    }
    closedir(dir);
}

/* These two return as system calls do. */
static int open_temporary(struct destination *d, const char *path, bool exists)
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP};
    sigset_t all, before;
    int fd;

    for (size_t i = 0; i < sizeof(signals) / sizeof(*signals); i++)
        if (signal(signals[i], on_signal) == SIG_IGN)
            signal(signals[i], SIG_IGN);
    d->path = exists ? realpath(path, NULL) : strdup(path);
    if (d->path == NULL)
        return -1;
    warn_of_leftovers(d->path);
    snprintf(temporary, sizeof(temporary), "%s" PARTIAL_MARK "XXXXXX", d->path);
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, &before); /* until on_signal() knows of the file */
    fd = mkostemp(temporary, O_CLOEXEC);
    temporary_exists = fd >= 0;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return fd;
}

static int sync_directory(const char *path)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC), rc;

    if (fd < 0)
        return errno == EACCES ? 0 : -1; /* a drop box is not readable */
    rc = fsync(fd) == 0 || errno == EINVAL ? 0 : -1;
    close(fd);
    return rc;
}

static bool is_stdout(const struct stat *st)
{
    struct stat out;

    return fstat(STDOUT_FILENO, &out) == 0 && out.st_dev == st->st_dev && out.st_ino == st->st_ino;
}

int destination_open(struct destination *d, const char *path, struct err *err)
{
    static char buffer[256u << 10];
    struct stat st;
    bool exists = stat(path, &st) == 0;
    int fd;

    *d = (struct destination){.is_stdout = strcmp(path, "-") == 0 || (exists && is_stdout(&st))};
    if (d->is_stdout && isatty(STDOUT_FILENO))
        return err_set(err, -EINVAL, "refusing to write an archive to a terminal");
    if (d->is_stdout)
        fd = dup(STDOUT_FILENO);
    else if (exists && !S_ISREG(st.st_mode))
        fd = open(path, O_WRONLY | O_CLOEXEC);
    else
        fd = open_temporary(d, path, exists);
    if (fd < 0)
        return err_set(err, -errno, "%s: %s", path, strerror(errno));
    d->file = fdopen(fd, "w");
    if (d->file == NULL) {
        close(fd);
        return -ENOMEM;
    }
    setvbuf(d->file, buffer, _IOFBF, sizeof(buffer));
    return 0;
}

bool destination_rewind(struct destination *d)
{
    return d->path != NULL && fseek(d->file, 0, SEEK_SET) == 0 &&
           ftruncate(fileno(d->file), 0) == 0;
}

bool destination_would_shrink(const struct destination *d)
{
    struct stat old, now;

    return d->path != NULL && stat(d->path, &old) == 0 &&
           (fstat(fileno(d->file), &now) < 0 || now.st_size < old.st_size);
}

int destination_commit(struct destination *d, struct err *err)
{
    if (fsync(fileno(d->file)) != 0 && errno != EINVAL)
        return err_set(err, -EIO, "cannot write the archive: %s", strerror(errno));
    if (d->path == NULL)
        return 0;
    if (rename(temporary, d->path) == 0) {
        temporary_exists = false;
        if (sync_directory(dirname(temporary)) == 0)
            return 0;
    }
    return err_set(err, -errno, "%s: %s", d->path, strerror(errno));
}

void destination_close(struct destination *d)
{
    if (d->file != NULL)
        fclose(d->file);
    if (atomic_exchange(&temporary_exists, false))
        unlink(temporary);
    free(d->path);
}
