/* store.h - makes the record of rq->object, for all operations that store an object or a part. */
#ifndef KVFS_NODE_S3_CORE_STORE_H
#define KVFS_NODE_S3_CORE_STORE_H

#include "node/s3/core/request.h"

/* Takes the object's conditions and metadata from the headers. */
enum s3_code store_take_headers(struct s3_request *rq, struct err *why);
/* -EISDIR: the request's key is a directory, whose value no mount would show. */
int store_check_size(const struct s3_request *rq, uint64_t size);
/* Takes its value and integrity attribute from the body. */
void store_take_body(struct s3_request *rq);
/*
 * For an edit: checks the conditions, and drafts all but the value. The metadata is replaced, and
 * the rest follows new_bytes.h, or stays if next->same_value is set. Errors: -E2BIG, -ENOMEM, and
 * those of preconditions_write() and append_only_check_store().
 */
int store_draft(struct s3_request *rq, const struct record *cur, struct draft *next);
/* The edit that does so, with the object's patch as the value. */
edit_fn store_edit;
/* After the write: returns the ETag of what was stored. */
void store_etag(const struct s3_request *rq, char out[ETAG_SIZE]);
void store_add_expiry(const struct s3_request *rq, struct response *r); /* of the stored object */
/* Replies to a PUT of data, or to a copy with this root element. */
s3_step store_reply;
void store_reply_copied(struct s3_request *rq, const char *root);

#endif
