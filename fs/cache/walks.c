/* walks.c - slots by the hash of a key, and by thread id. Whoever loses a slot starts afresh. */
#include "fs/cache/walks.h"

#include <assert.h>
#include <pthread.h>
#include <stdlib.h>

#include "common/base/clock.h"
#include "common/base/hash.h"
#include "fs/base/inspect.h"

#define N_SLOTS 1024u
#define PREFETCH_US 20000u /* the kernel may have refused the open */
#define PAUSE_US 1000000u  /* ends a streak */
#define STREAK_MIN 3u
#define STREAK_MAX 5u

struct last_lookup {
    struct buf key;
    bool is_usable;
    struct lookup_result result;
};

struct prefetch {
    uint64_t call;         /* inspect_open_call() */
    uid_t uid;             /* after a denial, the same call may be repeated as another user */
    struct ballot version; /* no other write of any key has it */
    uint64_t until_us;
    struct value contents;
};

struct streak {
    pid_t thread;
    uint64_t last_us;
    unsigned n_created; /* lately, less the files that its lookups have found */
    uint64_t last_source, next_source;
    struct prefetch prefetch;
};

struct walks {
    pthread_mutex_t lock; /* innermost */
    struct streak streaks[N_SLOTS];
    struct last_lookup lookups[N_SLOTS];
    _Atomic pid_t astray[N_SLOTS]; /* not under the lock, and not ended by a pause; 0: free */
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
    if (w == NULL)
        return;
    for (size_t i = 0; i < N_SLOTS; i++) {
        buf_fini(&w->lookups[i].key);
        value_fini(&w->streaks[i].prefetch.contents);
    }
    pthread_mutex_destroy(&w->lock);
    free(w);
}

static struct last_lookup *lock_lookup(struct walks *w, struct span key)
{
    struct last_lookup *l = &w->lookups[hash_xxh3(key) % N_SLOTS];

    pthread_mutex_lock(&w->lock);
    if (!span_eq(buf_span(&l->key), key)) {
        buf_fini(&l->key);
        *l = (struct last_lookup){0};
        buf_add_span(&l->key, key);
    }
    return l;
}

static struct streak *lock_streak(struct walks *w, const struct caller *who)
{
    struct streak *s = &w->streaks[(unsigned)who->pid % N_SLOTS];

    pthread_mutex_lock(&w->lock);
    if (s->thread != who->pid || who->begun_us > s->last_us + PAUSE_US) {
        value_fini(&s->prefetch.contents);
        *s = (struct streak){.thread = who->pid};
    }
    s->last_us = who->begun_us;
    return s;
}

void walks_looked_up(struct walks *w, const struct caller *who, struct span key,
                     const struct lookup_result *r)
{
    struct last_lookup *l = lock_lookup(w, key);

    l->result = *r;
    l->is_usable = !r->is_recalled;
    pthread_mutex_unlock(&w->lock);
    if (r->found.meta.mode != 0 && r->found.kind == INODE_FILE) {
        struct streak *s = lock_streak(w, who);

        s->n_created -= s->n_created > 0;
        pthread_mutex_unlock(&w->lock);
    }
}

uid_t walks_owner(struct walks *w, struct span key)
{
    struct meta found = lock_lookup(w, key)->result.found.meta;

    pthread_mutex_unlock(&w->lock);
    return found.mode != 0 ? found.uid : UID_UNKNOWN;
}

bool walks_take_lookup(struct walks *w, struct span key, struct lookup_result *out)
{
    struct last_lookup *l = lock_lookup(w, key);
    bool known = l->is_usable;

    if (known)
        *out = l->result;
    l->is_usable = false;
    pthread_mutex_unlock(&w->lock);
    return known;
}

static struct prefetch exchange(struct walks *w, const struct caller *who, struct prefetch next)
{
    struct streak *s = lock_streak(w, who);
    struct prefetch old = s->prefetch;

    s->prefetch = next;
    pthread_mutex_unlock(&w->lock);
    return old;
}

void walks_prefetched(struct walks *w, const struct caller *who, const struct found *found,
                      struct value contents)
{
    uint64_t call = contents.len > 0 && S_ISREG(found->meta.mode) ? inspect_open_call(who->pid) : 0;
    struct prefetch p = {call, who->uid, found->version, clock_awake_us() + PREFETCH_US, {0}};

    if (call == 0)
        return;
    p.contents = value_ref(contents);
    p = exchange(w, who, p);
    value_fini(&p.contents);
}

struct pinned *walks_take_contents(struct walks *w, const struct caller *who,
                                   const struct found *found)
{
    struct prefetch p = exchange(w, who, (struct prefetch){0});
    bool fits = clock_awake_us() < p.until_us && ballot_cmp(p.version, found->version) == 0 &&
                p.uid == who->uid && p.call == inspect_open_call(who->pid);
    struct pinned *pinned = fits ? pinned_of_value(p.contents) : NULL;

    value_fini(&p.contents);
    return pinned;
}

bool walks_note_astray(struct walks *w, const struct caller *who)
{
    _Atomic pid_t *slot = &w->astray[(unsigned)who->pid % N_SLOTS];
    pid_t other = *slot;

    assert(who->pid > 0);
    if (other != 0 && other != who->pid && inspect_syscall(other) == SYSCALL_MAKE)
        return false;
    return atomic_compare_exchange_strong(slot, &other, who->pid);
}

bool walks_take_astray(struct walks *w, const struct caller *who)
{
    pid_t thread = who->pid;

    return thread > 0 &&
           atomic_compare_exchange_strong(&w->astray[(unsigned)thread % N_SLOTS], &thread, 0);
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
