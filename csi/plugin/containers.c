/*
 * containers.c - recognizes a pod's containers by their mount tables.
 *
 * Holding the dead mount is not enough: so do the host's services and monitoring pods that see the
 * kubelet's directory. But the kubelet binds a hosts file and a termination log from the pod's
 * directory into each of its containers, whatever the runtime and the cgroup driver are.
 */
#include "csi/plugin/containers.h"

#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/pidfd.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/base/text.h"

static bool is_container_of(const struct mount_table *t, struct span uid)
{
    char hosts[PATH_CAP], logs[PATH_CAP];

    (void)snprintf(hosts, sizeof(hosts), "/%.*s/etc-hosts", (int)uid.len, (const char *)uid.data);
    (void)snprintf(logs, sizeof(logs), "/%.*s/containers/", (int)uid.len, (const char *)uid.data);
    for (size_t i = 0; i < t->n; i++) {
        if (strstr(t->entries[i].root, hosts) != NULL || strstr(t->entries[i].root, logs) != NULL)
            return true;
    }
    return false;
}

/* True for the host's own mounts, which a container may see through a hostPath. */
static bool is_in_kubelet_dir(const char *path)
{
    return strstr(path, "/kubernetes.io~csi/") != NULL ||
           strstr(path, "/kubernetes.io/csi/") != NULL || strstr(path, "/volume-subpaths/") != NULL;
}

/* A new mount cannot have the device number of a dead one that somebody still holds. */
static bool has_stale_mount(const struct volume *v, const struct mount_table *t)
{
    for (size_t i = 0; i < t->n; i++) {
        const struct mount_entry *m = &t->entries[i];

        if (volume_owns(v, m) && m->device != v->device && !is_in_kubelet_dir(m->path))
            return true;
    }
    return false;
}

/* Returns the UID of the pod, if the process with these mounts must end. Otherwise it is empty. */
static struct span find_stale_pod(const struct volume *v, const struct mount_table *t)
{
    if (!has_stale_mount(v, t))
        return (struct span){0};
    for (const struct mount_entry *m = NULL; (m = volume_next_target(v, m)) != NULL;) {
        struct span uid = path_pod_uid(&v->plugin->paths, m->path);

        if (is_container_of(t, uid))
            return uid;
    }
    return (struct span){0};
}

/* The pidfd is opened first, so the signal cannot reach a later process with the same pid. */
static void kill_if_stale(const struct volume *v, pid_t pid, const char *process)
{
    struct mount_table mounts = {0};
    struct span uid = {0};
    int pidfd = pidfd_open(pid, 0);

    if (pidfd < 0)
        return;
    if (mount_table_load(&mounts, process) == 0)
        uid = find_stale_pod(v, &mounts);
    if (uid.len > 0 && pidfd_send_signal(pidfd, SIGKILL, NULL, 0) == 0)
        log_event(EVENT_PROCESS_KILLED, "volume=%s pod=%s pid=%d reason=\"its mount has ended\"",
                  v->name.text, log_quote(uid.data, uid.len), pid);
    mount_table_fini(&mounts);
    close(pidfd);
}

/* Returns 0 if the process has ended. */
static ino_t mount_namespace_of(const char *process)
{
    char path[64];
    struct stat st;

    (void)snprintf(path, sizeof(path), "/proc/%.20s/ns/mnt", process);
    return stat(path, &st) == 0 ? st.st_ino : 0;
}

int containers_kill_stale(const struct volume *v, struct err *why)
{
    ino_t host = mount_namespace_of("self");
    const struct dirent *entry;
    uint64_t pid;
    DIR *all;

    assert(v->state == VOLUME_DOWN || v->state == VOLUME_MOUNTED);
    if (volume_next_target(v, NULL) == NULL)
        return 0;
    all = host != 0 ? opendir("/proc") : NULL;
    if (all == NULL)
        return err_set(why, -EIO, "cannot read /proc: %s", strerror(errno));
    while ((entry = readdir(all)) != NULL) {
        if (text_number(span_str(entry->d_name), INT32_MAX, &pid) &&
            mount_namespace_of(entry->d_name) != host)
            kill_if_stale(v, (pid_t)pid, entry->d_name);
    }
    closedir(all);
    return 0;
}
