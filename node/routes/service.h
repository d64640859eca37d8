/*
 * service.h - what all routes share, and the life of a request in them.
 *
 * A route's begin function either replies at once or returns a task. The task's end() replies, or
 * starts an operation of the cluster whose done() replies on an I/O thread. After the reply the
 * task belongs to the server again, which frees it.
 */
#ifndef KVFS_NODE_ROUTES_SERVICE_H
#define KVFS_NODE_ROUTES_SERVICE_H

#include "common/base/json.h"
#include "common/client/names/inherit.h"
#include "common/cluster/cluster.h"
#include "common/io/workers.h"
#include "node/activity/activity.h"
#include "node/activity/metrics.h"
#include "node/http/budget.h"
#include "node/http/gate.h"
#include "node/http/media_types.h"
#include "node/http/server.h"
#include "node/replica/replica.h"
#include "node/routes/access.h"
#include "common/cluster/dir_stamps.h"
#include "node/routes/watchers.h"
#include "node/store/watch.h"
#include "node/upkeep/upkeep.h"

struct service {
    const struct config *cfg;
    struct credentials *credentials;
    struct clock *clock;
    struct cluster *cluster;
    struct workers *workers; /* for long disk accesses */
    struct metrics *metrics;
    struct keyring *keyring;      /* NULL: cluster.json has no "auth" */
    struct gate *gate;            /* NULL unless it serves only its own user */
    _Atomic uint64_t n_anonymous; /* requests without a token, public routes and files aside */
    const struct scope *public_scopes; /* of --public */
    unsigned n_public_scopes;
    struct media_types *media_types; /* NULL without --public */
    struct tickets *tickets;
    struct surveyor *surveyor;
    const char *name; /* the node's id or the gateway's address */
    const char *addr;
    const char *listen; /* NULL without --listen */
    struct store *store; /* NULL in a gateway, like the next */
    struct watch *watch;
    uint32_t self; /* MESSAGE_NODE_NONE: a gateway or a waiting node, which have none of these: */
    struct replica *replica;
    struct upkeep *upkeep;
    struct changes *changes;
    struct watchers *watchers;
    bool forward; /* also coordinate requests for keys that this node does not store */
    bool exposed; /* listens beyond loopback without authentication */
    bool displaced; /* see replica_opts */
    uint64_t started_us;
    struct budget *memory; /* for request bodies and large answers */
    struct inheritance inheritance; /* new_bytes.h */
    struct dir_stamps *dir_stamps;
    struct activity activity;
    struct log_throttle too_old;
    unsigned clients_max;
    _Atomic unsigned n_clients; /* client requests under way */
};

#define WAITING_TEXT "this node waits for kvctl node add"

static inline bool service_is_waiting(const struct service *s)
{
    return s->store != NULL && s->self == MESSAGE_NODE_NONE;
}

static inline bool service_is_member(const struct service *s)
{
    return layout_is_member(cluster_layout(s->cluster), s->self);
}

/* Returns "gateway", "waiting", "displaced", or this node's member_state_name() in l. */
const char *service_state(const struct service *s, const struct layout *l);

/*
 * Counts a client's request in n_clients, from which the caller subtracts it in any case. False:
 * too many are under way, and it must be refused.
 */
bool service_admit(struct service *s, struct exchange *x);
/* Returns the path, also if a proxy sent "http://host/path" or "https://host/path". */
struct span request_path(const struct exchange *x);
/* Returns the HOST[:PORT] of such a target, or else of the Host header; may be empty. */
struct span request_host(const struct exchange *x);
bool request_is_read(const struct exchange *x); /* GET or HEAD */
/* True for a write that a browser sends on behalf of a page from another origin. */
bool is_cross_origin_write(const struct exchange *x);

/*
 * Counts a request to the HTTP API or S3 as traffic, with the bytes that it has moved so far.
 * *counted, which starts as {0}, has what earlier calls have counted of it.
 */
void service_count(struct service *s, const struct exchange *x, const struct actor *actor,
                   struct span key, uint64_t n_sent, struct traffic_counts *counted);

struct task {
    const struct task_ops *ops;
    struct service *service;
    struct exchange *x;
    struct grant grant; /* set once the route's begin function has returned */
    bool is_door;       /* likewise: it asks for keys, and so counts as traffic */
    struct traffic_counts counted;
};

struct task_ops {
    void (*part)(struct task *t, struct span part); /* of the body; NULL: expects none */
    void (*end)(struct task *t);
    void (*free)(struct task *t);
};

/* Begins a request; rest: the path after the route's own. Returns NULL if it has replied. */
typedef struct task *route_begin_fn(struct service *s, struct exchange *x, struct span rest);

/* The server's handler; its ctx is a struct service. */
extern const struct server_handler service_handler;
bool service_is_stalled(const struct service *s); /* any call of its store may hang */

/*
 * Returns a zeroed task of `size` bytes, which starts with a struct task. If out of memory, replies
 * and returns NULL.
 */
void *task_new(size_t size, const struct task_ops *ops, struct service *s, struct exchange *x);

/* Replies 200 with *text, which is JSON, and takes it. Returns NULL, for a begin function. */
struct task *reply_json(struct exchange *x, struct buf *text);
/* Replies with an error. */
void reply_problem(struct exchange *x, unsigned status, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
/* Replies to a query that cannot be used: 400, or 503 if err is -ENOMEM. */
void reply_bad_query(struct exchange *x, int err, const struct err *why);
/* Replies 405; allow lists the allowed methods ("GET, HEAD"). */
void reply_not_allowed(struct exchange *x, const char *allow);
/* Returns true if the method is GET or HEAD, else replies 405. */
bool only_get(struct exchange *x);
/* Returns true if the URL has no query, else replies 400. */
bool no_query(struct exchange *x);
/* Decodes the key in a path. Returns false if it has replied: 400, 414, or 503 if out of memory. */
bool take_key(struct exchange *x, struct span path, struct buf *key);

/*
 * The limit of open connections. Half as many client requests may be under way; more get 503.
 * Health, status and requests from nodes and mounts do not count, so they always find connections
 * left.
 */
#define CONNECTIONS_MAX 2048u

#endif
