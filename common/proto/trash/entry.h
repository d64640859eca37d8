/*
 * entry.h - an *entry* of the trash: what a removal has destroyed (docs/internals/trash.md). Pure.
 *
 * It is an immutable key of the class KEY_TRASH, which is placed like its name, and whose record
 * has the old value and attributes. So a pinned read of it (trash_entry_read_args()) works as one
 * of any file. Nothing may settle it.
 */
#ifndef KVFS_COMMON_PROTO_TRASH_ENTRY_H
#define KVFS_COMMON_PROTO_TRASH_ENTRY_H

#include "common/proto/key_class.h"
#include "common/proto/removal.h"

#define TRASH_KEYS_END span_of("\0gone0", 6) /* the first key behind all entries */

/* All is borrowed. */
struct trash_entry {
    struct removal removal; /* as its writer has stated it */
    /*
     * False: the replica had another record than the one that was destroyed, so all but `removal`,
     * `to` and `author` is zero.
     */
    bool has_record;
    bool has_contents; /* `rec` has the value and all attributes. An alias has none of its own. */
    bool is_unstated;  /* its writer has stated no removal, so the replica has only inferred it */
    /*
     * The record under the entry's key: mode, owner, rdev, times and generation of the old one.
     * Without contents it has no value, and of the attributes only a directory's rights.
     */
    struct record rec;
    /* What that lacks of the old one: */
    uint64_t size;
    struct links links; /* without the ids of a home */
    int64_t expires_ns;
    uint64_t held_since_us; /* of a marker: marker_held_since_us() */

    struct span to;     /* REMOVAL_RENAMED: the new key; empty: not known */
    struct span author; /* for actor_decode(); empty: the author's own ACCEPT did not come */
};

/*
 * Appends the encoded record of an entry, under its key. e->rec is the destroyed record, from which
 * this also takes size, links and expiry. Of two entries with one key, the better has the higher
 * version: contents count most, then the record, then the author.
 */
void trash_entry_encode(struct buf *out, struct span key, const struct trash_entry *e);
/* Takes an entry from its record, and borrows from that. False: it is malformed. */
bool trash_entry_of(const struct record *rec, struct trash_entry *out);

#endif
