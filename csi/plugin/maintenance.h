/*
 * maintenance.h - the work that no call asks for: recovering mounts, ending those without pods,
 * renewing leases and reporting losses. Each volume's step has its own thread, so that none delays
 * another.
 */
#ifndef KVFS_CSI_PLUGIN_MAINTENANCE_H
#define KVFS_CSI_PLUGIN_MAINTENANCE_H

#include "csi/plugin/volumes.h"

#define MAINTENANCE_PERIOD_MS 500

/* One thread uses it. */
struct maintenance {
    struct plugin *plugin;
    struct list jobs;
    struct maintenance_job *sender; /* of losses; NULL: none is running */
    uint64_t send_us;               /* when the next is due */
    int send_err;                   /* of the last one, so that it is logged once */
};

void maintenance_init(struct maintenance *m, struct plugin *p);
/* Starts the steps that are due, for volumes that are not locked. Does not wait for them. */
void maintenance_step(struct maintenance *m);
/* Joins the threads, so first let a stop signal be pending, and stop the client. */
void maintenance_fini(struct maintenance *m);

#endif
