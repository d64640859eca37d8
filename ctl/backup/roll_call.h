/*
 * roll_call.h - proves that no file left its name between two moments, on nodes that cannot make a
 * cut. A file that is renamed during a listing may be in it under neither name.
 *
 * A key that a file has left has a new tombstone, or holds another file. Calls block.
 */
#ifndef KVFS_CTL_BACKUP_ROLL_CALL_H
#define KVFS_CTL_BACKUP_ROLL_CALL_H

#include "ctl/backup/salvage.h"

/* Starts as {0}. It takes 8 bytes a key. */
struct roll_call {
    struct buf marks; /* sorted u64, one for each file and tombstone */
    uint64_t n_files;
};

/* 0, or -errno with a text in err. */
int roll_call_take(struct roll_call *r, struct salvage *nodes, struct span prefix, struct err *err);
/* The same; -ESTALE: a file was renamed or deleted since. */
int roll_call_check(struct roll_call *r, struct salvage *nodes, struct span prefix,
                    struct err *err);
void roll_call_fini(struct roll_call *r);

#endif
