/*
 * volumes.h - the state of a volume's mount on this worker, and the lock that orders its changes.
 *
 * The state is read from the volume's record and the mount table each time. The plugin's memory
 * holds nothing that a restart would miss.
 */
#ifndef KVFS_CSI_PLUGIN_VOLUMES_H
#define KVFS_CSI_PLUGIN_VOLUMES_H

#include <pthread.h>

#include "common/base/list.h"
#include "csi/base/kvfs_client.h"
#include "csi/base/ledger.h"
#include "csi/host/child.h"
#include "csi/host/mount_table.h"
#include "csi/plugin/record.h"

struct plugin {
    struct plugin_options opts;
    struct paths paths;
    char endpoint[PATH_CAP + 32]; /* the CSI socket */
    char node_name[256];
    char id[17]; /* of this worker in the ledger; random, and the same until a reboot */
    struct kvfs_client client;
    _Atomic uint64_t offer_us; /* when to offer itself to the kubelet again; 0: no need */
    _Atomic bool has_warned;   /* see volumes_lack_ledger() */
    pthread_mutex_t lock;      /* never held during I/O */
    struct list slots;         /* under lock */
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
    unsigned n_checks; /* by the recovery, since the mount was last started */
    uint64_t retry_us; /* the recovery starts no mount before this time */
    uint64_t idle_us;  /* from this time on, a mount without pods ends */
    uint64_t renew_us; /* see heartbeat.h */
    int renew_err;     /* of the last attempt, so that it is logged once */
};

/* One thread's view of a volume, for the length of one operation. */
struct volume {
    struct plugin *plugin;
    struct mount_name name;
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
/*
 * Takes the result of a call of the ledger. True if the token has no right to it: the caller then
 * goes on without the record. Warns the first time. Any thread.
 */
bool volumes_lack_ledger(struct plugin *p, int err, const struct err *why);

/* The struct may be moved, also to another thread. volume_fini() unlocks. */
void volume_init(struct volume *v, struct plugin *p, struct mount_name name);
void volume_fini(struct volume *v);
/* Blocks until until_us at most. 0, or -EALREADY or -ENOMEM with *why. */
int volume_lock(struct volume *v, uint64_t until_us, struct err *why);
/* Reads the state, which invalidates entries of v->mounts. Needs no lock. 0, or -EIO with *why. */
int volume_refresh(struct volume *v, struct err *why);
/* Describes a state other than VOLUME_MOUNTED in *why, and returns code. */
int volume_explain(const struct volume *v, int code, struct err *why);
/* Restarts the time for which the mount may stay without pods. v must be locked. */
void volume_postpone_end(struct volume *v);
/* Returns a timeout for one request to the cluster that suits the operation's deadline. */
uint32_t volume_timeout_ms(const struct volume *v);
/* Returns the ledger, with that timeout. */
struct ledger volume_ledger(const struct volume *v);

bool volume_owns(const struct volume *v, const struct mount_entry *m); /* m may be NULL */
/* Iterates over the guards of the volume's targets. Pass NULL first; returns NULL at the end. */
const struct mount_entry *volume_next_target(const struct volume *v,
                                             const struct mount_entry *after);
/* True if the working mount is bound over this guard. */
bool volume_serves(const struct volume *v, const struct mount_entry *target);

#endif
