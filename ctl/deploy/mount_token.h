/*
 * mount_token.h - the token mount-NAME or csi-NAME of a machine. The cluster stores only its hash,
 * so its text is kept in mount-NAME.token or csi-NAME.token beside cluster.json.
 */
#ifndef KVFS_CTL_DEPLOY_MOUNT_TOKEN_H
#define KVFS_CTL_DEPLOY_MOUNT_TOKEN_H

#include "ctl/base/command.h"

enum mount_token_kind {
    MOUNT_TOKEN_CLUSTER, /* mount-NAME, for all keys */
    MOUNT_TOKEN_VOLUMES, /* csi-NAME, for the default prefix of kvfs-csi-plugin */
};

/*
 * Sets *out to the token, which it creates the first time. Leaves *out empty, and warns, if the
 * token exists without that file. Blocks. 0, -EKEYREVOKED, -EHOSTDOWN if it would have to create
 * the token without a quorum, or another -errno.
 */
int mount_token_get(struct ctl *ctl, enum mount_token_kind kind, const char *machine,
                    bool has_quorum, struct buf *out, struct err *err);

#endif
