/*
 * read_time.h - how long this node takes to read the origin of a delta. Clients compare that with
 * their link, and stop sending deltas to a slow disk (docs/internals/transfers.md). Any thread.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_READ_TIME_H
#define KVFS_NODE_REPLICA_TABLES_READ_TIME_H

#include <pthread.h>
#include <stdint.h>

struct read_time {
    pthread_mutex_t lock; /* guards the rest */
    uint64_t n_reads, total_us;
    uint64_t fresh_until_us;
};

void read_time_init(struct read_time *t);
void read_time_fini(struct read_time *t);
/* Notes that the n_reads data blocks of one request have taken total_us together. */
void read_time_note(struct read_time *t, uint64_t now_us, unsigned n_reads, uint64_t total_us);
/* Returns the number for EXT_READ_TIME. */
uint64_t read_time_report(struct read_time *t, uint64_t now_us);

#endif
