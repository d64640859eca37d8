/* connection.h - one request and its response, as client, wire and server share them. Private. */
#ifndef KVFS_TESTS_WHOLE_NET_CONNECTION_H
#define KVFS_TESTS_WHOLE_NET_CONNECTION_H

#include "tests/whole/net/net.h"

enum connection_end {
    END_NONE,     /* the server is still responding */
    END_COMPLETE, /* what is in `unsent` is the rest of the response */
    END_RESET,
    END_SILENT, /* the server's machine lost its power */
};

struct stream_part {
    uint64_t written_us;
    size_t len;
};

struct connection {
    unsigned n_refs;

    /* The client's part. */
    struct vt_process *client;
    struct buf addr, method, target, headers; /* strings, with their NUL */
    struct buf body;
    bool is_stream;    /* the response is delivered in parts */
    bool is_feed;      /* of a mount */
    bool is_abandoned; /* the client has closed its side, and gets no more deliveries */
    /* Takes *bytes. result: 0 for a part of a stream; else the status or -errno, and the end. */
    void (*deliver)(struct connection *c, int result, struct buf *bytes);
    void *arg;
    uint64_t n_crossed; /* for call_poll() */

    /* The server's part. */
    const struct vt_machine *server;
    unsigned status;
    struct buf response_headers, unsent;
    struct buf parts; /* of a stream: a `struct stream_part` for each write in `unsent` */
    enum connection_end end;
    struct vt_queue wire; /* woken when one of those changes */
};

/* Copies the request, whose body the caller may extend until its next wait. One reference. */
struct connection *connection_new(const struct net_request *request);
void connection_abandon(struct connection *c); /* and drops the client's reference */
void connection_unref(struct connection *c);
bool connection_is_closed(const struct connection *c); /* by the client, or by its end */
bool net_has_power(const struct vt_machine *m);

/* server.c */

/* Returns the machine that has ever listened at the address, or NULL. */
const struct vt_machine *server_machine_at(const char *addr);
/* Hands a request that has arrived to its server, which sets `end` at last. 0 or -ECONNREFUSED. */
int server_accept(struct connection *c);

#endif
