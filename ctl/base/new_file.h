/*
 * new_file.h - writes small files whole and durably. All of a set are staged under temporary names
 * before the first is published. Functions block, return 0 or -errno, and name the file in err.
 */
#ifndef KVFS_CTL_BASE_NEW_FILE_H
#define KVFS_CTL_BASE_NEW_FILE_H

#include "common/base/buf.h"
#include "common/base/err.h"

struct new_file {
    struct buf text; /* the caller fills it */
    char *path, *staged;
    bool secret;
};

/* Names the file NAME + SUFFIX, in the directory of the file `beside`. *f starts as {0}. */
int new_file_init(struct new_file *f, const char *beside, const char *name, const char *suffix,
                  struct err *err);
/* Sets f->staged. The mode is 0644, 0600 for a secret, or that of the file to be replaced. */
int new_file_stage(struct new_file *f, struct err *err);
/* Creates all of the files or none; -EEXIST if one exists. */
int new_files_create(struct new_file *files, size_t n, struct err *err);
/* Creates or replaces the files, in order. */
int new_files_replace(struct new_file *files, size_t n, struct err *err);
/* Also removes what was staged but not published. */
void new_files_fini(struct new_file *files, size_t n);

#endif
