/*
 * marker.h - what the marker of a directory says about a move of it, and whether its key is deleted
 * (docs/internals/names.md, Moving a directory, and Soft-deleted markers). Pure; decoded keys
 * borrow from the record, and a malformed attribute counts as none.
 */
#ifndef KVFS_COMMON_PROTO_ATTRS_MARKER_H
#define KVFS_COMMON_PROTO_ATTRS_MARKER_H

#include "common/proto/attrs/attr_list.h"
#include "common/proto/record.h"

/* Extended attributes that mounts hide. */
#define CLAIM_ATTR "kvfs.claim"
#define ORIGIN_ATTR "kvfs.moving"
#define SUCCESSOR_ATTR "kvfs.successor"

/* In the source's marker. */
struct move_claim {
    uint64_t id;    /* random; 0: there is no claim */
    bool committed; /* keys may have moved, so the move can only go forward */
    struct span to;
    struct span
        successor; /* encoded: the marker that the move leaves; else it leaves a tombstone */
};

/* In the target's marker, which gets the directory's number when the move ends. */
struct move_origin {
    uint64_t number; /* 0: there is no origin, or its move has ended */
    struct span from;
    struct span replaced; /* encoded: the marker that a withdrawal puts back; empty: none */
};

static inline bool key_is_marker(struct span key)
{
    return key.len > 0 && key.data[key.len - 1] == '/';
}

/* True if new entries inherit from the directory: it has a default ACL, or is set-group-ID. */
bool marker_is_inheritable(const struct record *marker);

/*
 * A soft-deleted marker counts as a deleted key, but keeps the rights of its directory for as
 * long as that has entries. The mode has this bit, since listings show it.
 */
#define MODE_SOFT_DELETED 0200000u

/* mode: of the key's record or entry. */
static inline bool key_is_soft_deleted(struct span key, uint32_t mode)
{
    return (mode & MODE_SOFT_DELETED) != 0 && key_is_marker(key);
}

/* True if the attribute is part of a directory's rights, as its ACLs are. */
bool marker_attr_is_right(enum attr_kind kind, struct span name);
/* Appends those of attrs that are. */
void marker_add_rights(struct buf *out, struct span attrs);

/* Returns the draft that soft-deletes the marker. It borrows attrs. */
struct record marker_soft_deleted(const struct record *marker, struct span attrs);

struct move_claim marker_claim(struct span key, const struct record *marker);
struct move_origin marker_origin(const struct record *marker);
/* Returns the draft of the directory that a claim's successor or an origin has, or a tombstone. */
struct record marker_decode(struct span key, struct span encoded);
/* True if the record is a marker with a claim or an origin. */
bool marker_is_moving(struct span key, const struct record *rec);

/*
 * These make *out the attributes `attrs` with the given claim or origin in place of both; {0} is
 * none. 0, -ENOSPC or -ENOMEM.
 */
int marker_set_claim(struct span attrs, struct move_claim claim, struct buf *out);
int marker_set_origin(struct span attrs, struct move_origin origin, struct buf *out);

#endif
