/*
 * sparse_files.h - saves files with large holes apart from the others, since restic reads every
 * hole. Each becomes a snapshot of restic that has one sparse tar archive (BACKUP_SPARSE_FILE).
 */
#ifndef KVFS_CTL_OFFSITE_JOB_SPARSE_FILES_H
#define KVFS_CTL_OFFSITE_JOB_SPARSE_FILES_H

#include "common/cluster/cluster_cut.h"
#include "ctl/offsite/history.h"
#include "ctl/offsite/job/omissions.h"

#define SPARSE_ARCHIVE "/sparse.tar" /* its path in that snapshot */

/* {0} is empty. */
struct sparse_files {
    struct cut_page rows;  /* one for each file */
    struct buf ids;        /* a uint64_t for each row */
    struct buf exclusions; /* restic's options that leave all their names out, each with a NUL */
};

/* True if the file's holes would take restic longer than its data, and than another start. */
bool sparse_file_qualifies(const struct record *rec);
/* False if restic's command line could not take another name. */
bool sparse_files_have_room(const struct sparse_files *s);
/* Copies the row. Restic would find the file at directory/path. 0 or -ENOMEM. */
int sparse_files_add(struct sparse_files *s, const struct cut_row *row, uint64_t file_id,
                     const char *directory, const char *path);
void sparse_files_fini(struct sparse_files *s);

/* The pointers are borrowed. */
struct sparse_target {
    struct cluster *cluster;
    const struct repository *repository;
    const struct saved_backup *backup;
    struct omissions *omissions; /* gets the files that are damaged */
    uint64_t n_bytes_added;      /* counts the new data in the repository */
};

/* Blocks. 0, or -errno with a text in err. */
int sparse_files_save(const struct sparse_files *s, struct sparse_target *target, struct err *err);

#endif
