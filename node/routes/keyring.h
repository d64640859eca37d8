/*
 * keyring.h - the token hashes that this process accepts: those of the node token file, the one in
 * cluster.json, and a copy of the token table.
 *
 * A thread refreshes them. Without a quorum the last copy stays in use, and a node keeps it in its
 * store, so read=one and /status work in an outage. Any thread may call.
 */
#ifndef KVFS_NODE_ROUTES_KEYRING_H
#define KVFS_NODE_ROUTES_KEYRING_H

#include "common/activity/actor.h"
#include "common/cluster/cluster.h"
#include "common/cluster/token_table.h"
#include "node/http/server.h"
#include "node/store/store.h"

struct keyring;

/* Borrows both; store is NULL in a gateway. Blocks on the disk. 0, or -errno and a reason. */
int keyring_open(struct cluster *cluster, struct store *store, struct keyring **out,
                 struct err *err);
/* Call after cluster_stop() and server_close(). Accepts NULL. */
void keyring_close(struct keyring *k);

enum token_state {
    TOKEN_VALID,
    TOKEN_STALE,        /* valid by a copy that is older than TOKEN_TABLE_FRESH_MS */
    TOKEN_UNCONFIRMED,  /* the one in cluster.json; with no copy yet, it may have been revoked */
    TOKEN_UNKNOWN,      /* or revoked */
    TOKEN_UNVERIFIABLE, /* unknown, but the table cannot be read now */
};

/* Sets *out in the first two states, and `name` and `terms` unless they are NULL. Never blocks. */
enum token_state keyring_find(struct keyring *k, const uint8_t hash[TOKEN_HASH_LEN],
                              struct scope *out, char name[TOKEN_NAME_MAX + 1],
                              struct s3_terms *terms);
/* True if a restart could not bring back an older table than the last that was read. */
bool keyring_is_saved(struct keyring *k);
/* Defers x (see exchange_defer()) until after a refresh. False: it cannot wait. Never blocks. */
bool keyring_await(struct keyring *k, struct exchange *x);

#endif
