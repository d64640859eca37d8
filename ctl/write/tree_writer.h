/*
 * tree_writer.h - the one way in which copy, remove, undo and the restores change a tree
 * (docs/internals/tree-writer.md). It keeps the rules that a node or a mount would:
 *
 *   holders.h       it changes nothing that an exclusive mount holds
 *   directories.h   it waits for renames, and gives directories the times of its changes
 *   parents.h       missing directories, and ...
 *   heritage.h      ... the members of other tar archives, inherit their rights
 *   forecast.h      quotas limit what it adds
 *   removals.h      it deletes a directory after its entries, and a key only as it was listed
 *
 *     tree_writer_new();
 *     tree_writer_plan() for each name, and tree_writer_check_room();     if the command has a plan
 *     tree_writer_add() for each change, perhaps from tree_writer_replay();
 *     tree_writer_finish();
 *
 * One thread. Calls block, and return 0 or -errno with a text in err, which may be that of an
 * earlier change.
 */
#ifndef KVFS_CTL_WRITE_TREE_WRITER_H
#define KVFS_CTL_WRITE_TREE_WRITER_H

#include "ctl/write/key_writes.h"
#include "ctl/write/known_keys.h"
#include "ctl/write/plan.h"

struct tree_writer;

/* Borrows its arguments. Only directories above `prefix` are changed without having it. */
int tree_writer_new(struct cluster *cluster, struct span prefix, struct err *err,
                    struct tree_writer **out);
void tree_writer_free(
    struct tree_writer *w); /* after tree_writer_finish() if anything was added; accepts NULL */
/* Sets the program that its removals name, and whether the trash is to keep no contents. */
void tree_writer_sign(struct tree_writer *w, const char *command, bool keeps_nothing);
/* Returns what listings have shown of the prefix, for placement.h. Borrowed. */
struct known_keys *tree_writer_keys(struct tree_writer *w);
/* -EBUSY: a mount holds the key. For a command without a plan, which wants to know early. */
int tree_writer_check_key(struct tree_writer *w, struct span key);

/* --- a plan --- */

/* Takes each name in order, from a cut of at_rest.h. -EBUSY as above, if it is to change. */
int tree_writer_plan(struct tree_writer *w, const struct name_pair *p);
/* Returns what the planned names count for, before the plan or after it. */
struct usage tree_writer_usage_before(const struct tree_writer *w);
struct usage tree_writer_usage_after(const struct tree_writer *w);
/* Returns those bytes before the plan whose files have no other names than the planned ones. */
uint64_t tree_writer_n_freed(const struct tree_writer *w);
int tree_writer_check_room(
    const struct tree_writer *w); /* -EDQUOT: the result would exceed a quota */
/* True if the plan creates or deletes a name that the directory's times tell of. */
bool tree_writer_plans_entries_in(const struct tree_writer *w, struct span dir);
/* Visits the steps, unless a mount has taken one's key since. Ends early on stop_check(). */
int tree_writer_replay(struct tree_writer *w, int (*visit)(void *ctx, const struct step *s),
                       void *ctx);

/* --- changes --- */

/* These two are those of parents.h. Call one before the first key is stored. */
int tree_writer_make_parents(struct tree_writer *w, struct span from, bool is_implicit,
                             struct span to);
int tree_writer_make_root(struct tree_writer *w, const struct record *root, struct span dir);
/* Begins a change. A directory's CHANGE_DELETE waits for its entries, which must follow at once. */
int tree_writer_add(struct tree_writer *w, const struct key_change *c);
/* The same for a change that the plan has counted with this growth. */
int tree_writer_add_planned(struct tree_writer *w, const struct key_change *c, struct usage growth);
/* The same for a member of another tar archive. new_dir: as in heritage.h. */
int tree_writer_add_imported(struct tree_writer *w, const struct key_change *c,
                             struct span new_dir);
/* Deletes the live key of a step. on_end() gets the bytes that this frees. */
int tree_writer_delete(struct tree_writer *w, const struct step *s, change_end_fn *on_end,
                       void *ctx);
/* Deletes a file or an empty directory now, to make room for another kind of key. */
int tree_writer_clear(struct tree_writer *w, struct span key);
/* Keeps the directories above a key that stays. That follows by itself from DELETION_OVERTAKEN. */
void tree_writer_spare(struct tree_writer *w, struct span key);
/* As key_writes_await() and key_writes_wait(). */
int tree_writer_await(struct tree_writer *w, struct span key);
int tree_writer_wait(struct tree_writer *w, int rc);
/*
 * Waits for all changes, and deletes the directories unless rc is an error, which it then returns.
 * Stores the directories' times in any case. Further changes may follow, with another call.
 */
int tree_writer_finish(struct tree_writer *w, int rc);

#endif
