/*
 * caller.h - the program behind a call, and how its wait can end early.
 *
 * The kernel reports any signal to a waiting process, but only a signal that means "stop" ends the
 * call: one that kills, or SIGINT, SIGQUIT, SIGTERM, SIGHUP. Timers, SIGCHLD and the like are
 * handled after the call, as with a local disk, and must not make it fail. The kernel does not
 * report a second signal, so a caller that was left waiting after the first one is watched from
 * then on.
 */
#ifndef KVFS_FS_BASE_CALLER_H
#define KVFS_FS_BASE_CALLER_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <sys/types.h>

#include "common/base/list.h"
#include "common/cluster/cluster.h"
#include "fs/base/lineage.h"
#include "fs/base/metrics.h"

struct callers; /* all calls under way, a pool of waiters, and the thread that watches */

struct caller {
    enum fs_call call;
    uint64_t begun_us; /* monotonic */
    uid_t uid;
    gid_t gid;
    mode_t umask;
    pid_t pid;             /* the calling thread; 0: none, or outside our pid namespace */
    struct waiter *waiter; /* NULL: cannot be interrupted */
    atomic_bool stopped;
    bool moves;     /* it moves a directory, so its own stores there do not wait for the move */
    struct err why; /* the cluster's last failure, for the log */
    uint64_t term;  /* of the locks that guard its changes, see fence.h; 0: none do */
    struct lineage lineage; /* set if an unlock must store its changes */
    _Atomic uint64_t dir;   /* that it looks up or lists; the kernel has locked that. 0: none */
    /* If set, tells the kernel that the call has succeeded while its work goes on. Any thread. */
    void (*answer_early)(struct caller *who);
    struct callers *callers;
    struct list link, watched; /* in callers' lists: all, watched; under its lock */
};

int callers_new(struct callers **out);
void callers_free(struct callers *c); /* no call is under way */

void caller_begin(struct callers *c, enum fs_call call, uid_t uid, gid_t gid, pid_t pid,
                  struct caller *who);
void caller_end(struct caller *who);
uint64_t caller_age_us(const struct caller *who); /* since caller_begin() */
/* Call it when the kernel reports a signal to this caller. Any thread, between begin and end. */
void caller_signalled(struct caller *who);
/* Ends the caller's present wait and any later one. */
void caller_stop(struct caller *who);
/* Stops all callers under way. */
void callers_stop_all(struct callers *c);
/* True if a call that is older than this has the directory as its `dir`. */
bool callers_wait_in(struct callers *c, uint64_t dir, uint64_t age_us);
/* True if another thread has walked a path during this rename, and so may be waiting for it. */
bool caller_has_company(const struct caller *who);
/* Lists the calls under way, oldest first. Fills at most max entries of out; returns how many calls
 * there are. */
struct call_info {
    enum fs_call call;
    pid_t pid;
    uint64_t begun_us;
};
size_t callers_list(struct callers *c, struct call_info *out, size_t max);
static inline bool caller_stopped(const struct caller *who)
{
    return atomic_load(&who->stopped);
}
/* Waits on the condition, so briefly that a loop around it soon notices a signal or a stop. */
void caller_wait_step(pthread_cond_t *cond, pthread_mutex_t *lock);

/* True if the caller may have a set-group-ID bit on a file of this group. May read /proc. */
bool caller_may_set_gid(const struct caller *who, gid_t group);
/* True if a write by this caller leaves a program its set-user-ID bit. The kernel only tells the
 * user, so root stands for CAP_FSETID, and for the kernel itself when it writes pages back. */
static inline bool caller_keeps_privileges(const struct caller *who)
{
    return who->uid == 0;
}

#endif
