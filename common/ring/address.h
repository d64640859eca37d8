/* address.h - the HOST:PORT of a node. No I/O: names are not resolved. */
#ifndef KVFS_COMMON_RING_ADDRESS_H
#define KVFS_COMMON_RING_ADDRESS_H

#include <stdint.h>

#include "common/base/err.h"

#define ADDRESS_LEN_MAX 1024U

/* Accepts a DNS name or an IP address, IPv6 without brackets. 0 or -EINVAL. */
int config_check_host(const char *host, struct err *err);
/* Splits HOST:PORT. *host is malloced. 0, -ENOMEM, or -EINVAL with the reason in err. */
int config_split_addr(const char *addr, char **host, uint16_t *port, struct err *err);
/* Identifies an address, whatever the case of its letters and the spelling of IPv6. */
uint64_t address_hash(const char *host, uint16_t port);

#endif
