/*
 * tls.h - the server's side of a TLS connection; private to node/http.
 *
 * libmicrohttpd drives the session. Use it only on the thread that serves the connection, or while
 * that is suspended.
 */
#ifndef KVFS_NODE_HTTP_TLS_H
#define KVFS_NODE_HTTP_TLS_H

#include "node/http/exchange.h"

/* The options of a daemon with MHD_USE_TLS, ended by MHD_OPTION_END. */
#define TLS_N_OPTIONS 3
void tls_daemon_options(struct MHD_OptionItem out[TLS_N_OPTIONS]);

/*
 * conn_add() for a connection of that daemon; conn_tls() then finds the session. Returns NULL if
 * out of memory, and the handshake fails.
 */
struct conn *tls_accept(struct server *s, struct MHD_Connection *connection, int fd);
void tls_free(struct tls *t); /* when the connection has closed; accepts NULL */

/* Sends a short response past libmicrohttpd, without blocking. False if not all was sent. */
bool tls_send(struct tls *t, struct span bytes);
/*
 * Holds a response with a short body back until tls_flush(), so that header and body share one
 * record and one packet. from_peer: the client never pipelines requests.
 */
void tls_coalesce(struct tls *t, uint64_t body_len, bool from_peer);
/* Call at the end of each request: sends what was held back, or conn_take_last(). */
void tls_flush(struct tls *t);

#endif
