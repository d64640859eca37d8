/* parallel.c - threads that exist for one job, and take its files from a shared list. */
#include "fs/file/parallel.h"

#include <sys/param.h>

#define THREADS_MAX 63U /* besides the caller's */

struct crew {
    struct caller *who;
    struct file_job job;
    struct file **files;
    size_t n_files;
    atomic_size_t n_begun;
    atomic_int err; /* whoever sets it also sets who->why */
};

static void *work(void *arg)
{
    struct crew *c = arg;

    for (size_t i; c->err == 0 && (i = c->n_begun++) < c->n_files;) {
        struct caller helper;
        int none = 0, err;

        caller_begin_helper(c->who, &helper);
        err = c->job.run(c->job.arg, &helper, c->files[i]);
        if (err < 0 && atomic_compare_exchange_strong(&c->err, &none, err))
            c->who->why = helper.why;
        caller_end(&helper);
    }
    return NULL;
}

int files_run_parallel(struct caller *who, struct file_list files, struct file_job job)
{
    struct crew c = {.who = who, .job = job, .files = files.files, .err = files.err};
    pthread_t threads[THREADS_MAX];
    size_t n_threads = 0;

    for (size_t i = 0; i < files.n; i++) {
        struct file *f = c.files[i];

        if (job.selects(job.arg, f)) {
            c.files[i] = c.files[c.n_files];
            c.files[c.n_files++] = f;
        }
    }
    /* With fewer threads, the job only takes longer. */
    while (n_threads + 1 < MIN(c.n_files, THREADS_MAX + 1) &&
           pthread_create(&threads[n_threads], NULL, work, &c) == 0)
        n_threads++;
    (void)work(&c);
    while (n_threads > 0)
        pthread_join(threads[--n_threads], NULL);
    while (file_next(&files) != NULL)
        continue;
    return c.err;
}
