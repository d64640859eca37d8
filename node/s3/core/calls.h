/*
 * calls.h - one call of the cluster for a request. Each replies with its error, or else leaves its
 * result in the request and takes the next step. Keys are borrowed until then.
 */
#ifndef KVFS_NODE_S3_CORE_CALLS_H
#define KVFS_NODE_S3_CORE_CALLS_H

#include "common/client/keys/copy.h"
#include "node/s3/core/request.h"

enum s3_wants { WANTS_RECORD, WANTS_SNAPSHOT };

struct read_args s3_read_args(const struct s3_request *rq, struct span key, enum s3_wants wants);
void s3_read(struct s3_request *rq, struct span key, enum s3_wants wants, s3_step *then);
void s3_read_by(struct s3_request *rq, const struct read_args *args, s3_step *then);
/* Lists keys. A page may be empty and have more. */
void s3_list(struct s3_request *rq, const struct list_args *args, s3_step *then);
/*
 * The edit's ctx is the request. It returns -EALREADY if nothing needs to be written, which counts
 * as success, with the present record.
 */
void s3_write(struct s3_request *rq, struct span key, edit_fn *edit, s3_step *then);
void s3_copy(struct s3_request *rq, const struct key_copy_args *args, s3_step *then); /* likewise */
/* Replaces the bucket's expiry rules by a list. */
void s3_replace_rules(struct s3_request *rq, struct span list, s3_step *then);
/* Runs an operation of the client, whose ctx is the request. */
void s3_run(struct s3_request *rq, cluster_start_fn *start, s3_step *then);
/* Runs the check in rq->moves. */
void s3_await_moves(struct s3_request *rq, s3_step *then);

int64_t s3_now_ns(const struct s3_request *rq);
/* For an edit: deletes the key, or returns -EALREADY or ONLY_APPENDS. */
int s3_draft_deletion(const struct s3_request *rq, const struct record *cur, struct draft *next);

#endif
