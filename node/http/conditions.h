/*
 * conditions.h - conditional and range requests (RFC 9110, sections 13 and 14): pure functions of
 * the headers and the record.
 */
#ifndef KVFS_NODE_HTTP_CONDITIONS_H
#define KVFS_NODE_HTTP_CONDITIONS_H

#include <stdbool.h>

#include "common/base/date.h"
#include "common/base/err.h"
#include "common/proto/record.h"

/* Copies of a request's headers; NULL if not given. */
struct conditions {
    char *if_match, *if_none_match, *if_modified_since, *if_unmodified_since, *if_range;
    uint64_t now_us; /* the cluster's time when they are checked */
};

/* Checks that a list is "*" or entity tags separated by commas. Returns 0 or -EINVAL. */
int etags_check(const char *list);
/*
 * True if the list names this version. weak: W/"..." matches, too, as If-None-Match wants it;
 * otherwise a weak tag never matches.
 */
bool etags_match(const char *list, struct ballot version, bool weak);

/* Returns the newest version that any tag in the headers names, BALLOT_NONE if there is none. */
struct ballot conditions_newest(const struct conditions *c);

/*
 * Checks whether a write may replace `cur`. Returns 0 or -ECANCELED. A key that is absent or
 * deleted has no current version.
 */
int conditions_write(const struct conditions *c, const struct record *cur);
/* Returns 0 if a read may be answered with the value, else 304 or 412. rec must be live. */
unsigned conditions_read(const struct conditions *c, const struct record *rec);
/*
 * Returns Last-Modified of a live record, in seconds since the epoch: never in the future, and too
 * early for a 304 while another write could still get the same date.
 */
int64_t conditions_last_modified(const struct record *rec, uint64_t now_us);
/* True if If-Range, when given, allows a partial answer from this record. */
bool conditions_range(const struct conditions *c, const struct record *rec);
void conditions_fini(struct conditions *c);

enum range_kind { RANGE_NONE, RANGE_FROM, RANGE_SUFFIX };
struct range {
    enum range_kind kind;
    uint64_t first, last; /* RANGE_FROM: last may be UINT64_MAX */
    uint64_t suffix;
};

/*
 * Parses a header with one range of bytes. Returns RANGE_NONE, which stands for the whole value, if
 * header is NULL, cannot be parsed or lists several ranges.
 */
struct range range_parse(const char *header);
/*
 * Applies the range to a value of this size. Returns 200 (the whole value), 206 or 416; with 416,
 * sets nothing.
 */
unsigned range_resolve(const struct range *r, uint64_t size, uint64_t *offset, uint64_t *length);

/* Writes a time like "Sun, 06 Nov 1994 08:49:37 GMT"; "" if it cannot be written so. */
#define HTTP_DATE_LEN 30
void http_date(int64_t ns, char out[HTTP_DATE_LEN]);
/* Parses an HTTP date into seconds since the epoch. Returns 0 or -EINVAL. */
int http_date_parse(const char *s, int64_t *out);

#endif
