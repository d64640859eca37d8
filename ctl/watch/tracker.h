/*
 * tracker.h - turns the change feed's notifications into confirmed changes.
 *
 * A notification says only that one replica has stored a version. Its key stays pending until a
 * quorum read returns that version or a later one. The key is then reported, unless its state is
 * the one reported last. That drops the other replicas' notifications, and the steps of renames.
 *
 * With a settle time, the state is only a file's contents. A new state is held back until a read
 * that begins at least that much later returns it again.
 *
 * All calls are for one thread, which is not an I/O thread.
 */
#ifndef KVFS_CTL_WATCH_TRACKER_H
#define KVFS_CTL_WATCH_TRACKER_H

#include "common/cluster/cluster.h"

struct tracker;

/* rec is not live if the key was deleted. Both are borrowed. */
typedef void tracker_report_fn(void *arg, struct span key, const struct record *rec);

struct tracker_opts {
    struct cluster *cluster;
    struct span prefix;
    uint64_t settle_us; /* 0: report every change at once */
    bool scans;         /* after a gap, report the existing keys too */
    tracker_report_fn *report;
    void *arg;
};

/* Borrows the cluster and the prefix. NULL: out of memory. */
struct tracker *tracker_new(struct tracker_opts opts);
void tracker_free(struct tracker *t);

void tracker_note_key(struct tracker *t, struct span key, struct ballot version);
/* The same for a file with hard links. The first call blocks, to find such files in the prefix. */
void tracker_note_link(struct tracker *t, uint64_t group, struct ballot version);
/* Reads a batch of pending keys, and reports their changes. Blocks. True: more are due now. */
bool tracker_confirm(struct tracker *t);

/* True if a change was given up, because too many were pending or no quorum confirmed it. */
bool tracker_has_missed(const struct tracker *t);
/* Clears that, and forgets what was reported: the reader of a gap reads the keys anew. */
void tracker_note_gap(struct tracker *t);
/* Lists the next page of the scan that follows a gap, if any, and if there is room. Blocks. */
void tracker_scan(struct tracker *t);

#endif
