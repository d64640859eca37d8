/* room.h - whether growth fits a quota, for replicas and for clients that must know in advance. */
#ifndef KVFS_COMMON_CLIENT_USAGE_ROOM_H
#define KVFS_COMMON_CLIENT_USAGE_ROOM_H

#include "common/base/err.h"
#include "common/proto/usage/usage_table.h"

/* 0, or -EDQUOT with the quota in `why`. What does not grow always fits. */
int quota_check_room(const struct usage_row *quota, struct usage more, struct err *why);

#endif
