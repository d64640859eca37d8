/*
 * rename_note.h - what a record says about renames from and to its key (docs/internals/names.md,
 * Rename).
 *
 * Notes belong to the key, not to its value: every write carries them along, including a delete.
 * Nothing here blocks, and decoded keys borrow from the encoded list.
 */
#ifndef KVFS_COMMON_PROTO_RENAME_NOTE_H
#define KVFS_COMMON_PROTO_RENAME_NOTE_H

#include "common/proto/effect.h"

#define RECEIPTS_MAX 8u
#define FORWARDS_MAX 15u /* a stored record may have one more, in the place of a removal */

enum note_kind {
    NOTE_INTENT = 1, /* rename `id` is moving the value to `key` */
    NOTE_RECEIPT,    /* rename `id` has arrived from `key` */
    NOTE_ABORT,      /* no further rename up to `id` may arrive */
    NOTE_FORWARD,    /* `file` has moved to `key` */
    NOTE_EFFECT,     /* `key` is no key, but the encoded effect of the intent `id` */
    NOTE_REMOVAL,    /* `key` is no key, but the name's encoded removal (removal.h) */
};

struct note {
    enum note_kind kind;
    struct ballot id;
    uint64_t file; /* record_file_id() */
    struct span key;
};

/* One attempt to rename. The id alone would let the writer of a key speak for other keys. */
struct rename_ref {
    struct ballot id;
    struct span from, to;
};

enum rename_outcome { RENAME_PENDING, RENAME_COMMITTED, RENAME_ABORTED };

/* Appends to an encoded list, which is ordered from newest to oldest. */
void note_add(struct buf *notes, const struct note *n);
void notes_add_intent(struct buf *notes, struct rename_ref ref, const struct effect *effect);
/* Appends a forward and then the `older` notes, without the forwards that no longer fit. */
void notes_add_forward(struct buf *notes, uint64_t file, struct span to, struct span older);
/* Removes the forwards of this file from a sound list. */
void notes_drop_forwards(struct buf *notes, uint64_t file);
/* False at the end of the list, and if it is malformed: c->err is set then. */
bool note_next(struct cursor *c, struct note *out);
unsigned notes_count(struct span notes, enum note_kind kind);
bool notes_are_well_formed(struct span notes);

/* Identifies a live file across renames: its inode number, or else its generation. */
uint64_t record_file_id(const struct record *r);
/* Finds the intent. Its key is the only one that a record can cause others to write. */
bool record_intent(const struct record *r, struct note *out);
bool record_has_intent(const struct record *r, struct rename_ref ref);
/* Returns the effect of the intent, which borrows from r. */
struct effect record_effect(const struct record *r);
bool record_forward(const struct record *r, uint64_t file, struct span *to);
struct ballot record_aborted_up_to(const struct record *r);
/* Reads a rename's outcome from its target. Valid while the source has the intent. */
enum rename_outcome record_outcome(const struct record *target, struct ballot id);

/*
 * Removes the intent, which must be there. If `moved`, it has its effect, and a file that leaves
 * the key gets a forward. The version stays. 0, or -ENOMEM with *source unchanged.
 */
int record_resolve(struct record_copy *source, bool moved);

#endif
