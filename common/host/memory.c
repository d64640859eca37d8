/* memory.c - takes the tightest of the machine, the process's cgroup, and that one's ancestors. */
#include "common/host/memory.h"

#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysinfo.h>

#include "common/base/minmax.h"
#include "common/base/text.h"

/* The directory and the files of one version of cgroups, and the labels in those. */
struct hierarchy {
    const char *dir, *usage, *file_pages[2];
    struct {
        const char *file, *label;
    } limits[2], slab; /* slab: the kernel's cached names and inodes */
};

/*
 * A container cannot see the cgroups above its own, such as its pod's. Version 1 still reports
 * their tightest limit in memory.stat, but version 2 does not reveal it.
 */
static const struct hierarchy version_1 = {
    .dir = "/sys/fs/cgroup/memory",
    .usage = "memory.usage_in_bytes",
    .file_pages = {"total_active_file ", "total_inactive_file "},
    .limits = {{"memory.limit_in_bytes", ""}, {"memory.stat", "hierarchical_memory_limit "}},
    .slab = {"memory.kmem.usage_in_bytes", ""},
};
static const struct hierarchy version_2 = {
    .dir = "/sys/fs/cgroup",
    .usage = "memory.current",
    .file_pages = {"active_file ", "inactive_file "},
    .limits = {{"memory.max", ""}, {"memory.high", ""}},
    .slab = {"memory.stat", "slab_reclaimable "},
};

static _Atomic uint64_t own_limit; /* 0: none */

static FILE *open_in(const char *dir, const char *name)
{
    char path[PATH_MAX];

    if (snprintf(path, sizeof(path), "%s/%s", dir, name) >= (int)sizeof(path))
        return NULL;
    return fopen(path, "re");
}

/* Returns the number in the line that begins with the label, or else the fallback. */
static uint64_t read_number(const char *dir, const char *name, const char *label, uint64_t fallback)
{
    FILE *f = open_in(dir, name);
    char line[128], *number = line + strlen(label), *end = number;
    uint64_t n = 0;

    if (f == NULL)
        return fallback;
    while (end == number && fgets(line, sizeof(line), f) != NULL)
        if (strncmp(line, label, strlen(label)) == 0)
            n = strtoull(number, &end, 10);
    (void)fclose(f);
    return end != number ? n : fallback;
}

static void apply_limit(struct host_memory *m, uint64_t limit, uint64_t used)
{
    m->total = min_u64(m->total, limit);
    m->available = min_u64(m->available, limit - min_u64(limit, used));
}

/*
 * Version 1 reports only all of a cgroup's kernel memory, with its stacks and page tables. No more
 * of that can be reclaimed than in the whole machine, for which a container may show 0.
 */
static uint64_t reclaimable_slab(const struct hierarchy *h, const char *dir)
{
    uint64_t len = read_number(dir, h->slab.file, h->slab.label, 0);
    uint64_t of_machine = 1024 * read_number("/proc", "meminfo", "SReclaimable:", 0);

    return of_machine > 0 ? min_u64(len, of_machine) : len;
}

static void apply_cgroup(struct host_memory *m, const struct hierarchy *h, const char *dir)
{
    uint64_t limit = min_u64(read_number(dir, h->limits[0].file, h->limits[0].label, UINT64_MAX),
                             read_number(dir, h->limits[1].file, h->limits[1].label, UINT64_MAX));
    uint64_t used;

    if (limit > INT64_MAX / 2) /* version 1 shows no limit as a huge one */
        return;
    used = read_number(dir, h->usage, "", 0);
    for (unsigned i = 0; i < 2; i++)
        used -= min_u64(used, read_number(dir, "memory.stat", h->file_pages[i], 0));
    used -= min_u64(used, reclaimable_slab(h, dir));
    apply_limit(m, limit, used);
}

/* A container may see its own cgroup as the top directory, whatever the path says. */
static void apply_with_ancestors(struct host_memory *m, const struct hierarchy *h, const char *path)
{
    char dir[PATH_MAX];

    for (const char *end = path + strlen(path); end != NULL;
         end = memrchr(path, '/', (size_t)(end - path))) {
        (void)snprintf(dir, sizeof(dir), "%s%.*s", h->dir, (int)(end - path), path);
        apply_cgroup(m, h, dir);
    }
}

static void apply_cgroups(struct host_memory *m)
{
    FILE *f = open_in("/proc", "self/cgroup");
    char line[PATH_MAX];

    if (f == NULL)
        return;
    while (fgets(line, sizeof(line), f) != NULL) { /* "ID:CONTROLLERS:PATH" */
        char *path = line;
        const char *controllers;

        line[strcspn(line, "\n")] = '\0';
        (void)strsep(&path, ":");
        controllers = strsep(&path, ":");
        if (path != NULL && controllers[0] == '\0')
            apply_with_ancestors(m, &version_2, path);
        else if (path != NULL && text_lists(controllers, ',', "memory"))
            apply_with_ancestors(m, &version_1, path);
    }
    (void)fclose(f);
}

struct host_memory host_memory(void)
{
    struct sysinfo info = {0};
    struct host_memory m;

    (void)sysinfo(&info); /* for a process without /proc; it counts cached files as used */
    m.total = 1024 * read_number("/proc", "meminfo",
                                 "MemTotal:", (uint64_t)info.totalram * info.mem_unit / 1024);
    m.available =
        1024 * read_number("/proc", "meminfo",
                           "MemAvailable:", (uint64_t)info.freeram * info.mem_unit / 1024);
    apply_cgroups(&m);
    if (own_limit != 0)
        apply_limit(&m, own_limit,
                    1024 * (read_number("/proc", "self/status", "RssAnon:", 0) +
                            read_number("/proc", "self/status", "VmSwap:", 0)));
    return m;
}

void host_memory_set_limit(uint64_t bytes)
{
    own_limit = bytes;
}
