/* ask.h - one request to one node, without a quorum or a second try (core.h). */
#ifndef KVFS_COMMON_CLIENT_ROUND_ASK_H
#define KVFS_COMMON_CLIENT_ROUND_ASK_H

#include "common/client/round/core.h"

/* For requests that need no agreement among a key's replicas. */
struct ask_args {
    unsigned node;
    const struct message *m; /* the client fills in ring and deadlines; borrowed during the call */
    /* The body of an ACCEPT or STAGE. Borrowed during the call; the client references its blob. */
    struct value body;
    uint32_t timeout_ms;
    /* If set, the request is bound to this layout: -ECHRNG if the node has a newer one. */
    const struct layout *layout;
};
struct ask_result {
    /* 0, or the node's or the transport's error: -EHOSTDOWN, -EBADMSG, -EAGAIN, ... */
    int err;
    struct err why;
    /* The response, or NULL. This and the fields below are borrowed until done() returns. */
    const struct answer *answer;
    struct value value;  /* the response's body; for a READ, verified bytes of the value */
    struct span entries; /* LIST, KEYS: for entry_next(); FETCH: for block_list_open() */
};
typedef void ask_done_fn(void *arg, struct ask_result *res);
struct op *client_ask(struct client *c, const struct ask_args *args, ask_done_fn *done, void *arg);

/* Fetches a document of up to 4 MiB from one node's HTTP API, on a connection of its own. */
struct get_args {
    unsigned node;
    const char *target; /* path and query; borrowed during the call */
    uint32_t timeout_ms;
};
struct get_result {
    int err; /* 0 for status 200; else the node's or the transport's error */
    struct err why;
    struct buf body; /* done() may take ownership by leaving {0} here */
};
typedef void get_done_fn(void *arg, struct get_result *res);
struct op *client_get(struct client *c, const struct get_args *args, get_done_fn *done, void *arg);

struct hello_args {
    unsigned node;        /* the receiver */
    uint32_t self;        /* the sender: index in the ring or MESSAGE_NODE_NONE */
    uint64_t incarnation; /* the sender's incarnation */
    uint8_t state;        /* the sender's enum node_state */
    uint32_t timeout_ms;
};
struct hello_result {
    int err;
    struct answer answer; /* kind ANS_HELLO if err is 0; borrowed until done() returns */
};
typedef void hello_done_fn(void *arg, struct hello_result *res);
/* Sends one HELLO, and records the outcome in the client's health table. */
struct op *client_hello(struct client *c, const struct hello_args *args, hello_done_fn *done,
                        void *arg);

#endif
