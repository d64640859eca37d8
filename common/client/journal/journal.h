/*
 * journal.h - stores the changes of many keys as one: all of them or none, whenever their writer
 * dies (docs/internals/journal.md). These are operations like those of core.h. Their arguments are
 * borrowed until done(). They have no deadline, but each of their steps has the client's timeout.
 *
 * A *batch* is committed by writing it to the *journal* of its tree, an internal key. Its
 * mutations are then applied as conditional writes, by the writer or by a replay.
 */
#ifndef KVFS_COMMON_CLIENT_JOURNAL_JOURNAL_H
#define KVFS_COMMON_CLIENT_JOURNAL_JOURNAL_H

#include "common/client/names/names.h"

#define JOURNAL_MUTATIONS_MAX 2048U
#define JOURNAL_TREE_LEN_MAX (KEY_LEN_MAX - 64U)
#define JOURNAL_TABLE_LEN_MAX (96U << 20) /* of a batch's keys, attributes and lists of extents */
/* A journal that stays unchanged for this long is replayed. */
#define JOURNAL_ABANDONED_US 2000000U

enum mutation_outcome {
    MUTATION_PENDING,
    MUTATION_STORED,     /* `result` is its record */
    MUTATION_SUPERSEDED, /* it was stored or needless, and another client has written the key */
    MUTATION_SKIPPED,    /* a conflict: a change that brings no data was left out */
    MUTATION_COPIED,     /* a conflict: the file is under `copy_key`, and `result` is that record */
};

/* The net change of one key. */
struct mutation {
    struct span key;
    /* What the key must have. Any record that is not live stands for all such. Never flat and
     * larger than INLINE_VALUE_MAX. */
    const struct record *before;
    /* If that has no history: its write_result.id, or 0. Rules out a false conflict on a name that
     * is used often. A wrong one does no harm. */
    uint64_t last_write;
    /* RECORD_TOMBSTONE, or else mode, owner, rdev, times, attrs, generation, links and expiry. */
    const struct record *after;
    /* Of before's value. Of a flat one it keeps all, with no extents, or nothing. */
    struct patch patch;

    /* Results. The owner of the batch frees them with mutation_fini(). */
    enum mutation_outcome outcome;
    struct record_copy result;
    struct buf copy_key;
    struct record_copy rival; /* after the outcomes from MUTATION_SUPERSEDED on: what the key has */
};
void mutation_fini(struct mutation *m);

enum journal_phase {
    JOURNAL_UNCOMMITTED, /* the journal may have the batch all the same, after a failed write */
    JOURNAL_COMMITTED,
    JOURNAL_APPLIED,
    JOURNAL_CLEARED,
};

struct journal_batch {
    struct span tree;           /* the prefix of all its keys: empty, or it ends in '/' */
    uint64_t id;                /* random, not 0 */
    struct mutation *mutations; /* of different keys, in any order */
    size_t n;
    /* The last batch may be left in the journal. Nothing may overtake it, or a replay of it would
     * find conflicts. */
    bool follows_uncleared;
    /* Called once no mutation is pending, before the journal is cleared. May be NULL. */
    void (*applied)(void *ctx);
    void *ctx;

    enum journal_phase phase; /* the journal's, as is the rest; zero at first */
    struct ballot born;
};

/*
 * Commits and applies a batch, and clears the journal, which one mutation skips. After an error,
 * call it again with the same batch: it goes on, and nothing is applied twice. -EDQUOT: the batch
 * would overrun a quota, and is not committed. -EINVAL: it is not as described above. -E2BIG: it is
 * beyond these limits, or its extents add up to more than one value can hold.
 */
struct op *journal_store(struct client *c, struct journal_batch *batch, op_done_fn *done,
                         void *arg);

/*
 * Applies and clears the batch that the journal with this key holds, if any. -EILSEQ: it was
 * malformed or reached beyond its tree, and is cleared without any effect.
 */
struct op *journal_replay(struct client *c, struct span key, op_done_fn *done, void *arg);

/*
 * Replays the journals of this tree, and those of the trees above and below. Those that the token
 * may not write are left to the nodes. Call it before the first batch.
 */
struct op *journal_recover(struct client *c, struct span tree, op_done_fn *done, void *arg);

/*
 * Asks the nodes that are up whether they replay journals. -EOPNOTSUPP: `why` names those that do
 * not, or says that the cluster's format is too old.
 */
struct op *journal_check_nodes(struct client *c, op_done_fn *done, void *arg);

#endif
