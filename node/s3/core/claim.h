/*
 * claim.h - lets only one of CompleteMultipartUpload and AbortMultipartUpload win, without clocks.
 *
 * A completion reads the object, marks the upload's record as claimed, and then writes the object
 * only if that is unchanged; otherwise it starts again. An abort deletes the upload's record. If
 * that was claimed, it then stores the object anew as it is. So either the abort finds the
 * completed object, or the completion's write fails, and so does its next claim.
 */
#ifndef KVFS_NODE_S3_CORE_CLAIM_H
#define KVFS_NODE_S3_CORE_CLAIM_H

#include "node/s3/core/request.h"

/* Takes the next step with rq->written as the upload's record, which is not live if it is gone. */
void claim_upload(struct s3_request *rq, s3_step *then);
/* Takes the next step once the upload cannot be completed any more, or replies that it was. */
void claim_abort(struct s3_request *rq, s3_step *then);
/* True if the request's upload made this object. Then sets *out to its integrity attribute. */
bool claim_is_completed(const struct s3_request *rq, const struct record *object,
                        struct integrity *out);

#endif
