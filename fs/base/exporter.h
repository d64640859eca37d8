/* exporter.h - serves a mount's metrics to Prometheus, for the option metrics=HOST:PORT. */
#ifndef KVFS_FS_BASE_EXPORTER_H
#define KVFS_FS_BASE_EXPORTER_H

#include "common/base/buf.h"
#include "common/base/err.h"

struct exporter;

struct exporter_source {
    void (*write)(void *arg, struct buf *out); /* appends the metrics; on the exporter's threads */
    void *arg;                                 /* borrowed until exporter_close() */
};

/*
 * Serves GET /metrics on each local address of host, from threads of its own. Blocks on the
 * resolver. 0, or -errno with a reason in err.
 */
int exporter_open(const char *host, uint16_t port, struct exporter_source source,
                  struct exporter **out, struct err *err);
void exporter_close(struct exporter *e); /* joins the threads; accepts NULL */

#endif
