/* looked.c - what each thread's last call has led to. */
#include "fs/cache/looked.h"

#include <errno.h>

#include "common/base/hash.h"

#define STREAK_MIN 3u
#define STREAK_PAUSE_US 1000000u

void looked_init(struct looked *l)
{
    *l = (struct looked){.slots = {{0}}};
    pthread_mutex_init(&l->lock, NULL);
}

void looked_fini(struct looked *l)
{
    pthread_mutex_destroy(&l->lock);
}

void looked_set(struct looked *l, pid_t pid, struct span file, uint64_t until_us, int err,
                enum inode_kind kind)
{
    bool known = file.len > 0 && (err == 0 || err == -ENOENT);

    pthread_mutex_lock(&l->lock);
    l->slots[(unsigned)pid % LOOKED_SLOTS] = (struct look){.pid = known ? pid : 0,
                                                           .hash = hash_xxh3(file),
                                                           .until_us = until_us,
                                                           .err = err,
                                                           .kind = kind};
    if (err == 0 && kind == INODE_FILE)
        l->streaks[(unsigned)pid % LOOKED_SLOTS].n_created = 0;
    pthread_mutex_unlock(&l->lock);
}

int looked_take(struct looked *l, pid_t pid, struct span file, uint64_t now_us,
                enum inode_kind *kind)
{
    struct look *look = &l->slots[(unsigned)pid % LOOKED_SLOTS];
    int err = -EAGAIN;

    pthread_mutex_lock(&l->lock);
    if (pid != 0 && look->pid == pid && look->hash == hash_xxh3(file) && now_us < look->until_us) {
        err = look->err;
        *kind = look->kind;
        look->pid = 0;
    }
    pthread_mutex_unlock(&l->lock);
    return err;
}

void looked_refuse(struct looked *l, pid_t pid, uint64_t until_us)
{
    pthread_mutex_lock(&l->lock);
    l->refused[(unsigned)pid % REFUSED_SLOTS] = (struct refusal){.pid = pid, .until_us = until_us};
    pthread_mutex_unlock(&l->lock);
}

bool looked_is_again(struct looked *l, pid_t pid, uint64_t now_us)
{
    struct refusal *r = &l->refused[(unsigned)pid % REFUSED_SLOTS];
    bool is;

    pthread_mutex_lock(&l->lock);
    is = pid != 0 && r->pid == pid && now_us < r->until_us;
    if (is)
        r->pid = 0;
    pthread_mutex_unlock(&l->lock);
    return is;
}

static unsigned streak_locked(const struct looked *l, pid_t pid, uint64_t now_us)
{
    const struct streak *s = &l->streaks[(unsigned)pid % LOOKED_SLOTS];

    return s->pid == pid && now_us < s->until_us ? s->n_created : 0;
}

void looked_created(struct looked *l, pid_t pid, uint64_t now_us)
{
    pthread_mutex_lock(&l->lock);
    l->streaks[(unsigned)pid % LOOKED_SLOTS] =
        (struct streak){pid, streak_locked(l, pid, now_us) + 1, now_us + STREAK_PAUSE_US};
    pthread_mutex_unlock(&l->lock);
}

bool looked_is_creating(struct looked *l, pid_t pid, uint64_t now_us)
{
    bool is;

    pthread_mutex_lock(&l->lock);
    is = streak_locked(l, pid, now_us) >= STREAK_MIN;
    pthread_mutex_unlock(&l->lock);
    return is;
}
