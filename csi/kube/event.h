/* event.h - reports what happened to an object, in the log and to `kubectl describe`. */
#ifndef KVFS_CSI_KUBE_EVENT_H
#define KVFS_CSI_KUBE_EVENT_H

#include "common/base/log_events.h"
#include "csi/kube/api.h"

/*
 * err: 0 for a success, else the -errno of a warning. A repetition with the same reason and err
 * updates the earlier event, also one of another process. Blocks. A failure is only logged.
 */
void kube_report(struct kube *k, const json_t *object, enum log_event reason, int err,
                 const char *message);
/* A warning that replaces only an earlier one with the same id. Also returns 0 or -errno. */
int kube_report_incident(struct kube *k, const json_t *object, enum log_event reason, uint64_t id,
                         const char *message);

#endif
