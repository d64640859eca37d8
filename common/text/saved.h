/* saved.h - text as people save it: with a byte order mark, CRLF, or blanks from pasting. Pure. */
#ifndef KVFS_COMMON_TEXT_SAVED_H
#define KVFS_COMMON_TEXT_SAVED_H

#include "common/base/buf.h"
#include "common/base/err.h"

struct json_t;

struct span saved_without_bom(struct span text);
/* Returns the text without whitespace, no-break spaces or byte order marks at its ends. */
struct span saved_trim(struct span text);
/* Returns 0, or -EINVAL with the advice to use UTF-8 if the text is in UTF-16. */
int saved_check_encoding(struct span text, struct err *err);
/* Parses any JSON value into *out. -ENOMEM, or -EINVAL with the line, the column and the cause. */
int saved_json(struct span text, struct json_t **out, struct err *err);

#endif
