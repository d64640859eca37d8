/* internal.h - the kinds of fault, and what they share. Private to this folder. */
#ifndef KVFS_TESTS_WHOLE_FAULTS_INTERNAL_H
#define KVFS_TESTS_WHOLE_FAULTS_INTERNAL_H

#include "tests/whole/faults/faults.h"
#include "tests/whole/world.h"

/* Causes a fault, waits, and ends it. False: it does not fit the state of the world now. */
typedef bool fault_fn(void);

/* on_nodes.c */
fault_fn crash_node, restart_node, pause_node, cut_node_power, cut_all_power, set_node_clock;
/* on_disks.c */
fault_fn fill_disk, slow_disk, fail_disk;
/* on_copies.c */
fault_fn wipe_disk, damage_data, revert_disk;
/* True if so many copies of each key would survive the losses that nodes have now. */
bool losses_allow(unsigned n_replicas);
/* on_messages.c */
fault_fn hinder_messages_of_node, hinder_messages_of_most;
/* Delays the other nodes' ACCEPTs, and returns while some are under way. False: not now. */
bool let_node_accept_first(const struct node *n);
/* on_mounts.c */
fault_fn crash_mount, restart_mount, pause_mount, cut_mount_power, set_mount_clock;
/* on_network.c */
fault_fn delay_messages, lose_messages, isolate_node, cut_link, isolate_mount, slow_mount_link,
    slow_node_link, delay_feeds;
/* on_ring.c */
fault_fn change_ring;

/* Waits for as long as a fault lasts: from a moment to beyond a lock's lease. */
void fault_last(void);
/* Returns an offset for a wrong clock. */
int64_t fault_draw_skew(void);
/* Returns a running member that may be impaired now, or NULL. */
struct node *fault_draw_node(void);
struct seat *fault_draw_seat(void);
/* While this is set, no new fault begins. */
void faults_hold_back(bool holds);

/* Draws a node as above, impairs it, and keeps other faults away from it. `what` is traced. */
struct node *node_seize(const char *what);
/* Lets other faults hit it again, and waits until it has recovered. Returns true. */
bool node_release(struct node *n);

/* Begin and end a node's episode `impaired` or `full`, and keep world.outage. The second waits. */
void node_impair(struct episode *e);
void node_restore(struct episode *e);

/* Sets world.ring, and keeps world.outage. */
void faults_note_ring(struct ring_size size);

/* These bracket a fault that may take the quorum of any replica set. */
void disruption_begin(void);
void disruption_end(void);

#endif
