/*
 * s3.h - the S3 API (docs/s3.md): a second handler over the same client as routes/.
 *
 * In reading order:
 *   handler.c      the life of a request; request.h is its state
 *   auth.c         who sends it, by sigv4.h
 *   operations.c   which operation it is, and what is not implemented
 *   content.c      its body, by chunked.h, digest.h and crc.h
 *   calls.c        reads and writes of the cluster; each.c many at once; walk.c listings
 *   store.c        the record of a new object: its seal.h, metadata.h and preconditions.h
 *   multipart.c    where uploads and their parts are kept
 *   op_*.c         the operations
 */
#ifndef KVFS_NODE_S3_S3_H
#define KVFS_NODE_S3_S3_H

#include "node/routes/service.h"

struct s3;

/* Borrows the service. upload_ttl_s: how long a multipart upload may take. 0, -ENOMEM, -EAGAIN. */
int s3_new(struct service *service, uint64_t upload_ttl_s, struct s3 **out);
void s3_free(struct s3 *s3); /* after server_close(); accepts NULL */
/* Sets the handler and the form of errors. */
void s3_serve(struct s3 *s3, struct server_opts *opts);

#endif
