/*
 * credentials.h - the TLS mode, CAs, certificate and token of a process, kept up to date.
 *
 * A thread checks cluster.json and the files that it names once a second. A file that cannot be
 * used is logged, and its previous contents stay in effect.
 */
#ifndef KVFS_COMMON_TRANSPORT_CREDENTIALS_H
#define KVFS_COMMON_TRANSPORT_CREDENTIALS_H

#include <sys/types.h>
#include <time.h>

#include "common/ring/config.h"

struct credentials;
struct identity;

/*
 * Any user can listen on a free loopback port, and pose as a node to a client that has neither a
 * token nor TLS. If is_limited, that trusts only root's listeners, its own user's and this one's.
 */
struct listener_trust {
    bool is_limited;
    uid_t service_uid;
};

/* Everything is borrowed until credentials_close(). */
struct credentials_opts {
    const struct config *cfg;
    const char *token_file; /* NULL: the one that cluster.json names for a server, or a client */
    const char *cert_file, *key_file; /* NULL: this process is not a server */
    const char *host;                 /* as for identity_load() */
    bool no_reload;
    const char *label;  /* the header line Kvfs-Client, or NULL; copied */
    uint64_t signature; /* of that label */
    struct listener_trust listeners;
};

/* Immutable. A reload publishes a new one, so its address identifies its contents. */
struct credential_set {
    enum tls_mode mode;
    char ca_path[32];    /* of a checked copy of ca_file; changes whenever that does */
    char *authorization; /* the header line; NULL without a token */
    char *label;         /* as in the options, like the next */
    uint64_t signature;
    struct identity *identity; /* a server has one unless the mode is TLS_OFF */
    time_t expires;            /* of the identity; 0 if none is in use */
};

/* Reads the files and starts the thread. 0 or -errno; err names the file. */
int credentials_open(const struct credentials_opts *opts, struct credentials **out,
                     struct err *err);
void credentials_close(struct credentials *c); /* accepts NULL */
/* Valid until credentials_close(). Any thread; lock-free. For NULL: no TLS and no token. */
const struct credential_set *credentials_get(const struct credentials *c);
/* Returns whose listeners are trusted with the present token and TLS mode. Any thread. */
struct listener_trust credentials_listeners(const struct credentials *c);

#endif
