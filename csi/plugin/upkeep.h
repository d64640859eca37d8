/*
 * upkeep.h - the work that no call asks for: recovering mounts, ending those without pods, renewing
 * leases and reporting losses. Each volume's step has its own thread, so none delays another.
 */
#ifndef KVFS_CSI_PLUGIN_UPKEEP_H
#define KVFS_CSI_PLUGIN_UPKEEP_H

#include "csi/plugin/volumes.h"

#define UPKEEP_PERIOD_MS 500

/* One thread uses it. */
struct upkeep {
    struct plugin *plugin;
    struct list jobs;
    struct upkeep_job *sender; /* of losses; NULL: none is running */
    uint64_t send_us;          /* when the next is due */
    int send_err;              /* of the last one, so that it is logged once */
};

void upkeep_init(struct upkeep *u, struct plugin *p);
/* Starts the steps that are due, for volumes that are not locked. Does not wait for them. */
void upkeep_step(struct upkeep *u);
/* Joins the threads, so first let a stop signal be pending, and stop the client. */
void upkeep_fini(struct upkeep *u);

#endif
