/*
 * server.h - the states and components of a process that serves requests. standalone.c and worker.c
 * call these functions; README.md in this folder shows how.
 *
 * For the main thread, with blocked signals. Errors are -errno, with *why.
 */
#ifndef KVFS_FS_PROCESS_SERVER_H
#define KVFS_FS_PROCESS_SERVER_H

#include "fs/cache/feeding.h"
#include "fs/process/ipc.h"
#include "fs/process/connection.h"
#include "fs/process/joining.h"

enum server_phase {
    SERVER_NEW,
    SERVER_PREPARED, /* the server lacks only the FUSE connection, and has not touched the mount */
    SERVER_STARTED,
    SERVER_STOPPED,
};

enum server_end {
    END_MOUNT,     /* flush, and release all locks */
    END_HAND_OVER, /* leave the locks and leases to the next worker */
};

/* The caller sets the fields above `phase`, whose pointers are borrowed, and zeroes the rest. */
struct server {
    struct options *opts;
    const struct config *cfg;
    enum worker_role role;     /* WORKER_FIRST in a standalone process too */
    struct state_table *state; /* NULL except in a worker, as is restarts */
    const struct restarts *restarts;
    uint64_t cluster_id;                   /* that an earlier worker was bound to; 0: none */
    void (*on_bound)(uint64_t cluster_id); /* as in struct joining */

    enum server_phase phase;
    struct credentials *credentials;
    struct workers *workers; /* threads for slow disk I/O */
    struct cluster *cluster;
    struct feeding feeding;
    void (*guest_idle)(void *arg); /* see stop_guests() */
    void *guest_idle_arg;
    struct mount mount;
    struct tree_hold hold;
    struct joining joining;
    struct exporter *exporter; /* NULL without the option metrics */
    struct connection connection;
    struct tracker *tracker;
    struct shutdown *shutdown;
};

/* Call these functions in order. The last two must be called even after an error. */

int server_load_credentials(struct server *s, struct err *why); /* may be retried */
/* Does every step that needs no FUSE connection, so that a mount or reload fails early. Blocks. */
int server_prepare(struct server *s, struct err *why);
/* The connection must be mounted, and no other process may be reading requests from it. */
int server_start(struct server *s, struct err *why);
int server_run(struct server *s, struct err *why); /* until an unmount, a signal or a hand-over */
int server_stop(struct server *s, enum server_end end, struct err *why); /* -EIO: data was lost */
void server_fini(struct server *s, enum server_end end); /* also unmounts, except in a worker */

#endif
