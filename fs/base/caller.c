/* caller.c - the program behind a call, and how its wait can end early. */
#include "fs/base/caller.h"

#include <errno.h>
#include <linux/capability.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/client/round/placement.h"
#include "fs/base/inspect.h"
#include "fs/base/program_names.h"

#define WAIT_STEP_US 100000u
#define COMPANY_US 1000000u /* a rename holds its directories during its lookups too */
#define STUCK_US 500000u    /* in a shorter wait, the nodes may only be busy */
#define POOL_MAX 64u

struct callers {
    struct outage_policy policy;
    _Atomic uint64_t crowded_us; /* when a path walk last came while n_in_dirs was not 0 */
    pthread_mutex_t lock; /* guards all below; taken before the locks of what ends a wait */
    pthread_cond_t changed;
    unsigned n_in_dirs;  /* calls under way that may be part of a rename */
    struct list all;     /* struct caller: calls under way, oldest first */
    struct list watched; /* those with a deadline, or a signal that has not ended them */
    struct waiter *pool[POOL_MAX];
    unsigned n_pool;
    struct call_tally tally;
    struct program_names names; /* has its own lock */
    bool stop, sleeps; /* the thread is to end; it waits without a time limit */
    pthread_t thread;
};

/* --- signals ---------------------------------------------------------------------------------- */

static uint64_t bit(int sig)
{
    return 1ull << (sig - 1);
}

bool callers_lack_quorum(const struct callers *c)
{
    const struct health *h = c->policy.health;

    return h != NULL && !placement_covers(health_layout(h), h, health_fit);
}

static bool lacks_quorum(const struct caller *who)
{
    return callers_lack_quorum(who->callers);
}

/* True if the thread has a pending signal that ends its call. A thread that cannot be inspected
 * may only have had a timer signal, so its call runs on until it completes or times out. */
static bool told_to_stop(const struct caller *who)
{
    const uint64_t harmless = bit(SIGCHLD) | bit(SIGURG) | bit(SIGWINCH) | bit(SIGCONT) |
                              bit(SIGTSTP) | bit(SIGTTIN) | bit(SIGTTOU) | bit(SIGSTOP);
    const uint64_t wish = bit(SIGINT) | bit(SIGQUIT) | bit(SIGTERM) | bit(SIGHUP);
    uint64_t caught = 0, due = inspect_signals(who->pid, &caught);
    bool may_unlock = who->call == CALL_FLUSH || who->call == CALL_LOCK;
    bool is_slow = caller_age_us(who) >= STUCK_US;

    /* On a healthy cluster, the locks of a killed process are free by the time that it has died. */
    if ((due & ~caught & ~harmless) != 0)
        return !may_unlock || is_slow || lacks_quorum(who);
    return (due & wish) != 0 && !who->callers->policy.hard && is_slow && lacks_quorum(who);
}

static void stop_one_locked(struct caller *who, enum caller_state why)
{
    if (caller_stopped(who))
        return;
    who->state = why;
    list_remove(&who->watched);
    if (who->waiter != NULL)
        waiter_interrupt(who->waiter);
    if (who->on_stop != NULL)
        who->on_stop(who);
}

/* Helpers are younger than the caller that they help. */
static void stop_locked(struct caller *who, enum caller_state why)
{
    if (caller_stopped(who))
        return;
    stop_one_locked(who, why);
    if (!who->has_helpers)
        return;
    for (struct list *l = who->link.next; l != &who->callers->all; l = l->next) {
        if (container_of(l, struct caller, link)->helped == who)
            stop_one_locked(container_of(l, struct caller, link), why);
    }
}

void caller_stop(struct caller *who)
{
    pthread_mutex_lock(&who->callers->lock);
    stop_locked(who, CALLER_INTERRUPTED);
    pthread_mutex_unlock(&who->callers->lock);
}

void caller_time_out(struct caller *who)
{
    pthread_mutex_lock(&who->callers->lock);
    stop_locked(who, CALLER_TIMED_OUT);
    pthread_mutex_unlock(&who->callers->lock);
}

int caller_result(const struct caller *who, int err)
{
    return err == -EINTR && who->state == CALLER_TIMED_OUT ? -EHOSTDOWN : err;
}

static void watch_locked(struct caller *who)
{
    if (list_empty(&who->watched) && !caller_stopped(who)) {
        list_insert(&who->callers->watched, &who->watched);
        if (who->callers->sleeps)
            pthread_cond_signal(&who->callers->changed);
    }
}

void caller_signalled(struct caller *who)
{
    bool stops = told_to_stop(who);

    pthread_mutex_lock(&who->callers->lock);
    who->is_polled = true;
    if (stops)
        stop_locked(who, CALLER_INTERRUPTED);
    else
        watch_locked(who);
    pthread_mutex_unlock(&who->callers->lock);
}

