/* metrics.h - counters of the requests that this process has served. Any thread, lock-free. */
#ifndef KVFS_NODE_ACTIVITY_METRICS_H
#define KVFS_NODE_ACTIVITY_METRICS_H

#include <stdint.h>

#include "common/base/json.h"

enum route {
    ROUTE_KV,
    ROUTE_LIST,
    ROUTE_REPLICA,
    ROUTE_REPLICAS,
    ROUTE_WATCH,
    ROUTE_HEALTH,
    ROUTE_READY,
    ROUTE_STATUS,
    ROUTE_METRICS,
    ROUTE_ADMIN,
    ROUTE_PAGE,
    ROUTE_S3,
    ROUTE_NONE,
    N_ROUTES
};

struct metrics;

struct metrics *metrics_new(void); /* NULL if out of memory */
void metrics_free(struct metrics *m);
void metrics_started(struct metrics *m, enum route route);
/* Counts a request that has ended. status 0: the connection was cut. method may be any text. */
void metrics_finished(struct metrics *m, enum route route, const char *method, unsigned status,
                      uint64_t took_us, uint64_t bytes_in, uint64_t bytes_out);

/* Appends all counters in the Prometheus text format. */
void metrics_write(struct metrics *m, struct buf *out);
/* Adds the member "requests" of /status to an open object. */
void metrics_json(struct metrics *m, struct json *j);

#endif
