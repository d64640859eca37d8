/* steps.h - the jobs that a directory move consists of (job.h); private to this folder. */
#ifndef KVFS_COMMON_CLIENT_MOVE_STEPS_H
#define KVFS_COMMON_CLIENT_MOVE_STEPS_H

#include "common/base/private_errors.h"
#include "common/client/move/move.h"
#include "common/client/round/job.h"
#include "common/proto/attrs/marker.h"

/* A move goes through the first five in order. */
enum move_stage {
    STAGE_NONE,
    STAGE_CLAIMED,   /* the source has a claim */
    STAGE_RESERVED,  /* the target has the origin */
    STAGE_COMMITTED, /* keys are moving */
    STAGE_RETIRED,   /* the source is gone; the target lacks only its number */
    STAGE_WITHDRAWN, /* the target has the origin, but the source has no claim to it any more */
};

/* {0} is none. */
struct move_survey {
    enum move_stage stage;
    struct buf from, to;
    struct record_copy source, target; /* STAGE_NONE: `target` is the marker that was asked for */
};

static inline bool survey_is_claimed(const struct move_survey *s)
{
    return s->stage >= STAGE_CLAIMED && s->stage <= STAGE_COMMITTED;
}

/* For a rename of the move: its check has failed, or the value that it was copying is gone. */
static inline bool has_source_changed(int err)
{
    return err == KEY_CHANGED || err == -ESTALE;
}

/* Replaces *out by the move from or to a directory. -EACCES: one end is not ours to read. */
struct op *survey_move(struct client *c, struct span key, struct move_survey *out, op_done_fn *done,
                       void *arg);
void move_survey_fini(struct move_survey *s);

/* Takes a surveyed move to its end, or withdraws it if that is not possible. */
struct op *complete_move(struct client *c, const struct move_survey *s, op_done_fn *done,
                         void *arg);

/* Fails with -ENAMETOOLONG if a key would become too long. */
struct op *measure_keys(struct client *c, const struct move_args *args, op_done_fn *done,
                        void *arg);
/* Renames all keys below the marker. CLAIM_LOST; -ENOTEMPTY, -ENAMETOOLONG: some have to stay. */
struct op *drain_keys(struct client *c, const struct move_args *args, uint64_t claim_id,
                      op_done_fn *done, void *arg);

/* Stores a stand-in for each marker that has moved away from above a key. CLAIM_LOST. */
struct op *place_stand_ins(struct client *c, const struct move_args *args, uint64_t claim_id,
                           op_done_fn *done, void *arg);
/* Returns the inode number that this claim gives to the stand-in at a key. */
uint64_t stand_in_number(uint64_t claim_id, struct span key);
/* True if the marker `source` has only the rights of the marker `target`, so that they merge. */
bool is_stand_in_for(const struct record *source, const struct record *target);

/* Appends move_claim.successor. */
void successor_encode(struct buf *out, const struct move_args *args);
/* Gives the old name to the file that the claim stands for, if any. CLAIM_LOST. */
struct op *place_successor(struct client *c, const struct move_args *args, struct move_claim claim,
                           op_done_fn *done, void *arg);

#endif
