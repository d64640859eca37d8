/*
 * net.h - HTTP requests between simulated machines.
 *
 * This folder replaces the product's users of sockets: transport.c the two HTTP clients, and
 * server.c the node's server. A request is a thread that crosses the wire, waits for the real
 * handler, and crosses back. As with TCP, a partition delays bytes, and loses them only if their
 * sender gives up.
 */
#ifndef KVFS_TESTS_WHOLE_NET_NET_H
#define KVFS_TESTS_WHOLE_NET_NET_H

#include "tests/whole/sched/vt.h"

/* What happens to each request, and to each response. Chances are per mille. */
struct net_weather {
    uint64_t delay_us;    /* at most; one way */
    unsigned late;        /* it is delayed further */
    uint64_t late_max_us; /* by up to this */
    unsigned lost;        /* it never arrives */
    unsigned reset;       /* the connection is reset */
};

extern struct net_weather net_weather;
/* Unless NULL, it returns the weather for a request with this body, or for its response. */
extern const struct net_weather *(*net_local_weather)(const struct vt_machine *server,
                                                      struct span request, bool is_request);

struct net_arrival {
    const char *from, *to, *target;
    bool is_request;
    struct span bytes; /* of the body */
};
/* Called for each request and response that arrives. May be NULL. */
extern void (*net_on_arrival)(const struct net_arrival *a);
/* Called when a packet of a long message has crossed a limited link. May be NULL. */
extern void (*net_on_slow_packet)(uint64_t queued_us);

/* Limits both directions of the machine's link. 0: no limit. */
void net_set_rate(const struct vt_machine *m, unsigned mbit);
/* Delays each byte of the streams to this machine, which are its change feeds, by that long. */
void net_set_stream_lag(const struct vt_machine *m, uint64_t us);
/* Fails the change feeds that this machine opens, as nodes do that have no stream left. */
void net_refuse_feeds(const struct vt_machine *m, bool refuses);
/* Blocks or unblocks one direction. Calls nest. */
void net_block(const struct vt_machine *from, const struct vt_machine *to, bool is_blocked);
void net_block_all(const struct vt_machine *m, bool is_blocked); /* both directions, to everybody */
bool net_connects(const struct vt_machine *a, const struct vt_machine *b); /* in both directions */
/* Returns when a response of the server last reached the client; 0: never. */
uint64_t net_response_us(const struct vt_machine *client, const struct vt_machine *server);
/* A machine without power resets no connection, so switch it off before ending its processes. */
void net_set_power(const struct vt_machine *m, bool is_on);

struct net_request {
    const char *addr; /* HOST:PORT, where HOST is the name of a machine */
    const char *method, *target;
    const char *headers; /* lines that end in '\n'; may be NULL */
    struct span body;
};

struct net_response {
    struct buf headers; /* lines that end in '\n' */
    struct buf body;
};

/*
 * Sends a request from the calling thread's machine, and waits. Returns the status, -ETIMEDOUT,
 * -ECONNREFUSED or -ECONNRESET. The caller finishes *out in any case.
 */
int net_fetch(const struct net_request *request, uint64_t timeout_us, struct net_response *out);
/* Copies the value of a header. False: there is none, or it is too long. */
bool net_response_header(const struct net_response *r, const char *name, char *out, size_t cap);
void net_response_fini(struct net_response *r);

#endif
