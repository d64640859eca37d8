/* stating.h - which removal a write makes, and since when a directory has had its rights. Pure. */
#ifndef KVFS_COMMON_PROTO_TRASH_STATING_H
#define KVFS_COMMON_PROTO_TRASH_STATING_H

#include "common/proto/removal.h"

/* True for the keys whose records state removals: those of users, and the homes of linked files. */
bool key_has_removals(struct span key);
/* True if the record is live, and no soft-deleted marker. */
bool record_holds_name(struct span key, const struct record *rec);

/*
 * Returns what a write destroys if it replaces cur by next, whose generation is set. It takes the
 * source of a rename for deleted.
 */
enum removal_kind removal_kind_of(struct span key, const struct record *cur,
                                  const struct record *next);

/* Sets in *removal, the last of cur or a newer one, since when `next` has held a marker's name. */
void removal_note_holder(struct removal *removal, struct span key, const struct record *cur,
                         const struct record *next, uint64_t now_us);
/*
 * Returns a time since which this live marker has certainly held its name with its present mode,
 * owner and ACLs.
 */
uint64_t marker_held_since_us(const struct record *marker);

/* True if a client of 0.11.0 has made this tombstone, and so has stated no removal. */
static inline bool tombstone_is_unstated(const struct record *rec)
{
    return (rec->flags & RECORD_TOMBSTONE) && rec->atime_ns != 0;
}

#endif
