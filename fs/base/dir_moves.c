/* dir_moves.c - keeps calls out of a directory while this mount moves it. */
#include "fs/base/dir_moves.h"

#include <errno.h>

void dir_moves_init(struct dir_moves *d)
{
    *d = (struct dir_moves){0};
    list_init(&d->moves);
    list_init(&d->uses);
    pthread_mutex_init(&d->lock, NULL);
    pthread_cond_init(&d->changed, NULL);
}

void dir_moves_fini(struct dir_moves *d)
{
    pthread_cond_destroy(&d->changed);
    pthread_mutex_destroy(&d->lock);
}

/* --- moving ----------------------------------------------------------------------------------- */

static bool is_used_locked(const struct dir_moves *d, struct span prefix)
{
    bool used = false;

    for (struct list *at = d->uses.next; at != &d->uses && !used; at = at->next)
        used = span_has_prefix(container_of(at, struct dir_use, link)->prefix, prefix);
    return used;
}

static void end_locked(struct dir_moves *d, struct dir_move *m)
{
    list_remove(&m->link);
    d->n--;
    d->n_ended++;
    pthread_cond_broadcast(&d->changed);
}

int dir_moves_begin(struct dir_moves *d, struct caller *who, struct dir_move *m, struct span from)
{
    *m = (struct dir_move){.from = from};
    pthread_mutex_lock(&d->lock);
    list_insert(&d->moves, &m->link);
    d->n++;
    while (is_used_locked(d, from) && !caller_stopped(who))
        caller_wait_step(&d->changed, &d->lock);
    m->alone = !is_used_locked(d, from);
    if (!m->alone)
        end_locked(d, m);
    pthread_mutex_unlock(&d->lock);
    return m->alone ? 0 : -EINTR;
}

void dir_moves_end(struct dir_moves *d, struct dir_move *m)
{
    pthread_mutex_lock(&d->lock);
    end_locked(d, m);
    pthread_mutex_unlock(&d->lock);
}

/* True if the key lies in a directory that is to move. alone: only if all calls have left it; until
 * then those that are in it go on. */
static bool has_locked(const struct dir_moves *d, struct span key, bool alone)
{
    bool has = false;

    for (struct list *at = d->moves.next; at != &d->moves && !has; at = at->next) {
        const struct dir_move *m = container_of(at, struct dir_move, link);

        has = (m->alone || !alone) && span_has_prefix(key, m->from);
    }
    return has;
}

bool dir_moves_has(struct dir_moves *d, struct span key)
{
    bool has;

    if (d->n == 0)
        return false;
    pthread_mutex_lock(&d->lock);
    has = has_locked(d, key, true);
    pthread_mutex_unlock(&d->lock);
    return has;
}

/* --- using ------------------------------------------------------------------------------------ */

uint64_t dir_moves_ended(struct dir_moves *d)
{
    uint64_t n_ended;

    pthread_mutex_lock(&d->lock);
    n_ended = d->n_ended;
    pthread_mutex_unlock(&d->lock);
    return n_ended;
}

int dir_moves_enter(struct dir_moves *d, uint64_t n_ended, struct dir_use *a, struct dir_use *b)
{
    int err = 0;

    pthread_mutex_lock(&d->lock);
    if (d->n_ended != n_ended)
        err = LOOK_AGAIN;
    else if (has_locked(d, a->prefix, false) || (b != NULL && has_locked(d, b->prefix, false)))
        err = -EBUSY;
    if (err == 0)
        list_insert(&d->uses, &a->link);
    if (err == 0 && b != NULL)
        list_insert(&d->uses, &b->link);
    pthread_mutex_unlock(&d->lock);
    return err;
}

void dir_moves_leave(struct dir_moves *d, struct dir_use *u)
{
    pthread_mutex_lock(&d->lock);
    list_remove(&u->link);
    if (d->n > 0)
        pthread_cond_broadcast(&d->changed);
    pthread_mutex_unlock(&d->lock);
}

void dir_moves_wait_step(struct dir_moves *d, uint64_t n_ended)
{
    pthread_mutex_lock(&d->lock);
    if (d->n > 0 && d->n_ended == n_ended)
        caller_wait_step(&d->changed, &d->lock);
    pthread_mutex_unlock(&d->lock);
}
