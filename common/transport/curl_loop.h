/*
 * curl_loop.h - runs libcurl's multi handle on a loop: its sockets, its timer, and the options that
 * all transfers of the transport share. Only transport_http.c and streams.c use it.
 */
#ifndef KVFS_COMMON_TRANSPORT_CURL_LOOP_H
#define KVFS_COMMON_TRANSPORT_CURL_LOOP_H

#include <curl/curl.h>

#include "common/io/loop.h"
#include "common/io/sockets.h"
#include "common/transport/resolver.h"
#include "common/transport/transport.h"

/* Where a node listens. */
struct origin {
    char *url;         /* "http://host:port" */
    struct host *host; /* NULL: it needs no lookup */
};

struct curl_loop {
    CURLM *multi;
    struct loop loop;
    struct sockets sockets;
    struct timer timer; /* curl's */
};

/* The owner of an easy handle. ended() is called on the loop when the transfer has ended. */
struct transfer {
    void (*ended)(struct transfer *t, CURLcode code);
    struct curl_loop *curl; /* set by curl_loop_prepare() */
    int open_err; /* why there was no socket, -EMFILE, ...; its owner clears it before each start */
    struct curl_slist *addresses; /* for CURLOPT_RESOLVE; its owner frees it after the handle */
    uint64_t generation;          /* of these addresses */
};

/* clock must outlive it. 0 or -errno; after a failure nothing is left to free. */
int curl_loop_init(struct curl_loop *c, struct clock *clock, unsigned connections_kept);
/* No easy handle may be left in it. */
void curl_loop_fini(struct curl_loop *c);

/* Sets the options that all transfers share; url is copied. */
CURLcode curl_loop_prepare(struct curl_loop *c, CURL *easy, struct transfer *t, const char *url);
/*
 * Before each start: gives curl the cached addresses of the origin. While there are none, curl
 * looks the name up itself. fresh_us: as for resolver_poll().
 */
CURLcode curl_loop_resolve(CURL *easy, struct transfer *t, const struct origin *origin,
                           uint64_t fresh_us);
/* Maps the result of a transfer to 0 or -errno. own: why its write callback failed, else 0. */
int curl_loop_error(CURL *easy, const struct transfer *t, CURLcode code, int own);

#endif
