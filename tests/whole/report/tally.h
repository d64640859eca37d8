/* tally.h - counts what the seeds have reached. Each seed's process adds to one shared table. */
#ifndef KVFS_TESTS_WHOLE_REPORT_TALLY_H
#define KVFS_TESTS_WHOLE_REPORT_TALLY_H

#include <stdint.h>
#include <stdio.h>

enum topic {
    TOPIC_TOTAL,
    TOPIC_WORLD,
    TOPIC_MODE,
    TOPIC_WORKLOAD,
    TOPIC_REQUEST, /* of FUSE; also notifications, and hits in the kernel's caches */
    TOPIC_FAULT,
    TOPIC_CHECK,
    TOPIC_ERROR,      /* that a call was allowed to return */
    TOPIC_EXCUSE,     /* how often one would have applied */
    TOPIC_EVENT,      /* of the product's log */
    TOPIC_TRANSITION, /* of its state machines */
    N_TOPICS,
};

/* Call it before the first fork. Only one process may count at a time. */
void tally_open(void);
void tally_begin_seed(uint64_t seed);
/* Adds n, which may be 0 to have the report show what no seed has reached. `name` is copied. */
void tally_add(enum topic topic, const char *name, uint64_t n);
uint64_t tally_get(enum topic topic, const char *name);
/* Prints each name with its count, its number of seeds and the first of those. */
void tally_print(FILE *out);
/* Returns a name of the topic whose count is 0, or NULL. */
const char *tally_find_unreached(enum topic topic);

#endif
