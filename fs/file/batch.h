/*
 * batch.h - changes to a file that one write to the cluster will commit together.
 *
 * A batch applies to any value; `below` is always the size of that value. Written bytes are copied
 * once, into buffers that are only appended to, so readers and requests share them without a lock.
 * The batch itself is not locked, and nothing here blocks.
 *
 * Only appends that take long to upload are committed in *segments*, each of whole system calls.
 */
#ifndef KVFS_FS_FILE_BATCH_H
#define KVFS_FS_FILE_BATCH_H

#include "common/client/blocks/extents.h"
#include "common/client/register/resume.h"
#include "fs/base/attr.h"

enum batch_kind {
    BATCH_PATCH,   /* changes at fixed offsets */
    BATCH_APPEND,  /* bytes for the end of the value, wherever that is by then */
    BATCH_REPLACE, /* a truncation to zero and all that followed: a new generation */
};

/* When it is committed. The three in the middle are *withheld*: they wait for a flush. */
enum batch_policy {
    BATCH_WRITE_BACK, /* also in the background */
    BATCH_OVERWRITE,  /* an atomic overwrite, for which the timer waits until publish_tick */
    BATCH_INCOMPLETE, /* one whose commits fail until a refused write is repeated */
    BATCH_TRUNCATION, /* a truncate(2), which reports a failure, and so is never queued */
    BATCH_QUEUED,     /* its writers are gone: retried until somebody replaces the file */
};

/* How far it has come. Only the oldest batch of a file is ever past the first phase. */
enum batch_phase {
    BATCH_OPEN,
    BATCH_COMMITTING,
    BATCH_IN_DOUBT,  /* a commit has failed, and may yet take effect; the next resumes that write */
    BATCH_REMAINDER, /* a segment is stored. It must not grow, or a flush might never end */
};

/* What was written since the batch was last staged. */
struct unstaged {
    struct extents extents;
    size_t memory; /* bytes of its buffers */
};

/* What decides the times of a batch, besides its attributes; see times.c. */
struct dating {
    int64_t n_changes;      /* each advances the ctime by at least 1 ns */
    int64_t postdated_ns;   /* a ctime below that the batch returns to the present; 0: none */
    uint64_t written_us;    /* of the last write; monotonic. 0: a commit has started since */
    bool is_mtime_explicit; /* a program has set it since the last write */
};

struct batch {
    enum batch_kind kind;
    enum batch_policy policy;
    enum batch_phase phase;
    uint64_t serial;       /* ascending within a file */
    uint64_t publish_tick; /* of the write-back timer */
    struct extents extents;
    uint64_t origin;          /* APPEND: the expected `below`, at which the extents start */
    uint64_t keep;            /* the value below is truncated to this; UINT64_MAX: not at all */
    uint64_t size;            /* the result is at least this long */
    uint64_t filled;          /* at most this many bytes of the extents are data */
    struct attr_change attrs; /* that come with it */
    struct dating dating;
    struct remover emptier; /* REPLACE: who has truncated the file */

    struct pinned *buffer; /* being filled; its last room_len bytes, at `room`, are free */
    uint8_t *room;
    size_t room_len;
    size_t memory; /* bytes of all buffers whose staging has not finished */
    struct unstaged unstaged;
    unsigned n_stages;

    struct buf call_ends; /* APPEND: where a segment may end; ascending, each by buf_u64() */
    uint64_t segment_end; /* the latest attempt stores only up to here; 0: it stores all */

    uint64_t term;      /* of the locks under which it was written; 0: none */
    struct buf writers; /* the ancestry of each process whose unlock stores it, by buf_bytes32() */
    bool has_pages;     /* some of it was written through a mapping */

    struct gap { /* of an INCOMPLETE batch */
        int err;
        uint64_t end; /* a later write that reaches this offset fills it */
    } gap;
    struct write_resume resume; /* of its commits */
    struct meta drafted;        /* the attributes that the latest attempt wrote */
    struct buf dropped_mtimes;  /* see batch_supersede(); each by buf_u64() */
};

