/* walks.c - slots by the hash of a key, and by thread id. Whoever loses a slot starts afresh. */
#include "fs/cache/walks.h"

#include <pthread.h>
#include <stdlib.h>

#include "common/base/hash.h"

#define N_SLOTS 1024u
#define PAUSE_US 1000000u /* ends a streak */
#define STREAK_MIN 3u
#define STREAK_MAX 5u

struct last_lookup {
    uint64_t key_hash;
    bool is_usable, lost_race;
    struct lookup_result result;
};

struct streak {
    pid_t thread;
    uint64_t last_us;
    unsigned n_created; /* lately, less the files that its lookups have found */
    uint64_t last_source, next_source;
};

struct walks {
    pthread_mutex_t lock; /* innermost */
    struct last_lookup lookups[N_SLOTS];
    struct streak streaks[N_SLOTS];
};

struct walks *walks_new(void)
{
    struct walks *w = calloc(1, sizeof(*w));

    if (w != NULL)
        pthread_mutex_init(&w->lock, NULL);
    return w;
}

void walks_free(struct walks *w)
{
    if (w != NULL)
        pthread_mutex_destroy(&w->lock);
    free(w);
}

static struct last_lookup *lock_lookup(struct walks *w, struct span key)
{
    uint64_t hash = hash_xxh3(key);
    struct last_lookup *l = &w->lookups[hash % N_SLOTS];

    pthread_mutex_lock(&w->lock);
    if (l->key_hash != hash)
        *l = (struct last_lookup){.key_hash = hash};
    return l;
}

static struct streak *lock_streak(struct walks *w, const struct caller *who)
{
    struct streak *s = &w->streaks[(unsigned)who->pid % N_SLOTS];

    pthread_mutex_lock(&w->lock);
    if (s->thread != who->pid || who->begun_us > s->last_us + PAUSE_US)
        *s = (struct streak){.thread = who->pid};
    s->last_us = who->begun_us;
    return s;
}

void walks_looked_up(struct walks *w, const struct caller *who, struct span key,
                     const struct lookup_result *r)
{
    struct last_lookup *l = lock_lookup(w, key);

    l->result = *r;
    l->is_usable = !r->is_recalled;
    l->lost_race &= r->found.meta.mode == 0;
    pthread_mutex_unlock(&w->lock);
    if (r->found.meta.mode != 0 && r->found.kind == INODE_FILE) {
        struct streak *s = lock_streak(w, who);

        s->n_created -= s->n_created > 0;
        pthread_mutex_unlock(&w->lock);
    }
}

bool walks_take_lookup(struct walks *w, struct span key, struct lookup_result *out)
{
    struct last_lookup *l = lock_lookup(w, key);
    bool known = l->is_usable;

    if (known) {
        *out = l->result;
        out->lost_race = l->lost_race;
    }
    l->is_usable = l->lost_race = false;
    pthread_mutex_unlock(&w->lock);
    return known;
}

void walks_lost_race(struct walks *w, struct span key)
{
    lock_lookup(w, key)->lost_race = true;
    pthread_mutex_unlock(&w->lock);
}

void walks_created(struct walks *w, const struct caller *who)
{
    walks_renamed(w, who, 0);
}

bool walks_is_creating(struct walks *w, const struct caller *who)
{
    bool is = lock_streak(w, who)->n_created >= STREAK_MIN;

    pthread_mutex_unlock(&w->lock);
    return is;
}

void walks_renamed(struct walks *w, const struct caller *who, uint64_t id)
{
    struct streak *s = lock_streak(w, who);

    s->n_created += s->n_created < STREAK_MAX;
    s->next_source = id == s->last_source + 1 ? id + 1 : 0;
    s->last_source = id;
    pthread_mutex_unlock(&w->lock);
}

uint64_t walks_take_next_source(struct walks *w, const struct caller *who)
{
    struct streak *s = lock_streak(w, who);
    uint64_t id = s->next_source;

    s->next_source = 0;
    pthread_mutex_unlock(&w->lock);
    return id;
}
