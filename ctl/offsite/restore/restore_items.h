/*
 * restore_items.h - reads the selected lines of a manifest, and decides for each key what a restore
 * needs. One thread; calls block, and return -errno with a text in load->err.
 */
#ifndef KVFS_CTL_OFFSITE_RESTORE_RESTORE_ITEMS_H
#define KVFS_CTL_OFFSITE_RESTORE_RESTORE_ITEMS_H

#include "ctl/backup/load.h"
#include "ctl/offsite/restore/contents.h"

/* The pointers and spans are borrowed. */
struct restore_scope {
    const struct history *history;
    const struct saved_backup *backup;
    struct span path; /* a key, with all below it; empty: everything */
    struct span into; /* goes before each key */
};

enum verdict { ITEM_WANTED, ITEM_EXISTS, ITEM_EXPIRED, ITEM_UNREADABLE };

/* Where the value of a wanted item comes from. */
enum item_source {
    FROM_LINE,     /* the manifest has it, or it is empty, or the restore needs none */
    FROM_FILE,     /* item.file */
    FROM_UNLISTED, /* the same, but restic has not listed its size and times */
    FROM_ARCHIVE,  /* item.archive */
    FROM_LINK,     /* an earlier name of the same file */
};

#define SIZE_UNKNOWN UINT64_MAX

struct item {
    struct manifest_entry entry;
    uint64_t saved_size; /* that the key had in the cluster, or SIZE_UNKNOWN */
    struct buf key;      /* to restore it under */
    enum verdict verdict;
    enum item_source source;
    struct batch_file file;             /* its reason also explains ITEM_UNREADABLE */
    const struct saved_backup *archive; /* a BACKUP_SPARSE_FILE */
};

void item_set_unreadable(struct item *it, const char *reason);
/* Takes the size that restic has for the item's file. If that is wrong, makes it unreadable. */
bool item_check_size(struct item *it, uint64_t size);
void item_free(struct item *it); /* accepts NULL */

struct restore_items;

/* Borrows all arguments. The caller frees *out even after an error. */
int restore_items_new(const struct restore_scope *scope, struct contents *contents,
                      const struct load *load, struct restore_items **out);
/*
 * Sets *out to the next item, which the caller frees, or to NULL at the end. The directories above
 * the path come first, and then the keys in their order. -ENOENT: the backup has no such path.
 */
int restore_items_next(struct restore_items *s, struct item **out);
/* At the end, returns the n_shared of the file that follows the last. */
size_t restore_items_shared_at_end(const struct restore_items *s);
void restore_items_free(struct restore_items *s); /* accepts NULL */

#endif
