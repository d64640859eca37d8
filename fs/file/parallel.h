/* parallel.h - does one job for many open files at once, so that their round trips overlap. */
#ifndef KVFS_FS_FILE_PARALLEL_H
#define KVFS_FS_FILE_PARALLEL_H

#include "fs/file/file.h"

struct file_job {
    /* On the calling thread. It must not wait for the cluster. False: the file needs no work. */
    bool (*selects)(void *arg, struct file *f);
    /* On any thread. helper: a caller for this file alone, see caller_begin_helper(). */
    int (*run)(void *arg, struct caller *helper, struct file *f);
    void *arg;
};

/*
 * Runs the job for the selected files of an unread list, and consumes that. Blocks. Returns the
 * list's error or the first of the job, after which no further file is begun.
 */
int files_run_parallel(struct caller *who, struct file_list files, struct file_job job);

#endif
