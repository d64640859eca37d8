/* messages.h - the trace's lines for what crosses the network. */
#ifndef KVFS_TESTS_WHOLE_REPORT_MESSAGES_H
#define KVFS_TESTS_WHOLE_REPORT_MESSAGES_H

#include "tests/whole/net/net.h"

/* For net_on_arrival. Names the kind and the key of each request to a replica. */
void trace_arrival(const struct net_arrival *a);

#endif
