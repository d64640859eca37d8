/*
 * curl_loop.h - runs libcurl's multi handle on a loop: its sockets, its timer, and the options that
 * all transfers of the transport share. Private to common/transport.
 */
#ifndef KVFS_COMMON_TRANSPORT_CURL_LOOP_H
#define KVFS_COMMON_TRANSPORT_CURL_LOOP_H

#include <curl/curl.h>

#include "common/host/socket_owner.h"
#include "common/io/loop.h"
#include "common/io/sockets.h"
#include "common/transport/credentials.h"
#include "common/transport/resolver.h"
#include "common/transport/transport.h"

/* Where a node listens. */
struct origin {
    char *addr;        /* "host:port" to connect to */
    const char *name;  /* "host:port" in URLs, for which its certificate must be valid */
    struct curl_slist *route; /* for CURLOPT_CONNECT_TO; NULL if the two are the same */
    struct host *host; /* NULL: it needs no lookup */
};

struct curl_loop {
    CURLM *multi;
    struct loop loop;
    struct sockets sockets;
    struct timer timer; /* curl's */
    const struct credentials *credentials; /* may be NULL */
    struct socket_owners *owners;          /* NULL until a listener has to be checked */
};

/* The owner of an easy handle. ended() is called on the loop when the transfer has ended. */
struct transfer {
    void (*ended)(struct transfer *t, CURLcode code);
    void (*ready)(struct transfer *t); /* see curl_loop_claim_socket() */
    struct curl_loop *curl; /* set by curl_loop_prepare() */
    int open_err; /* why there was no socket, -EMFILE, ...; its owner clears it before each start */
    int fd;       /* the socket that it waits for, or -1; its owner resets it likewise */
    struct curl_slist *addresses; /* for CURLOPT_RESOLVE */
    uint64_t generation;          /* of these addresses */
    const struct credential_set *credentials; /* that the handle was last set up with */
    const char *own_header;                   /* a static line that its owner adds; may be NULL */
    struct curl_slist *headers;
};

/* node->addr must outlive it. 0 or -ENOMEM; origin_fini() is needed in either case. */
int origin_init(struct origin *origin, const struct member *node);
void origin_fini(struct origin *origin);
void transfer_fini(struct transfer *t); /* after its handle */

/* clock must outlive it. 0 or -errno; after a failure nothing is left to free. */
int curl_loop_init(struct curl_loop *c, struct clock *clock, unsigned connections_kept);
/* No easy handle may be left in it. */
void curl_loop_fini(struct curl_loop *c);

/* Sets the options that all transfers share. */
CURLcode curl_loop_prepare(struct curl_loop *c, CURL *easy, struct transfer *t);
/*
 * Before each start: sets the URL, headers and CAs, unless the credentials are still the same.
 * A handle must always be given the same origin and target.
 */
CURLcode curl_loop_target(CURL *easy, struct transfer *t, const struct origin *origin,
                          const char *target);
/* Sets the URL and the TLS options of any handle, on a loop or not. */
CURLcode curl_set_url(CURL *easy, const struct credential_set *credentials, const char *host_port,
                      const char *target);
/* Returns the error for transport_strerror() if any handle failed because of TLS, else 0. */
int curl_tls_error(CURL *easy, CURLcode code);
/*
 * Before each start: gives curl the cached addresses of the origin. While there are none, curl
 * looks the name up itself. fresh_us: as for resolver_poll().
 */
CURLcode curl_loop_resolve(CURL *easy, struct transfer *t, const struct origin *origin,
                           uint64_t fresh_us);
/*
 * After a transfer with CURLOPT_CONNECT_ONLY: sets t->fd, and from now on calls t->ready() for the
 * events that sockets_want() asks for. False if curl has closed the connection already.
 */
bool curl_loop_claim_socket(CURL *easy, struct transfer *t);
void curl_loop_release_socket(struct transfer *t); /* before its handle is removed */
/* Returns how many of the last n_written bytes the peer's kernel has acknowledged. */
uint64_t transfer_n_acknowledged(const struct transfer *t, uint64_t n_written);
/* True if the handle's last connection led to another machine. */
bool curl_is_remote(CURL *easy);
/* Returns the error of a call that an HTTP status stands for, or 0. */
int curl_status_error(long status);
/* Maps the result of a transfer to 0 or -errno. own: why its write callback failed, else 0. */
int curl_loop_error(CURL *easy, const struct transfer *t, CURLcode code, int own);

#endif
