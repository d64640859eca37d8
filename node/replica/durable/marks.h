/*
 * marks.h - detects a store that was put back to an earlier state (docs/internals/repair.md, A
 * reverted store).
 *
 * A mark is a counter that a store keeps for one peer. After the store has changed, it durably
 * raises the mark and tells the peer, which remembers it. A peer that remembers a higher mark than
 * the store has thus proves that the store lost acknowledged changes. A mark rises only once its
 * peer has confirmed the present one, so a reverted store never overtakes the evidence.
 *
 * Peers are named by their ids. Any thread may call. Only the calls that say so block on the disk.
 */
#ifndef KVFS_NODE_REPLICA_DURABLE_MARKS_H
#define KVFS_NODE_REPLICA_DURABLE_MARKS_H

#include "node/store/store.h"

struct marks;

/* Borrows the store, and blocks on it. 0; -EBADMSG: the state is corrupt; or the store's error. */
int marks_open(struct store *store, struct marks **out);
void marks_close(struct marks *m); /* does not save; accepts NULL */
/* Forgets the marks of a store that is not open, durably. 0 or the store's error. */
int marks_erase(struct store *store);

void marks_note_change(struct marks *m); /* a record was stored */
/* Raises the marks that are due, and stores them and the peers'. Blocks. 0 or the store's error. */
int marks_save(struct marks *m);

/* --- this store's marks ----------------------------------------------------------------------- */

enum mark_verdict { MARK_PLAUSIBLE, MARK_REVERTED };
/* Takes what a peer remembers of this store. Without memory, the peer stays unchecked. */
enum mark_verdict marks_compare(struct marks *m, const char *peer, uint64_t remembered);
/* The peer did not respond, or keeps no marks. It is told nothing until the next comparison. */
void marks_give_up(struct marks *m, const char *peer);
uint64_t marks_to_tell(struct marks *m, const char *peer); /* 0: nothing */
/* True once the peer has confirmed a mark that was raised since marks_open(), or was given up. */
bool marks_are_checked(struct marks *m, const char *peer);

/* The durable note that the store was reverted, and has not recovered. Setting it blocks. */
bool marks_reverted(const struct marks *m);
int marks_set_reverted(struct marks *m, bool reverted);

/* --- the peers' marks ------------------------------------------------------------------------- */

/* Keeps the highest mark of the given incarnation; durable after marks_save(). 0 or -ENOMEM. */
int marks_remember(struct marks *m, const char *peer, uint64_t incarnation, uint64_t mark);
uint64_t marks_remembered(struct marks *m, const char *peer, uint64_t incarnation); /* 0: none */

#endif
