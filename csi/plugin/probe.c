/* probe.c - the calls run in a child, since on a hard mount they wait through an outage. */
#include "csi/plugin/probe.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/prctl.h>
#include <signal.h>
#include <sys/stat.h>

#include "common/base/clock.h"
#include "common/base/minmax.h"

#define LIMIT_US 5000000u

struct probe {
    const struct volume *volume;
    struct statfs usage;
};

static int ask(void *data)
{
    struct probe *p = data;
    struct stat st;
    int fd;

    (void)prctl(PR_SET_PDEATHSIG, SIGKILL); /* an orphan would keep the mount busy */
    fd = open(p->volume->spec.staging, O_PATH | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) < 0 || fstatfs(fd, &p->usage) < 0)
        return -errno;
    return st.st_dev == p->volume->device ? 0 : -ENOTCONN;
}

int probe_volume(const struct volume *v, struct statfs *out, struct err *why)
{
    struct probe p = {.volume = v};
    int err = child_run(ask, &p, sizeof(p), min_u64(v->deadline_us, clock_now_us() + LIMIT_US));

    if (err == -ETIMEDOUT)
        return err_set(why, err, "the mount does not respond; the kvfs cluster may be unreachable");
    if (err < 0)
        return err_set(why, -EIO, "the mount fails: %s", strerror(-err));
    *out = p.usage;
    return 0;
}
