/* summary.h - a plan's number of names of each kind, and the first ones. Blocks only to print. */
#ifndef KVFS_CTL_SNAPSHOT_SUMMARY_H
#define KVFS_CTL_SNAPSHOT_SUMMARY_H

#include "common/base/json.h"
#include "ctl/write/plan.h"

/* Starts as {0}, perhaps with lists_all. */
struct summary {
    bool lists_all; /* instead of five of each kind */
    uint64_t counts[N_DIFFERENCES];
    struct buf examples[N_DIFFERENCES];
};

int summary_add(struct summary *s, const struct name_pair *p); /* 0 or -ENOMEM */
uint64_t summary_changes(const struct summary *s);
/* Prints what the plan does with the names of one kind, and those names. */
void summary_print(const struct summary *s, enum difference d);
/* Adds that kind's count to an open object. */
void summary_json(const struct summary *s, enum difference d, struct json *j);
void summary_fini(struct summary *s);

#endif
