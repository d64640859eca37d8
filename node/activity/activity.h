/*
 * activity.h - what a node notes about its clients (docs/operations/activity.md). It observes the
 * replica, and the doors report to it: the HTTP API and S3. Any thread; nothing here blocks.
 */
#ifndef KVFS_NODE_ACTIVITY_ACTIVITY_H
#define KVFS_NODE_ACTIVITY_ACTIVITY_H

#include "node/activity/traffic.h"
#include "node/replica/replica.h"

#define THROTTLE_SLOTS 64U

/* Lets an event be logged once a minute for each address. Starts as {0}. */
struct log_throttle {
    _Atomic uint64_t due_us[THROTTLE_SLOTS]; /* by the address's hash */
};
bool log_throttle_admits(struct log_throttle *t, const char *addr);

struct activity {
    struct traffic *traffic;
    struct log_throttle refusals;
};

/* 0 or -ENOMEM. *a starts as {0}, and is finished even after an error. */
int activity_init(struct activity *a);
void activity_fini(struct activity *a);
struct replica_observer activity_observer(struct activity *a); /* borrows a */

/* door: "HTTP" or "S3". */
void activity_note_refusal(struct activity *a, const char *addr, const char *door);

#endif
