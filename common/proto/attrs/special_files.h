/*
 * special_files.h - what /kv/ may store at the key of a symlink, FIFO, socket or device. Such a
 * write keeps the file's type, so the value must suit that. Pure.
 */
#ifndef KVFS_COMMON_PROTO_ATTRS_SPECIAL_FILES_H
#define KVFS_COMMON_PROTO_ATTRS_SPECIAL_FILES_H

#include "common/proto/record.h"

#define SYMLINK_LEN_MAX 4095U /* PATH_MAX, without the NUL */

/* Returns the type's name in the API. NULL: a regular file, a marker, or a key without a mode. */
const char *special_type(uint32_t mode);
bool special_is(const struct record *rec); /* true for a live special file */
/* True if the file is a symlink, and a value of this size can be its target. */
bool special_takes_size(const struct record *rec, uint64_t size);
/* True if the bytes of such a value can. A newline reveals a text file that was sent by mistake. */
bool special_takes_bytes(struct span value);

#endif
