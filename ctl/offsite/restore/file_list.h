/*
 * file_list.h - the sizes and times of a backup's regular files, which its manifest leaves to
 * restic. It takes 48 bytes of memory for each file.
 */
#ifndef KVFS_CTL_OFFSITE_RESTORE_FILE_LIST_H
#define KVFS_CTL_OFFSITE_RESTORE_FILE_LIST_H

#include "ctl/offsite/manifest.h"
#include "ctl/offsite/repository.h"

/* {0} is empty. */
struct file_list {
    bool has_only_totals; /* the caller may set it, and then needs no file_list_fini() */
    struct buf files;     /* private */
    uint64_t n_bytes, n_bytes_in_files; /* of all, and of those in SAVED_FILES */
    bool is_partial; /* restic has stopped at a damaged directory, so any file may be missing */
};

/* Lists what is at or below the absolute path. Blocks. 0, or -errno with a text in err. */
int file_list_load(struct file_list *l, const struct repository *r, const char *backup_id,
                   const char *path, struct err *err);
/* Its parts: adds a line of `restic ls --json`, and ends the adding. 0, -EBADMSG or -ENOMEM. */
int file_list_add(struct file_list *l, struct span json);
void file_list_sort(struct file_list *l);
void file_list_fini(struct file_list *l);

/*
 * Finds the file at an absolute path, but only once. restic's list does not show bytes that are no
 * UTF-8, so paths that differ only in those must be asked for in their order. 1, 0 or -ENOMEM.
 */
int file_list_take(struct file_list *l, struct span path, struct saved_stat *out);

#endif
