/* mount_check.c - uses a mount from a child process, and explains why it does not respond. */
#include "ctl/deploy/mount_check.h"

#include <dirent.h>
#include <fcntl.h>
#include <jansson.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "ctl/deploy/bundle_format.h"
#include "ctl/status/survey.h"

#define PROBE_LIMIT_US 10000000U
#define POLL_MS 10

/* --- probes ----------------------------------------------------------------------------------- */

/* Runs in the child, so it must be async-signal-safe. False: errno is set. */
typedef bool probe_fn(int fd, int out_fd);

static bool copy_file(int fd, int out_fd)
{
    char piece[4096];
    ssize_t n;

    while ((n = read(fd, piece, sizeof(piece))) > 0)
        if (write(out_fd, piece, (size_t)n) < 0)
            return false;
    return n == 0;
}

/* The first call may return only "." and "..", which need no node. */
static bool list_directory(int fd, int out_fd)
{
    struct dirent64 entries[4];

    (void)out_fd;
    for (int i = 0; i < 2; i++)
        if (getdents64(fd, entries, sizeof(entries)) < 0)
            return false;
    return true;
}

/* Returns 0, -ETIMEDOUT, or the -errno of the probe. */
static int run_probe(probe_fn *probe, const char *path, int out_fd)
{
    uint64_t limit_us = clock_awake_us() + PROBE_LIMIT_US;
    pid_t pid = fork(), ended;
    int status;

    if (pid < 0)
        return -errno;
    if (pid == 0) {
        int fd;

        close(STDOUT_FILENO); /* or ssh would wait for a child that hangs */
        close(STDERR_FILENO);
        fd = open(path, O_RDONLY | O_CLOEXEC);
        _exit(fd >= 0 && probe(fd, out_fd) ? 0 : errno);
    }
    while ((ended = waitpid(pid, &status, WNOHANG)) == 0 && clock_awake_us() < limit_us)
        (void)poll(NULL, 0, POLL_MS);
    if (ended != 0)
        return ended == pid && WIFEXITED(status) ? -WEXITSTATUS(status) : -EIO;
    /* No wait follows, because not even SIGKILL ends a call that a frozen kvfs has received. */
    (void)kill(pid, SIGKILL);
    return -ETIMEDOUT;
}

/* Needs no node. Sets *out, which the caller frees, unless out is NULL. */
static int read_status(const char *path, json_t **out)
{
    char name[PATH_MAX + sizeof("/.kvfs/status")];
    int fd = memfd_create("kvfs-status", MFD_CLOEXEC), rc;

    if (fd < 0)
        return -errno;
    (void)snprintf(name, sizeof(name), "%s/.kvfs/status", path);
    rc = run_probe(copy_file, name, fd);
    if (rc == 0 && out != NULL && lseek(fd, 0, SEEK_SET) == 0)
        *out = json_loadfd(fd, 0, NULL);
    close(fd);
    return rc;
}

static bool means_dead(int rc)
{
    return rc == -ENOTCONN || rc == -ECONNABORTED;
}

bool mount_check_is_dead(const char *path)
{
    return means_dead(read_status(path, NULL));
}

/* --- the cluster ------------------------------------------------------------------------------ */

static bool is_up(const struct survey *s, unsigned node)
{
    return s->reports[node].state == STATE_UP;
}

static int require_quorum(const struct survey *s, struct err *err)
{
    const struct layout *l = s->layout;

    if (survey_covers(s, l->ring, is_up))
        return 0;
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (layout_is_member(l, i) && !is_up(s, i))
            return err_set(err, -EHOSTDOWN, "no quorum; %s (%s): %s", l->nodes[i].id,
                           l->nodes[i].addr, s->reports[i].why.msg);
    return -ENOMEM;
}

enum outcome mount_check_cluster(const struct config *cfg, const char *token_file, struct err *err)
{
    struct ctl ctl = {.config_path = cfg->path, .token_file = token_file};
    struct err why = {"out of memory"};
    struct survey s = {0};
    int rc = survey_require(&ctl, &s, &why);

    if (rc == 0)
        rc = require_quorum(&s, &why);
    survey_fini(&s);
    ctl_close(&ctl);
    if (rc == 0)
        return OUTCOME_WORKS;
    if (rc == -EACCES)
        return err_set(err, OUTCOME_UNCONFIRMED,
                       "the cluster refuses %s. Install a bundle that has a new token", token_file);
    return err_set(err, OUTCOME_UNCONFIRMED,
                   "%s. Check that the nodes run, and that no firewall blocks their ports",
                   why.msg);
}

/* --- the mount -------------------------------------------------------------------------------- */

/* True if the mount has heard from nodes of another cluster, and from none of this one. */
static bool has_other_cluster(const json_t *status, uint64_t cluster)
{
    const json_t *nodes = json_object_get(status, "nodes");
    bool has_other = false;

    for (size_t i = 0; i < json_array_size(nodes) && cluster != 0; i++) {
        const char *id = json_string_value(json_object_get(json_array_get(nodes, i), "cluster_id"));

        if (id != NULL && strtoull(id, NULL, 16) == cluster)
            return false;
        has_other |= id != NULL;
    }
    return has_other;
}

enum outcome mount_check(const struct config *cfg, const char *path, struct err *err)
{
    json_t *status = NULL;
    int rc = read_status(path, &status);
    bool is_foreign = has_other_cluster(status, cfg->cluster_id);

    json_decref(status);
    if (is_foreign)
        return err_set(err, OUTCOME_BROKEN,
                       "%s is still a mount of another cluster. Stop the programs that use it, and "
                       "run 'systemctl restart %s'",
                       path, path);
    if (rc == 0)
        rc = run_probe(list_directory, path, -1);
    if (rc == 0)
        return OUTCOME_WORKS;
    if (means_dead(rc))
        return err_set(err, OUTCOME_BROKEN, "%s: kvfs has died. See 'journalctl -t kvfs'", path);
    if (mount_check_cluster(cfg, INSTALL_DIR "/" MOUNT_TOKEN_FILE, err) == OUTCOME_WORKS)
        err_set(err, 0,
                "%s, although the cluster is available. See 'journalctl -t kvfs'. If this lasts, "
                "run 'systemctl restart %s'",
                strerror(-rc), path);
    return err_wrap(err, OUTCOME_UNCONFIRMED, "%s does not respond", path);
}
