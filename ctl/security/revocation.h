/* revocation.h - makes sure that the nodes have noticed a change of the token table. */
#ifndef KVFS_CTL_SECURITY_REVOCATION_H
#define KVFS_CTL_SECURITY_REVOCATION_H

#include "ctl/base/connection.h"

struct confirmation {
    int err;        /* 0: the node has read and stored the table, or is no member */
    struct err why; /* otherwise */
};

/*
 * Call after the change. Asks all members at once, and blocks for TIMEOUT_DEFAULT_MS at most, apart
 * from name lookups. It needs no token, so the caller may have revoked its own. Returns the results
 * by node number, which the caller frees; NULL if out of memory.
 */
struct confirmation *revocation_confirm(const struct ctl *ctl, const struct layout *l);

#endif
