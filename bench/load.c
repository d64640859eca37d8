#include "bench/load.h"

#include <err.h>
#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

enum { THREADS_MAX = 1024 };

struct load {
    void (*prepare)(void);
    load_op *op;
    long count;
    double limit_ms;
    pthread_barrier_t prepared;
    atomic_long next;
    double start_ms;    /* written by the thread that runs index 0 */
    double *latency_ms; /* by index */
};

static double now_ms(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec * 1e3 + (double)t.tv_nsec / 1e6;
}

long load_number(const char *text, long max)
{
    char *end;
    long n = strtol(text, &end, 10);

    if (*end != '\0' || n < 1 || n > max)
        errx(2, "'%s' is not a number from 1 to %ld", text, max);
    return n;
}

static void *work(void *arg)
{
    struct load *load = arg;

    if (load->prepare != NULL)
        load->prepare();
    pthread_barrier_wait(&load->prepared);

    double now = now_ms(), deadline = now + load->limit_ms;
    while (now < deadline) {
        long index = atomic_fetch_add(&load->next, 1);
        double began = now;

        if (index >= load->count)
            break;
        if (index == 0)
            load->start_ms = began;
        load->op(index);
        now = now_ms();
        load->latency_ms[index] = now - began;
    }
    return NULL;
}

static int ascending(const void *a, const void *b)
{
    double x = *(const double *)a, y = *(const double *)b;

    return (x > y) - (x < y);
}

static void report(double *latency_ms, long n, double operations_ms, double total_ms)
{
    qsort(latency_ms, (size_t)n, sizeof *latency_ms, ascending);
    printf("{\"count\": %ld, \"rate\": %g, \"rate_before_barrier\": %g, ", n,
           (double)n * 1e3 / total_ms, (double)n * 1e3 / operations_ms);
    printf("\"p50_ms\": %g, \"p99_ms\": %g, \"max_ms\": %g}\n", latency_ms[(n - 1) / 2],
           latency_ms[n - 1 - n / 100], latency_ms[n - 1]);
}

void load_run(char *const args[3], void (*prepare)(void), load_op *op, void (*barrier)(void))
{
    pthread_t threads[THREADS_MAX];
    long n_threads = load_number(args[0], THREADS_MAX);
    struct load load = {
        .prepare = prepare,
        .op = op,
        .count = load_number(args[1], INT_MAX),
        .limit_ms = (double)load_number(args[2], INT_MAX),
    };

    load.latency_ms = calloc((size_t)load.count, sizeof *load.latency_ms);
    if (load.latency_ms == NULL)
        err(1, "latency samples");
    pthread_barrier_init(&load.prepared, NULL, (unsigned)n_threads);
    for (long i = 0; i < n_threads; i++)
        if (pthread_create(&threads[i], NULL, work, &load) != 0)
            errx(1, "cannot start thread %ld", i);
    for (long i = 0; i < n_threads; i++)
        pthread_join(threads[i], NULL);

    double operations_ms = now_ms() - load.start_ms;
    if (barrier != NULL)
        barrier();

    long taken = atomic_load(&load.next);
    report(load.latency_ms, taken < load.count ? taken : load.count, operations_ms,
           now_ms() - load.start_ms);
    pthread_barrier_destroy(&load.prepared);
    free(load.latency_ms);
}
