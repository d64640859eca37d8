/* stepper.c - each kind of upkeep has a thread, so a long step delays no other work. */
#include "node/upkeep/stepper.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdbool.h>
#include <stdlib.h>

#include "common/base/clock.h"

struct stepper {
    step_fn *step;
    void *arg;
    pthread_t thread;
    sem_t wake;
    _Atomic bool stop;
};

static void *run(void *arg)
{
    struct stepper *s = arg;

    while (!s->stop) {
        struct timespec next = clock_after_us(s->step(s->arg));

        (void)sem_clockwait(&s->wake, CLOCK_MONOTONIC, &next);
    }
    return NULL;
}

int stepper_start(const char *name, step_fn *step, void *arg, struct stepper **out)
{
    struct stepper *s = calloc(1, sizeof(*s));
    int err;

    if (s == NULL)
        return -ENOMEM;
    s->step = step;
    s->arg = arg;
    sem_init(&s->wake, 0, 0);
    err = pthread_create(&s->thread, NULL, run, s);
    if (err != 0) {
        stepper_free(s);
        return -err;
    }
    pthread_setname_np(s->thread, name);
    *out = s;
    return 0;
}

void stepper_wake(struct stepper *s)
{
    if (s != NULL)
        sem_post(&s->wake);
}

void stepper_stop(struct stepper *s)
{
    if (s == NULL)
        return;
    s->stop = true;
    stepper_wake(s);
    pthread_join(s->thread, NULL);
}

void stepper_free(struct stepper *s)
{
    if (s != NULL)
        sem_destroy(&s->wake);
    free(s);
}
