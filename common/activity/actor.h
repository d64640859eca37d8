/*
 * actor.h - who sends a request (docs/operations/activity.md). Nothing here blocks.
 *
 * A node verifies the token and sees the address. Everything in a label is the client's own claim.
 */
#ifndef KVFS_COMMON_ACTIVITY_ACTOR_H
#define KVFS_COMMON_ACTIVITY_ACTOR_H

#include "common/base/json.h"
#include "common/base/token.h"
#include "common/proto/removal.h"

#define LABEL_HEADER "Kvfs-Client"
#define LABEL_NAME_MAX 255U
#define LABEL_VERSION_MAX 23U
#define LABEL_LINE_SIZE (6 * LABEL_NAME_MAX + 3 * LABEL_VERSION_MAX + 96)
#define ACTOR_ADDR_MAX 63U
#define NODE_TOKEN_NAME "(node)" /* no token can be given this name */

/* The numbers are stored in the trash. */
enum client_kind {
    CLIENT_UNNAMED, /* it speaks the replicas' protocol, and has sent no label */
    CLIENT_MOUNT,
    CLIENT_KVCTL,
    CLIENT_NODE,
    CLIENT_HTTP,
    CLIENT_S3,
    /* The node that has deleted a key that was due. A rule's prefix is its mount point. */
    CLIENT_EXPIRY,
    N_CLIENT_KINDS,
};

/* Strings are empty if unknown, and may hold any byte but NUL. */
struct label {
    enum client_kind kind;
    char version[LABEL_VERSION_MAX + 1];
    char host[LABEL_NAME_MAX + 1], mountpoint[LABEL_NAME_MAX + 1];
    uint32_t uid, pid; /* only of a client that acts for nobody else; otherwise 0 */
};

/*
 * Writes the header line by which this process introduces itself, and returns its *signature*: a
 * hash of that line, which is never 0. mountpoint may be NULL.
 */
uint64_t label_write(enum client_kind kind, const char *mountpoint, char out[LABEL_LINE_SIZE]);
/* Reads the header's value. Skips unknown and malformed fields, and cuts long ones. */
void label_parse(struct span value, struct label *out);

/* The other end of a connection. */
struct peer {
    char addr[ACTOR_ADDR_MAX + 1]; /* numeric, without the port */
    struct label label;
    uint64_t hash; /* of the address and the label's strings; set by peer_finish() */
};
void peer_finish(struct peer *p);

/* The sender of one request. */
struct actor {
    const struct peer *peer; /* borrowed */
    enum client_kind kind;
    char token[TOKEN_NAME_MAX + 1]; /* its name; empty: none */
};

/* A node's requests to its own replica. */
const struct actor *actor_self(void);
/* Returns a number that the requests of one client with one token share. */
uint64_t actor_id(const struct actor *a);
struct actor_text {
    char text[2 * LABEL_NAME_MAX + 16];
};
struct actor_text actor_name(const struct actor *a); /* "ci2:/mnt/kv", "10.0.0.9 (S3)" */
/* Adds client, kind, address, token and version to an open object; null for what is unknown. */
void actor_json(struct json *j, const struct actor *a);

/* Appends the form in which the trash keeps an actor (docs/internals/formats.md). */
void actor_encode(struct buf *out, const struct actor *a);
/* *out borrows *peer. False: the bytes are empty or malformed, and both are blank. */
bool actor_decode(struct span bytes, struct peer *peer, struct actor *out);
/* Returns the authorship of the writes that a gateway makes for its client. */
struct authorship actor_relay(const struct actor *a);
/* Returns that of the deletions by the expiry rule with this prefix. */
struct authorship actor_of_expiry_rule(struct span prefix);

#endif
