/* caller.c - the program behind a call, and how its wait can end early. */
#include "fs/base/caller.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>

#include "common/base/clock.h"
#include "fs/base/inspect.h"

#define WAIT_STEP_US 100000u
#define COMPANY_US 1000000u /* a rename holds its directories during its lookups too */
#define POOL_MAX 64u

struct callers {
    _Atomic uint64_t crowded_us; /* when a path walk last came while n_in_dirs was not 0 */
    pthread_mutex_t lock; /* guards all below; only the waiters' own locks are taken under it */
    pthread_cond_t changed;
    unsigned n_in_dirs;  /* calls under way that may be part of a rename */
    struct list all;     /* struct caller: calls under way, oldest first */
    struct list watched; /* those that got a signal which did not mean "stop" */
    struct waiter *pool[POOL_MAX];
    unsigned n_pool;
    bool stop;
    pthread_t thread;
};

/* --- signals ---------------------------------------------------------------------------------- */

static uint64_t bit(int sig)
{
    return 1ull << (sig - 1);
}

/* True if the thread has a pending signal that means "stop". A thread that cannot be inspected
 * may only have had a timer signal, so its call runs on until it completes or times out. */
static bool told_to_stop(pid_t pid)
{
    const uint64_t harmless = bit(SIGCHLD) | bit(SIGURG) | bit(SIGWINCH) | bit(SIGCONT) |
                              bit(SIGTSTP) | bit(SIGTTIN) | bit(SIGTTOU) | bit(SIGSTOP);
    const uint64_t wish = bit(SIGINT) | bit(SIGQUIT) | bit(SIGTERM) | bit(SIGHUP) | bit(SIGKILL);
    uint64_t caught = 0, due = inspect_signals(pid, &caught);

    return (due & wish) != 0 || (due & ~caught & ~harmless) != 0;
}

void caller_stop(struct caller *who)
{
    atomic_store(&who->stopped, true);
    if (who->waiter != NULL)
        waiter_interrupt(who->waiter);
}

void caller_signalled(struct caller *who)
{
    struct callers *c = who->callers;

    if (told_to_stop(who->pid)) {
        caller_stop(who);
        return;
    }
    pthread_mutex_lock(&c->lock);
    if (list_empty(&who->watched)) {
        list_insert(&c->watched, &who->watched);
        pthread_cond_signal(&c->changed);
    }
    pthread_mutex_unlock(&c->lock);
}

void caller_wait_step(pthread_cond_t *cond, pthread_mutex_t *lock)
{
    struct timespec until = clock_after_us(WAIT_STEP_US);

    pthread_cond_clockwait(cond, lock, CLOCK_MONOTONIC, &until);
}

static void *watch(void *arg)
{
    struct callers *c = (struct callers *)arg;

    pthread_mutex_lock(&c->lock);
    while (!c->stop) {
        if (list_empty(&c->watched)) {
            pthread_cond_wait(&c->changed, &c->lock);
            continue;
        }
        caller_wait_step(&c->changed, &c->lock);
        for (struct list *l = c->watched.next, *next; l != &c->watched; l = next) {
            struct caller *who = container_of(l, struct caller, watched);

            next = l->next;
            if (told_to_stop(who->pid)) {
                list_remove(l);
                caller_stop(who);
            }
        }
    }
    pthread_mutex_unlock(&c->lock);
    return NULL;
}

/* --- calls ------------------------------------------------------------------------------------ */

int callers_new(struct callers **out)
{
    struct callers *c = calloc(1, sizeof(*c));
    int err;

    if (c == NULL)
        return -ENOMEM;
    pthread_mutex_init(&c->lock, NULL);
    pthread_cond_init(&c->changed, NULL);
    list_init(&c->all);
    list_init(&c->watched);
    err = -pthread_create(&c->thread, NULL, watch, c);
    if (err < 0) {
        pthread_cond_destroy(&c->changed);
        pthread_mutex_destroy(&c->lock);
        free(c);
        return err;
    }
    pthread_setname_np(c->thread, "signals");
    *out = c;
    return 0;
}

