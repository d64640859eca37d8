/*
 * destination.h - where a backup goes. A regular file is written under a temporary name, and
 * replaced only by a complete, synced archive. One per process. Calls block; 0 or -errno.
 */
#ifndef KVFS_CTL_BACKUP_DESTINATION_H
#define KVFS_CTL_BACKUP_DESTINATION_H

#include <stdio.h>

#include "common/base/err.h"

struct destination {
    FILE *file;
    bool is_stdout;
    char *path; /* of a regular file; NULL for a stream */
};

/* "-" is standard output. Call destination_close() even after a failure. */
int destination_open(struct destination *d, const char *path, struct err *err);
/* Empties a regular file, to write it again. False: it is a stream, or that failed. */
bool destination_rewind(struct destination *d);
/* For these two, the file must be flushed. True: it would replace a longer one. */
bool destination_would_shrink(const struct destination *d);
int destination_commit(struct destination *d, struct err *err);
/* Removes a file that was not committed, as do SIGINT, SIGTERM and SIGHUP. */
void destination_close(struct destination *d);

#endif
