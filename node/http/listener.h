/*
 * listener.h - listening sockets on all addresses of a host name, the thread that accepts, and a
 * gentle end for refused connections.
 *
 * If we close a connection while its client is still sending, the kernel resets it, and the reset
 * may destroy the answer that says why. Such sockets are handed over here, half closed, and read to
 * their end for a limited time before they are closed.
 */
#ifndef KVFS_NODE_HTTP_LISTENER_H
#define KVFS_NODE_HTTP_LISTENER_H

#include <stdint.h>

#include "common/base/buf.h"
#include "common/base/err.h"

struct listener;

/*
 * Binds host:port on every address of this machine that host resolves to, but does not listen yet.
 * Returns 0 or -EADDRINUSE, -EADDRNOTAVAIL, ... with the reason in err.
 */
int listener_bind(const char *host, uint16_t port, struct listener **out, struct err *err);
/* Adds the bound addresses to out: numeric, separated by commas. Before listener_start(). */
void listener_addresses(const struct listener *l, struct buf *out);
/*
 * Makes the kernel queue new connections. A node greets its peers, and itself, before its server
 * runs; from now on such greetings are answered a little late instead of being refused.
 */
int listener_listen(struct listener *l, struct err *err);
/* Takes fd, a new connection: non-blocking, close-on-exec. Runs on the listener's thread. */
typedef void listener_accept_fn(void *arg, int fd);
/* Starts the thread that accepts. */
int listener_start(struct listener *l, listener_accept_fn *accepted, void *arg, struct err *err);
/*
 * Closes the listening sockets and waits until accepted() cannot be called any more. Sockets that
 * linger stay. Not on the listener's thread.
 */
void listener_stop_accepting(struct listener *l);
/*
 * Calls ready() once, on the listener's thread: when fd is readable, after within_us, or before
 * listener_stop_accepting() returns. Borrows fd until then. Any thread. 0, -ENOMEM or -ESHUTDOWN.
 */
typedef void listener_ready_fn(void *arg, int fd);
int listener_await(struct listener *l, int fd, uint64_t within_us, listener_ready_fn *ready,
                   void *arg);
/*
 * Takes fd. Reads and drops what still arrives until the client closes its side, or until nothing
 * came for LISTENER_LINGER_US; at most for LISTENER_LINGER_END_US. If too many sockets linger, the
 * oldest are closed. Any thread.
 */
void listener_linger(struct listener *l, int fd);
/* Takes fd, sends these last bytes, closes our side and lets fd linger. Any thread. */
void listener_dismiss(struct listener *l, int fd, struct span last);
/* Joins the thread and closes everything. Accepts NULL. */
void listener_free(struct listener *l);

#define LISTENER_LINGER_US 2000000u
#define LISTENER_LINGER_END_US 30000000u
#define LISTENER_LINGERING_MAX 64u
/* Many clients send all of a refused body before they read the answer. */
#define LISTENER_LINGER_BYTES_MAX (512u << 20)

#endif
