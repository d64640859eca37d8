/*
 * known_rules.h - a process's copy of the expiry rules, from which responses tell when an object
 * expires. Nothing is deleted by it.
 *
 * Only requests cause a read, at most one a second. They wait for it if the copy is over two
 * seconds old, but not while reads fail: an object must not become unavailable with the rules.
 *
 * Any thread may call, and no call blocks.
 */
#ifndef KVFS_NODE_S3_CORE_KNOWN_RULES_H
#define KVFS_NODE_S3_CORE_KNOWN_RULES_H

#include "node/s3/core/request.h"

struct known_rules *known_rules_new(struct service *service); /* NULL: out of memory */
void known_rules_free(struct known_rules *k); /* after cluster_stop(); accepts NULL */

/* Takes the next step once the copy will do for the request. Never replies. */
void known_rules_require(struct s3_request *rq, s3_step *then);
/* Call when this process may have changed the rules, so that its next response shows that. */
void known_rules_outdate(struct known_rules *k);
/* Adds x-amz-expiration for the request's object, if its operation has that header. */
void known_rules_add_header(const struct s3_request *rq, const struct record *rec,
                            struct response *r);

#endif
