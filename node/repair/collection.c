/* collection.c - the block collector's thread. A long step of the scrub must not delay it. */
#include "node/repair/collection.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdlib.h>

struct collection {
    struct replica *replica;
    pthread_t thread;
    sem_t stop;
};

static void *run(void *arg)
{
    struct collection *c = arg;
    struct timespec next;

    do
        next = clock_after_us(replica_collect(c->replica));
    while (sem_clockwait(&c->stop, CLOCK_MONOTONIC, &next) != 0);
    return NULL;
}

int collection_start(struct replica *r, struct collection **out)
{
    struct collection *c = calloc(1, sizeof(*c));
    int err;

    if (c == NULL)
        return -ENOMEM;
    c->replica = r;
    sem_init(&c->stop, 0, 0);
    err = pthread_create(&c->thread, NULL, run, c);
    if (err != 0) {
        sem_destroy(&c->stop);
        free(c);
        return -err;
    }
    pthread_setname_np(c->thread, "kv-collect");
    *out = c;
    return 0;
}

void collection_stop(struct collection *c)
{
    if (c == NULL)
        return;
    sem_post(&c->stop);
    pthread_join(c->thread, NULL);
    sem_destroy(&c->stop);
    free(c);
}
