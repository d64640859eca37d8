/* xml_read.h - parses the XML body of a request. Pure; the only user of expat. */
#ifndef KVFS_NODE_S3_PROTOCOL_XML_READ_H
#define KVFS_NODE_S3_PROTOCOL_XML_READ_H

#include "node/s3/protocol/error.h"

#define XML_LEN_MAX (5u << 20) /* holds 1,000 keys of the greatest length, or 10,000 parts */
#define XML_PATH_MAX 127u      /* bounds the depth */
#define XML_TEXT_MAX 8192u     /* of one element */

/*
 * Called at the end of each element. path: the names from the root down, without namespaces, as in
 * "Delete/Object/Key". text: what follows its last child; borrowed. An error ends the parse.
 */
typedef enum s3_code xml_element_fn(void *arg, const char *path, struct span text, struct err *why);

/* Refuses a document type declaration, and with it all entities of the document's own. */
enum s3_code xml_parse(struct span document, xml_element_fn *element, void *arg, struct err *why);
/* For an element that the caller does not know. */
enum s3_code xml_unexpected(const char *path, struct err *why);

#endif
