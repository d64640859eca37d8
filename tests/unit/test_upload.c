/*
 * test_upload.c - an upload yields its bytes in order and within its bounds, however its stages
 * end. The test takes the place of the cluster.
 */
#include "node/routes/upload.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/client/usage/disk_query.h"
#include "common/host/budgets.h"

#define PART ((uint64_t)UPLOAD_PART_LEN)
#define LEAN ((uint64_t)BUDGET_LEAN_LEN)
#define PIECE_LEN 100003u
#define PERIOD 251u /* byte i of a body is i % PERIOD */

struct pending {
    const struct stage_args *args;
    stage_done_fn *done;
    void *arg;
};

static struct pending pending[UPLOAD_STAGES_MAX];
static unsigned n_pending, n_wakes, n_stages;
static struct budget *memory;
static struct err why;
static uint8_t pattern[UPLOAD_PART_LEN + PERIOD];
static uint64_t n_sent;

int __wrap_cluster_stage_async(struct cluster *c, const struct stage_args *args,
                               stage_done_fn *done, void *arg);

int __wrap_cluster_stage_async(struct cluster *c, const struct stage_args *args,
                               stage_done_fn *done, void *arg)
{
    (void)c;
    assert_in_range(n_pending, 0, UPLOAD_STAGES_MAX - 1);
    n_stages++;
    pending[n_pending++] = (struct pending){args, done, arg};
    return 0;
}

static struct {
    bool is_needed;
    op_done_fn *done;
    void *arg;
} room_check;

struct health *__wrap_cluster_health(struct cluster *c);
bool __wrap_disk_query_is_needless(const struct health *h, const struct disk_query *q);
int __wrap_cluster_run_async(struct cluster *c, const struct run_args *args, op_done_fn *done,
                             void *arg);

struct health *__wrap_cluster_health(struct cluster *c)
{
    (void)c;
    return NULL;
}

bool __wrap_disk_query_is_needless(const struct health *h, const struct disk_query *q)
{
    (void)h, (void)q;
    return !room_check.is_needed;
}

int __wrap_cluster_run_async(struct cluster *c, const struct run_args *args, op_done_fn *done,
                             void *arg)
{
    (void)c, (void)args;
    room_check.is_needed = false;
    room_check.done = done;
    room_check.arg = arg;
    return 0;
}

static struct value bytes_of(const struct extent *e)
{
    struct value v = {0};

    assert_true(pinned_bytes(e->source, &v));
    return v;
}

/* Checks that the extents fill the patch with the pattern, beginning with the byte `first`. */
static void assert_pattern(struct patch p, uint8_t first)
{
    uint64_t at = p.keep;

    for (size_t i = 0; i < p.n_extents; i++) {
        struct value v = bytes_of(&p.extents[i]);

        assert_int_equal(p.extents[i].offset, at);
        assert_int_equal(memcmp(v.data, pattern + (first + at - p.keep) % PERIOD, v.len), 0);
        at += p.extents[i].length;
    }
    assert_int_equal(at, p.size);
}

/* Ends stage i. Its first byte stands for the whole value, which was checked to follow it. */
static void end_stage(unsigned i, int err)
{
    struct stage_result res = {.err = err};
    struct pending p;
    struct value v;

    assert_true(i < n_pending);
    p = pending[i];
    memmove(&pending[i], &pending[i + 1], (--n_pending - i) * sizeof(p));
    assert_int_equal(value_copy(span_of(bytes_of(p.args->patch.extents).data, 1), &v), 0);
    assert_pattern(p.args->patch, v.data[0]);
    res.pinned = err == 0 ? pinned_of_value(v) : NULL;
    p.done(p.arg, &res);
    pinned_unref(res.pinned);
    value_fini(&v);
}

static void on_wake(void *arg)
{
    (void)arg;
    n_wakes++;
}

static struct upload *begin_with(struct upload_opts opts)
{
    struct upload *u = NULL;

    opts.memory = memory;
    opts.wake = on_wake;
    n_sent = n_wakes = n_stages = 0;
    assert_int_equal(upload_new(&opts, &u), 0);
    return u;
}

static void make_budget(uint64_t max)
{
    assert_int_equal(budget_new(&(struct budget_opts){clock_real(), max, 0}, &memory), 0);
}

static struct upload *begin(uint64_t length, uint64_t budget)
{
    make_budget(budget);
    return begin_with((struct upload_opts){.length = length});
}

/* Downloads leave room for one lean transfer, in the budget of a small node. */
static void fill_budget(struct budget_claim *downloads)
{
    make_budget(8 * PART);
    *downloads = (struct budget_claim){.budget = memory};
    assert_true(budget_try(downloads, 7 * PART - LEAN, FOR_MADE_RESPONSE));
    budget_detach(downloads);
}

