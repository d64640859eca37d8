/*
 * deleter.h - deletes keys as HTTP does, many at a time. A directory that still has entries keeps
 * its rights (marker.h), and a file keeps its other names. One thread; calls block.
 */
#ifndef KVFS_CTL_BACKUP_DELETER_H
#define KVFS_CTL_BACKUP_DELETER_H

#include "common/base/private_errors.h"
#include "common/base/window.h"
#include "common/cluster/cluster.h"

#define DELETER_WINDOW 64u

/* What a listing has shown of a key. {0} matches any state. */
struct listed_state {
    uint64_t digest;
    bool is_linked;
};

struct listed_state listed_state_of(const struct entry *e);
struct listed_state listed_state_of_record(const struct record *rec); /* of a cut */

/*
 * Takes the result of one deletion: 0, -ENOENT if the key was gone already, DELETION_OVERTAKEN or
 * another error. Returns 0 to go on, or rc to fail with it. Runs on the caller's thread.
 */
typedef int deleted_fn(void *ctx, struct span key, int rc);

/* The fields are private. It must stay in place. */
struct deleter {
    struct cluster *cluster;
    struct err *err;
    deleted_fn *on_deleted;
    void *ctx;
    struct window window;
    struct deletion {
        struct cluster *cluster;
        struct listed_state expected;
        struct write_args args;
        int rc;
        struct err why;
        struct window_slot *slot;
    } deletions[DELETER_WINDOW];
};

/* Borrows its arguments. There is nothing to release after deleter_wait(). */
void deleter_init(struct deleter *d, struct cluster *cluster, deleted_fn *on_deleted, void *ctx,
                  struct err *err);
/*
 * Begins to delete the key, if it is still in that state. Borrows the key until deleter_wait().
 * Returns 0, or the error of an earlier deletion with a text in err.
 */
int deleter_add(struct deleter *d, struct span key, struct listed_state expected);
/* Waits for all deletions. Returns their first error, unless rc is one already. */
int deleter_wait(struct deleter *d, int rc);

#endif
