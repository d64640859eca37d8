/* view_page.h - the rows that follow the head of an ANS_VIEW: keys and their records. Pure. */
#ifndef KVFS_COMMON_PROTO_SNAPSHOT_VIEW_PAGE_H
#define KVFS_COMMON_PROTO_SNAPSHOT_VIEW_PAGE_H

#include "common/proto/attrs/marker.h"
#include "common/proto/rename_note.h"

/* True if the record is part of a rename or of a directory move. */
static inline bool record_is_in_transit(struct span key, const struct record *rec)
{
    return notes_count(rec->notes, NOTE_INTENT) > 0 || marker_is_moving(key, rec);
}

/* A record that the node cannot read is sent as no bytes. */
struct view_row {
    struct span key, record;
};

static inline void view_row_add(struct buf *page, struct view_row row)
{
    buf_bytes16(page, row.key);
    buf_bytes32(page, row.record);
}

/* Borrows from the page. False at its end, and if it is cut short: c->err is set then. */
static inline bool view_row_next(struct cursor *c, struct view_row *out)
{
    if (c->err != 0 || cursor_left(c) == 0)
        return false;
    out->key = cursor_bytes16(c);
    out->record = cursor_bytes32(c);
    return c->err == 0;
}

#endif
