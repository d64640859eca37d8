/*
 * loader.h - stores the members of a backup as keys, wherever they come from. One thread; calls
 * block, and return 0 or -errno with a text in load->err.
 */
#ifndef KVFS_CTL_BACKUP_LOADER_H
#define KVFS_CTL_BACKUP_LOADER_H

#include "ctl/backup/settings.h"
#include "ctl/backup/upload.h"

/* The arguments and the result of one restore. Pointers are borrowed. */
struct load {
    struct cluster *cluster;
    struct span prefix; /* other keys are left out */
    bool overwrite;
    struct progress *progress; /* counts what is stored */
    struct err *err;

    uint64_t n_existing, n_broken_links, n_expired, n_incomplete;
    uint64_t n_matches; /* members within the prefix */
    uint64_t n_missing; /* the caller counts the keys that the backup could not read, ... */
    uint64_t n_damaged; /* ... and those that were damaged since, ... */
    struct settings_outcome applied; /* ... and restores the settings */
};

struct loader;

int loader_new(struct load *load, struct loader **out); /* borrows *load */
/*
 * Reads the value if it is needed, and begins to store the member. If the value's source fails, the
 * key stays as it is, and further members may follow.
 */
int loader_add(struct loader *l, const struct tar_member *m, struct value_source value);
/* Waits for the writes, and frees the loader. Returns their error, unless rc is one already. */
int loader_finish(struct loader *l, int rc);

/* Prints the result. Returns the command's exit code, or -errno. */
int load_report(const struct load *load, bool json, const char *verb);

#endif
