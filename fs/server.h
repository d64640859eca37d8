/*
 * server.h - the parts of a process that serves a mount, from the cluster's connections up to
 * libfuse's session, and the order in which they start and stop. For the main thread, with blocked
 * signals. Errors are -errno, with *why.
 */
#ifndef KVFS_FS_SERVER_H
#define KVFS_FS_SERVER_H

#include "fs/cache/feeding.h"
#include "fs/joining.h"

/* The caller sets the first part, which is borrowed, and zeroes the rest. */
struct server {
    struct options *opts;
    const struct config *cfg;
    struct state_table *state; /* NULL except in a worker, as is restarts */
    const struct restarts *restarts;

    struct credentials *credentials;
    struct workers *workers; /* for work that waits long for the disk */
    struct cluster *cluster;
    struct feeding feeding;
    void (*guest_idle)(void *arg); /* see stop_guests() */
    void *guest_idle_arg;
    struct mount mount;
    struct joining joining;
    struct exporter *exporter; /* NULL without the option metrics */
    struct fuse_session *session;
    struct tracker *tracker;
    struct shutdown *shutdown;
};

enum server_end {
    END_MOUNT,     /* flush, and release all locks */
    END_HAND_OVER, /* all of that stays for the next worker */
};

/* The steps of its life, in order. The last two must follow even after an error. */

int server_open(struct server *s, struct err *why); /* does not wait for the cluster */
int server_export_metrics(struct server *s, struct err *why);
/* Call after joining, if that is not put off. Makes the session, and a paused tracker. */
int server_prepare(struct server *s, struct err *why);
/* Call once the session has its descriptor. The caller then serves requests until that exits. */
int server_start(struct server *s, dev_t device, struct err *why);
int server_stop(struct server *s, enum server_end end, struct err *why); /* -EIO: data was lost */
void server_close(struct server *s, enum server_end end); /* unmounts, unless it is a worker */

/* Returns the result of another step of starting, and describes it in *why if it is an error. */
int server_explain(int err, struct err *why);

#endif
