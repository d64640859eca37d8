/*
 * resolver.h - a process-wide cache of host addresses, refreshed in the background.
 *
 * libcurl discards a lookup with the transfer that began it, so a name server that is slower than
 * the connect timeout would never be heard. A lookup here always runs to its end, and the previous
 * addresses are served meanwhile.
 */
#ifndef KVFS_COMMON_TRANSPORT_RESOLVER_H
#define KVFS_COMMON_TRANSPORT_RESOLVER_H

#include <stdint.h>

#define RESOLVER_MAX_AGE_S 60L
#define RESOLVER_PATIENCE_US 30000000U /* glibc's default: two tries of 5 s at three servers */
#define RESOLVER_POLL_MS 5             /* for those who wait for a first lookup */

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

/* Only the first lookup of a name is worth waiting for, since later ones have its result to use. */
struct first_lookup {
    enum { NAME_PENDING, NAME_RESOLVED, NAME_FAILED } state; /* FAILED also if patience is over */
    uint64_t took_us;                                        /* so far */
    uint64_t ended_us;                                       /* RESOLVED: by clock_real() */
};

/* Starts that lookup if necessary. An IP address is resolved at once. Any thread; never waits. */
struct first_lookup resolver_first_lookup(const char *name);

#endif
