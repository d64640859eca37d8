/* endpoint.h - what this process needs to be reached at one address: a certificate and a socket. */
#ifndef KVFS_NODE_ENDPOINT_H
#define KVFS_NODE_ENDPOINT_H

#include "common/transport/credentials.h"
#include "node/address.h"

/* May be moved by assignment. */
struct endpoint {
    char *addr; /* as others know it; NULL: not open */
    struct credentials *credentials;
    struct listener *listener;              /* NULL once a server has taken it */
    struct buf bound;                       /* the numeric addresses of the listener */
    char *cert_file, *key_file, *cert_host; /* lent to the credentials */
};

/* Borrows cfg. Blocks on the resolver. After an error *e is not open, and err has the reason. */
int endpoint_open(struct endpoint *e, const struct options *opts, const struct config *cfg,
                  const char *addr, struct err *err);
/* Binds again if the listener was taken. Whoever took it must have closed it. */
int endpoint_bind(struct endpoint *e, const struct options *opts, const struct config *cfg,
                  struct err *err);
void endpoint_close(struct endpoint *e); /* also if it is not open */

#endif
