/*
 * thread_start.c - gives each thread of kvfs a stack for the crash guard, whichever module starts
 * it. The linker sends all calls of pthread_create() here.
 */
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#include "fs/base/crash_guard.h"

typedef void *thread_fn(void *arg);

int __real_pthread_create(pthread_t *thread, const pthread_attr_t *attr, thread_fn *fn, void *arg);
int __wrap_pthread_create(pthread_t *thread, const pthread_attr_t *attr, thread_fn *fn, void *arg);

struct start {
    thread_fn *fn;
    void *arg;
};

static void *run(void *arg)
{
    struct start start = *(struct start *)arg;
    struct crash_stack stack; /* takes no memory until it is used */
    void *result;

    free(arg);
    crash_stack_begin(&stack);
    result = start.fn(start.arg);
    crash_stack_end(&stack);
    return result;
}

int __wrap_pthread_create(pthread_t *thread, const pthread_attr_t *attr, thread_fn *fn, void *arg)
{
    struct start *start = malloc(sizeof(*start));
    int err;

    if (start == NULL)
        return EAGAIN;
    *start = (struct start){fn, arg};
    err = __real_pthread_create(thread, attr, run, start);
    if (err != 0)
        free(start);
    return err;
}
