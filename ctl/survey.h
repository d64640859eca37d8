/* survey.h - what the nodes report in /status. */
#ifndef KVFS_CTL_SURVEY_H
#define KVFS_CTL_SURVEY_H

#include <time.h>

#include "ctl/connection.h"

enum health_state {
    /* Only `why` is known in these three. */
    STATE_DOWN,
    STATE_DENIED,
    STATE_MISCONFIGURED, /* another node or ring than in our cluster.json */

    STATE_UNHEALTHY,
    STATE_RECOVERING,
    STATE_UP,
};

struct node_report {
    enum health_state state;
    struct err why; /* unless it is up */
    char version[32], store[32];
    uint64_t format, max_format;
    uint64_t keys, bytes, disk_free, disk_total; /* disk_total 0: not known */
    uint64_t behind, damaged;
    time_t certificate_expires; /* 0: it has none */
    bool exposed;
    struct err *peer_errors; /* by node; empty if this node can count on that one */
};

static inline bool report_has_details(const struct node_report *r)
{
    return r->state >= STATE_UNHEALTHY;
}

/* Asks all nodes at once, after ctl_load_config(). Blocks. One report per node; NULL: no memory. */
struct node_report *survey_take(const struct ctl *ctl);
void survey_free(const struct config *cfg, struct node_report *reports);

#endif
