/* call_tally.h - counts the recent calls of each thread, in a fixed table. Not locked. */
#ifndef KVFS_FS_BASE_CALL_TALLY_H
#define KVFS_FS_BASE_CALL_TALLY_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#define TALLY_SECONDS 10U
#define TALLY_SLOTS 512U

struct thread_calls {
    pid_t pid;
    uid_t uid;
    uint64_t n_calls;
};

/* {0} is empty. */
struct call_tally {
    struct tally_slot {
        pid_t pid;
        uid_t uid;
        uint64_t last_s;
        uint32_t n_calls[TALLY_SECONDS]; /* by the second, modulo their number */
    } slots[TALLY_SLOTS];
};

/* Where the table is crowded, the thread displaces one with few calls. */
void call_tally_add(struct call_tally *t, pid_t pid, uid_t uid, uint64_t now_us);
/* Lists the threads with calls in the last TALLY_SECONDS, and returns their number. */
size_t call_tally_list(const struct call_tally *t, uint64_t now_us,
                       struct thread_calls out[TALLY_SLOTS]);

#endif
