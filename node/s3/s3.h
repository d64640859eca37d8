/*
 * s3.h - the S3 API (docs/guide/s3.md): a second handler over the same client as routes/.
 *
 * In reading order:
 *   handler.c   the life of a request; addressing.c finds its bucket, auth.c who sends it, and
 *               body.c and post.c receive its body
 *   ops/        the operations; operations.c chooses one, and refuses what is not implemented
 *   core/       what they share: the request, calls of the cluster, buckets, objects and uploads
 *   protocol/   S3's formats, without I/O: signatures, bodies, digests, XML, metadata and errors
 */
#ifndef KVFS_NODE_S3_S3_H
#define KVFS_NODE_S3_S3_H

#include "node/s3/core/request.h"

/* Borrows the service and the strings. 0, -ENOMEM, -EAGAIN. */
int s3_new(struct service *service, const struct s3_opts *opts, struct s3 **out);
void s3_free(struct s3 *s3); /* after cluster_stop() and server_close(); accepts NULL */
/* Sets the handler and the form of errors. */
void s3_serve(struct s3 *s3, struct server_opts *opts);

#endif
