/* body.h - receives a request's body in bounded memory, and then runs its operation. */
#ifndef KVFS_NODE_S3_BODY_H
#define KVFS_NODE_S3_BODY_H

#include "node/s3/core/request.h"

/* For the server's begin(), part() and end(). Each replies if something is wrong. */
void body_begin(struct s3_request *rq);
void body_add(struct s3_request *rq, struct span piece);
void body_end(struct s3_request *rq, struct span last); /* last: more data; usually empty */

#endif
