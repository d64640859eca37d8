/*
 * server.h - serves gRPC on a Unix socket that only its owner may use. Each connection has a
 * thread. That suits the kubelet, which opens a connection for each call.
 */
#ifndef KVFS_CSI_GRPC_SERVER_H
#define KVFS_CSI_GRPC_SERVER_H

#include "csi/grpc/session.h"

struct grpc_server;

/*
 * Listens at path, which is absolute, in place of whatever is there. It creates missing
 * directories, and listens again if the socket is deleted. 0, or -errno with *why.
 */
int grpc_server_new(const char *path, struct grpc_handler handler, struct grpc_server **out,
                    struct err *why);
/* Removes the socket, and blocks until the running calls have returned. NULL is allowed. */
void grpc_server_free(struct grpc_server *s);

#endif
