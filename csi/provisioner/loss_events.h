/*
 * loss_events.h - a thread that turns the losses that workers have recorded in kvfs into events.
 * Workers have no Kubernetes credentials, so they cannot create events themselves.
 */
#ifndef KVFS_CSI_PROVISIONER_LOSS_EVENTS_H
#define KVFS_CSI_PROVISIONER_LOSS_EVENTS_H

#include "csi/provisioner/controller.h"

struct loss_events;

/* Starts the thread. 0 or -errno. */
int loss_events_new(const struct controller_opts *opts, struct loss_events **out, struct err *why);
/* Joins the thread, so first make stop_fd readable and stop the cluster. Accepts NULL. */
void loss_events_free(struct loss_events *e);

#endif
