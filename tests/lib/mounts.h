/* mounts.h - cmocka's state: two mounts, a and b, of one cluster in memory, without a kernel. */
#ifndef KVFS_TESTS_LIB_MOUNTS_H
#define KVFS_TESTS_LIB_MOUNTS_H

#include <pthread.h>

#include "fs/vfs/fs.h"
#include "tests/lib/fake_cluster.h"

#define MOUNTS_VALUE_MAX (16u << 20)

struct mounted {
    struct fs *fs;
    struct caller root, user;
};

struct world {
    struct cluster *cluster;
    struct callers *callers;
    struct mounted a, b;
};

/* *state is a struct world. */
int mounts_setup(void **state);
int mounts_teardown(void **state);

/*
 * What programs do with a file in the root directory, as root. A failure fails the test. *id: the
 * inode; may be NULL.
 */
struct handle *mounted_create(struct mounted *m, const char *name, uint32_t mode, int flags,
                              uint64_t *id);
struct handle *mounted_open(struct mounted *m, const char *name, int flags, uint64_t *id);
/* Like open() with O_CREAT and O_TRUNC. mounted_create() is that after the name was found free. */
struct handle *mounted_overwrite(struct mounted *m, const char *name);
void mounted_write(struct mounted *m, struct handle *h, uint64_t off, const char *text);
void mounted_close(struct mounted *m, struct handle *h);
/* Like `echo -n text > name`. */
void mounted_put(struct mounted *m, const char *name, const char *text);

/*
 * Gives a thread that should be waiting a moment in which it could wrongly go on. True: it has
 * ended, and is joined.
 */
bool ended_early(pthread_t thread);

#endif
