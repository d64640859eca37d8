/*
 * admission.h - decides which pods may get a new mount of their volume.
 *
 * A pod is *barred* for good if the volume has gone on without it: another worker has given it to a
 * pod, or its directory was removed. Kubernetes may have replaced such a pod unknown to this
 * kubelet. The pod keeps its dead mount, on which no container can start.
 *
 * Targets are the guards of volume_next_target(). Only queries work on a volume that is not locked.
 */
#ifndef KVFS_CSI_PLUGIN_ADMISSION_H
#define KVFS_CSI_PLUGIN_ADMISSION_H

#include "csi/plugin/volumes.h"

/* Returns -EBUSY with *why, which may be NULL, if the pod of this target path is barred. Else 0. */
int admission_check(const struct volume *v, const char *target, struct err *why);
/* As volume_next_target(), but skips the targets of barred pods. */
const struct mount_entry *admission_next_target(const struct volume *v,
                                                const struct mount_entry *after);
static inline bool admission_has_pods(const struct volume *v)
{
    return admission_next_target(v, NULL) != NULL;
}

/*
 * These return 0, or -errno with *why; -ETIMEDOUT in an outage. The first two block, and do nothing
 * unless the volume is exclusive and the token has the right to the ledger.
 *
 * admission_review() bars the pods of a dead mount if another worker is the last holder. Call it
 * after mounting and before binding, because only then can no other holder come between.
 */
int admission_review(struct volume *v, struct err *why);
/* For VOLUME_MOUNTED, before a new pod gets it: reviews, and makes this worker the last holder. */
int admission_take(struct volume *v, struct err *why);
int admission_bar_all(struct volume *v, const char *reason, struct err *why);

/* True only at the first call for a barred pod, when the kubelet must be told of the bar. */
bool admission_report_once(const struct volume *v, const char *target);
/* Call it once the target is unpublished. */
void admission_forget(const struct volume *v, const char *target);

#endif
