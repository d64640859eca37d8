/*
 * form.h - decodes a multipart/form-data body (RFC 7578) piece by piece. Pure.
 *
 * As in S3, the field "file" comes last, and whatever follows it is ignored. Nothing may be kept of
 * the file until form_end() has accepted the body.
 */
#ifndef KVFS_NODE_S3_PROTOCOL_FORM_H
#define KVFS_NODE_S3_PROTOCOL_FORM_H

#include "node/s3/protocol/fields.h"

#define FORM_FIELDS_MAX 64u
#define FORM_LEN_MAX (20u << 10) /* of all before the file, and of all after it */
#define FORM_BOUNDARY_MAX 70u

enum form_state { FORM_PREAMBLE, FORM_HEADERS, FORM_VALUE, FORM_FILE, FORM_EPILOGUE };

struct form {
    enum form_state state;
    /* From FORM_FILE on. The names differ, in any case; ${filename} has been replaced. */
    struct fields fields;

    char delimiter[sizeof("\r\n--") + FORM_BOUNDARY_MAX];
    struct buf window; /* bytes that are not decoded yet */
    size_t room;       /* what is left of FORM_LEN_MAX */
    struct buf raw;    /* each name and value so far, with a NUL */
    unsigned n_fields;
};

/* *f is {0}, and must be finished whatever happens. */
enum s3_code form_begin(struct form *f, struct span content_type, struct err *why);
/* Appends those of the bytes that belong to the file, perhaps later. An error is final. */
enum s3_code form_add(struct form *f, struct span bytes, struct buf *file, struct err *why);
enum s3_code form_end(const struct form *f, struct err *why);
void form_fini(struct form *f);

#endif
