/*
 * probe.c - a child reads the mount's usage and its .kvfs/status. The status is needed because
 * statfs and stat succeed in an outage, with the last known values.
 */
#include "csi/plugin/probe.h"

#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/minmax.h"

#define LIMIT_US 5000000u
#define STATUS_CAP (16u << 20) /* only the pages in use take memory */

struct probe {
    const struct volume *volume;
    struct statfs usage;
    bool is_removed;
    char *status; /* memory that the child shares */
    size_t status_len;
};

static int ask(void *data)
{
    struct probe *p = data;
    struct stat st;
    ssize_t len;
    int root, fd;

    (void)prctl(PR_SET_PDEATHSIG, SIGKILL); /* an orphan would keep the mount busy */
    root = open(p->volume->spec.staging, O_PATH | O_CLOEXEC);
    if (root < 0 || fstat(root, &st) < 0 || fstatfs(root, &p->usage) < 0)
        return -errno;
    if (st.st_dev != p->volume->device)
        return -ENOTCONN;
    p->is_removed = st.st_nlink == 0;
    fd = openat(root, ".kvfs/status", O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    while ((len = read(fd, p->status + p->status_len, STATUS_CAP - p->status_len)) > 0)
        p->status_len += (size_t)len;
    return len < 0 ? -errno : 0;
}

/* Reports only a certain outage. With more nodes alive, it depends on where each file is stored. */
static int check_quorum(const struct probe *p, struct err *why)
{
    json_t *status =
        json_loadb(p->status, p->status_len, JSON_DECODE_INT_AS_REAL | JSON_ALLOW_NUL, NULL);
    json_t *nodes = json_object_get(status, "nodes"), *ring = json_object_get(status, "ring");
    size_t n_replicas = (size_t)json_number_value(json_object_get(ring, "replication_factor"));
    size_t n_nodes = json_array_size(nodes), n_alive = 0;

    for (size_t i = 0; i < n_nodes; i++)
        n_alive += json_is_true(json_object_get(json_array_get(nodes, i), "alive"));
    json_decref(status);
    if (n_nodes == 0)
        return err_set(why, -EIO, "the mount's .kvfs/status lists no nodes");
    if (n_alive <= min_u64(n_replicas, n_nodes) / 2)
        return err_set(why, -ETIMEDOUT, "the kvfs cluster is unreachable: %zu of %zu nodes respond",
                       n_alive, n_nodes);
    return 0;
}

int probe_volume(const struct volume *v, struct statfs *out, struct err *why)
{
    struct probe p = {.volume = v};
    int err;

    p.status = mmap(NULL, STATUS_CAP, PROT_READ | PROT_WRITE,
                    MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (p.status == MAP_FAILED)
        return err_set(why, -ENOMEM, "out of memory");
    err = child_run(ask, &p, sizeof(p), min_u64(v->deadline_us, clock_now_us() + LIMIT_US));
    if (err == 0) {
        *out = p.usage;
        if (p.is_removed)
            err =
                err_set(why, -ESTALE, PROBE_REMOVED ", so this mount stays empty; delete the pod");
        else
            err = check_quorum(&p, why);
    } else if (err == -ETIMEDOUT) {
        err_set(why, err, "the mount does not respond; the kvfs cluster may be unreachable");
    } else {
        err = err_set(why, -EIO, "the mount fails: %s", strerror(-err));
    }
    (void)munmap(p.status, STATUS_CAP);
    return err;
}
