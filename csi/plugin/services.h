/* services.h - the gRPC methods of CSI Identity, CSI Node and the kubelet's plugin registration. */
#ifndef KVFS_CSI_PLUGIN_SERVICES_H
#define KVFS_CSI_PLUGIN_SERVICES_H

#include "csi/grpc/session.h"
#include "csi/plugin/volumes.h"

/* The handler borrows p, and may run on any number of threads. */
struct grpc_handler services_handler(struct plugin *p);

#endif
