/* retrieval.h - passes the keys of a mounted backup to a loader, and reads only what that needs. */
#ifndef KVFS_CTL_OFFSITE_RETRIEVAL_H
#define KVFS_CTL_OFFSITE_RETRIEVAL_H

#include "ctl/backup/loader.h"

struct retrieval_args {
    int backup_fd;            /* the directory that has SAVED_FILES and SAVED_EXTRAS */
    struct span saved_prefix; /* that of the backup */
    struct span path;         /* a key, with all below it; empty: everything */
    struct span into;         /* goes before each key */
};

/*
 * Names each unreadable file on stderr, counts it in *load, and goes on. Blocks. Returns 0, or
 * -errno with a text in load->err; -ENOENT: the backup has no such path.
 */
int retrieve_keys(const struct retrieval_args *args, struct load *load);

#endif
