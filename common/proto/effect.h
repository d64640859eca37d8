/*
 * effect.h - what becomes of a record when its intent commits (rename_note.h). Without a note that
 * says otherwise, it is deleted. Pure.
 */
#ifndef KVFS_COMMON_PROTO_EFFECT_H
#define KVFS_COMMON_PROTO_EFFECT_H

#include "common/proto/links.h"

#define EFFECT_LEN_MAX (32u + STORED_KEY_LEN_MAX)

/* A file without a value, such as a whiteout. */
struct remnant {
    uint32_t mode, uid, gid;
    uint64_t rdev; /* as in a record: with the inode number */
    int64_t time_ns;
};

/* The numbers are stored. */
enum effect_kind {
    EFFECT_DELETE,
    EFFECT_ALIAS,   /* it becomes an alias */
    EFFECT_REMNANT, /* it becomes another file */
    EFFECT_RELINK,  /* it is a home, and stays; its link ids change */
};

struct effect {
    enum effect_kind kind;
    union {
        struct alias alias;
        struct remnant remnant;
        struct relink relink;
    };
};

/* Not for EFFECT_DELETE. */
void effect_encode(struct buf *out, const struct effect *e);
/* Decodes an effect that fills `bytes`, and borrows from there. False: it is malformed. */
bool effect_decode(struct span bytes, struct effect *out);
/*
 * Changes r, except for its version, history and notes. It may then borrow from the effect and from
 * `scratch`, which must be empty before. id: of the intent. 0 or -ENOMEM.
 */
int effect_apply(const struct effect *e, struct ballot id, struct record *r, struct buf *scratch);

#endif
