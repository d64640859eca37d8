/*
 * probe.h - health checks on the S3 port: /health and /ready as on the node's own, and MinIO's
 * paths for both. Each also names a bucket or an object, which wins if the caller may read it.
 */
#ifndef KVFS_NODE_S3_PROBE_H
#define KVFS_NODE_S3_PROBE_H

#include "node/s3/core/request.h"

/* True for a plain read of such a path, which no client of S3 has made. Needs only the headers. */
bool probe_is_possible(const struct s3_request *rq);
/* The others need that. Replies with the node's state, and does not block. */
void probe_reply(const struct s3_request *rq);

/* True if a request without credentials could read the bucket or object. */
bool probe_may_mean_data(const struct s3_request *rq);
/* Looks for it, as a call of calls.h does. Then probe_has_found_data() has the result. */
void probe_look_for_data(struct s3_request *rq, s3_step *then);
bool probe_has_found_data(const struct s3_request *rq);

#endif
