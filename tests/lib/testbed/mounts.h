/* mounts.h - cmocka's state: two mounts, a and b, of one testbed, without a kernel. */
#ifndef KVFS_TESTS_LIB_TESTBED_MOUNTS_H
#define KVFS_TESTS_LIB_TESTBED_MOUNTS_H

#include <pthread.h>

#include "fs/vfs/fs.h"
#include "tests/lib/testbed/testbed.h"

#define MOUNTS_VALUE_MAX (16u << 20)
#define MOUNTS_DELEGATED "t/" /* with write-behind: the root of both mounts, which a holds */

struct mounted {
    struct cluster *cluster;
    struct fs *fs;
    struct caller root, user;
};

struct world {
    struct testbed *bed;
    struct callers *callers;
    struct mounted a, b;
};

/* *state is a struct world. */
int mounts_setup(void **state);              /* three nodes */
int mounts_setup_one_node(void **state);     /* quicker, for much data or many repetitions */
int mounts_setup_write_behind(void **state); /* which only mount a has */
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

/* Returns the inode of a name that exists. */
uint64_t mounted_id(struct mounted *m, uint64_t parent, const char *name);
/* Checks the stored value. NULL: the key is absent. */
void assert_holds(struct world *w, const char *key, const char *want);

/*
 * Lets a thread go as far as it can. True: it has ended, and is joined. False: it waits in the core
 * for another call.
 */
bool ended_early(pthread_t thread);

/* A call on its own thread, since it may have to wait for the test's call that is under way. */
struct side_call {
    void *(*fn)(void *arg);
    void *arg;
    enum { SIDE_NOT_BEGUN, SIDE_WAITING, SIDE_ENDED } state;
    pthread_t thread;
};

/* Starts a struct side_call, and lets it go as far as it can. Fits the testbed's hooks. */
void side_call_begin(void *call);
/* Waits for its end. False: it has not begun. */
bool side_call_end(struct side_call *call);

#endif
