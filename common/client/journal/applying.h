/* applying.h - the state of a batch that is being applied, for apply.c and conflict.c. */
#ifndef KVFS_COMMON_CLIENT_JOURNAL_APPLYING_H
#define KVFS_COMMON_CLIENT_JOURNAL_APPLYING_H

#include "common/client/blocks/overlay.h"
#include "common/client/journal/steps.h"

/* In this order a reader finds no entry without its directory, and no file without a name. */
enum phase {
    PHASE_MARKERS,
    PHASE_NEW,
    PHASE_REPLACE,
    PHASE_ALIASES,
    PHASE_COPIES,
    PHASE_DELETE,
    PHASE_RENUMBER, /* renamed files that have stayed under their old keys as well */
    PHASE_SURVEY,   /* lists the directories that are to go */
    PHASE_DELETE_MARKERS,
    PHASE_DONE,
};

/* The progress of one change. */
struct task {
    struct applying *a;
    const struct redo *rd;
    enum phase phase;  /* in which its next step is due */
    uint64_t begun_us; /* its last step */
    bool occupied;     /* a marker with another client's keys below it */
    bool has_twin;     /* it stores a renamed file, which the old key has kept too */
    enum copy_kind copy_kind;
    struct buf key;         /* of its conflict copy; in a survey, the last one that was listed */
    struct buf attrs;       /* of the copy */
    struct overlay overlay; /* the value of the copy ... */
    struct patch patch;     /* ... as a patch */
};

struct applying {
    struct job job;
    const struct redo_set *set;
    enum commitment how;
    struct task *tasks;     /* by change */
    struct id_map arrivals; /* by file id: 1 + the index of the change that puts the file */
    enum phase phase;
    size_t next;             /* task */
    uint64_t alone_until_us; /* no replay begins before */
    uint64_t check_us;       /* when the journal must be read again */
    uint64_t renew_us;       /* when it is to be stored again; UINT64_MAX: not without progress */
    struct op *renewal;
    bool cleared;   /* somebody else has completed the batch: only find out what became of it */
    int err;        /* the first failure ... */
    struct err why; /* ... and its reason */
    struct window window;
    unsigned width; /* of the window, at present */
};

/* --- apply.c --- */

/* Fails the job, once the tasks under way have ended. why may be NULL. */
void task_fail(struct task *t, int err, const struct err *why);
/* Ends a task. rec: what it has stored, or else what the other client has. */
void task_conclude(struct task *t, enum mutation_outcome outcome, const struct record *rec);
/* Starts a write whose edit gets the task, and whose done() gets the slot. */
struct op *task_write(struct task *t, struct write_args args, write_done_fn *done,
                      struct window_slot *slot);

/* --- conflict.c; these vacate the slot when they end --- */

struct op *conflict_copy(struct task *t, enum copy_kind kind, struct window_slot *slot);
struct op *conflict_renumber(struct task *t, struct window_slot *slot);

#endif
