/*
 * post.h - receives a POST form. Its fields then stand for the headers of a PUT, and its file for
 * the body; only they tell who sends it, and to which key.
 */
#ifndef KVFS_NODE_S3_POST_H
#define KVFS_NODE_S3_POST_H

#include "node/s3/core/request.h"

/* In place of body_begin(), body_add() and body_end(). The first sets rq->post. */
void post_begin(struct s3_request *rq);
void post_add(struct s3_request *rq, struct span piece);
void post_end(struct s3_request *rq);
void post_free(struct post *p); /* accepts NULL */

#endif
