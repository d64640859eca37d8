/*
 * enrollment.h - which member of the cluster this process is, if any yet.
 *
 * That comes from the stored layout, or else from cluster.json. An empty node may learn from its
 * peers that it is another member; it then restarts its services under that number. Main thread.
 */
#ifndef KVFS_NODE_ENROLLMENT_H
#define KVFS_NODE_ENROLLMENT_H

#include <pthread.h>

#include "common/ring/displacement.h"
#include "node/backing.h"
#include "node/replica/replica.h"

struct enrollment {
    const struct options *opts;
    const struct config *cfg;
    struct membership *membership;
    uint32_t self;            /* MESSAGE_NODE_NONE: the node waits to be added */
    bool rejoins, distrusted; /* for the next replica_open() */
    enum store_origin origin; /* likewise */
    bool displaced;           /* see displacement.h: it stays at its given address */

    /* Private. */
    struct membership_watcher watcher;
    struct layout *first;      /* of the membership, unless that is the file's */
    const struct layout *seen; /* by enrollment_poll() */
    pthread_mutex_t lock;      /* guards the rest */
    struct buf next_layout;
    uint32_t next_epoch, next_self; /* epoch 0: the layout is the file's */
    bool next_distrusted;
    enum store_origin next_origin;
};

/* Returns the address in --join or cluster.json, or NULL with the reason in err. */
const char *enrollment_given_address(const struct options *opts, const struct config *cfg,
                                     struct err *err);
/*
 * Borrows opts and cfg. From now on the process gets SIGUSR1 when enrollment_poll() is due. Blocks
 * on the disk. 0; -EBADMSG: the store is damaged; or another error. To be finished in any case.
 */
int enrollment_init(struct enrollment *e, const struct options *opts, const struct config *cfg,
                    const struct backing *backing, struct err *err);
void enrollment_fini(struct enrollment *e); /* {0} is allowed */
/* Returns where the others look for this node. Valid until enrollment_renumber(). */
const char *enrollment_address(const struct enrollment *e);

/* Sets and returns `displaced`, by the newest layout, and logs the remedies if it becomes true. */
bool enrollment_check_addresses(struct enrollment *e, enum former_addresses former);

void enrollment_on_rejoin(void *arg, const struct rejoin *how); /* for the replica; any thread */

enum enrollment_news { NEWS_NONE, NEWS_ADDRESS, NEWS_NUMBER };
/* Returns what may have changed for this node, and logs what its operator must do. */
enum enrollment_news enrollment_poll(struct enrollment *e);
/* After NEWS_NUMBER: replaces the membership, which nothing may use any more. 0 or -errno. */
int enrollment_renumber(struct enrollment *e, struct err *err);

#endif
