/* walks.c - a table of slots by thread id. A thread that loses its slot starts afresh. */
#include "fs/cache/walks.h"

#include <pthread.h>
#include <stdlib.h>

#include "common/base/clock.h"
#include "common/base/hash.h"

#define N_SLOTS 1024u
#define PAUSE_US 1000000u /* a request this long after the last reply is unrelated */
#define STREAK_MIN 3u
#define STREAK_MAX 5u
#define REPEATS_MAX 3u /* one walk may check a cached name, look it up, and check it again */

/*
 * A pause or a failure ends the belief in a second try, although the kernel may go on with it. So
 * this outlasts both, and tells which refusal may be a second one.
 */
struct doubt {
    bool was_refused;  /* since its last open */
    uint64_t found_id; /* by its last lookup since that refusal */
};

struct walk {
    pid_t thread;
    struct doubt doubt;
    uint64_t last_us;  /* of its last lookup or refusal */
    uint64_t key_hash; /* of `lookup`; 0: it was taken */
    struct lookup_result lookup;
    uint64_t found_id; /* of walks_has_found(); the walk to a link's new name leaves it */
    enum retry retry;
    uint64_t retry_id;  /* the inode that `retry` speaks of */
    unsigned n_repeats; /* of the retry's last lookup */
    bool walking;       /* the retry has not reached the end of its path */
    unsigned n_created; /* lately, less the files that its lookups have found */
    uint64_t renamed_from;
};

struct walks {
    pthread_mutex_t lock; /* innermost */
    struct walk slots[N_SLOTS];
    uint64_t retried_until_us[N_SLOTS]; /* by the hash of a key; a collision only costs lookups */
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

static uint64_t now_us(void)
{
    return clock_real()->mono_us(clock_real());
}

static struct walk *lock_walk(struct walks *w, const struct caller *who)
{
    struct walk *walk = &w->slots[(unsigned)who->pid % N_SLOTS];

    pthread_mutex_lock(&w->lock);
    if (walk->thread != who->pid)
        *walk = (struct walk){.thread = who->pid};
    else if (who->begun_us > walk->last_us + PAUSE_US)
        *walk = (struct walk){.thread = who->pid, .doubt = walk->doubt};
    return walk;
}

static bool is_retrying(const struct walk *walk, struct span key)
{
    return walk->walking || (walk->retry == RETRY_LOOKED_UP && walk->n_repeats < REPEATS_MAX &&
                             walk->key_hash == hash_xxh3(key));
}

void walks_looked_up(struct walks *w, const struct caller *who, struct span key,
                     const struct lookup_result *r)
{
    struct walk *walk = lock_walk(w, who);
    bool retrying = is_retrying(walk, key);

    walk->last_us = now_us();
    walk->key_hash = r->is_recalled ? 0 : hash_xxh3(key);
    walk->lookup = *r;
    walk->doubt.found_id = walk->doubt.was_refused ? r->id : 0;
    if (r->id != 0 && r->found.kind == INODE_FILE) {
        walk->found_id = r->is_cached ? 0 : r->id;
        walk->n_created -= walk->n_created > 0;
    }
    if (retrying) {
        w->retried_until_us[hash_xxh3(key) % N_SLOTS] = walk->last_us + PAUSE_US;
        walk->n_repeats = walk->walking ? 0 : walk->n_repeats + 1;
        walk->retry = RETRY_LOOKED_UP;
        walk->retry_id = r->id;
        walk->walking = S_ISDIR(r->found.meta.mode) || S_ISLNK(r->found.meta.mode);
    } else {
        walk->retry = walk->retry == RETRY_LOOKED_UP ? RETRY_EARLIER : RETRY_NONE;
    }
    pthread_mutex_unlock(&w->lock);
}

bool walks_take_lookup(struct walks *w, const struct caller *who, struct span key,
                       struct lookup_result *out)
{
    struct walk *walk = lock_walk(w, who);
    bool known = walk->key_hash == hash_xxh3(key);

    if (known)
        *out = walk->lookup;
    walk->key_hash = 0;
    pthread_mutex_unlock(&w->lock);
    return known;
}

bool walks_has_found(struct walks *w, const struct caller *who, uint64_t id)
{
    bool has = lock_walk(w, who)->found_id == id;

    pthread_mutex_unlock(&w->lock);
    return has;
}

void walks_refused(struct walks *w, const struct caller *who, uint64_t id)
{
    struct walk *walk = lock_walk(w, who);

    walk->last_us = now_us();
    /* A second refusal ends the system call, so the next call on this inode is a first try. */
    if (walk->retry != RETRY_NONE && walk->retry_id == id)
        walk->retry = RETRY_NONE;
    else if (who->pid == 0 || (id != 0 && walk->doubt.found_id == id))
        walk->retry = RETRY_UNSURE;
    else
        walk->retry = RETRY_SAME;
    walk->doubt = (struct doubt){.was_refused = true};
    walk->retry_id = id;
    walk->walking = true;
    pthread_mutex_unlock(&w->lock);
}

enum retry walks_retry(struct walks *w, const struct caller *who, uint64_t id)
{
    const struct walk *walk = lock_walk(w, who);
    enum retry retry = walk->retry_id == id ? walk->retry : RETRY_NONE;

    pthread_mutex_unlock(&w->lock);
    return retry;
}

bool walks_has_refused(struct walks *w, const struct caller *who)
{
    bool has = lock_walk(w, who)->retry != RETRY_NONE;

    pthread_mutex_unlock(&w->lock);
    return has;
}

bool walks_may_cache(struct walks *w, const struct caller *who, struct span key)
{
    bool may = !is_retrying(lock_walk(w, who), key) &&
               now_us() > w->retried_until_us[hash_xxh3(key) % N_SLOTS];

    pthread_mutex_unlock(&w->lock);
    return may;
}

void walks_end(struct walks *w, const struct caller *who)
{
    struct walk *walk = lock_walk(w, who);

    walk->retry = RETRY_NONE;
    walk->walking = false;
    walk->doubt = (struct doubt){0};
    pthread_mutex_unlock(&w->lock);
}

/* `walking` stays: if the check of a cached name fails, the kernel looks the name up once more. */
void walks_failed(struct walks *w, const struct caller *who)
{
    lock_walk(w, who)->retry = RETRY_NONE;
    pthread_mutex_unlock(&w->lock);
}

void walks_created(struct walks *w, const struct caller *who)
{
    struct walk *walk = lock_walk(w, who);

    walk->n_created += walk->n_created < STREAK_MAX;
    walk->renamed_from = 0;
    pthread_mutex_unlock(&w->lock);
}

bool walks_is_creating(struct walks *w, const struct caller *who)
{
    bool is = lock_walk(w, who)->n_created >= STREAK_MIN;

    pthread_mutex_unlock(&w->lock);
    return is;
}

void walks_renamed(struct walks *w, const struct caller *who, uint64_t from_dir)
{
    struct walk *walk = lock_walk(w, who);

    walk->n_created += walk->n_created < STREAK_MAX;
    walk->renamed_from = from_dir;
    pthread_mutex_unlock(&w->lock);
}

uint64_t walks_take_renamed(struct walks *w, const struct caller *who)
{
    struct walk *walk = lock_walk(w, who);
    uint64_t dir = walk->renamed_from;

    walk->renamed_from = 0;
    pthread_mutex_unlock(&w->lock);
    return dir;
}
