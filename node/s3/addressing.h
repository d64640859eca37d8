/* addressing.h - whether a request has its bucket in the path or in the host name. */
#ifndef KVFS_NODE_S3_ADDRESSING_H
#define KVFS_NODE_S3_ADDRESSING_H

#include "node/s3/core/request.h"

/* True if the request's host is that of --s3, or at or below --s3-domain. */
bool addressing_is_own_host(const struct s3_request *rq);
/* Sets rq->name, and rq->suspect if a host outside --s3-domain looks like that of a bucket. */
enum s3_code addressing_parse(struct s3_request *rq, struct err *why);
/*
 * For a request with a suspect: replies with an error if that bucket exists, since its keys would
 * be taken for other buckets. Otherwise takes the next step.
 */
void addressing_verify(struct s3_request *rq, s3_step *then);

#endif
