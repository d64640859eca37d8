/* fields.h - the headers or the query parameters of a request, as names and values. Pure. */
#ifndef KVFS_NODE_S3_PROTOCOL_FIELDS_H
#define KVFS_NODE_S3_PROTOCOL_FIELDS_H

#include "node/s3/protocol/error.h"

#define QUERY_FIELDS_MAX 64u

struct field {
    const char *name, *value;
};

/* {0} is empty. After adding, check list.err. */
struct fields {
    struct buf list; /* struct field[] */
    struct buf text; /* the strings of a parsed query */
};

static inline size_t fields_count(const struct fields *f)
{
    return f->list.len / sizeof(struct field);
}

static inline const struct field *fields_at(const struct fields *f, size_t i)
{
    return (const struct field *)(const void *)f->list.data + i;
}

void fields_add(struct fields *f, const char *name, const char *value); /* borrows both */
/* Returns the first value of this name, in any case; or NULL. */
const char *fields_get(const struct fields *f, const char *name);
/* The same as a span, which is empty if there is none. */
struct span fields_span(const struct fields *f, const char *name);
/* Appends all values of this name, joined by commas. */
void fields_join(const struct fields *f, const char *name, struct buf *out);
/* Decodes a query into an empty list; '+' is a space. Refuses NUL bytes and repeated names. */
enum s3_code fields_parse_query(struct fields *f, struct span query, struct err *why);
void fields_fini(struct fields *f);

/* True for x-amz-*, the names that extend HTTP. */
bool field_is_amz(const struct field *f);
/* True for a parameter that a presigned URL may have in place of a header. */
bool field_is_header(const struct field *f);

#endif
