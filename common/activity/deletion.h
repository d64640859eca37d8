/*
 * deletion.h - one entry of a node's deletion log, and its line of text, which disk and wire share
 * (docs/internals/formats.md). Pure.
 */
#ifndef KVFS_COMMON_ACTIVITY_DELETION_H
#define KVFS_COMMON_ACTIVITY_DELETION_H

#include "common/activity/actor.h"

#define DELETION_LINE_MAX (6 * STORED_KEY_LEN_MAX + LABEL_LINE_SIZE + 1024)

/* The numbers of both enums are stored. If nodes disagree on a write, the highest kind holds. */
enum deletion_kind {
    DELETION_UNSEEN, /* a tombstone, on a replica that had missed what it replaces */
    DELETION_DELETED,
    DELETION_REPLACED, /* by another file */
    DELETION_RENAMED,
    DELETION_LOSS, /* no deletion: `id` entries could not be written before this one */
    N_DELETION_KINDS,
};

enum deletion_source {
    SOURCE_REPLICA,    /* it has stored the write, which came from the actor */
    SOURCE_PASSED_ON,  /* the same, but the actor may only have completed another's write */
    SOURCE_DOOR,       /* it has made the write for the actor, an HTTP or S3 client */
    SOURCE_DOOR_DOUBT, /* the same, and has not learned the outcome */
    SOURCE_CLAIM,      /* as SOURCE_REPLICA; the write signs a tombstone that was passed on */
    N_DELETION_SOURCES,
};

/* All is borrowed. */
struct deletion_entry {
    uint64_t time_us; /* the cluster's */
    enum deletion_kind kind;
    enum deletion_source source;
    uint64_t id; /* of the write, as in a record's `recent` */
    struct ballot version;
    struct actor actor;
    struct authorship process;
    struct span key, to; /* `to` is empty unless it was renamed */
};

/* Appends the line with its newline. The keys are a user's. */
void deletion_encode(struct buf *out, const struct deletion_entry *e);

/* What a decoded entry borrows from. Starts as {0}, and may be used again. */
struct deletion_memory {
    struct peer peer;
    struct buf key, to;
};
/* Decodes a line without its newline. 0, -EBADMSG or -ENOMEM. */
int deletion_decode(struct span line, struct deletion_memory *m, struct deletion_entry *out);
void deletion_memory_fini(struct deletion_memory *m);

/* The first line of a response to GET /activity/log. Lines of entries follow. */
struct log_page {
    uint64_t begins_us; /* the log has nothing older; 0: it is turned off */
    uint64_t n_lost;    /* entries that are missing, besides those that a DELETION_LOSS counts */
    uint64_t next;      /* the cursor of the next page; 0: this is the last */
};
void log_page_encode(struct buf *out, struct log_page page);
bool log_page_decode(struct span line, struct log_page *out); /* without its newline */

#endif
