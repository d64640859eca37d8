/* authority.h - the HOST[:PORT] of a request or a socket. Pure; case does not matter. */
#ifndef KVFS_NODE_HTTP_AUTHORITY_H
#define KVFS_NODE_HTTP_AUTHORITY_H

#include "common/base/buf.h"

/* Returns the name in "NAME[.][:PORT]". Each result is a part of the first argument. */
struct span host_name(struct span authority);
/* Returns the LABELS in "LABELS.DOMAIN"; empty if the name is not below the domain. */
struct span host_below(struct span name, struct span domain);
/* True if `name` is the host_name() of the authority. That may be NULL. */
bool host_is_named_in(struct span name, const char *authority);

#endif