static void end(struct upload *u)
{
    upload_free(u);
    while (n_pending > 0)
        end_stage(0, 0);
    assert_int_equal(budget_used(memory), 0);
    budget_free(memory);
}

/* Sends on, up to `length` or the first result that is not 0. */
static int send_body(struct upload *u, uint64_t length)
{
    int r = 0;

    while (r == 0 && n_sent < length) {
        size_t n = length - n_sent < PIECE_LEN ? (size_t)(length - n_sent) : PIECE_LEN;

        r = upload_add(u, span_of(pattern + n_sent % PERIOD, n), &why);
        n_sent += n;
    }
    return r;
}

/* Ends the newest stages first, and only while the upload waits. */
static void send_and_finish(struct upload *u, uint64_t length)
{
    for (;;) {
        int r = send_body(u, length);

        r = r == 0 ? upload_finish(u, &why) : r;
        if (r == 0)
            break;
        assert_int_equal(r, UPLOAD_WAIT);
        while (n_wakes == 0)
            end_stage(n_pending - 1, 0);
        assert_int_equal(n_wakes--, 1);
    }
}

/* Returns the number of extents. */
static size_t round_trip(uint64_t length, uint64_t announced, uint64_t budget)
{
    struct upload *u = begin(announced, budget);
    struct patch p;

    send_and_finish(u, length);
    assert_pattern(upload_patch(u, 77), 0);
    p = upload_patch(u, 0);
    assert_pattern(p, 0);
    assert_int_equal(p.size, length);
    end(u);
    return p.n_extents;
}

static void a_body_keeps_its_bytes_with_ample_or_minimal_memory(void **state)
{
    static const uint64_t lengths[] = {0,        1,    65537,    200000,   LEAN,
                                       LEAN + 1, PART, PART + 1, 2 * PART, 7 * PART - 1};

    (void)state;
    for (size_t i = 0; i < sizeof(lengths) / sizeof(lengths[0]); i++) {
        for (uint64_t budget = LEAN; budget <= 32 * PART; budget *= 5) {
            round_trip(lengths[i], lengths[i], budget);
            round_trip(lengths[i], UINT64_MAX, budget);
        }
    }
}

static void runs_of_staged_parts_are_joined(void **state)
{
    (void)state;
    assert_int_equal(round_trip(PART * (2 * BLOCK_FANOUT + 3), UINT64_MAX, 20 * PART), 2 + 3);
    assert_int_equal(round_trip(PART * (BLOCK_FANOUT + 2) + 3 * LEAN, UINT64_MAX, LEAN), 1 + 2 + 3);
}

static void downloads_cost_an_upload_no_stages(void **state)
{
    struct budget_claim downloads;
    struct upload *u;

    (void)state;
    fill_budget(&downloads);
    u = begin_with((struct upload_opts){.length = 9 * PART});
    send_and_finish(u, 9 * PART);
    assert_int_equal(n_stages, 8);
    budget_release(&downloads);
    end(u);
}

static void parts_are_whole_again_once_other_uploads_have_ended(void **state)
{
    struct upload *others[7], *u;

    (void)state;
    make_budget(8 * PART);
    for (unsigned i = 0; i < 7; i++) {
        others[i] = begin_with((struct upload_opts){.length = UINT64_MAX});
        assert_int_equal(send_body(others[i], LEAN), 0);
    }
    u = begin_with((struct upload_opts){.length = UINT64_MAX});
    assert_int_equal(send_body(u, PART), UPLOAD_WAIT);
    assert_true(pending[0].args->patch.size < PART);
    for (unsigned i = 0; i < 7; i++)
        upload_free(others[i]);
    send_and_finish(u, 9 * PART);
    assert_int_equal(n_stages, 3 + 7); /* two parts and their join fill the first window */
    assert_pattern(upload_patch(u, 0), 0);
    end(u);
}

static void an_append_of_any_length_fits_beside_downloads(void **state)
{
    (void)state;
    for (uint64_t length = 100 << 10; length < 9 * PART; length *= 7) {
        struct budget_claim downloads;
        struct upload *u;

        fill_budget(&downloads);
        u = begin_with((struct upload_opts){.length = UINT64_MAX, .appends = true});
        send_and_finish(u, length);
        budget_release(&downloads);
        end(u);
    }
}

static void an_append_waits_to_shift_its_parts_and_holds_nothing_meanwhile(void **state)
{
    struct budget_claim other;
    struct upload *u;

    (void)state;
    make_budget(3 * LEAN);
    other = (struct budget_claim){.budget = memory};
    assert_true(budget_try(&other, LEAN, FOR_MADE_RESPONSE));
    budget_detach(&other);
    u = begin_with((struct upload_opts){.length = PART, .appends = true});
    assert_int_equal(send_body(u, PART), UPLOAD_WAIT);
    end_stage(0, 0);
    assert_int_equal(budget_n_waiting(memory), 1);
    assert_int_equal(budget_used(memory), LEAN);
    budget_stop(memory);
    assert_int_equal(n_wakes, 1);
    assert_int_equal(send_body(u, PART), -EAGAIN);
    budget_release(&other);
    end(u);
}

