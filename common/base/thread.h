/* thread.h - starts a thread that leaves signals to the program's other threads. */
#ifndef KVFS_COMMON_BASE_THREAD_H
#define KVFS_COMMON_BASE_THREAD_H

#include <pthread.h>
#include <signal.h>

/*
 * Returns 0 or -errno. The signals of faults stay unblocked, since a blocked one would bypass the
 * handlers of a sanitizer and of kvfs.
 */
static inline int thread_start_masked(pthread_t *thread, void *(*run)(void *), void *arg)
{
    sigset_t blocked, before;
    int err;

    sigfillset(&blocked);
    sigdelset(&blocked, SIGBUS);
    sigdelset(&blocked, SIGFPE);
    sigdelset(&blocked, SIGILL);
    sigdelset(&blocked, SIGSEGV);
    sigdelset(&blocked, SIGTRAP);
    pthread_sigmask(SIG_SETMASK, &blocked, &before); /* the thread inherits the mask */
    err = -pthread_create(thread, NULL, run, arg);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return err;
}

#endif
