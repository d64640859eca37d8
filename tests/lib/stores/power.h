/*
 * power.h - makes what a power loss leaves of a directory. A trace of the calls on it
 * (disk_trace.h) is replayed up to some moment. Whatever no sync had put on the disk by then may be
 * lost in part:
 *
 *   - Names (created, removed, changed) are on the disk once their directory was synced. Later
 *     changes are lost from some point on, which differs between directories.
 *   - Bytes are on the disk once their file was synced. Of later ones any pages may be there, and
 *     single sectors of a page. A hole reads as zeros.
 *
 * Most file systems lose less, but none promises to.
 */
#ifndef KVFS_TESTS_LIB_STORES_POWER_H
#define KVFS_TESTS_LIB_STORES_POWER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "tests/lib/rng.h"

struct power;

/* What happens to writes that were not synced. */
enum power_mode {
    POWER_DROP,  /* all lost, even names */
    POWER_KEEP,  /* all kept, as after kill -9 */
    POWER_ORDER, /* kept up to some point, in order */
    POWER_MIX,   /* any pages, some torn */
    POWER_N_MODES
};

struct power *power_load(const char *trace_path);
void power_free(struct power *p);
size_t power_n(const struct power *p);               /* records */
uint64_t power_us(const struct power *p, size_t at); /* when the `at`-th record was made */
/*
 * Returns what was written by then to that file in the top directory, where a workload notes what
 * was acknowledged. The caller frees it.
 */
uint8_t *power_written(const struct power *p, size_t at, const char *name, size_t *len);
/* Makes dir, which must not exist, as a power loss after the first `at` records leaves it. */
void power_cut(const struct power *p, size_t at, enum power_mode mode, struct rng *rng,
               const char *dir);

#endif
