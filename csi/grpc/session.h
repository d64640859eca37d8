/*
 * session.h - the server's side of one gRPC connection, as a function from bytes to bytes. It
 * supports unary calls without compression, and runs them one after another.
 */
#ifndef KVFS_CSI_GRPC_SESSION_H
#define KVFS_CSI_GRPC_SESSION_H

#include "common/base/buf.h"
#include "common/base/err.h"

#define GRPC_MESSAGE_LEN_MAX 65536u

struct grpc_handler {
    /*
     * Serves the method "/package.Service/Name", and may block. Appends the response and returns 0,
     * or returns -errno with *why. status_of() in session.c translates that for the client.
     */
    int (*call)(void *arg, const char *method, struct span request, struct buf *response,
                struct err *why);
    void *arg;
};

struct grpc_session;

struct grpc_session *grpc_session_new(struct grpc_handler handler); /* NULL: out of memory */
void grpc_session_free(struct grpc_session *s);
/*
 * Consumes input, runs the calls that it completes, and appends what must be sent to *out.
 * Returns 0, or -errno if the connection must be closed after sending that.
 */
int grpc_session_feed(struct grpc_session *s, struct span input, struct buf *out);

#endif
