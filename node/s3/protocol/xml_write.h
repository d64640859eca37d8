/* xml_write.h - appends the parts of an XML response. Pure. */
#ifndef KVFS_NODE_S3_PROTOCOL_XML_WRITE_H
#define KVFS_NODE_S3_PROTOCOL_XML_WRITE_H

#include "common/base/buf.h"

#define XML_DECLARATION "<?xml version=\"1.0\" encoding=\"UTF-8\"?>"
#define XML_OWNER "<ID>kvfs</ID><DisplayName>kvfs</DisplayName>" /* of everything */

void xml_begin(struct buf *out, const char *root); /* the declaration, and the root's start tag */
void xml_open(struct buf *out, const char *name);
void xml_close(struct buf *out, const char *name);
bool xml_can_hold(struct span text);
/* Each of these appends a whole element. What XML cannot hold becomes U+FFFD. */
void xml_text(struct buf *out, const char *name, struct span text);
void xml_number(struct buf *out, const char *name, uint64_t n);
void xml_bool(struct buf *out, const char *name, bool b);
void xml_time(struct buf *out, const char *name, int64_t ns);
/*
 * A key or a part of one, which a listing with encoding-type=url has percent-encoded. Otherwise
 * control characters become character references as in S3, so that a client can repeat it that way.
 */
void xml_key(struct buf *out, const char *name, struct span key, bool url_encoded);
void xml_owner(struct buf *out, const char *name);

#endif
