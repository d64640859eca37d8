/*
 * directory.h - a volume's directory in kvfs. Its marker names the volume for which it was made.
 * Calls other than directory_init() block, and return 0 or -errno with a reason.
 */
#ifndef KVFS_CSI_PROVISIONER_DIRECTORY_H
#define KVFS_CSI_PROVISIONER_DIRECTORY_H

#include "csi/base/ledger.h"

struct directory {
    struct cluster *cluster; /* borrowed, as is prefix */
    const char *prefix;
    char handle[VOLUME_HANDLE_LEN_MAX + 1];
    char key[VOLUME_PREFIX_LEN_MAX + VOLUME_HANDLE_LEN_MAX + sizeof("/")];
};

/* The prefix must be valid. -EINVAL: the handle is not. */
int directory_init(struct directory *dir, struct cluster *cluster, const char *prefix,
                   const char *handle, struct err *why);

static inline struct ledger directory_ledger(const struct directory *dir)
{
    return (struct ledger){.cluster = dir->cluster, .prefix = dir->prefix};
}

struct directory_state {
    enum { DIRECTORY_ABSENT, DIRECTORY_OWN, DIRECTORY_FOREIGN } owner;
    bool has_entries;
    uint64_t seq; /* the number of writes to its marker */
};
/* In an outage, this fails sooner than the other calls. */
int directory_inspect(const struct directory *dir, struct directory_state *out, struct err *why);
/* -ENOSPC if the disks have no room for data. Sizes are limits, so they reserve nothing. */
int directory_check_room(const struct directory *dir, struct err *why);
/* Creates a directory that was absent. -ESTALE: its marker has been written since. */
int directory_create(const struct directory *dir, const struct directory_state *seen,
                     struct err *why);
/* Deletes all that is in the directory. -EINPROGRESS after some seconds: call it again. */
int directory_empty(const struct directory *dir, struct err *why);
/* Deletes the marker, even an absent one, so that a late creation fails. -ESTALE: it is foreign. */
int directory_remove(const struct directory *dir, struct err *why);

#endif
