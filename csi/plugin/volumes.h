/*
 * volumes.h - the state of a volume on this worker, and the lock that orders its changes.
 *
 * The state is read from the volume's record and the mount table each time. The plugin's memory
 * holds nothing that a restart would miss.
 */
#ifndef KVFS_CSI_PLUGIN_VOLUMES_H
#define KVFS_CSI_PLUGIN_VOLUMES_H

#include <pthread.h>

#include "common/base/list.h"
#include "csi/plugin/child.h"
#include "csi/plugin/mount_table.h"
#include "csi/plugin/record.h"

struct plugin {
    struct plugin_options opts;
    struct paths paths;
    char endpoint[PATH_CAP + 32]; /* the CSI socket */
    pthread_mutex_t lock;         /* never held during I/O */
    struct list slots;            /* under lock */
};

enum volume_state {
    VOLUME_UNSTAGED,
    VOLUME_DOWN, /* staged, but no keeper is running */
    VOLUME_STARTING,
    VOLUME_MOUNTED,
    VOLUME_ENDING, /* kvfs is running, but no longer mounted at the staging path */
};

/* What is remembered between calls. Whoever has locked the volume may use it. */
struct volume_memory {
    struct child *walk; /* see fs_group.h */
    gid_t walk_group;
    unsigned n_checks; /* by recovery_step(), since the mount was last started */
    uint64_t retry_us; /* recovery_step() starts no mount before this time */
};

/* One thread's view of a volume, for the length of one operation. */
struct volume {
    struct plugin *plugin;
    const char *handle;
    struct volume_record record;
    uint64_t deadline_us;         /* no step of the operation blocks beyond it */
    struct volume_memory *memory; /* NULL: not locked */

    /* From volume_refresh(): */
    enum volume_state state;
    struct mount_spec spec; /* unless VOLUME_UNSTAGED */
    struct keeper_status keeper;
    struct mount_table mounts;
    dev_t device; /* 0 unless VOLUME_MOUNTED */
};

void volumes_init(struct plugin *p);
void volumes_fini(struct plugin *p);

/* Borrows the handle, which must be valid. volume_fini() unlocks. */
void volume_init(struct volume *v, struct plugin *p, const char *handle);
void volume_fini(struct volume *v);
/* Blocks until until_us at most. 0, or -EALREADY or -ENOMEM with *why. */
int volume_lock(struct volume *v, uint64_t until_us, struct err *why);
/* Reads the state, which invalidates entries of v->mounts. Needs no lock. 0, or -EIO with *why. */
int volume_refresh(struct volume *v, struct err *why);
/* Describes a state other than VOLUME_MOUNTED in *why, and returns code. */
int volume_explain(const struct volume *v, int code, struct err *why);

bool volume_owns(const struct volume *v, const struct mount_entry *m); /* m may be NULL */
/* Iterates over the guards of the volume's targets. Pass NULL first; returns NULL at the end. */
const struct mount_entry *volume_next_target(const struct volume *v,
                                             const struct mount_entry *after);

#endif
