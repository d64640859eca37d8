/*
 * start_gate.h - holds calls back while a mount serves but has not joined its cluster yet. Until
 * then it knows neither the cluster's format nor its token's rights, and has not locked its tree.
 * Any thread may call.
 */
#ifndef KVFS_FS_BASE_START_GATE_H
#define KVFS_FS_BASE_START_GATE_H

#include "fs/base/caller.h"

enum gate_state {
    GATE_OPEN,
    GATE_READ_ONLY, /* the token has turned out to be, which the kernel does not know */
    GATE_WAITING,   /* for a quorum */
    GATE_REFUSED,   /* joining has failed for another reason, which is logged */
};

struct start_gate {
    _Atomic enum gate_state state;
    uint32_t limit_ms; /* of a call's wait */
    pthread_mutex_t lock;
    pthread_cond_t changed;
};

void start_gate_init(struct start_gate *g, uint32_t limit_ms); /* it is open */
void start_gate_fini(struct start_gate *g);
void start_gate_set(struct start_gate *g, enum gate_state state);

/* Blocks while the gate is waiting, until the call is so old. Returns the state. */
enum gate_state start_gate_await(struct start_gate *g, struct caller *who, uint32_t limit_ms);

enum gate_purpose { TO_READ, TO_CHANGE };
/* Blocks while the gate is waiting. 0, -EHOSTDOWN, -EINTR, -EROFS, or -EIO if it is refused. */
int start_gate_pass(struct start_gate *g, struct caller *who, enum gate_purpose purpose);

#endif
