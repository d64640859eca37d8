/*
 * manifest.h - the list of a backup's keys, with all that restic's files cannot express
 * (docs/internals/offsite.md). It has a line for each key, in key order.
 */
#ifndef KVFS_CTL_OFFSITE_MANIFEST_H
#define KVFS_CTL_OFFSITE_MANIFEST_H

#include <stdio.h>
#include <sys/stat.h>

#include "ctl/archive/member.h"

/* The paths in a backup. */
#define SAVED_FILES "files"
#define SAVED_EXTRAS "kvfs"
#define SAVED_MANIFEST SAVED_EXTRAS "/keys"
#define SAVED_SIZES SAVED_EXTRAS "/sizes"
#define SAVED_SETTINGS SAVED_EXTRAS "/settings"
#define SAVED_EXCLUSIONS SAVED_EXTRAS "/exclusions"

/* Where a key's value is. The letters are stored. */
enum value_place {
    VALUE_IN_LINE = '-',   /* it is empty, or the target of a symlink */
    VALUE_IN_FILES = 'f',  /* that file also has its size, and its times after 1970 */
    VALUE_IN_EXTRAS = 'x', /* no path leads to it on a mount, or it is in sparse_files.h */
};

/* What restic has saved of a file beside its contents. */
struct saved_stat {
    uint64_t size;
    int64_t mtime_ns, ctime_ns, atime_ns;
};

/* {0} is empty. */
struct manifest_entry {
    struct tar_member member; /* borrows from the buffers below, or from whoever has made it */
    enum value_place place;
    uint64_t link; /* the same for all names of a file; 0: it has only one */
    /* The member's digests may be those of an earlier value, which only its bytes can show. */
    bool has_unchecked_digests;
    struct buf key, record, digests;
};

void manifest_entry_fini(struct manifest_entry *e);
/* Appends a line with its newline. 0 or -ENOMEM. */
int manifest_encode(struct buf *out, const struct manifest_entry *e);
/* Replaces *e, also on failure. 0, -EBADMSG, -EPROTO (a newer format) or -ENOMEM. */
int manifest_decode(struct span line, struct manifest_entry *e);
/* Replaces *out by the path of a value that is not in its line, and a NUL. 0 or -ENOMEM. */
int manifest_value_path(struct buf *out, const struct manifest_entry *e);
/* Returns a number that all names of the entry's file share. It is not 0. */
uint64_t manifest_file_id(const struct manifest_entry *e);
/* Adds what a decoded entry with VALUE_IN_FILES leaves to its file. */
void manifest_take_stat(struct manifest_entry *e, const struct saved_stat *st);
/* head: the value's first CHUNK_SIZE bytes. 0 or -ENOMEM. */
int manifest_check_digests(struct manifest_entry *e, struct span head);

/* Reads the next line into *e, and blocks as the file does. 1, 0 at the end, or -errno. */
int manifest_next(FILE *manifest, struct manifest_entry *e);
/* Goes to the first line whose key is not less than this one, by bisection. 0 or -errno. */
int manifest_seek(FILE *manifest, struct span key);

#endif
