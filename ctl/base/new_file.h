/*
 * new_file.h - reads small files, and writes them whole and durably. All of a set are staged under
 * temporary names before the first is published. Functions block, return 0 or -errno, and name the
 * file in err.
 */
#ifndef KVFS_CTL_BASE_NEW_FILE_H
#define KVFS_CTL_BASE_NEW_FILE_H

#include "common/base/buf.h"
#include "common/base/err.h"

struct new_file {
    struct buf text; /* the caller fills it */
    char *path, *staged;
    bool secret;
    mode_t mode; /* unless 0, the file gets this mode and the group, whatever it replaces */
    gid_t group;
};

/* Names the file NAME + SUFFIX, in the directory of the file `beside`. *f starts as {0}. */
int new_file_init(struct new_file *f, const char *beside, const char *name, const char *suffix,
                  struct err *err);
/* Appends the text of a small file. flags: more for open(2). -EINVAL: it is no text file. */
int text_file_read(const char *path, int flags, struct buf *out, struct err *err);
/* The same for an open file or pipe, which it reads to its end. */
int text_file_read_fd(int fd, const char *name, struct buf *out, struct err *err);
/* Sets f->staged. The default mode is 0644, 0600 for a secret, or that of the file it replaces. */
int new_file_stage(struct new_file *f, struct err *err);
/* Creates all of the files or none; -EEXIST if one exists. */
int new_files_create(struct new_file *files, size_t n, struct err *err);
/* Creates or replaces the files, in order. */
int new_files_replace(struct new_file *files, size_t n, struct err *err);
/* Also removes what was staged but not published. */
void new_files_fini(struct new_file *files, size_t n);

#endif
