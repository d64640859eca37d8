/*
 * capture.h - creates a snapshot: copies a cut into keys of its own (docs/guide/snapshots.md).
 *
 *   capture.c      enters it in the catalog, and commits it or gives it up
 *   fill.c         goes through the cut, with many copies under way
 *   copy.c         one key
 *   catalog_io.c   reads and changes the catalog
 */
#ifndef KVFS_COMMON_CLIENT_CAPTURE_CAPTURE_H
#define KVFS_COMMON_CLIENT_CAPTURE_CAPTURE_H

#include "common/client/capture/catalog_io.h"

struct capture_args {
    /* The caller sets a valid name, the prefix and the tier. The rest follows as it goes on. */
    struct snap snap;
    /* Called ten times a second, on the client's thread; may be NULL. An error ends it cleanly. */
    int (*tick)(void *ctx, const struct snap *so_far);
    void *ctx;
    /* Unless NULL, a key whose value is damaged is reported here, on that thread, and left out. */
    void (*on_unreadable)(void *ctx, struct span key, const struct err *why);
};

/*
 * An operation as in core.h, without a deadline; args is in use until done(). Errors are those of
 * writes and of cut.h, and -EEXIST, -EMLINK (too many), -ECANCELED (it was deleted meanwhile).
 * After an error there is no such snapshot, unless `why` says that there may be. After op_cancel()
 * its name stays taken until the nodes give it up.
 */
struct op *client_capture(struct client *c, struct capture_args *args, op_done_fn *done, void *arg);

#endif
