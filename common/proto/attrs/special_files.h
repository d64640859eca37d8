/* special_files.h - symlinks, FIFOs, sockets and devices, where /kv/ stores no value. Pure. */
#ifndef KVFS_COMMON_PROTO_ATTRS_SPECIAL_FILES_H
#define KVFS_COMMON_PROTO_ATTRS_SPECIAL_FILES_H

#include "common/proto/record.h"

/* Returns the type's name in the API. NULL: a regular file, a marker, or a key without a mode. */
const char *special_type(uint32_t mode);
bool special_is(const struct record *rec); /* true for a live special file */

#endif
