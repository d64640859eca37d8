/* internal.h - the state of a mount's locks; private to this folder. */
#ifndef KVFS_FS_LOCK_INTERNAL_H
#define KVFS_FS_LOCK_INTERNAL_H

#include <semaphore.h>

#include "common/base/bg_task.h"
#include "fs/base/ancestry.h"
#include "fs/core/core.h"
#include "fs/lock/locks.h"

/* SQLite's locks on a WAL index. Each user keeps a shared one on the last of these bytes. */
#define WAL_LOCKS_OFFSET 120u
#define WAL_USERS_OFFSET 128u

struct locks {
    struct locks_opts opts;
    struct fs *fs;
    struct lock_manager *manager;
    struct workers *workers;           /* finish the calls that had to wait */
    struct bg_task unlocker;           /* releases the retained locks */
    _Atomic uint64_t unlock_failed_us; /* its last failure to release one */
    atomic_uint n_acquiring;
    char host[LOCK_HOST_LEN_MAX + 1];

    struct loop_job run;
    struct feed *feed; /* on the guest thread, as is stopped; NULL until locks are used */
    bool stopped;

    pthread_mutex_t mutex; /* guards all below; innermost */
    struct list holders;
    struct list endings, retained;
    pthread_cond_t ended;        /* an entry has left one of those two */
    atomic_size_t n_holders;     /* also read without it */
    _Atomic uint64_t collected;  /* the process and fault count of the last collect_mapped() */
    _Atomic uint64_t clean_term; /* no file has dirty data of an earlier one */
    struct ancestry_cache ancestries;
};

/* What an owner believes that it holds of a file. That outlasts the loss of the lease. */
struct holding {
    uint64_t file;
    struct lock whole; /* the owner, over the whole file */
    uint64_t term;
    pid_t process, opener;    /* that took the lock, and that opened a flock's descriptor */
    enum lock_type strongest; /* within the range asked about */
    bool is_wal; /* that has only the locks of a WAL index that no other mount can use */
};

struct holder {
    struct list link;
    struct holding is;     /* over the whole file */
    struct handle *handle; /* of its latest lock; closing that ends the holder */
    struct lock_table ranges;
    struct state_slot saved;
};

/* What a failed flush of guarded data has left for another try. */
enum unstored {
    UNSTORED_NONE,
    UNSTORED_LOCKED_FILE,
    UNSTORED_OTHER_FILES, /* and perhaps the locked one */
    UNSTORED_IRREVOCABLE, /* among it mapped memory, another holder's data, or write-behind's */
    UNSTORED_IN_KERNEL,   /* mapped memory that the mount could not collect; nothing was flushed */
};

/* holders.c */
pid_t locks_process_of(struct locks *ls, pid_t thread);
/* Records a granted request. -ENOLCK: the owner's earlier locks are lost. -ENOMEM. */
int holders_add(struct locks *ls, struct handle *h, const struct lock_request *rq);
int holders_remove(struct locks *ls, uint64_t file, const struct lock *range); /* or -ENOMEM */
/* Finds the holding of the range's owner, or with NULL of any, on h's file. */
bool holders_find(struct locks *ls, struct handle *h, const struct lock *range,
                  struct holding *out);
/* True if the unstored data cannot be that of any other lock or process. */
bool holders_is_sole_guard(struct locks *ls, const struct holding *held, enum unstored where);
/* Finds the n-th holding that was taken through h. */
bool holders_of_handle(struct locks *ls, const struct handle *h, size_t n, struct holding *out);
/*
 * The kernel may give the owner of a closed file's OFD locks to the next open before that close is
 * served. These three keep the late release from taking the new file's locks with it.
 */
struct ending {
    struct list link;
    struct holding held;
};
/* Marks a holding of h as being released, until holders_finish_ending(). False: it has none. */
bool holders_begin_ending(struct locks *ls, const struct handle *h, struct ending *out);
void holders_finish_ending(struct locks *ls, struct ending *e);
/* Blocks while the owner's holding is being released; otherwise moves it to h. 0, -EINTR. */
int holders_adopt(struct locks *ls, struct caller *who, struct handle *h,
                  const struct lock_request *rq);
void holders_free(struct locks *ls);

/* refresh.c; for a lock that has been granted */
bool refresh_is_needed(const struct lock_call *call);
int refresh_for_lock(struct lock_call *call); /* blocks, also for the kernel */

/* saved_locks.c */
void holder_save_locked(struct locks *ls, struct holder *o);

/* identity.c */
/* Finds the id that all mounts use for the file's locks. Stores a file that is new. */
int lock_identify(struct locks *ls, struct caller *who, struct handle *h, uint64_t *out);
/* Finds the id that a lock would get now. Stores nothing, so it works on full disks. */
int lock_peek_id(struct locks *ls, struct caller *who, struct handle *h, uint64_t *out);

/* release.c; all of these block */
struct guarded_flush {
    int err;
    enum unstored unstored; /* unless there is none, the lock must stay */
};
/* Stores what was written under the holding. Discards only what can never be stored. */
struct guarded_flush flush_guarded(struct locks *ls, struct caller *who, struct file *locked,
                                   const struct holding *held);
/* The same for an explicit unlock or downgrade: it includes mapped pages, and may discard more. */
struct guarded_flush flush_for_unlock(struct locks *ls, struct caller *who, struct handle *h,
                                      const struct holding *held);
int release_range(struct locks *ls, struct caller *who, struct file *f, struct lock_request rq);

/* retain.c */
int retained_start(struct locks *ls);
void retained_stop(struct locks *ls); /* stops all callers; may be repeated */
/* Submits the release once the holding's data, whose flush gave `why`, is stored. 0 or -ENOMEM. */
int retained_lock_add(struct locks *ls, struct file *f, const struct holding *held,
                      const struct lock_request *release, int why);
/* True if a release by the request's owner is put off. That owner's later requests must wait. */
bool retained_has(struct locks *ls, const struct lock_request *rq);
/* Waits for those, unless storing keeps failing. 0, -EINTR, or why their data is not stored. */
int retained_await(struct locks *ls, struct caller *who, const struct lock_request *rq);

/* service.c */
struct awaited_request {
    struct lock_request rq;
    sem_t done;
    int err;
};
void request_start(struct locks *ls, struct awaited_request *a);
/* Waits for the result. Cancels the request if the caller is stopped. */
int request_await(struct locks *ls, const struct caller *who, struct awaited_request *a);
int request_run(struct locks *ls, const struct caller *who, struct lock_request *rq); /* both */

#endif
