/*
 * resolver.h - a process-wide cache of host addresses, refreshed in the background.
 *
 * libcurl discards a lookup with the transfer that began it, so a name server that is slower than
 * the connect timeout would never be heard. A lookup here always runs to its end, and the previous
 * addresses are served meanwhile.
 */
#ifndef KVFS_COMMON_TRANSPORT_RESOLVER_H
#define KVFS_COMMON_TRANSPORT_RESOLVER_H

#include <stdbool.h>
#include <stdint.h>

#define RESOLVER_MAX_AGE_S 60L

struct host;

struct host_addresses {
    uint64_t generation; /* grows when text changes; 0: the name has never resolved */
    char text[1024];     /* "192.0.2.1,[2001:db8::1]"; empty: the name does not exist */
};

/*
 * Returns the cache entry of a name, valid until the process ends. *out is NULL for an IP address
 * and for localhost, which need no lookup. Any thread. 0 or -ENOMEM.
 */
int resolver_host(const char *name, struct host **out);

/*
 * Starts a lookup if the last one is older than RESOLVER_MAX_AGE_S, or ended before fresh_us.
 * Returns true and fills *out if the cached addresses are newer than `generation`. Any thread;
 * never waits for the name server. fresh_us is by clock_real().
 */
bool resolver_poll(struct host *host, uint64_t fresh_us, uint64_t generation,
                   struct host_addresses *out);

#endif
