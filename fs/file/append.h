/*
 * append.h - keeps a commit from ending inside the system call that is appending, where another
 * mount's append could land. Private to this folder.
 *
 * The kernel sends a long write or writev in pieces, and does not mark the last. A call has ended
 * once its request was too short for a piece, its thread does something else, or another call has
 * got the inode's lock. Otherwise /proc is asked. Only where that fails does a pause decide.
 */
#ifndef KVFS_FS_FILE_APPEND_H
#define KVFS_FS_FILE_APPEND_H

#include "fs/file/file.h"

enum append_state {
    APPEND_ENDED,
    APPEND_IN_PIECE, /* one of its requests is under way */
    APPEND_PAUSED,   /* its last request may have been full */
};

/* The file's latest append. Ticks are those of the write-back timer. */
struct append {
    enum append_state state;
    uint64_t serial;             /* of the batch that has its bytes */
    const struct handle *handle; /* only compared, as is the next */
    const struct inode *proxy;
    pid_t thread;
    uint64_t number; /* inspect_write_call(); 0: not known */
    uint64_t paused_us, until_tick, limit_tick;
};

/* One request to write. */
struct piece {
    const struct handle *appender; /* NULL: it writes at `offset` */
    uint64_t offset;
    struct span data;
    /* Set by append_begin_piece(): */
    enum append_state next; /* after this request */
    uint64_t number, begun_tick;
    bool continues_call;
};

/* These bracket a request, without the lock. The first may read /proc. */
void append_begin_piece(const struct caller *who, struct file *f, struct piece *piece);
void append_end_piece(const struct caller *who, struct file *f, const struct piece *piece, int err);
/* Call when the top batch has taken the piece. */
void append_note_piece_locked(const struct caller *who, struct file *f, const struct piece *piece);

/* The thread does something else with the file, so its append has ended. */
void append_note_call_locked(const struct caller *who, struct file *f);
/* Asks /proc whether a paused append has ended. Blocks, so not for FLUSH (inspect.h). */
void append_inspect(struct file *f);

/* True if more pieces may follow. The tracker then calls append_inspect(). */
bool append_is_open_locked(const struct file *f);
/* The same if the oldest batch needs them. */
bool append_delays_commit_locked(const struct file *f);
/* True if a change must wait for them, since the kernel has locked only the file's other inode. */
bool append_excludes_locked(const struct caller *who, const struct file *f);

#endif
