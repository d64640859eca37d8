/* test_watch.c - a store that is damaged or stuck is reported, and only once. */
#include "node/store/watch.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/base/list.h"

#define N_PROBES 3u

/* The thread does not wait between the probes, until there were N_PROBES. */
static unsigned n_waits;
static sem_t probed;

int __real_pthread_cond_clockwait(pthread_cond_t *cond, pthread_mutex_t *lock, clockid_t clock,
                                  const struct timespec *until);
int __wrap_pthread_cond_clockwait(pthread_cond_t *cond, pthread_mutex_t *lock, clockid_t clock,
                                  const struct timespec *until);

int __wrap_pthread_cond_clockwait(pthread_cond_t *cond, pthread_mutex_t *lock, clockid_t clock,
                                  const struct timespec *until)
{
    if (++n_waits < N_PROBES)
        return ETIMEDOUT;
    sem_post(&probed);
    return __real_pthread_cond_clockwait(cond, lock, clock, until);
}

struct fake {
    struct store store;
    int probed, damage;
    bool is_stuck;
    unsigned n_tended, n_told;
};

static int fake_probe(struct store *s)
{
    return container_of(s, struct fake, store)->probed;
}

static int fake_damage(struct store *s, struct err *why)
{
    (void)why;
    return container_of(s, struct fake, store)->damage;
}

static bool fake_stuck(struct store *s)
{
    return container_of(s, struct fake, store)->is_stuck;
}

static void fake_tend(struct store *s)
{
    container_of(s, struct fake, store)->n_tended++;
}

static const struct store_ops ops = {
    .probe = fake_probe, .tend = fake_tend, .damage = fake_damage, .stuck = fake_stuck};

static void tell(void *arg)
{
    ((struct fake *)arg)->n_told++;
}

/* Returns how often the store was reported in N_PROBES probes. */
static unsigned n_told(struct fake *f)
{
    struct watch *w;

    f->store.ops = &ops;
    n_waits = 0;
    assert_int_equal(sem_init(&probed, 0, 0), 0);
    assert_int_equal(watch_new(&f->store, clock_real(), tell, f, &w), 0);
    sem_wait(&probed);
    assert_int_equal(watch_state(w), f->damage < 0 ? f->damage : f->probed);
    watch_free(w);
    assert_true(f->n_tended >= N_PROBES);
    return f->n_told;
}

static void a_store_that_works_is_only_tended(void **state)
{
    struct fake f = {0};

    (void)state;
    assert_int_equal(n_told(&f), 0);
}

static void a_full_disk_alone_is_not_reported(void **state)
{
    struct fake f = {.probed = -ENOSPC};

    (void)state;
    assert_int_equal(n_told(&f), 0);
}

static void a_stuck_store_is_reported_once(void **state)
{
    struct fake f = {.probed = -ENOSPC, .is_stuck = true};

    (void)state;
    assert_int_equal(n_told(&f), 1);
}

static void a_damaged_store_is_reported_once(void **state)
{
    struct fake f = {.damage = -EBADMSG};

    (void)state;
    assert_int_equal(n_told(&f), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_store_that_works_is_only_tended),
        cmocka_unit_test(a_full_disk_alone_is_not_reported),
        cmocka_unit_test(a_stuck_store_is_reported_once),
        cmocka_unit_test(a_damaged_store_is_reported_once),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
