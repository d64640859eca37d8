/* saved_listing.h - a directory's listing with its offsets, as one worker hands it over. Pure. */
#ifndef KVFS_FS_VFS_SAVED_LISTING_H
#define KVFS_FS_VFS_SAVED_LISTING_H

#include "fs/vfs/fs.h"

/* {0} is empty. */
struct saved_listing {
    struct buf entries;
    size_t position; /* in `entries`, of the last one that was read */
    uint64_t offset; /* at which that was read */
};

/* Encodes an entry after those with lower offsets. */
void saved_listing_append(struct buf *entries, const struct fs_dirent *e);
/* Copies encoded entries into an empty listing. -EBADMSG or -ENOMEM. */
int saved_listing_load(struct saved_listing *l, struct span entries);
/* Gets the entry at an offset, whose name is borrowed from l. False at the end. */
bool saved_listing_read(struct saved_listing *l, uint64_t offset, struct fs_dirent *out);
void saved_listing_fini(struct saved_listing *l);

#endif
