/* internal.h - the state of a mount's locks; private to this folder. */
#ifndef KVFS_FS_LOCK_INTERNAL_H
#define KVFS_FS_LOCK_INTERNAL_H

#include <semaphore.h>

#include "fs/core/core.h"
#include "fs/lock/locks.h"

/* SQLite's locks on a WAL index. Each user keeps a shared one on the last of these bytes. */
#define WAL_LOCKS_OFFSET 120u
#define WAL_USERS_OFFSET 128u

struct locks {
    struct locks_opts opts;
    struct fs *fs;
    struct lock_manager *manager;
    struct workers *workers; /* finish the calls that had to wait */
    char host[LOCK_HOST_LEN_MAX + 1];

    struct loop_job run;
    struct feed *feed; /* on the guest thread, as is stopped; NULL until locks are used */
    bool stopped;

    pthread_mutex_t mutex; /* guards all below; innermost */
    struct list holders;
    struct list endings;
    pthread_cond_t ended;
    atomic_size_t n_holders;    /* also read without it */
    _Atomic uint64_t collected; /* the process and fault count of the last collect_mapped() */
    struct lineage_cache lineages;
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

/* holders.c */
struct lineage locks_lineage(struct locks *ls, pid_t thread);
/* Records a granted request. -ENOLCK: the owner's earlier locks are lost. -ENOMEM. */
int holders_add(struct locks *ls, struct handle *h, const struct lock_request *rq);
int holders_remove(struct locks *ls, uint64_t file, const struct lock *range); /* or -ENOMEM */
/* Finds the holding of the range's owner, or with NULL of any, on h's file. */
bool holders_find(struct locks *ls, struct handle *h, const struct lock *range,
                  struct holding *out);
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
/* Blocks while the owner's holding is being released; otherwise moves it to h. */
void holders_adopt(struct locks *ls, struct handle *h, const struct lock_request *rq);
void holders_free(struct locks *ls);

/* identity.c */
/* Finds the id that all mounts use for the file's locks. Stores a file that is new. */
int lock_identify(struct locks *ls, struct caller *who, struct handle *h, uint64_t *out);

/* release.c */
/*
 * Has the kernel write back what the holder has stored into shared mappings, for flush_guarded().
 * Not for a close, which writes back its own file anyway.
 */
void collect_mapped(struct locks *ls, struct caller *who, const struct holding *held);
/* Stores what was written under the holding, or discards it and returns why. */
int flush_guarded(struct locks *ls, struct handle *h, const struct holding *held);

/* service.c */
struct awaited_request {
    struct lock_request rq;
    sem_t done;
    int err;
};
void request_start(struct locks *ls, struct awaited_request *a);
int request_await(struct awaited_request *a);

#endif
