/*
 * transaction.h - changes several keys in one step (docs/internals/names.md, Rename). Each *source*
 * is claimed with an intent that says what will become of it. The write of the *target* commits
 * them all. A plain rename has one source, which is deleted.
 */
#ifndef KVFS_COMMON_CLIENT_RENAME_TRANSACTION_H
#define KVFS_COMMON_CLIENT_RENAME_TRANSACTION_H

#include "common/client/register/register.h"
#include "common/proto/effect.h"
#include "common/proto/rename_note.h"

#define SOURCES_MAX 3u

/* What the target is to become. */
struct publication {
    /* Starts out as the first source. Unless it is made an alias, it gets that source's value. */
    struct record *rec;
    struct note forward; /* if its file is set: where a file that loses this name can be found */
    enum removal_kind removes; /* what happens to that file, if it has this name */
};

/* The callbacks run once per try, like an edit_fn; an error from them ends the transaction. */
struct transaction {
    struct span sources[SOURCES_MAX]; /* claimed in this order; all keys differ */
    unsigned n_sources;
    struct span target;
    /* Checks source i, which may be absent. *next starts out as cur, and *effect as a deletion. */
    int (*claim)(void *ctx, unsigned i, const struct record *cur, struct record *next,
                 struct effect *effect);
    /* sources: the results of the claims, whose records cannot change meanwhile. */
    int (*publish)(void *ctx, const struct write_result *sources, const struct record *target,
                   struct publication *out);
    void *ctx;
    const struct authorship *by; /* NULL: it removes nothing */
    uint32_t timeout_ms;         /* of each write; 0: the client's */
    /* The caller is likely to write the sources next, which then clears them at no cost. */
    bool clears_late;
    bool publishes_alias; /* so no source's value is fetched, and no result retains a small one */
    bool in_bulk;         /* for the first source: see rename_args */
    bool exempt;          /* for the target: see write_args */
};

/*
 * res: of writing the target. Further errors: -EBUSY (other writers kept aborting it). On success
 * `sources` have their effects applied, under the versions of their claims. done() may take from
 * both.
 */
typedef void transaction_done_fn(void *arg, struct write_result *res, struct write_result *sources);
/* *t is borrowed until done(). */
struct op *transaction_start(struct client *c, const struct transaction *t,
                             transaction_done_fn *done, void *arg);

#endif
