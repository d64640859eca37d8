/* mount_table.c - finds the plugin's mounts in /proc/PID/mountinfo. */
#include "csi/host/mount_table.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/host/mountinfo.h"

static const struct {
    const char *type, *prefix;
} roles[] = {
    [ROLE_VOLUME] = {"fuse.kvfs", "kvfs-csi:"},
    [ROLE_GUARD_RW] = {"tmpfs", "kvfs-guard-rw:"},
    [ROLE_GUARD_RO] = {"tmpfs", "kvfs-guard-ro:"},
};

const char *mount_role_prefix(enum mount_role role)
{
    return roles[role].prefix;
}

static int parse_line(char *line, struct mount_entry *out)
{
    struct mountinfo m;

    if (mountinfo_parse(line, &m) < 0)
        return -EBADMSG;
    *out = (struct mount_entry){m.id, m.parent_id, m.device, m.root, m.path, ROLE_FOREIGN, ""};
    for (enum mount_role role = ROLE_VOLUME; role <= ROLE_GUARD_RO; role++) {
        size_t len = strlen(roles[role].prefix);

        if (strcmp(m.type, roles[role].type) == 0 &&
            strncmp(m.source, roles[role].prefix, len) == 0) {
            out->role = role;
            out->name = m.source + len;
        }
    }
    return 0;
}

int mount_table_parse(struct mount_table *t, struct span mountinfo)
{
    size_t n_lines = 1;

    mount_table_fini(t);
    for (size_t i = 0; i < mountinfo.len; i++)
        n_lines += mountinfo.data[i] == '\n';
    buf_add_span(&t->text, mountinfo);
    buf_u8(&t->text, 0);
    t->entries = calloc(n_lines, sizeof(*t->entries));
    if (t->entries == NULL || t->text.err < 0)
        return -ENOMEM;
    for (char *rest = (char *)t->text.data; rest != NULL && *rest != '\0'; t->n++) {
        if (parse_line(strsep(&rest, "\n"), &t->entries[t->n]) < 0)
            return -EBADMSG;
    }
    return 0;
}

int mount_table_load(struct mount_table *t, const char *process)
{
    struct buf text = {0};
    char path[64], piece[4096];
    ssize_t len;
    int fd, err;

    (void)snprintf(path, sizeof(path), "/proc/%s/mountinfo", process);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    while ((len = read(fd, piece, sizeof(piece))) > 0)
        buf_add(&text, piece, (size_t)len);
    err = len < 0 ? -errno : text.err;
    close(fd);
    if (err == 0)
        err = mount_table_parse(t, buf_span(&text));
    buf_fini(&text);
    return err;
}

void mount_table_fini(struct mount_table *t)
{
    free(t->entries);
    buf_fini(&t->text);
    *t = (struct mount_table){0};
}

static bool is_covered(const struct mount_table *t, const struct mount_entry *m)
{
    for (size_t i = 0; i < t->n; i++) {
        if (t->entries[i].parent_id == m->id && strcmp(t->entries[i].path, m->path) == 0)
            return true;
    }
    return false;
}

const struct mount_entry *mount_table_find(const struct mount_table *t, const char *path)
{
    for (size_t i = t->n; i-- > 0;) {
        if (strcmp(t->entries[i].path, path) == 0 && !is_covered(t, &t->entries[i]))
            return &t->entries[i];
    }
    return NULL;
}
