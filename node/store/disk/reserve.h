/*
 * reserve.h - disk space that only deletes get, so that a full disk can still be emptied: a delete
 * writes a record, too, and the space of what it deletes comes back only when the database compacts
 * its tables.
 *
 * What needs more room than before is refused unless the reserve stays free, and beside it what
 * compaction needs: without compaction no delete would ever give space back. Other programs may
 * still fill the disk to its last byte, so a file, DIR/reserve, holds as much again. It is emptied
 * when a write needs it, and filled again when there is room. A program that is still writing would
 * take the released space too, so the node's routine writes wait instead (reserve_is_at_stake()).
 */
#ifndef KVFS_NODE_STORE_DISK_RESERVE_H
#define KVFS_NODE_STORE_DISK_RESERVE_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/err.h"
#include "node/store/store.h"

struct reserve;

/*
 * Opens DIR/reserve. The file holds nothing until reserve_tend() finds room for it. dir is
 * borrowed until reserve_close().
 */
int reserve_open(const char *dir, struct reserve **out, struct err *err);
void reserve_close(struct reserve *r); /* accepts NULL; the file stays */

/*
 * Returns whether there is room to store len more bytes. in_tables: they go into the database,
 * where compaction will rewrite them. Any thread.
 */
bool reserve_admits(struct reserve *r, uint64_t len, bool in_tables);
/* Has the effects of a refusal by reserve_admits(). Any thread. */
void reserve_note_shortage(struct reserve *r);
/* Returns whether the reserve can spare len bytes that reserve_admits() has refused. Any thread. */
bool reserve_lends(struct reserve *r, uint64_t len, struct reserve_floor floor);
/* Returns the most that reserve_admits() would admit if free_len bytes are free. Any thread. */
uint64_t reserve_admissible(const struct reserve *r, uint64_t free_len);
/* Returns whether reserve_admits() would admit len bytes, without its effects. Any thread. */
bool reserve_has_spare(const struct reserve *r, uint64_t len);
/* Sets how many bytes compaction needs, with the tables as they are now. */
void reserve_for_rewriting(struct reserve *r, uint64_t len);
/*
 * Returns whether compaction has the room that it needs. While it is forbidden (is_rewriting is
 * false), some room to spare is needed as well. Any thread.
 */
bool reserve_lets_rewrite(const struct reserve *r, bool is_rewriting);
/* Returns whether as much seems to be free as deletes need. Any thread. */
bool reserve_has_room(const struct reserve *r);
/*
 * As reserve_has_room(), for one `part` of that space, but tries to allocate or write it, because
 * a quota does not show otherwise. Gives up the space that the file holds.
 */
bool reserve_suffices(struct reserve *r, unsigned part);
/* True if a value was refused, and none has been admitted since. */
bool reserve_is_full(struct reserve *r);
/*
 * Call before a small write that must go on: gives up the space that the file holds if the disk is
 * nearly full.
 */
void reserve_yield(struct reserve *r);
/* Returns whether reserve_yield() would give up the file's space now. Any thread. */
bool reserve_is_at_stake(const struct reserve *r);
/* Tests the disk by overwriting the file's first bytes. Blocks for a sync; returns 0 or -errno. */
int reserve_probe(struct reserve *r);
/* Call from time to time: fills the file again once there is room. Writes 8 MiB at most. */
void reserve_tend(struct reserve *r);

#endif
