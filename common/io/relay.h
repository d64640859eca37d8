/*
 * relay.h - hands bytes from a thread that must not wait for a disk to a worker that may: in order,
 * in larger pieces, and with a bound on how many wait.
 *
 * The producer adds bytes and is told to pause while the consumer is behind. The consumer takes
 * them on one of the workers, one piece at a time. The relay owns arg, which all callbacks get, and
 * frees it once neither side can reach it any more.
 */
#ifndef KVFS_COMMON_IO_RELAY_H
#define KVFS_COMMON_IO_RELAY_H

#include "common/base/buf.h"
#include "common/io/workers.h"

struct relay;

/* Bytes that wait when relay_add() returns RELAY_FULL; as many again may be with the worker. */
#define RELAY_LEN (256u << 10)
#define RELAY_FULL 1

struct relay_ops {
    /* On a worker: takes the next bytes. Not called again once it has returned an error. */
    int (*take)(void *arg, struct span part);
    /*
     * On a worker: there is room again. Comes once for each RELAY_FULL, perhaps before the
     * relay_add() that reports it has returned.
     */
    void (*room)(void *arg);
    /*
     * On a worker, once, after relay_end(). err is 0 if all bytes were taken, else the reason;
     * -ECANCELED: the workers are hurried.
     */
    void (*ended)(void *arg, int err);
    /* On any thread, as the last callback: frees arg. */
    void (*free)(void *arg);
};

/* Borrows ops, and on success takes ownership of arg. 0 or -ENOMEM. */
int relay_new(struct workers *w, const struct relay_ops *ops, void *arg, struct relay **out);
/*
 * Copies bytes in. 0; RELAY_FULL: taken, but add no more before room(); or why nothing is taken any
 * more: the error of take(), -ENOMEM, -ECANCELED. Never blocks, like all functions here.
 */
int relay_add(struct relay *r, struct span part);
/* Ends the input. ended() follows on a worker, perhaps before this function returns. */
void relay_end(struct relay *r);
/*
 * For the producer, when it is done with the relay. After this no callback but free() begins,
 * though one may still be running. NULL is allowed.
 */
void relay_free(struct relay *r);

#endif
