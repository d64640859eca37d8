/* test_old_mounts.c - Only for 0.11.0: the locks that bar its write-behind mounts. */
#include "common/cluster/old_mounts.h"

#include <errno.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/hash.h"
#include "common/lock/coalesce.h"
#include "tests/lib/testbed/testbed.h"

struct waiting_request {
    struct lock_request rq;
    sem_t done;
};

static void on_granted(struct lock_request *rq, int err)
{
    assert_int_equal(err, 0);
    sem_post(&container_of(rq, struct waiting_request, rq)->done);
}

/* Takes the lock of a further mount of the root. */
static void lock_byte(struct old_mounts_bar *b, uint64_t byte)
{
    struct waiting_request w = {
        .rq = {.op = LOCK_OP_TRY,
               .file = hash_xxh3(span_str("")),
               .key = span_str(TREE_LOCK_KEY),
               .lock = {.type = LOCK_EXCLUSIVE, .flags = LOCK_FLOCK, .start = byte, .end = byte},
               .done = on_granted}};

    sem_init(&w.done, 0, 0);
    assert_int_equal(lock_submit(old_mounts_manager(b), &w.rq), -EINPROGRESS);
    sem_wait(&w.done);
    sem_destroy(&w.done);
}

static int start_nothing(void *, struct client *, struct transport *)
{
    return 0;
}

static void stop_bar(void *bar, void (*idle)(void *arg), void *arg)
{
    old_mounts_stop(*(struct old_mounts_bar **)bar, idle, arg);
}

static void a_mount_that_gets_no_lock_is_refused(void **)
{
    struct testbed *bed = testbed_new(1, 1 << 20);
    struct old_mounts_bar *b = NULL;
    struct cluster_opts cluster = {.cfg = testbed_config(bed),
                                   .n_threads = 1,
                                   .timeout_ms = 10000,
                                   .self = MESSAGE_NODE_NONE,
                                   .guest_start = start_nothing,
                                   .guest_stop = stop_bar,
                                   .arg = &b};
    struct old_mounts_opts opts = {.tree = span_str(""), .lease_ms = 10000};
    struct err why;

    assert_int_equal(cluster_open(&cluster, &opts.cluster, &why), 0);
    assert_int_equal(cluster_wait_ready(opts.cluster, cluster.timeout_ms, &why), 0);
    assert_int_equal(old_mounts_new(&opts, &b), 0);
    for (uint64_t i = 0; i < LOCKS_STORED_MAX; i++)
        lock_byte(b, 2 * i);
    assert_int_equal(old_mounts_bar(b, &why), -ENOLCK);
    assert_non_null(strstr(why.msg, "too many write-behind mounts"));
    cluster_close(opts.cluster);
    old_mounts_free(b);
    testbed_free(bed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_mount_that_gets_no_lock_is_refused)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
