/*
 * lobby.h - stands in for the server while the store is not available yet: listens, and answers
 * every request with 503 and the reason.
 */
#ifndef KVFS_NODE_ROUTES_LOBBY_H
#define KVFS_NODE_ROUTES_LOBBY_H

#include "common/base/clock.h"
#include "common/base/err.h"

struct credentials;
struct listener;
struct lobby;

/*
 * Starts to answer on *listener, which must be bound. On success takes *listener and sets it to
 * NULL.
 */
int lobby_open(struct listener **listener, struct clock *clock,
               const struct credentials *credentials, struct lobby **out, struct err *err);
/* Sets the reason that clients are told from now on. Copies why. */
void lobby_say(struct lobby *l, const char *why);
void lobby_close(struct lobby *l); /* and its listener; accepts NULL */

#endif
