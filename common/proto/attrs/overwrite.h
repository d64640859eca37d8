/* overwrite.h - what a file loses when its bytes change, whichever program writes them. Pure. */
#ifndef KVFS_COMMON_PROTO_ATTRS_OVERWRITE_H
#define KVFS_COMMON_PROTO_ATTRS_OVERWRITE_H

#include "common/proto/attrs/attr_list.h"

#define CAPABILITY_ATTR "security.capability" /* goes with any change of contents or owner */
#define PARTS_ATTR "kvfs.s3.parts"            /* hidden; the parts of a multipart upload */
#define ENCODING_ATTR "user.Content-Encoding"

/*
 * Returns the mode that is left after a file was written to or truncated by somebody without
 * privileges, or got another owner: without set-user-ID and set-group-ID, so that a program which
 * that user made does not run as the file's owner or group. set-group-ID stays on a file that no
 * group may execute, where it is no privilege, and on directories, where it means something else.
 */
uint32_t attr_drop_privileges(uint32_t mode);
/*
 * Removes the integrity attribute, and the Content-Encoding that came with it. An encoding that was
 * set on a mount stays, since tar sets attributes before it writes the bytes.
 */
void attrs_drop_integrity(struct buf *attrs);
/* Returns the record's Content-Encoding. Empty: none, or an older program has changed the bytes. */
struct span record_encoding(const struct record *rec);

#endif
