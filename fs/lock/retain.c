/*
 * retain.c - locks that their owners have given up while the data under them could not be stored.
 * The mount keeps such a lock until that data is stored, or until its lease is revoked.
 */
#include "fs/lock/internal.h"

#include <stdlib.h>

#define RETRY_US 250000u

/* A release that is put off. Only the task removes one from the list. */
struct retained {
    struct list link;
    struct file *file; /* referenced */
    struct holding held;
    struct lock_request release;
    int err; /* why */
};

static struct retained *retained_at(struct list *link)
{
    return container_of(link, struct retained, link);
}

/* Returns the oldest release of the request's owner and file, or NULL. */
static struct retained *find_locked(struct locks *ls, const struct lock_request *rq)
{
    for (struct list *l = ls->retained.next; l != &ls->retained; l = l->next) {
        struct retained *r = retained_at(l);

        if (r->held.file == rq->file && lock_same_owner(&r->held.whole, &rq->lock))
            return r;
    }
    return NULL;
}

bool retained_has(struct locks *ls, const struct lock_request *rq)
{
    bool has;

    pthread_mutex_lock(&ls->mutex);
    has = find_locked(ls, rq) != NULL;
    pthread_mutex_unlock(&ls->mutex);
    return has;
}

int retained_lock_add(struct locks *ls, struct file *f, const struct holding *held,
                      const struct lock_request *release, int why)
{
    struct retained *r = malloc(sizeof(*r));

    if (r == NULL)
        return -ENOMEM;
    *r = (struct retained){.file = inode_file(ls->fs->inodes, file_inode(f)),
                           .held = *held,
                           .release = *release,
                           .err = why < 0 && why != -EINTR ? why : -EHOSTDOWN};
    pthread_mutex_lock(&ls->mutex);
    list_insert(&ls->retained, &r->link);
    pthread_mutex_unlock(&ls->mutex);
    bg_task_wake(&ls->unlocker);
    return 0;
}

/* Time alone does not end the wait: on a slow link, storing the data may take any time. */
int retained_await(struct locks *ls, struct caller *who, const struct lock_request *rq)
{
    uint64_t limit_us = client_limit_ms(ls->opts.client) * UINT64_C(1000);
    const struct retained *r;
    int err = 0;

    pthread_mutex_lock(&ls->mutex);
    while (err == 0 && (r = find_locked(ls, rq)) != NULL) {
        if (caller_stopped(who))
            err = -EINTR;
        else if (caller_age_us(who) >= limit_us && ls->unlock_failed_us >= who->begun_us)
            err = r->err;
        else
            caller_wait_step(&ls->ended, &ls->mutex);
    }
    pthread_mutex_unlock(&ls->mutex);
    return err;
}

/* --- the task --- */

static void retained_free(struct locks *ls, struct retained *r)
{
    pthread_mutex_lock(&ls->mutex);
    list_remove(&r->link);
    pthread_cond_broadcast(&ls->ended);
    pthread_mutex_unlock(&ls->mutex);
    file_put(ls->fs, r->file);
    free(r);
}

static bool try_release(struct locks *ls, struct retained *r, const atomic_bool *stop)
{
    struct caller who;
    bool released;

    caller_begin(ls->opts.callers, CALL_NONE, 0, 0, 0, &who);
    caller_limit_to_timeout(&who); /* the next lock's files may have a quorum */
    released = !*stop &&
               (r->held.term != ls->fs->fence.term ||
                flush_guarded(ls, &who, r->file, &r->held).unstored == UNSTORED_NONE) &&
               release_range(ls, &who, r->file, r->release) == 0;
    caller_end(&who);
    return released;
}

static int release_stored(void *arg, struct bg_step *step)
{
    struct locks *ls = arg;
    bool is_idle;

    pthread_mutex_lock(&ls->mutex);
    for (struct list *l = ls->retained.next, *next; l != &ls->retained; l = next) {
        struct retained *r = retained_at(l);

        next = l->next;
        if (find_locked(ls, &r->release) != r) /* an owner's ranges may overlap */
            continue;
        pthread_mutex_unlock(&ls->mutex);
        if (try_release(ls, r, step->stop)) {
            retained_free(ls, r);
            step->n_done++;
        } else {
            ls->unlock_failed_us = clock_now_us();
        }
        pthread_mutex_lock(&ls->mutex);
    }
    is_idle = list_empty(&ls->retained);
    pthread_mutex_unlock(&ls->mutex);
    step->pause_us = is_idle ? BG_UNTIL_WOKEN : RETRY_US;
    return is_idle ? BG_IDLE : BG_WORKING;
}

int retained_start(struct locks *ls)
{
    static const struct bg_type type = {.name = "unlock", .unit = "locks", .step = release_stored};

    return bg_task_start(&ls->unlocker, &type, ls);
}

void retained_stop(struct locks *ls)
{
    bg_task_cancel(&ls->unlocker);
    callers_stop_all(ls->opts.callers);
    bg_task_stop(&ls->unlocker);
    for (struct list *l = ls->retained.next, *next; l != &ls->retained; l = next) {
        next = l->next;
        retained_free(ls, retained_at(l));
    }
}
