/*
 * where.h - where a key's value is, which precedes its record in the family meta
 * (docs/internals/formats.md). Pure.
 */
#ifndef KVFS_NODE_STORE_DISK_ROWS_WHERE_H
#define KVFS_NODE_STORE_DISK_ROWS_WHERE_H

#include "common/base/buf.h"

/* The numbers are stored. */
enum place {
    PLACE_NONE,      /* tombstones and empty values */
    PLACE_INLINE,    /* in the family data, under the key */
    PLACE_FILE,      /* in the file ID */
    PLACE_NUMBERED,  /* in the family data, under the key and a number */
    PLACE_INHERITED, /* of an entry of the trash: still in the row that its file had */
};

struct where {
    enum place place;
    /*
     * Each value has a new one, which its row repeats. So a reader, which reads record and value at
     * two moments, notices if they do not belong together.
     */
    uint64_t id;
    uint64_t number; /* of the row; 0: it has none */
};

static inline bool where_has_row(struct where w)
{
    return w.place != PLACE_NONE && w.place != PLACE_FILE;
}

void where_encode(struct buf *out, struct where w);
/* Splits a row of the family meta into the place of the value and the record. 0 or -EBADMSG. */
int where_decode(struct span meta, struct where *out, struct span *record);
/*
 * Sets *out to the key of the value's row in the family data. It borrows from `key` or *scratch,
 * which the caller finishes. 0, -ENOMEM, or -EBADMSG if that key can have no such place.
 */
int where_row(struct where w, struct span key, struct buf *scratch, struct span *out);
/* Sets *out to the value in a row. -EAGAIN: the row is absent, or has another value. */
int where_take_value(struct where w, struct span row, struct span *out);

#endif
