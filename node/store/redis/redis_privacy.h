/* redis_privacy.h - whether a Redis keeps out those whom the cluster's tokens keep out. */
#ifndef KVFS_NODE_STORE_REDIS_REDIS_PRIVACY_H
#define KVFS_NODE_STORE_REDIS_REDIS_PRIVACY_H

#include "node/store/redis/redis_info.h"

/*
 * Checks that Redis demands a password, or has only a Unix socket that is closed to other users,
 * and that those cannot read its files, as far as this process sees them. Blocks, for a connection
 * of its own. -EACCES: err says what to set. Otherwise as redis_link_open().
 */
int redis_privacy_check(const struct redis_url *url, const struct redis_info *info,
                        struct err *err);
/*
 * Checks that each enabled user has a password, unless Redis has only such a socket. Passes if the
 * link's user may not list the users. Blocks. -EACCES as above; otherwise as redis_link_next().
 */
int redis_privacy_check_users(struct redis_link *l, const struct redis_url *url,
                              const struct redis_info *info, struct err *err);

#endif
