/*
 * surveyor.h - finds the cluster's problems as kvctl status does, but from this process. All
 * inquiries that wait share the next survey, so more of them put no more load on the nodes.
 */
#ifndef KVFS_NODE_STATUS_SURVEYOR_H
#define KVFS_NODE_STATUS_SURVEYOR_H

#include "node/upkeep/backup_cache.h"

struct surveyor_opts {
    struct cluster *cluster;
    uint32_t self; /* or MESSAGE_NODE_NONE */
    const char *name;
    struct backup_cache *backups; /* for outages; may be NULL */
    /* Appends this process's whole /status, with the groups of its digests if they are wanted. */
    void (*describe)(void *arg, bool wants_groups, struct buf *out);
    void *arg;
};

struct inquiry {
    struct backup_viewer viewer; /* with a prefix, it learns no name of a key outside that */
    /* Called once, on any thread. Takes *json, which is the body of GET /problems or has an err. */
    void (*done)(struct inquiry *q, struct buf *json);
    struct inquiry *next; /* the surveyor's */
};

struct surveyor;

/* Borrows what opts points to. NULL: out of memory. Its thread starts with the first inquiry. */
struct surveyor *surveyor_new(const struct surveyor_opts *opts);
/* Any thread; does not block. *q must stay valid until done(). */
void surveyor_ask(struct surveyor *s, struct inquiry *q);
/* After cluster_stop(): waits until all inquiries are done, and fails later ones. May be NULL. */
void surveyor_stop(struct surveyor *s);
void surveyor_free(struct surveyor *s); /* after surveyor_stop(); may be NULL */

#endif
