/* session.h - creates, mounts and ends libfuse's session. Errors are -errno, with *why. */
#ifndef KVFS_FS_SESSION_H
#define KVFS_FS_SESSION_H

#include "fs/ops/ops.h"
#include "fs/options.h"

/* m: borrowed for the handlers; NULL for a session that only mounts. */
int session_new(const struct options *opts, bool is_read_only, struct mount *m,
                struct fuse_session **out, struct err *why);
/* Blocks. *device: the mount's st_dev, or 0 if that is not known. */
int session_mount(struct fuse_session *session, const struct options *opts, dev_t *device,
                  struct err *why);
/* Serves requests with libfuse's threads until the session exits. */
int session_loop(struct fuse_session *session, unsigned max_threads);
/* Frees the session, after unmounting if `device` is still at mountpoint, which may be NULL. */
void session_end(struct fuse_session *session, const char *mountpoint, dev_t device);

#endif
