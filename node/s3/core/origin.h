/* origin.h - checks a browser's request against the CORS rules in the marker of its bucket. */
#ifndef KVFS_NODE_S3_CORE_ORIGIN_H
#define KVFS_NODE_S3_CORE_ORIGIN_H

#include "node/s3/core/request.h"

/* Not hidden, so backups and snapshots keep it; on a mount only root can see or set it. */
#define CORS_ATTR "trusted.s3.cors"

/* True for a preflight, and for any other request with an Origin. */
bool origin_matters(const struct s3_request *rq);
/*
 * Answers a preflight, and refuses a write from an origin that no rule allows. Otherwise adds the
 * headers of the rule, if any, to the coming reply, and takes the next step.
 */
void origin_check(struct s3_request *rq, s3_step *then);

#endif
