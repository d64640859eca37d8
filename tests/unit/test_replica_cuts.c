/*
 * test_replica_cuts.c - how far cuts may burden one replica (docs/internals/names.md, "Cuts"): its
 * views, its pauses, and the batches that it holds back.
 */
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/proto/key_class.h"
#include "tests/lib/unit/replica_rig.h"
#include "tests/lib/unit/replica_shortcuts.h"

#define MS_US UINT64_C(1000)
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, rig_teardown)

static const struct scope guest = {.role = ROLE_READ_WRITE};
static struct rig *f;
static uint64_t last_cut, last_counter;

static int setup(void **state)
{
    int err = rig_setup(state);

    f = *state;
    return err != 0 ? err : replica_join(f->r, 77);
}

/* The response's spans are not valid. scope: NULL for an admin. */
static struct answer ask(const struct message *m, const struct scope *scope)
{
    struct replica_request *rq;
    struct buf bytes = {0};
    struct reply reply;
    struct answer a;
    size_t len;

    message_encode(&bytes, m);
    assert_int_equal(replica_begin(f->r, bytes.len, &rq), 0);
    replica_restrict(rq, scope);
    (void)replica_feed(rq, buf_span(&bytes));
    replica_end(rq, &reply);
    assert_int_equal(answer_decode(buf_span(&reply.head), m->key, &a, &len), 0);
    reply_fini(&reply);
    buf_fini(&bytes);
    return a;
}

/* Returns the token of a new cut's view, or 0 if the PAUSE is refused. */
static uint64_t pause_node(const struct scope *scope)
{
    struct message m = rig_message(f, MSG_PAUSE, "");
    struct answer a;

    m.cut = ++last_cut;
    a = ask(&m, scope);
    return a.kind == ANS_VIEW ? a.view : 0;
}

static bool open_view(const struct scope *scope, uint64_t pause_us)
{
    struct message m = rig_message(f, MSG_RESUME, "");

    m.view = pause_node(scope);
    if (m.view == 0)
        return false;
    m.cut = last_cut;
    f->now_us += pause_us;
    assert_int_equal(ask(&m, scope).kind, ANS_VIEW);
    return true;
}

static void a_node_has_16_views_and_guests_get_8(void **state)
{
    (void)state;
    for (unsigned n = 0; n <= 8; n++)
        assert_int_equal(open_view(&guest, 0), n < 8);
    for (unsigned n = 8; n <= 16; n++)
        assert_int_equal(open_view(NULL, 0), n < 16);
}

static void a_view_does_not_survive_a_restart(void **state)
{
    struct message m = rig_message(f, MSG_RESUME, "");

    (void)state;
    m.view = pause_node(NULL);
    m.cut = last_cut;
    assert_int_equal(ask(&m, NULL).kind, ANS_VIEW);
    assert_int_equal(ask(&m, NULL).kind, ANS_VIEW);
    rig_restart(f);
    assert_int_equal(ask(&m, NULL).kind, ANS_ERROR);
}

static void guests_pause_a_node_for_a_fifth_of_the_time(void **state)
{
    (void)state;
    assert_true(open_view(&guest, 100 * MS_US));
    f->now_us += 400 * MS_US - 1;
    assert_false(open_view(&guest, 0));
    assert_true(open_view(NULL, 0));
    f->now_us++;
    assert_true(open_view(&guest, 0));
}

/* A PAUSE that arrives on another thread while a put is in the store. */
static struct {
    const struct store_ops *ops; /* the store's own */
    pthread_t thread;
    sem_t *has_arrived; /* posted when it waits for the writes, and when it has ended */
    uint64_t view;
} race;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
typeof(promises_lock_all) __real_promises_lock_all, __wrap_promises_lock_all;

void __wrap_promises_lock_all(struct promises *p)
{
    if (race.has_arrived != NULL)
        sem_post(race.has_arrived);
    __real_promises_lock_all(p);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void *send_pause(void *arg)
{
    race.view = pause_node(NULL);
    sem_post(race.has_arrived);
    return arg;
}

static int put_amid_pause(struct store *s, struct span key, struct span record, struct span value,
                          struct store_file *file, bool keep)
{
    assert_int_equal(pthread_create(&race.thread, NULL, send_pause, NULL), 0);
    assert_int_equal(sem_wait(race.has_arrived), 0);
    return race.ops->put(s, key, record, value, file, keep);
}

static void store_key(const char *key)
{
    struct message m = rig_message(f, MSG_ACCEPT, key);

    m.record.version = rig_ballot(++last_counter);
    assert_int_equal(ask(&m, NULL).kind, ANS_ACCEPTED);
}

static unsigned count_in_view(const char *prefix)
{
    struct message m = rig_message(f, MSG_VIEW, prefix);
    struct answer a;

    m.cut = last_cut;
    m.limit = 10;
    a = ask(&m, NULL);
    assert_int_equal(a.kind, ANS_VIEW);
    return a.n_entries;
}

static void a_view_has_the_write_in_flight_and_no_later_one(void **state)
{
    struct message resume = rig_message(f, MSG_RESUME, "");
    struct store_ops ops = *f->store->ops;
    sem_t has_arrived;

    (void)state;
    assert_int_equal(sem_init(&has_arrived, 0, 0), 0);
    race.has_arrived = &has_arrived;
    race.ops = f->store->ops;
    ops.put = put_amid_pause;
    f->store->ops = &ops;
    store_key("in flight");
    assert_int_equal(pthread_join(race.thread, NULL), 0);
    f->store->ops = race.ops;
    race.has_arrived = NULL;
    sem_destroy(&has_arrived);

    resume.cut = last_cut;
    resume.view = race.view;
    assert_int_equal(ask(&resume, NULL).kind, ANS_VIEW);
    store_key("later");
    assert_int_equal(count_in_view("in flight"), 1);
    assert_int_equal(count_in_view("later"), 0);
}

/* Sends a live journal, or its tombstone. Returns false if it is refused for now. */
static bool store_journal(const char *tree, bool is_live, uint32_t budget_ms)
{
    struct message m = rig_message(f, MSG_ACCEPT, "");
    struct buf key = {0};
    struct answer a;

    key_of_journal(&key, span_str(tree), 0);
    m.key = buf_span(&key);
    m.budget_ms = budget_ms;
    m.record.version = rig_ballot(++last_counter);
    m.record.flags = is_live ? 0 : RECORD_TOMBSTONE;
    a = ask(&m, NULL);
    buf_fini(&key);
    assert_true(a.kind == ANS_ACCEPTED || (a.kind == ANS_ERROR && a.status == 503));
    return a.kind == ANS_ACCEPTED;
}

static void repeated_pauses_hold_back_new_batches_for_4_s(void **state)
{
    (void)state;
    assert_true(store_journal("stuck/", true, 1000));
    for (unsigned ms = 0; ms <= 4000; ms += 100) {
        assert_int_equal(pause_node(NULL), 0);
        assert_true(store_journal("urgent/", true, 500));
        assert_true(store_journal("urgent/", false, 1000));
        assert_int_equal(store_journal("new/", true, 501), ms == 4000);
        f->now_us += 100 * MS_US;
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_node_has_16_views_and_guests_get_8),
        TEST(a_view_does_not_survive_a_restart),
        TEST(guests_pause_a_node_for_a_fifth_of_the_time),
        TEST(a_view_has_the_write_in_flight_and_no_later_one),
        TEST(repeated_pauses_hold_back_new_batches_for_4_s),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
