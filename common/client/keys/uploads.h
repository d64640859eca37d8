/* uploads.h - counts or aborts the unfinished S3 multipart uploads below a directory. */
#ifndef KVFS_COMMON_CLIENT_KEYS_UPLOADS_H
#define KVFS_COMMON_CLIENT_KEYS_UPLOADS_H

#include "common/client/names/names.h"

struct upload_sweep {
    struct span dir; /* a prefix of the objects' keys */
    enum { UPLOADS_COUNT, UPLOADS_ABORT } action;
    uint64_t id_max; /* unless 0: leaves out higher ids, which are those of later uploads */
    /* Results, which the caller zeroes. They are partial after an error. */
    uint64_t n_uploads, n_bytes; /* the latter of their parts */
    uint64_t last_id;            /* the highest of their ids */
};
/*
 * An operation like those of core.h, without a deadline. *s is borrowed until done(). A completion
 * that has begun may still store its object, as a PUT may. Parts that a failure leaves will expire.
 * -EACCES: there is an upload, and only an admin has access to parts.
 */
struct op *client_sweep_uploads(struct client *c, struct upload_sweep *s, op_done_fn *done,
                                void *arg);

#endif
