/*
 * http_channel.h - requests over persistent connections, cheaper than libcurl's transfers.
 *
 * libcurl opens a channel, and so handles names, TLS and certificates. This module writes
 * `POST /replica` to it and parses the response, one request at a time. It leaves anything unusual
 * to an ordinary transfer. Private to common/transport; for the loop's thread; never blocks.
 */
#ifndef KVFS_COMMON_TRANSPORT_HTTP_CHANNEL_H
#define KVFS_COMMON_TRANSPORT_HTTP_CHANNEL_H

#include "common/transport/curl_loop.h"
#include "common/transport/payload.h"
#include "common/transport/reuse.h"

#define CHANNEL_REQUEST_MAX (128U << 10) /* unless it has blocks */

struct channel;

/* The channels to one node. */
struct channel_pool {
    struct curl_loop *curl;
    const struct origin *origin;
    struct list idle; /* the most recently used first */
    bool is_disabled; /* its responses need a full HTTP client, as those of some proxies do */
};

/* The caller fills in the first part, and keeps the struct until it has ended or is aborted. */
struct channel_request {
    struct payload *payload; /* supplies the request's body, and receives that of the response */
    struct reuse_limits reuse;
    uint64_t resolve_us; /* the fresh_us of resolver_poll(), for a new connection */
    void (*progress)(struct channel_request *rq); /* the payload has received more */
    /*
     * Never called from inside channel_request_send(). err is as for a call, or -EAGAIN: the
     * payload has received nothing, and the request should be sent again as a transfer.
     */
    void (*ended)(struct channel_request *rq, int err);

    struct channel *channel; /* while it is under way */
    bool is_remote;          /* at the end: as curl_is_remote() */
};

/* curl and origin must outlive the pool. */
void channel_pool_init(struct channel_pool *pool, struct curl_loop *curl,
                       const struct origin *origin);
/* No request may be under way. */
void channel_pool_fini(struct channel_pool *pool);

/* Sends on an idle channel, or opens one. 0, or -ENOMEM: ended() will not come. */
int channel_request_send(struct channel_pool *pool, struct channel_request *rq);
/* Closes the channel of a request that is under way. No callback comes afterwards. */
void channel_request_abort(struct channel_request *rq);
/* Returns how many bytes of a request under way the peer's kernel has acknowledged. */
uint64_t channel_request_n_acknowledged(const struct channel_request *rq);

#endif
