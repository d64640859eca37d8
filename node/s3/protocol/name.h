/* name.h - a bucket and an object's key, as the key "BUCKET/KEY" of the cluster. Pure. */
#ifndef KVFS_NODE_S3_PROTOCOL_NAME_H
#define KVFS_NODE_S3_PROTOCOL_NAME_H

#include "node/s3/protocol/error.h"

enum s3_target { TARGET_SERVICE, TARGET_BUCKET, TARGET_OBJECT };

struct s3_name {
    enum s3_target target;
    struct buf own;
    /* Parts of `own`; those that the target lacks are empty. */
    struct span path;                /* the request's, decoded, with its leading '/' */
    struct span host_bucket;         /* the bucket, if that path does not have it */
    struct span bucket, object, key; /* "b", "x/y", "b/x/y" */
    struct span dir;                 /* "b/": the bucket's prefix, and the key of its marker */
};

/* Decodes "[/]BUCKET/KEY" once. *out is {0}, and must be finished whatever happens. */
enum s3_code name_parse(struct span path, struct s3_name *out, struct err *why);
/* The same for the path "/KEY", at a host that names the bucket. */
enum s3_code name_parse_hosted(struct span bucket, struct span path, struct s3_name *out,
                               struct err *why);
/* Makes a bucket's name that of one of its objects. */
enum s3_code name_set_object(struct s3_name *name, struct span object, struct err *why);
void s3_name_fini(struct s3_name *name);
/* True if S3's rules allow a new bucket of this name. A directory may have any. */
bool bucket_name_is_valid(struct span name);

#endif
