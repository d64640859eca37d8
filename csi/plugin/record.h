/*
 * record.h - the files in RUN_DIR/NAME/, through which the plugin and a mount's keeper talk.
 *
 *   spec     from the plugin: how to mount. It exists while the volume is staged.
 *   status   from the keeper: its phase, and the last diagnostic of kvfs.
 *   lock     locked while the keeper runs.
 *   notes    one line each, under names that loss.c and admission.c define.
 *
 * A keeper outlives upgrades, so later releases must read these formats. Files are replaced
 * atomically, and never synced, since no mount survives a reboot. Functions return 0 or -errno.
 */
#ifndef KVFS_CSI_PLUGIN_RECORD_H
#define KVFS_CSI_PLUGIN_RECORD_H

#include "csi/plugin/mount_name.h"
#include "csi/plugin/request.h"

#define RECORD_NOTIFY_SOCKET "notify" /* the keeper's own */

struct volume_record {
    char dir[PATH_CAP + sizeof(struct mount_name)];
};

enum keeper_phase {
    KEEPER_ABSENT = 0, /* there is no status */
    KEEPER_STARTING = 1,
    KEEPER_MOUNTED = 2,
    KEEPER_FINISHED = 3, /* kvfs has exited with 0 */
    KEEPER_FAILED = 4,
};

struct keeper_status {
    enum keeper_phase phase;
    struct err diagnostic; /* may be empty */
    pid_t pid;             /* 0: no keeper is running */
};

void record_locate(struct volume_record *r, const char *run_dir, const char *name);
int record_save_spec(const struct volume_record *r, const struct mount_spec *spec);
int record_load_spec(const struct volume_record *r, struct mount_spec *out); /* -ENOENT: none */
int record_save_status(const struct volume_record *r, const struct keeper_status *status);
int record_load_status(const struct volume_record *r, struct keeper_status *out);
void record_clear_status(const struct volume_record *r);
/* Takes the lock until this process ends. -EAGAIN: another has it. */
int record_lock(const struct volume_record *r);
void record_remove(const struct volume_record *r);

int record_save_note(const struct volume_record *r, const char *name, const char *line);
/* True if the note exists. out may be NULL. */
bool record_has_note(const struct volume_record *r, const char *name, struct err *out);
void record_remove_note(const struct volume_record *r, const char *name);

#endif
