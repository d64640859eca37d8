/*
 * history.h - records what clients saw of one key, and checks whether some order of their
 * operations explains it (linearizability, Herlihy and Wing 1990).
 *
 * In the model a key is absent, or a list of ids with a mark. Every write has an id of its own,
 * which becomes the mark. SET, CREATE and CAS make it the only id in the list, and APPEND adds it
 * at the end. So whatever a client saw tells exactly which writes it contains.
 */
#ifndef KVFS_TESTS_LIB_MODELS_HISTORY_H
#define KVFS_TESTS_LIB_MODELS_HISTORY_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "common/proto/ballot.h"

#define HISTORY_OPS_MAX 64u /* one bit each */
#define HISTORY_IDS_MAX 64u
#define HISTORY_FOREVER UINT64_MAX

enum history_kind {
    HISTORY_READ,
    HISTORY_SET,
    HISTORY_APPEND, /* creates the key if it is absent */
    HISTORY_CREATE, /* only if absent */
    HISTORY_DELETE, /* only if present */
    HISTORY_CAS,    /* sets, only if the mark is `expect` */
    HISTORY_TOUCH,  /* changes only the mark, and only if present */
    HISTORY_EXPIRE, /* deletes, only if the mark is `expect`; by the nodes, so it is UNKNOWN */
};

enum history_outcome {
    HISTORY_OK,
    HISTORY_FAILED,  /* the condition was false: no effect */
    HISTORY_NONE,    /* failed, certainly without effect */
    HISTORY_UNKNOWN, /* takes effect once, at any time after its start, or never */
};

/*
 * What an operation saw. A read: the value. A write: the value that it replaced, or on which its
 * condition failed.
 */
struct history_seen {
    bool mark_known, list_known;
    uint32_t mark; /* 0: absent */
    unsigned n;
    uint32_t ids[HISTORY_IDS_MAX];
};

struct history_op {
    enum history_kind kind;
    enum history_outcome outcome;
    unsigned client;
    uint32_t id, expect;
    uint64_t start, end; /* end: HISTORY_FOREVER unless OK or FAILED */
    struct history_seen seen;
    bool version_known; /* the answer named this version, whose record had this mark */
    struct ballot version;
    uint32_t version_mark;
};

struct history {
    unsigned n;
    struct history_op ops[HISTORY_OPS_MAX];
};

struct history_verdict {
    bool good;
    uint64_t unexplained; /* bit i: ops[i] has no place in the longest order found */
    char why[128];
};

/*
 * Adds an operation that starts now, as UNKNOWN. Returns NULL if the history is full. Valid as long
 * as h.
 */
struct history_op *history_add(struct history *h, enum history_kind kind, unsigned client,
                               uint32_t id, uint64_t now);
void history_end(struct history_op *op, enum history_outcome outcome, uint64_t now);

/*
 * Checks that some order of the operations respects time and explains everything that was seen.
 * Also checks the versions that answers named: they never go back, and the same version always has
 * the same mark. Returns 0 and sets *out; -ENOMEM; or -E2BIG if it gave up after HISTORY_STATES_MAX
 * states.
 *
 * A failed CAS only has to have seen what was there. It may fail although the mark is the expected
 * one, because settling gives the same value a new version.
 */
#define HISTORY_STATES_MAX (1u << 20)
int history_check(const struct history *h, struct history_verdict *out);

/*
 * Prints one line per operation, in the order of their starts, and marks those that the verdict
 * could not place. verdict may be NULL.
 */
void history_print(FILE *out, const struct history *h, const struct history_verdict *verdict);

#endif
