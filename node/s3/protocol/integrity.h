/*
 * integrity.h - what an S3 write knows about its value: the MD5 and a checksum. Pure.
 *
 * The integrity attribute is hidden (docs/internals/formats.md), and names the value that it was
 * made for. Other writers need not know about it: any change of the bytes breaks it.
 */
#ifndef KVFS_NODE_S3_PROTOCOL_INTEGRITY_H
#define KVFS_NODE_S3_PROTOCOL_INTEGRITY_H

#include "common/proto/attrs/overwrite.h"
#include "common/proto/message.h"
#include "node/http/response.h"
#include "node/s3/protocol/digest.h"

#define ETAG_SIZE 48 /* with its quotes and a NUL */

struct integrity {
    struct digest md5;      /* none: unknown. With parts, of their MD5s */
    struct digest checksum; /* may be none */
    bool composite;         /* the checksum is of the parts' checksums, not of the value */
    uint16_t n_parts;       /* 0: not made by a multipart upload */
    uint64_t upload;        /* the id of that */
    int64_t mtime_ns;       /* of the record that it was made for; integrity_add() ignores it */
};

/* Returns false, and sets *out to {0}, if the record has no integrity attribute or it is broken. */
bool integrity_of_record(const struct record *rec, struct integrity *out);
/*
 * Appends the integrity attribute as the last attribute of a record with this mtime. Returns where
 * in the list the value's id belongs (draft.value_id), or NULL if out of memory.
 */
uint8_t *integrity_add(struct buf *attrs, const struct integrity *attr, int64_t mtime_ns);

/*
 * The ETag of a record with this integrity attribute. Without an MD5 it identifies the stored
 * value, and looks like that of an upload in one part, which no client takes for an MD5.
 */
void integrity_etag(const struct integrity *attr, const struct record *rec, char out[ETAG_SIZE]);
void record_etag(const struct record *rec, char out[ETAG_SIZE]);
/* Finds both for a listed key. Without has_value_id they are right only for a bare, empty one. */
void integrity_of_entry(const struct entry *e, struct integrity *out, char etag[ETAG_SIZE]);
/* Appends the checksum in base64, and "-N" if it is composite. */
void integrity_checksum_text(const struct integrity *attr, struct buf *out);
const char *integrity_checksum_type(const struct integrity *attr);
/* These add the checksum to a response, if there is one. */
void integrity_checksum_header(const struct integrity *attr, struct response *r);
void integrity_part_checksum_header(const struct integrity *attr, const struct digest *part,
                                    struct response *r);
void integrity_checksum_xml(const struct integrity *attr, struct buf *out);

#endif
