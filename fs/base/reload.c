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
    err = reload_through(control, why);
    close(control);
    return err;
}
