/*
 * activity.h - what a node notes about its clients (docs/operations/activity.md). It observes the
 * replica, and the doors report to it: the HTTP API and S3, whose requests reach the replicas under
 * the nodes' own token. Any thread; nothing here blocks.
 */
#ifndef KVFS_NODE_ACTIVITY_ACTIVITY_H
#define KVFS_NODE_ACTIVITY_ACTIVITY_H

#include "node/activity/deletion_log.h"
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
    struct deletion_log *deletions;
    struct log_throttle refusals;
};

/* As deletion_log_open(), which blocks. *a starts as {0}, and is finished even after an error. */
int activity_init(struct activity *a, const char *dir, uint64_t log_len_max);
void activity_fini(struct activity *a);
struct replica_observer activity_observer(struct activity *a); /* borrows a */

/* Call with the result of each write by which a door has tried to delete a key. */
void activity_note_deletion(struct activity *a, const struct actor *actor, struct span key,
                            const struct write_result *res);
/* The same for a move. */
void activity_note_move(struct activity *a, const struct actor *actor, struct span from,
                        struct span to, const struct write_result *res);
/* door: "HTTP" or "S3". */
void activity_note_refusal(struct activity *a, const char *addr, const char *door);

#endif
