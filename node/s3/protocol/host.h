/* host.h - finds a bucket in the host name of a request. Pure; case does not matter. */
#ifndef KVFS_NODE_S3_PROTOCOL_HOST_H
#define KVFS_NODE_S3_PROTOCOL_HOST_H

#include "node/http/authority.h"

/* Returns what precedes the last label that is "s3" or begins with "s3-"; may be empty. */
struct span host_before_s3(struct span name);
/*
 * Returns the first label, if the rest can be a server's name. An address cannot, and two labels,
 * as in "storage.example.org", are taken for a domain.
 */
struct span host_before_server(struct span name);

#endif
