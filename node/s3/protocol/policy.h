/* policy.h - checks the fields of a form against its policy, which is base64 of JSON. Pure. */
#ifndef KVFS_NODE_S3_PROTOCOL_POLICY_H
#define KVFS_NODE_S3_PROTOCOL_POLICY_H

#include "node/s3/protocol/form.h"

/* The sizes that the file may have. */
struct size_range {
    uint64_t min, max;
};

/*
 * S3_OK if the policy has not expired, all its conditions hold, and one of them is about the bucket
 * and each field that could change the result. A form without a policy passes. Sets *out.
 */
enum s3_code policy_check(const struct fields *form, struct span bucket, int64_t now_s,
                          struct size_range *out, struct err *why);

#endif
