/* auth.h - finds the rights of a request from its signature. Nothing here blocks. */
#ifndef KVFS_NODE_S3_AUTH_H
#define KVFS_NODE_S3_AUTH_H

#include "node/s3/core/request.h"

/*
 * In the server's begin(), or for a form in part(): sets rq->scope and rq->chain. Returns false if
 * it has replied, or has deferred the request; then call it again.
 */
bool s3_authenticate(struct s3_request *rq);

#endif