void callers_free(struct callers *c)
{
    if (c == NULL)
        return;
    pthread_mutex_lock(&c->lock);
    c->stop = true;
    pthread_cond_signal(&c->changed);
    pthread_mutex_unlock(&c->lock);
    pthread_join(c->thread, NULL);
    for (unsigned i = 0; i < c->n_pool; i++)
        waiter_free(c->pool[i]);
    pthread_cond_destroy(&c->changed);
    pthread_mutex_destroy(&c->lock);
    free(c);
}

static bool holds_dir(const struct caller *who)
{
    return who->call == CALL_LOOKUP || who->call == CALL_RENAME;
}

void caller_begin(struct callers *c, enum fs_call call, uid_t uid, gid_t gid, pid_t pid,
                  struct caller *who)
{
    struct waiter *w = NULL;

    *who = (struct caller){
        .call = call, .begun_us = clock_now_us(), .uid = uid, .gid = gid, .pid = pid, .callers = c};
    list_init(&who->watched);
    pthread_mutex_lock(&c->lock);
    if (c->n_pool > 0) {
        w = c->pool[--c->n_pool];
    } else {
        pthread_mutex_unlock(&c->lock);
        if (waiter_new(&w) < 0)
            w = NULL; /* then this call cannot be interrupted */
        pthread_mutex_lock(&c->lock);
    }
    who->waiter = w; /* from here on other threads can end its wait */
    if ((call == CALL_GETATTR || call == CALL_LOOKUP) && c->n_in_dirs > 0)
        c->crowded_us = who->begun_us;
    c->n_in_dirs += holds_dir(who);
    list_insert(&c->all, &who->link);
    pthread_mutex_unlock(&c->lock);
}

uint64_t caller_age_us(const struct caller *who)
{
    return clock_now_us() - who->begun_us;
}

void caller_end(struct caller *who)
{
    struct callers *c = who->callers;

    pthread_mutex_lock(&c->lock);
    c->n_in_dirs -= holds_dir(who);
    list_remove(&who->link);
    list_remove(&who->watched);
    /* An interrupted waiter stays interrupted, so it cannot be reused. */
    if (!caller_stopped(who) && who->waiter != NULL && c->n_pool < POOL_MAX) {
        c->pool[c->n_pool++] = who->waiter;
        who->waiter = NULL;
    }
    pthread_mutex_unlock(&c->lock);
    waiter_free(who->waiter);
}

void callers_stop_all(struct callers *c)
{
    pthread_mutex_lock(&c->lock);
    for (struct list *l = c->all.next; l != &c->all; l = l->next)
        caller_stop(container_of(l, struct caller, link));
    pthread_mutex_unlock(&c->lock);
}

bool callers_wait_in(struct callers *c, uint64_t dir, uint64_t age_us)
{
    bool found = false;

    pthread_mutex_lock(&c->lock);
    for (struct list *l = c->all.next; l != &c->all && !found; l = l->next) {
        const struct caller *who = container_of(l, struct caller, link);

        found = who->dir == dir && caller_age_us(who) > age_us;
    }
    pthread_mutex_unlock(&c->lock);
    return found;
}

bool caller_has_company(const struct caller *who)
{
    return who->callers->crowded_us + COMPANY_US > who->begun_us;
}

size_t callers_list(struct callers *c, struct call_info *out, size_t max)
{
    size_t n = 0;

    pthread_mutex_lock(&c->lock);
    for (struct list *l = c->all.next; l != &c->all; l = l->next, n++) {
        const struct caller *who = container_of(l, struct caller, link);

        if (n < max)
            out[n] = (struct call_info){who->call, who->pid, who->begun_us};
    }
    pthread_mutex_unlock(&c->lock);
    return n;
}

bool caller_may_set_gid(const struct caller *who, gid_t group)
{
    return caller_keeps_privileges(who) || who->gid == group ||
           inspect_is_in_group(who->pid, group);
}