struct batch *batch_new(enum batch_kind kind, uint64_t below); /* NULL: out of memory */
void batch_free(struct batch *b);

void batch_set_policy(struct batch *b, enum batch_policy next);
void batch_set_phase(struct batch *b, enum batch_phase next);
bool batch_is_withheld(const struct batch *b);
/* True for an overwrite that lacks a write, or a truncation whose caller gets any error. */
bool batch_needs_writer(const struct batch *b);
bool batch_may_be_stored(const struct batch *b); /* by a commit under way, or one that has failed */
/* True if it may be part of a newer version, or may have to yield to one. */
bool batch_is_immutable(const struct batch *b);
/* Notes the result of a write to a withheld batch that ends at this offset. */
void batch_note_write(struct batch *b, uint64_t end, int err);

/* Writes as much of *data as fits one buffer, and advances *offset and *data. 0 or -ENOMEM. */
int batch_write(struct batch *b, uint64_t *offset, struct span *data);
/* Maps a range to zeros, or to a pinned value on the replicas. 0 or -ENOMEM. */
int batch_put(struct batch *b, struct extent e);
void batch_truncate(struct batch *b, uint64_t size);
/*
 * Prepares a REPLACE batch for the dropping of an earlier one. It takes over the attributes, and
 * remembers the version that a failed commit of that batch may yet produce.
 */
void batch_supersede(struct batch *b, const struct batch *dropped);
/* True if `now` is such a version. */
bool batch_has_superseded(const struct batch *b, const struct meta *now);
/* Hands the unstaged data to the caller. It stays part of the batch, and of b->memory. */
struct unstaged batch_take_unstaged(struct batch *b);
/* True if the unstaged data is in runs so short that staging would mostly send partial blocks. */
bool batch_is_scattered(const struct batch *b);
/* If the unstaged data is a part of a stream, returns the stripe of most of it. Else STRIPE_ANY. */
uint32_t batch_unstaged_stripe(const struct batch *b);
bool batch_completes_stripe(const struct batch *b); /* such data ends where its stripe does */

/* True if nothing was written: the batch only creates or empties the file. */
bool batch_is_blank(const struct batch *b);
/* Returns the bytes of data that it adds to the file. */
uint64_t batch_data_len(const struct batch *b);
/* Advances its ctime for a change at now_ns. */
void batch_count_change(struct batch *b, int64_t now_ns);
/* Returns its ctime on top of a version with the ctime below_ns, which lacks so many changes. */
int64_t batch_ctime(const struct batch *b, int64_t below_ns, int64_t n_changes);
/* Applies the attributes that a commit of the chosen segment, or else of the batch, stores. */
void batch_apply_attrs(const struct batch *b, struct meta *m);
uint64_t batch_size(const struct batch *b, uint64_t below);
/*
 * Shortens *range to a prefix with a single source. Returns true and sets that source (borrowed),
 * or false if it is the value below.
 */
bool batch_resolve(const struct batch *b, uint64_t below, struct extent *range);

/* Notes that the system call which has last appended to the batch has ended. */
void batch_note_call_end(struct batch *b);
/* Chooses the longest segment that uploads at most len_max bytes, or the shortest. 0: no limit. */
void batch_choose_segment(struct batch *b, uint64_t below, uint64_t len_max);
/* Returns the size of the value once the chosen segment, or else the batch, is stored. */
uint64_t batch_committed_size(const struct batch *b, uint64_t below);
/* Returns the same as a patch. It borrows `room`, which must hold b->extents.n extents. */
struct patch batch_patch(const struct batch *b, uint64_t below, struct extent *room);
/* Call when the chosen segment is stored. The remainder becomes a new write. */
void batch_drop_segment(struct batch *b);

#endif
