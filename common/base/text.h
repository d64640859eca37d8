/* text.h - reads and writes numbers, hex digits, percent-encoding and lists. Pure. */
#ifndef KVFS_COMMON_BASE_TEXT_H
#define KVFS_COMMON_BASE_TEXT_H

#include "common/base/buf.h"

/* True if the text is a decimal number of at most max. */
bool text_number(struct span text, uint64_t max, uint64_t *out);
/* Writes two lower-case digits for each byte, and a NUL. */
void text_hex(struct span bytes, char *out);
/* True if the text is exactly 2 * len hex digits. */
bool text_unhex(struct span text, uint8_t *out, size_t len);

enum slashes { SLASHES_ENCODED, SLASHES_KEPT };
/* Appends the bytes with all but RFC 3986's unreserved characters as %XX. */
void text_uri_encode(struct buf *out, struct span bytes, enum slashes slashes);

/* Takes from *rest what precedes the next mark, and the mark; without one, everything. */
struct span text_until(struct span *rest, char mark);
/* Returns the text without blanks at its ends. */
struct span text_trim(struct span text);
struct span text_unquote(struct span text); /* if it is in double quotes */
/* True if the text is this word, in any case. */
bool text_is(struct span text, const char *word);
/* True if the list has the name, in any case. A final '*' in an item matches any rest. */
bool text_lists(const char *list, char separator, const char *name);

/* Returns what follows the first n bytes. */
static inline struct span text_from(struct span text, size_t n)
{
    return n == 0 ? text : span_of(text.data + n, text.len - n);
}

#endif
