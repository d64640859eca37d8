/*
 * redis_note.h - what a node's data directory knows about its Redis: the file DIR/redis, one line
 * "1 STORE LIFE TOKEN STATE SEQ".
 *
 * SEQ is written before each acknowledgement, but synced only by the probe. So it is exact after a
 * crash of the process. After a power loss it may lag, which weakens the check but never fails it.
 */
#ifndef KVFS_NODE_STORE_REDIS_REDIS_NOTE_H
#define KVFS_NODE_STORE_REDIS_REDIS_NOTE_H

#include <stdint.h>

enum redis_note_state {
    REDIS_NOTE_NONE,   /* there is no file */
    REDIS_NOTE_OPEN,   /* in use, or the process that used it was killed */
    REDIS_NOTE_CLOSED, /* stopped in good order */
    REDIS_NOTE_LOST,   /* not to be trusted until the replica has noted that it must recover */
};

/* The last life that used this directory, and its store (redis_claim.h). */
struct redis_note {
    enum redis_note_state state;
    uint64_t store, life, token;
    uint64_t seq; /* so many changes were acknowledged, at least */
};

/* 0, also if there is no file; -EBADMSG: it makes no sense; -EIO, ... */
int redis_note_read(const char *dir, struct redis_note *out);
/* Writes the file. Durable when this returns 0. *fd, unless fd is NULL: the caller closes it. */
int redis_note_write(const char *dir, const struct redis_note *n, int *fd);
/* Overwrites it in place, without a sync. n differs only in seq from what fd has. 0 or -errno. */
int redis_note_advance(int fd, const struct redis_note *n);

#endif
