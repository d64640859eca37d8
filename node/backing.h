/*
 * backing.h - the store that a node keeps its data in, of the kind that the command line names:
 * opens it, trusts it again, condemns it.
 */
#ifndef KVFS_NODE_BACKING_H
#define KVFS_NODE_BACKING_H

#include "common/ring/config.h"
#include "node/options.h"

struct backing {
    const struct options *opts;
    char dir[4096]; /* the data directory; "" for a store in memory */
    struct redis_url redis;
    struct store *store; /* the caller closes it */
    bool distrusted;     /* it may have lost its last acknowledged writes; see store.h */
    const char *doubt;   /* the flaw in its log that is the reason for that, or NULL */
    bool replaces;       /* it took the place of a damaged one */
};

bool backing_exists(const struct options *opts); /* a node has used its directory before */

/* The store is not there yet, for this reason; the node waits for it. */
typedef void backing_waits_fn(void *arg, const char *why);
/*
 * Opens the store. Borrows opts. While a Redis is not there yet, calls waits(arg, why) at each try
 * and goes on trying, until a signal that ends this process is pending (-ECANCELED). -EBADMSG: the
 * store is damaged and stays where it is. err says why it failed. Call backing_fini() after a
 * failure, too.
 */
int backing_open(struct backing *b, const struct options *opts, const struct config *cfg,
                 backing_waits_fn *waits, void *arg, struct err *err);
void backing_fini(struct backing *b);              /* after the store was closed; {0} is allowed */
const char *backing_name(const struct backing *b); /* for people: where the data is */

/* Fills the store from the directories of --salvage; see salvage_run(). */
int backing_salvage(struct backing *b, const struct config *cfg, struct err *err);
/* Clears distrusted for later starts, durably; see store_rocksdb_trust(). */
int backing_trust(struct backing *b);
/*
 * True if the node may start anew with an empty store where this one makes no sense. For a Redis it
 * may not, and err gets what to do instead.
 */
bool backing_renewable(const struct backing *b, struct err *err);
/* As store_rocksdb_condemn(); the store may be open. -EBUSY: another process uses it by now. */
int backing_condemn(struct backing *b, const char *why, struct err *err);

#endif
