/* config.h - reads and checks cluster.json, and describes it to others. */
#ifndef KVFS_COMMON_RING_CONFIG_H
#define KVFS_COMMON_RING_CONFIG_H

#include <stdint.h>

#include "common/base/buf.h"
#include "common/base/err.h"
#include "common/ring/address.h"
#include "common/ring/layout.h"

struct config_node {
    char *id;
    char *addr; /* as written: HOST:PORT or [V6]:PORT */
    char *host; /* without brackets */
    uint16_t port;
    char *zone;      /* NULL: none */
    uint32_t weight; /* as in struct ring_node */
};

/* Processes in neighbouring modes work together, so a running cluster can step through them. */
enum tls_mode {
    TLS_OFF,
    TLS_ALLOW,   /* serve both HTTP and HTTPS, connect with HTTP */
    TLS_PREFER,  /* serve both, connect with HTTPS */
    TLS_REQUIRE, /* HTTPS only */
};

/* The paths in these two are absolute, or NULL if not given. config_load() opens none of them. */
struct config_tls {
    enum tls_mode mode;
    char *ca_file; /* given unless TLS_OFF */
};

struct config_auth {
    bool enabled, allow_anonymous;
    uint8_t admin_sha256[32]; /* zeros: not given */
    char *node_token_file, *token_file;
};

/* What a bare '+' in the query of an HTTP request means. */
enum query_plus { PLUS_SPACE, PLUS_LITERAL };

/*
 * Immutable after config_load(). Nodes are sorted by id; their index here is their number in epoch
 * 0. Nodes and ring are only the starting point: the cluster may have changed since (membership.h).
 */
struct config {
    char *path;
    char *absolute_path; /* NULL if it was parsed from memory */
    struct buf text;     /* as it was read, without a byte order mark */
    unsigned n_nodes;
    struct config_node *nodes;
    unsigned replication_factor, virtual_nodes;
    enum ring_hash hash;
    uint64_t max_value_size;
    uint64_t flat_size_max; /* the largest flat value that format 1 may have stored */
    enum query_plus query_plus;
    struct config_tls tls;
    struct config_auth auth;
    uint64_t cluster_id;     /* 0: not given, so empty nodes may found a cluster */
    struct layout *layout;   /* of epoch 0 */
    const struct ring *ring; /* of that layout */
    struct buf redirects;    /* private to config_redirect() */
};

/*
 * Reads and checks the file. On failure, err names file, field and value ("cluster.json:
 * nodes[2].addr: port 70000 is above 65535"). 0, -EINVAL, -ENOMEM, or why the file cannot be read.
 */
int config_load(const char *path, struct config **out, struct err *err);
/* The same from memory; path is for messages and relative paths. */
int config_parse(const char *path, struct span text, struct config **out, struct err *err);
void config_free(struct config *c);
/* Returns the index of the node with this id, or -ENOENT. */
int config_find(const struct config *c, const char *id);
/*
 * Returns the entry with the address at which this process reaches a node of l. Files may differ in
 * their addresses, as behind NAT, so one without cluster_id decides for founders that never moved.
 */
const struct member *config_locate(const struct config *c, const struct layout *l, unsigned node);
/*
 * Has config_locate() find the node with this id at addr, whatever a layout says. Borrows both.
 * Only before c is shared. 0, -ENOMEM, or -EINVAL with the reason in err.
 */
int config_redirect(struct config *c, const char *id, const char *addr, struct err *err);
/* For mounts and gateways: refuses a replication_factor above the number of nodes. 0 or -EINVAL. */
int config_check_client(const struct config *c, struct err *err);
/*
 * Appends the ring as JSON, as a node sends it to those with another ring: hash, virtual_nodes,
 * replication_factor, n_nodes and, unless they are too long, the ids as `nodes`. out->err: out of
 * memory.
 */
void layout_ring_json(const struct layout *l, struct buf *out);
void config_ring_json(const struct config *c, struct buf *out); /* of c->layout */
/*
 * config_json() appends the configuration, with the nodes and ring of l, as a cluster.json: with
 * defaults, without tls and auth. layout_owners_json() appends the replicas of a key in l->ring:
 * the JSON of GET /replicas/{key}, and of the text of a 421. Both end in a newline.
 * out->err: out of memory.
 */
void config_json(const struct config *c, const struct layout *l, struct buf *out);
void layout_owners_json(const struct layout *l, struct span key, struct buf *out);
/*
 * Appends the file, indented, with the nodes and ring of l and with cluster_id unless that is 0.
 * All other settings stay as written, relative paths included. out->err: out of memory.
 */
void config_current_json(const struct config *c, const struct layout *l, uint64_t cluster_id,
                         struct buf *out);
/*
 * Compares the ring JSON of another node (any bytes) with ours. why names every field that differs:
 * "another ring: replication_factor: 2 there, 3 in cluster.json".
 */
void config_ring_compare(const struct config *c, struct span theirs, struct err *why);
/*
 * Returns path made absolute: malloced, or NULL with errno set. A relative one starts in the
 * directory of the file `beside`, or in the working directory if that is NULL.
 */
char *config_resolve_path(const char *beside, const char *path);
const char *config_tls_mode_name(enum tls_mode mode); /* as in cluster.json, or "off" */

#endif
