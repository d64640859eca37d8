/* watch.c - the task that probes the store. */
#include "node/store/watch.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/bg_task.h"
#include "common/base/log.h"

struct watch {
    struct store *store;
    struct clock *clock;
    void (*on_unfit)(void *arg);
    void *arg;
    bool unfit_told; /* used by the thread that probes */
    struct bg_task task;
    _Atomic int state;
    _Atomic uint64_t since_us; /* when the state last changed between 0 and an error */
    _Atomic uint64_t begun_us; /* when the present probe began; 0: there is none */
};

static int probe(void *arg, struct bg_step *step)
{
    struct watch *w = arg;
    int was = atomic_load(&w->state), now;

    atomic_store(&w->begun_us, w->clock->mono_us(w->clock));
    if (w->store->ops->tend != NULL)
        w->store->ops->tend(w->store);
    now = w->store->ops->probe(w->store);
    atomic_store(&w->begun_us, 0);
    atomic_store(&w->state, now);
    if ((now == 0) != (was == 0))
        atomic_store(&w->since_us, w->clock->mono_us(w->clock));
    if (now != 0)
        store_explain(w->store, now, &step->why);
    if (now != 0 && was == 0)
        log_event(EVENT_STORE_FAILED, "error=%s", log_text(step->why.msg));
    if (now == 0 && was != 0)
        log_event(EVENT_STORE_WELL_AGAIN, "probe=ok");
    if (!w->unfit_told && (w->store->ops->damage(w->store, NULL) < 0 || store_is_stuck(w->store))) {
        w->unfit_told = true;
        w->on_unfit(w->arg);
    }
    step->n_done++;
    step->pause_us = WATCH_PERIOD_US;
    return now;
}

static const struct bg_type probing = {"store-watch", "probes", probe, .delay_us = WATCH_PERIOD_US};

int watch_new(struct store *store, struct clock *clock, void (*on_unfit)(void *arg), void *arg,
              struct watch **out)
{
    struct watch *w = calloc(1, sizeof(*w));
    int r;

    if (w == NULL)
        return -ENOMEM;
    w->store = store;
    w->clock = clock;
    w->on_unfit = on_unfit;
    w->arg = arg;
    w->since_us = clock->mono_us(clock);
    (void)probe(w, &(struct bg_step){0});
    r = bg_task_start(&w->task, &probing, w);
    if (r < 0)
        free(w);
    else
        *out = w;
    return r;
}

void watch_free(struct watch *w)
{
    if (w != NULL)
        bg_task_stop(&w->task);
    free(w);
}

bool watch_is_stalled(struct watch *w)
{
    uint64_t begun = atomic_load(&w->begun_us);

    return begun != 0 && w->clock->mono_us(w->clock) - begun > WATCH_STUCK_US;
}

int watch_state(struct watch *w)
{
    if (watch_is_stalled(w))
        return -ETIMEDOUT;
    return w->store->ops->damage(w->store, NULL) < 0 ? -EBADMSG : atomic_load(&w->state);
}

int watch_explain(struct watch *w, struct err *why)
{
    int err = watch_state(w);

    if (err == -EBADMSG)
        err_set(why, err, "it is damaged");
    else if (err == -ETIMEDOUT)
        err_set(why, err, "its disk or store hangs: a write has taken over %u s",
                WATCH_STUCK_US / 1000000);
    else if (err < 0)
        store_explain(w->store, err, why);
    return err;
}

uint64_t watch_since_us(struct watch *w)
{
    return atomic_load(&w->since_us);
}
