/*
 * looked.h - what each thread's last call has led to.
 *
 * The result of its last LOOKUP: before it sends RENAME or CREATE, the kernel always looks the new
 * name up, whatever it believes. So the cluster need not be asked for that name again.
 *
 * Whether its last open was refused with -ESTALE: the kernel then looks the name up and opens once
 * more. A second refusal would reach the program.
 *
 * Whether it is creating one name after another. LOOKUP does not tell what it is for, but such a
 * thread's next one probably precedes a write.
 */
#ifndef KVFS_FS_CACHE_LOOKED_H
#define KVFS_FS_CACHE_LOOKED_H

#include <pthread.h>

#include "fs/cache/inode.h"

#define LOOKED_SLOTS 64u /* hashed by thread; one that lost its slot to another asks again */
#define REFUSED_SLOTS 1024u

struct looked {
    pthread_mutex_t lock; /* innermost */
    struct look {
        pid_t pid;     /* 0: nobody */
        uint64_t hash; /* of the key that a file of this name has */
        uint64_t until_us;
        int err; /* 0 or -ENOENT */
        enum inode_kind kind;
    } slots[LOOKED_SLOTS];
    struct refusal {
        pid_t pid;
        uint64_t until_us;
    } refused[REFUSED_SLOTS];
    struct streak {
        pid_t pid;
        unsigned n_created; /* since a lookup last found a file */
        uint64_t until_us;
    } streaks[LOOKED_SLOTS];
};

void looked_init(struct looked *l);
void looked_fini(struct looked *l);
/* Notes the result of a LOOKUP: 0 and the kind, or -ENOENT. After any other err nothing is
 * known. */
void looked_set(struct looked *l, pid_t pid, struct span file, uint64_t until_us, int err,
                enum inode_kind kind);
/* Takes the note: 0 and *kind, or -ENOENT: there was nothing. -EAGAIN: there is no note, ask the
 * cluster. */
int looked_take(struct looked *l, pid_t pid, struct span file, uint64_t now_us,
                enum inode_kind *kind);
/* Notes that an open by this thread is refused. */
void looked_refuse(struct looked *l, pid_t pid, uint64_t until_us);
/* Takes that note: true if this open is the kernel's second try. */
bool looked_is_again(struct looked *l, pid_t pid, uint64_t now_us);
/* Notes that the thread has given a file a new name. */
void looked_created(struct looked *l, pid_t pid, uint64_t now_us);
bool looked_is_creating(struct looked *l, pid_t pid, uint64_t now_us);

#endif
