/* prometheus.h - writes metrics in the Prometheus text format; histograms of durations. */
#ifndef KVFS_COMMON_BASE_PROMETHEUS_H
#define KVFS_COMMON_BASE_PROMETHEUS_H

#include <stdint.h>

#include "common/base/buf.h"

/* Appends the HELP and TYPE lines; type: "counter", "gauge", "histogram". */
void prom_head(struct buf *out, const char *name, const char *type, const char *help);
/* Appends a whole metric that has a single sample. */
void prom_gauge(struct buf *out, const char *name, const char *help, double value);
void prom_counter(struct buf *out, const char *name, const char *help, uint64_t value);
/* Appends a label's value, escaped to stand between quotes. */
void prom_label(struct buf *out, const char *value);

#define PROM_N_BUCKETS 14u /* from 0.1 ms to 5 s; one more bucket holds what took longer */
extern const uint64_t prom_bounds_us[PROM_N_BUCKETS]; /* upper bounds, inclusive */

/* A histogram of durations; {0} is an empty one. Any thread, lock-free. */
struct prom_times {
    _Atomic uint64_t n[PROM_N_BUCKETS + 1];
    _Atomic uint64_t total_us;
};
void prom_times_add(struct prom_times *t, uint64_t took_us);
/* Appends the lines of name{label="value"} without the head. value must not need escaping. */
void prom_times_write(struct buf *out, const char *name, const char *label, const char *value,
                      struct prom_times *t);

#endif
