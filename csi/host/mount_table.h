/*
 * mount_table.h - the mounts that a process sees. Reading them never waits for a file system.
 *
 * The source of each of the plugin's mounts names its role and its volume. The table is therefore
 * the only record of which pods use a volume.
 */
#ifndef KVFS_CSI_HOST_MOUNT_TABLE_H
#define KVFS_CSI_HOST_MOUNT_TABLE_H

#include "common/base/buf.h"

enum mount_role {
    ROLE_FOREIGN,
    ROLE_VOLUME,   /* a kvfs mount, or a bind mount of one */
    ROLE_GUARD_RW, /* the empty read-only file system beneath a writable target */
    ROLE_GUARD_RO, /* the same beneath a read-only target */
};

/* The strings belong to the table. Blanks in paths stay escaped; the plugin's paths have none. */
struct mount_entry {
    uint64_t id, parent_id;
    dev_t device;
    const char *root, *path;
    enum mount_role role;
    const char *name; /* of the volume's mount; empty for ROLE_FOREIGN */
};

/* {0} is empty. */
struct mount_table {
    struct mount_entry *entries;
    size_t n;
    struct buf text;
};

/* Both replace the contents, and return 0 or -errno. process: a pid, or "self". */
int mount_table_load(struct mount_table *t, const char *process);
int mount_table_parse(struct mount_table *t, struct span mountinfo);
void mount_table_fini(struct mount_table *t);

/* Returns the topmost mount at path, or NULL. */
const struct mount_entry *mount_table_find(const struct mount_table *t, const char *path);
/* Returns what precedes the name in the source of such a mount. */
const char *mount_role_prefix(enum mount_role role);

#endif