void callers_poll_signals(struct callers *c)
{
    pthread_mutex_lock(&c->lock);
    for (struct list *l = c->all.next; l != &c->all; l = l->next) {
        struct caller *who = container_of(l, struct caller, link);

        if (who->pid != 0) {
            who->is_polled = true;
            watch_locked(who);
        }
    }
    pthread_mutex_unlock(&c->lock);
}

void caller_limit_outage(struct caller *who, uint32_t limit_ms)
{
    pthread_mutex_lock(&who->callers->lock);
    who->deadline_us = who->begun_us + limit_ms * UINT64_C(1000);
    watch_locked(who);
    pthread_mutex_unlock(&who->callers->lock);
}

void caller_limit_to_timeout(struct caller *who)
{
    if (who->callers->policy.hard)
        caller_limit_outage(who, who->callers->policy.timeout_ms);
}

void caller_leave_thread(struct caller *who, void (*on_stop)(struct caller *who))
{
    struct callers *c = who->callers;

    pthread_mutex_lock(&c->lock);
    who->on_stop = on_stop;
    if (caller_stopped(who))
        on_stop(who);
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
            c->sleeps = true;
            pthread_cond_wait(&c->changed, &c->lock);
            c->sleeps = false;
        }
        if (!c->stop)
            caller_wait_step(&c->changed, &c->lock);
        for (struct list *l = c->watched.next, *next; l != &c->watched; l = next) {
            struct caller *who = container_of(l, struct caller, watched);

            next = l->next;
            if (who->deadline_us != 0 && clock_now_us() >= who->deadline_us && lacks_quorum(who))
                stop_locked(who, CALLER_TIMED_OUT);
            else if (who->is_polled && told_to_stop(who))
                stop_locked(who, CALLER_INTERRUPTED);
            if (next != &c->watched && list_empty(next)) /* that was one of its helpers */
                next = c->watched.next;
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
    program_names_init(&c->names);
    err = -pthread_create(&c->thread, NULL, watch, c);
    if (err < 0) {
        program_names_fini(&c->names);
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
    program_names_fini(&c->names);
    pthread_cond_destroy(&c->changed);
    pthread_mutex_destroy(&c->lock);
    free(c);
}

void callers_set_policy(struct callers *c, struct outage_policy policy)
{
    c->policy = policy;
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
    if (call != CALL_NONE)
        call_tally_add(&c->tally, pid, uid, who->begun_us);
    list_insert(&c->all, &who->link);
    pthread_mutex_unlock(&c->lock);
}

size_t callers_recent(struct callers *c, struct thread_calls out[TALLY_SLOTS])
{
    size_t n;

    pthread_mutex_lock(&c->lock);
    n = call_tally_list(&c->tally, clock_now_us(), out);
    pthread_mutex_unlock(&c->lock);
    return n;
}

void caller_begin_helper(struct caller *who, struct caller *helper)
{
    struct callers *c = who->callers;

    caller_begin(c, CALL_NONE, 0, 0, who->pid, helper);
    helper->moves = who->moves;
    helper->is_passive = who->is_passive;
    pthread_mutex_lock(&c->lock);
    helper->helped = who;
    who->has_helpers = true;
    if (caller_stopped(who))
        stop_one_locked(helper, who->state);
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
    buf_fini(&who->lineage);
}

void callers_stop_others(struct callers *c, const struct caller *spared)
{
    pthread_mutex_lock(&c->lock);
    for (struct list *l = c->all.next; l != &c->all; l = l->next) {
        struct caller *who = container_of(l, struct caller, link);

        if (who != spared)
            stop_locked(who, CALLER_INTERRUPTED);
    }
    pthread_mutex_unlock(&c->lock);
}

void callers_stop_all(struct callers *c)
{
    callers_stop_others(c, NULL);
}

void callers_stop_threadless(struct callers *c)
{
    pthread_mutex_lock(&c->lock);
    for (struct list *l = c->all.next; l != &c->all; l = l->next) {
        struct caller *who = container_of(l, struct caller, link);

        if (who->on_stop != NULL)
            stop_locked(who, CALLER_INTERRUPTED);
    }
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

struct authorship caller_authorship(const struct caller *who)
{
    const struct caller *program = who->helped != NULL ? who->helped : who;
    struct authorship by = {.who.uid = program->uid};

    if (program->pid != 0)
        program_names_find(&program->callers->names, program->pid, &by.who);
    return by;
}

uid_t caller_host_uid(const struct caller *who)
{
    return who->is_mapped ? inspect_fsuid(who->pid) : who->uid;
}

bool caller_owns_mount(const struct caller *who)
{
    uid_t uid = caller_host_uid(who);

    return uid == 0 || uid == geteuid();
}

bool caller_may_set_gid(const struct caller *who, gid_t group)
{
    if (who->is_judged)
        return who->keeps_setid;
    return who->gid == group ||
           (caller_is_root(who) && inspect_capability(who->pid, CAP_FSETID) != 0) ||
           inspect_is_in_group(who->pid, group);
}
