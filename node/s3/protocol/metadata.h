/*
 * metadata.h - maps an object's headers to the attributes of its record, and back. Pure.
 *
 * x-amz-meta-NAME is the extended attribute user.NAME, in lower case. Cache-Control and its like
 * are user.Cache-Control and so on, which their capitals keep apart.
 */
#ifndef KVFS_NODE_S3_PROTOCOL_METADATA_H
#define KVFS_NODE_S3_PROTOCOL_METADATA_H

#include "common/proto/record.h"
#include "node/s3/protocol/fields.h"

#define METADATA_LEN_MAX 2048u    /* of all x-amz-meta-* names and values, as in S3 */
#define METADATA_HEADER_MAX 1024u /* of each other header */

/* Appends the attributes that a request's headers give. */
enum s3_code metadata_from_headers(const struct fields *headers, struct buf *attrs,
                                   struct err *why);
/* Appends those of the record's attributes that are metadata, and still true of its value. */
void metadata_of_record(const struct record *rec, struct buf *attrs);
/* Appends all others but the integrity attribute and the table of parts. */
void metadata_others(const struct record *rec, struct buf *attrs);
/* Adds the record's headers, or the response-* parameters of the query in their place. */
void metadata_to_headers(const struct record *rec, const struct fields *query,
                         const char *default_type, struct response *r);

#endif
