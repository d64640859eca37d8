/* test_data_dir.c - the small files of a data directory may be written by several threads. */
#include "node/store/data_dir.h"

#include <fcntl.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "node/store/set_aside.h"

#define N_THREADS 4U
#define N_ROUNDS 25U

struct writer {
    pthread_t thread;
    pthread_barrier_t *start;
    const char *dir, *reason;
    unsigned n_failed;
};

static void *write_notes_and_probes(void *arg)
{
    struct writer *w = arg;
    struct err err;

    for (unsigned i = 0; i < N_ROUNDS; i++) {
        pthread_barrier_wait(w->start);
        w->n_failed += set_aside_note(w->dir, w->reason, &err) < 0;
        w->n_failed += data_dir_probe(w->dir) < 0;
    }
    return NULL;
}

static void concurrent_writers_all_succeed_and_leave_one_whole_file(void **state)
{
    static const char *const reasons[N_THREADS] = {"a", "bbb", "ccccc", "ddddddd"};
    char dir[] = "/tmp/kvfs-test-data-dir-XXXXXX", note[100] = "";
    struct writer writers[N_THREADS];
    pthread_barrier_t start;
    unsigned n_failed = 0;
    const char *reason;
    int dir_fd, fd;

    (void)state;
    assert_non_null(mkdtemp(dir));
    pthread_barrier_init(&start, NULL, N_THREADS);
    for (unsigned i = 0; i < N_THREADS; i++) {
        writers[i] = (struct writer){.start = &start, .dir = dir, .reason = reasons[i]};
        assert_int_equal(
            pthread_create(&writers[i].thread, NULL, write_notes_and_probes, &writers[i]), 0);
    }
    for (unsigned i = 0; i < N_THREADS; i++) {
        pthread_join(writers[i].thread, NULL);
        n_failed += writers[i].n_failed;
    }
    pthread_barrier_destroy(&start);

    dir_fd = data_dir_fd(dir);
    fd = openat(dir_fd, "damaged", O_RDONLY);
    assert_true(read(fd, note, sizeof(note) - 1) > 0);
    close(fd);
    assert_int_equal(unlinkat(dir_fd, "damaged", 0), 0);
    close(dir_fd);
    assert_int_equal(rmdir(dir), 0); /* no temporary file is left */
    assert_int_equal(n_failed, 0);
    reason = note + strcspn(note, "\n") + 1;
    assert_int_equal(strlen(reason), strlen(reasons[(reason[0] - 'a') % N_THREADS]) + 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(concurrent_writers_all_succeed_and_leave_one_whole_file),
    };

    return cmocka_run_group_tests_name("data_dir", tests, NULL, NULL);
}
