/* loopback.h - which addresses and names mean this machine. Pure: names are not resolved. */
#ifndef KVFS_COMMON_HOST_LOOPBACK_H
#define KVFS_COMMON_HOST_LOOPBACK_H

#include "common/base/buf.h"

struct sockaddr;

bool socket_address_is_loopback(const struct sockaddr *address);
/*
 * True for "localhost" and the names below it (RFC 6761), in any case, and for a loopback address.
 * IPv6 may have brackets.
 */
bool host_is_loopback(struct span name);

#endif
