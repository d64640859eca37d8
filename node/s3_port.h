/* s3_port.h - the socket and the server of --s3. Without that option each function does nothing. */
#ifndef KVFS_NODE_S3_PORT_H
#define KVFS_NODE_S3_PORT_H

#include "node/options.h"
#include "node/s3/s3.h"

/* {0} is closed. */
struct s3_port {
    struct listener *listener; /* NULL once the server has taken it */
    struct buf bound;          /* its numeric addresses */
    struct s3 *s3;
    struct server *server;
};

int s3_port_bind(struct s3_port *p, const struct options *opts, const struct config *cfg,
                 struct err *err);
/* Borrows the service, and shares its certificate. */
int s3_port_serve(struct s3_port *p, const struct options *opts, struct service *service,
                  unsigned connections_max, struct err *err);
/* As server_drain(). Returns how many whole seconds of the timeout that took. */
unsigned s3_port_drain(struct s3_port *p, unsigned timeout_s);
void s3_port_close(struct s3_port *p); /* as server_close() */

#endif