static void the_largest_body_reserves_one_part(void **state)
{
    (void)state;
    for (unsigned is_ample = 0; is_ample < 2; is_ample++) {
        struct upload *u = begin(VALUE_SIZE_LIMIT, is_ample ? 20 * PART : LEAN);

        assert_int_equal(send_body(u, BUDGET_FREE_LEN), 0);
        assert_int_equal(budget_used(memory), 0);
        assert_int_equal(send_body(u, BUDGET_FREE_LEN + 1), 0);
        assert_int_equal(budget_used(memory), is_ample ? PART : LEAN);
        end(u);
    }
}

static void a_wait_for_memory_in_vain_fails_the_upload(void **state)
{
    struct upload *u = begin(PART, LEAN);
    struct budget_claim other = {.budget = memory};

    (void)state;
    assert_true(budget_try(&other, LEAN, FOR_MADE_RESPONSE));
    budget_detach(&other);
    assert_int_equal(send_body(u, PART), UPLOAD_WAIT);
    budget_stop(memory);
    assert_int_equal(n_wakes, 1);
    assert_int_equal(send_body(u, PART), -EAGAIN);
    assert_string_equal(why.msg, NO_ROOM_TEXT);
    budget_release(&other);
    end(u);
}

static void a_part_is_charged_until_the_slowest_replica_has_it(void **state)
{
    struct upload *u = begin(9 * PART, 6 * PART);
    struct value unsent;

    (void)state;
    assert_int_equal(send_body(u, 9 * PART), UPLOAD_WAIT);
    unsent = value_ref(bytes_of(pending[0].args->patch.extents));
    end_stage(0, 0);
    assert_int_equal(n_wakes, 0);
    value_fini(&unsent);
    assert_int_equal(n_wakes, 1);
    end(u);
}

static void a_failed_stage_wakes_and_fails_the_upload(void **state)
{
    struct upload *u = begin(9 * PART, 20 * PART);

    (void)state;
    assert_int_equal(send_body(u, 9 * PART), UPLOAD_WAIT);
    end_stage(1, -ENOSPC);
    assert_int_equal(n_wakes, 1);
    assert_int_equal(send_body(u, 9 * PART), -ENOSPC);
    end(u);

    u = begin(3 * PART, 20 * PART);
    assert_int_equal(send_body(u, 3 * PART), 0);
    assert_int_equal(upload_finish(u, &why), UPLOAD_WAIT);
    end_stage(0, -EHOSTDOWN);
    assert_int_equal(upload_finish(u, &why), -EHOSTDOWN);
    end(u);
    assert_int_equal(n_wakes, 1);
}

static void nothing_is_sent_before_the_replicas_have_room(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 4; i++) {
        uint64_t length = i < 2 ? 1 : 2 * PART;
        struct upload *u = begin(length, 20 * PART);
        int outcome = i % 2 == 0 ? 0 : -ENOSPC, r;

        room_check.is_needed = true;
        r = send_body(u, length);
        assert_int_equal(r != 0 ? r : upload_finish(u, &why), UPLOAD_WAIT);
        assert_int_equal(n_pending, 0);
        room_check.done(room_check.arg, outcome, &why);
        assert_int_equal(n_wakes, 1);
        assert_int_equal(n_pending, length > PART && outcome == 0);
        assert_int_equal(length > PART ? send_body(u, length) : upload_finish(u, &why), outcome);
        end(u);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_body_keeps_its_bytes_with_ample_or_minimal_memory),
        cmocka_unit_test(runs_of_staged_parts_are_joined),
        cmocka_unit_test(downloads_cost_an_upload_no_stages),
        cmocka_unit_test(parts_are_whole_again_once_other_uploads_have_ended),
        cmocka_unit_test(an_append_of_any_length_fits_beside_downloads),
        cmocka_unit_test(an_append_waits_to_shift_its_parts_and_holds_nothing_meanwhile),
        cmocka_unit_test(the_largest_body_reserves_one_part),
        cmocka_unit_test(a_wait_for_memory_in_vain_fails_the_upload),
        cmocka_unit_test(a_part_is_charged_until_the_slowest_replica_has_it),
        cmocka_unit_test(a_failed_stage_wakes_and_fails_the_upload),
        cmocka_unit_test(nothing_is_sent_before_the_replicas_have_room),
    };

    memory_budgets_set_total(256 << 20);
    for (size_t i = 0; i < sizeof(pattern); i++)
        pattern[i] = (uint8_t)(i % PERIOD);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
