/*
 * reconcile.h - brings a claim or a volume to its desired state. Each pass starts from the
 * current object, and may end at any step (docs/internals/csi-provisioner.md).
 *
 * Passes block. They return 0; -ESTALE or -EINPROGRESS if another pass should follow at once;
 * HOLDERS_UNDECIDED if one should follow soon; or another error, which becomes an event.
 */
#ifndef KVFS_CSI_PROVISIONER_RECONCILE_H
#define KVFS_CSI_PROVISIONER_RECONCILE_H

#include "common/base/log_events.h"
#include "csi/kube/resource.h"
#include "csi/provisioner/directory.h"

struct reconcile_pass {
    struct kube *kube; /* borrowed, as are the next four */
    struct cluster *cluster;
    const char *prefix;
    const char *kvfs;         /* the program */
    struct buf *observations; /* of holders.h, from the object's previous pass */
    json_t *object;           /* owned; each change replaces it */
    enum log_event failure;   /* the reason of the event for an error; the pass sets it */
    struct err why;
};

int reconcile_claim(struct reconcile_pass *p);
int reconcile_volume(struct reconcile_pass *p);

/* Finds a dynamic volume's directory. -EINVAL: it was made under another prefix. Does not block. */
int volume_directory(struct reconcile_pass *p, const json_t *volume, struct directory *out);
/* Makes the volume its directory's owner, and replaces *volume as kube_patch() does. */
int volume_confirm(struct reconcile_pass *p, json_t **volume);

#endif
