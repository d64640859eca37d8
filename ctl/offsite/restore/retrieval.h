/* retrieval.h - downloads the selected keys of a backup in batches, and passes them to a loader. */
#ifndef KVFS_CTL_OFFSITE_RESTORE_RETRIEVAL_H
#define KVFS_CTL_OFFSITE_RESTORE_RETRIEVAL_H

#include "ctl/offsite/restore/restore_items.h"

/* The pointers are borrowed. */
struct retrieval_args {
    const struct repository *repository;
    struct restore_scope scope;
    uint64_t space;       /* for local copies; 0: a part of what is free */
    struct buf *settings; /* as in contents_args */
    bool salvages;        /* the same */
};

/*
 * Names each unreadable file on stderr, counts it in *load, and goes on. Then names or deletes the
 * keys that the backup lacks. Blocks; for the main thread. Returns 0, or -errno with a text in
 * load->err; -ENOENT: the backup has no such path; or BACKUP_REFUSED. After an error, stop_check()
 * may fail.
 */
int retrieve_keys(const struct retrieval_args *args, struct load *load);

#endif
