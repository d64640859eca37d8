/* token_file.h - files of bearer tokens, one per line. */
#ifndef KVFS_COMMON_TEXT_TOKEN_FILE_H
#define KVFS_COMMON_TEXT_TOKEN_FILE_H

#include "common/base/buf.h"
#include "common/base/err.h"

/*
 * Appends the tokens of a file with one or more, each safe to send in a header and followed by a
 * newline. Blocks on the disk. 0 or -errno; err names the file and never quotes a token.
 */
int token_file_read(const char *path, struct buf *out, struct err *err);
int token_file_parse(struct span text, struct buf *out, struct err *err); /* the same, pure */
/* True if the text has only tokens and line ends. */
bool token_file_is_valid(struct span text);
/* Takes the next non-empty line from *text, without its line end. Empty: there is none. */
struct span token_next_line(struct span *text);

#endif
