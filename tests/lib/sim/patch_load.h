/*
 * patch_load.h - a workload of patches, staging and snapshot reads on sparse values.
 *
 * Each try of a write computes in the model (sparse.h) what it must store, and puts the number of
 * that revision into the record's uid. Bytes that are read must be those of the record's revision,
 * and the revisions that clients see must form a linearizable history (history.h).
 */
#ifndef KVFS_TESTS_LIB_SIM_PATCH_LOAD_H
#define KVFS_TESTS_LIB_SIM_PATCH_LOAD_H

#include "tests/lib/models/sparse.h"
#include "tests/lib/sim/workload.h"

struct patch_load_opts {
    unsigned n_ops; /* of each actor */
    uint64_t size_max;
    uint64_t think_us; /* longest ordinary pause */
    bool long_pause;   /* each actor pauses once for several lease times */
    bool may_fail;     /* operations may fail, though not with ESTALE */
    bool may_expire;   /* operations that use blocks may fail with ESTALE */
};

/* Successful operations, and those that failed with ESTALE. */
struct patch_load_counts {
    unsigned n_written, n_staged, n_fetched, n_stale;
};

struct patch_load;

/*
 * Starts one actor for each client of w, which has none of its own. Histories and complaints go to
 * w. Borrows w and counts, to which it adds.
 */
struct patch_load *patch_load_start(struct workload *w, const struct patch_load_opts *opts,
                                    struct patch_load_counts *counts);
/* Reads all data of every key, which must succeed. The actors must have finished. */
void patch_load_read_all(struct patch_load *l);
void patch_load_free(struct patch_load *l);

#endif
