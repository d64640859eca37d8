/*
 * naming.h - the job behind client_rename() and client_link(). It runs a plan for two names. The
 * first plan assumes files with one name, and so costs no READ. If its transaction finds otherwise,
 * the job reads both names and plans again.
 */
#ifndef KVFS_COMMON_CLIENT_LINK_NAMING_H
#define KVFS_COMMON_CLIENT_LINK_NAMING_H

#include "common/client/link/link_impl.h"

struct name {
    struct span key;
    struct read_result found; /* {0} until it was read */
};

enum naming_phase {
    NAMING_PLAN,
    NAMING_READ_FROM,
    NAMING_READ_TO,
    NAMING_EVICT,
    NAMING_COMMIT,
    NAMING_TIDY, /* it has succeeded */
    NAMING_DONE,
};

struct naming;
struct naming_type {
    struct job_type job; /* with naming_step() and naming_finish() */
    /* Returns the next phase, or an error. For a transaction it sets n->txn. */
    int (*plan)(struct naming *n);
    /*
     * Completes n->res once the transaction has committed. Returns NAMING_DONE, or NAMING_TIDY with
     * another transaction, whose outcome does not matter.
     */
    enum naming_phase (*report)(struct naming *n, struct write_result *sources);
};

/* The first member of a type's struct. */
struct naming {
    struct job job; /* has no deadline: each write and read has one */
    const struct naming_type *type;
    write_done_fn *done;
    void *arg;
    uint32_t timeout_ms;
    const struct scope *scope; /* as in read_args */
    uint64_t file;             /* whose forwards are followed from `from`; or 0 */

    enum naming_phase phase;
    unsigned n_looks; /* how often the names were read */
    struct name from, to;
    const struct transaction *txn;
    struct home_move move; /* for a plan's use */
    struct write_result res;
};

/* Returns the type's struct, or NULL. Borrows the keys. The first plan follows from the loop. */
void *naming_new(const struct naming_type *type, struct client *c, struct span from, struct span to,
                 uint32_t timeout_ms, write_done_fn *done, void *arg);
void naming_step(struct job *job);
void naming_finish(struct job *job, int err);

/* For a plan: makes an alias of the key, and then reads both names again. group: of its file. */
int naming_evict(struct naming *n, struct span key, uint64_t group);
/* For a report: the file's record is that of a source, the home with this key. */
void naming_report_home(struct naming *n, struct span key, struct write_result *home);

#endif
