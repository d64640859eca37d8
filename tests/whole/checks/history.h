/*
 * history.h - the model: which changes were made and acknowledged when, and so which of them a read
 * must see. A change without an acknowledgement may take effect at any later time, or never.
 */
#ifndef KVFS_TESTS_WHOLE_CHECKS_HISTORY_H
#define KVFS_TESTS_WHOLE_CHECKS_HISTORY_H

#include "tests/whole/checks/identities.h"
#include "tests/whole/checks/verdict.h"

#define CHANGE_LEN_MIN 8U

/* A write, whose bytes follow from its id. Times are VT_NEVER until they have come. */
struct change {
    uint32_t id;
    size_t len;
    const void *object;   /* the register or log that it is for */
    struct change *older; /* in that object */
    struct session *by;   /* NULL: an HTTP client */
    unsigned n_setbacks;  /* of that session, when it began */
    uint64_t begun_us;
    uint64_t written_us;  /* of an overwrite in place: its last write has returned; otherwise 0 */
    uint64_t shown_us;    /* its own mount has acknowledged it */
    uint64_t stored_us;   /* the cluster is known to have it */
    uint64_t current_us;  /* of a register: the latest time at which it was still the newest */
    uint64_t absent_us;   /* of a log: a later holder of its exclusive tree did not find it then */
    uint64_t n_check;     /* of the last read of a log that found it */
    struct list link;     /* in by->unflushed */
    struct file_ref file; /* if it has failed */
    bool is_split;        /* the kernel hands it to its mount in pieces */
    bool has_failed;      /* at close, so its mount only keeps it */
    bool is_refused;      /* on disks that were known to be full, so no replica may have it */
};

/* One read. */
struct view {
    const char *key;
    const struct session *by; /* NULL: an HTTP client, a snapshot or a backup */
    uint64_t begun_us;
    uint64_t horizon_us; /* it must see what was stored before this */
    /* 0, unless it reads a snapshot or a backup, which may hold a write that never completes. */
    uint64_t copied_us;
    unsigned n_pieces;        /* read calls that have returned data */
    enum guarantee guarantee; /* that a missing change breaks */
};

/* --- changes --- */

/* True if the mount may have published, by until_us, an overwrite that is still open. */
bool may_have_published(const struct session *s, uint64_t begun_us, uint64_t until_us);

/* Appends its bytes. */
void change_encode(const struct change *c, struct buf *out);
/* The call that stores it has succeeded. With write-behind, only a barrier makes it durable. */
void change_acknowledge(struct change *c);
void change_note_fsync(struct change *c);
/* write() has taken it, but close() has failed, so its mount must keep it. */
void change_keep(struct change *c, struct file_ref file);
/* A barrier or an unmount that began at this time has succeeded. */
void history_note_flush(struct session *s, uint64_t begun_us);
/* The mount has lost unflushed changes of this file. */
void history_note_setback(struct session *s, struct file_ref file);
/*
 * Write-behind has had a conflict at this key, or lost deferred data. That may affect the order of
 * any file's changes, and names near the key. An empty key stands for all.
 */
void history_note_upset(struct session *s, struct span key);
bool history_has_upset(const char *dir); /* at, above or below it */

/* --- a register: each change replaces the last; {0} is one that was never written --- */

struct register_model {
    struct change *newest;
    unsigned n_changes;
    bool is_overwritten; /* mounts change it in place, and not by a rename */
};

struct change *register_begin(struct register_model *r, struct session *by, size_t len);
/* Checks that the read is whole, and linearizable with all others. Returns the change. */
const struct change *register_check(const struct register_model *r, const struct view *v,
                                    struct span bytes);

/* --- a log: each change is appended; {0} is an empty one --- */

struct log_model {
    struct change *newest;
    size_t len;        /* if all changes took effect */
    uint64_t whole_us; /* earlier reads may find an append in pieces */
};

struct change *log_begin(struct log_model *l, struct session *by, size_t len);
/* Checks that each change is whole, in order and there once, and that none is missing. */
void log_check(const struct log_model *l, const struct view *v, struct span bytes);

/* --- a counter, which its writers read and raise by one --- */

struct counter_model {
    uint64_t highest;           /* that was acknowledged */
    struct buf is_acknowledged; /* a byte for each value */
};

void counter_acknowledge(struct counter_model *c, const char *key, uint64_t value);

#endif
