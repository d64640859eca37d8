/* reload.c - the side of kvfs --reload. */
#include "fs/base/reload.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "common/proto/keypath.h"
#include "common/proto/release.h"

#define POLL_NS 10000000

static int explain(int code, struct err *why)
{
    if (code == ENOTTY || code == ENOSYS)
        return err_set(why, -code, "it was mounted without the option restart");
    if (code == EBUSY)
        return err_set(why, -code, "another reload is under way");
    if (code == EPERM || code == EACCES)
        return err_set(why, -code, "permission denied; run this as the user who mounted it");
    if (code == ENOENT)
        return err_set(why, -code, "this is a bind mount; name the mount point itself");
    return err_set(why, -code, "%s", strerror(code));
}

/* A new worker would learn of an old state table only after the hand-over, which is too late. */
static int check_release(int control, struct err *why)
{
    int fd = openat(control, "version", O_RDONLY | O_CLOEXEC), err;
    char version[32] = "";

    if (fd < 0)
        return explain(errno, why);
    err = read(fd, version, sizeof(version) - 1) < 0 ? explain(errno, why) : 0;
    close(fd);
    version[strcspn(version, "\n")] = '\0';
    if (release_is_too_old(release_of_version(version)))
        return err_set(why, -EPROTONOSUPPORT,
                       "it runs kvfs %s, which is too old; unmount it, and mount it again",
                       version);
    return err;
}

static int reload_through(int control, struct err *why)
{
    struct reload_status before = {0}, now = {0};

    if (ioctl(control, RELOAD_BEGIN, &before) < 0)
        return explain(errno, why);
    do {
        (void)nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, NULL);
        if (ioctl(control, RELOAD_POLL, &now) < 0)
            return explain(errno, why);
        if (now.restarts.n_crashes > before.restarts.n_crashes)
            return err_set(why, -EIO, "a worker crashed during the reload; see the log of kvfs");
        if (now.restarts.n_reloads > before.restarts.n_reloads)
            return 0;
    } while (now.is_pending);
    return err_set(why, -EBUSY, "%.*s", (int)sizeof(now.refusal), now.refusal);
}

int reload_mount(const char *path, struct err *why)
{
    char name[PATH_MAX + sizeof("/" KEY_CONTROL)];
    int control, err;

    (void)snprintf(name, sizeof(name), "%s/" KEY_CONTROL, path);
    control = open(name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (control < 0)
        return explain(errno, why);
    err = check_release(control, why);
    if (err == 0)
        err = reload_through(control, why);
    close(control);
    return err;
}
