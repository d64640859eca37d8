/* actor.c - schedules the lock manager's activities on the client's loop. */
#include "common/lock/internal.h"

static void make_ready(struct actor *a)
{
    if (list_empty(&a->ready_link))
        list_insert(&a->m->ready, &a->ready_link);
}

static void run_and_unlock(struct lock_manager *m)
{
    void (*idle)(void *arg) = NULL;

    while (m->state != MANAGER_STOPPED && !list_empty(&m->ready)) {
        struct actor *a = container_of(m->ready.next, struct actor, ready_link);

        list_remove(&a->ready_link);
        if (a->op == NULL)
            a->step(a);
    }
    if (m->n_ops == 0) {
        idle = m->idle;
        m->idle = NULL;
    }
    pthread_mutex_unlock(&m->mutex);
    if (idle != NULL)
        idle(m->idle_arg);
}

static void on_timer(struct timer *t)
{
    struct actor *a = container_of(t, struct actor, timer);

    pthread_mutex_lock(&a->m->mutex);
    actor_yield(a);
}

void actor_init(struct actor *a, struct lock_manager *m, void (*step)(struct actor *a))
{
    *a = (struct actor){.m = m, .step = step, .timer.fire = on_timer};
    list_init(&a->ready_link);
    list_insert(&m->actors, &a->link);
}

void actor_fini(struct actor *a)
{
    if (a->m->state != MANAGER_STOPPED) /* otherwise the transport may be gone */
        actor_sleep(a, NEVER);
    list_remove(&a->link);
    list_remove(&a->ready_link);
}

void actor_wake(struct actor *a)
{
    struct lock_manager *m = a->m;

    make_ready(a);
    if (!m->woken && m->state != MANAGER_STOPPED) {
        m->woken = true;
        m->opts.wake(m->opts.arg);
    }
}

void actor_sleep(struct actor *a, uint64_t until_us)
{
    struct transport *t = a->m->transport;

    if (until_us == NEVER)
        t->ops->timer_clear(t, &a->timer);
    else
        t->ops->timer_set(t, &a->timer, until_us);
}

void actor_await(struct actor *a, struct op *op)
{
    a->op = op;
    if (op != NULL)
        a->m->n_ops++;
    else
        actor_sleep(a, manager_now_us(a->m) + RETRY_US);
}

void actor_resume(struct actor *a)
{
    pthread_mutex_lock(&a->m->mutex);
    a->op = NULL;
    a->m->n_ops--;
}

void actor_yield(struct actor *a)
{
    make_ready(a);
    run_and_unlock(a->m);
}

void lock_manager_run(struct lock_manager *m)
{
    pthread_mutex_lock(&m->mutex);
    m->woken = false;
    run_and_unlock(m);
}

void lock_manager_stop(struct lock_manager *m, void (*idle)(void *arg), void *arg)
{
    lock_manager_drain(m);
    pthread_mutex_lock(&m->mutex);
    m->state = MANAGER_STOPPED;
    m->idle = idle;
    m->idle_arg = arg;
    for (struct list *l = m->actors.next; l != &m->actors; l = l->next) {
        struct actor *a = container_of(l, struct actor, link);

        actor_sleep(a, NEVER);
        op_cancel(a->op);
    }
    run_and_unlock(m);
}
