/* controller.h - the threads for one kind of object: one watches, and the others run passes. */
#ifndef KVFS_CSI_PROVISIONER_CONTROLLER_H
#define KVFS_CSI_PROVISIONER_CONTROLLER_H

#include "csi/provisioner/reconcile.h"

struct controller;

/* All pointers are borrowed until controller_free(). */
struct controller_opts {
    struct kube_opts kube;
    struct cluster *cluster;
    const char *prefix, *kvfs;
};

/* kind: KUBE_CLAIM or KUBE_VOLUME. These two return 0 or -errno, and do not block. */
int controller_new(const struct controller_opts *opts, enum kube_kind kind, struct controller **out,
                   struct err *why);
int controller_start(struct controller *c);
/* Joins the threads, so first make stop_fd readable and stop the cluster. Accepts NULL. */
void controller_free(struct controller *c);

#endif
