/*
 * test_memory.c - operations of the client on three replicas while memory runs out: the n-th
 * allocation fails, and perhaps some after it, for n = 0, 1, 2 ... until none fails any more. Each
 * operation must end exactly once, and what it reports must be true afterwards.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "tests/lib/sim/sim.h"
#include "tests/lib/unit/edits.h"

#define SWEEP_MAX 5000u

/* --- memory that runs out ------------------------------------------------------------------- */

void *__real_malloc(size_t size);
void *__real_calloc(size_t n, size_t size);
void *__real_realloc(void *p, size_t size);
void *__wrap_malloc(size_t size);
void *__wrap_calloc(size_t n, size_t size);
void *__wrap_realloc(void *p, size_t size);

/* How many allocations succeed first (UINT32_MAX: all do), and how many fail then. */
static unsigned until_failure = UINT32_MAX, n_failures;

static bool fails(void)
{
    if (until_failure == UINT32_MAX)
        return false;
    if (until_failure > 0) {
        until_failure--;
        return false;
    }
    if (n_failures == 0)
        return false;
    n_failures--;
    return true;
}

void *__wrap_malloc(size_t size)
{
    return fails() ? NULL : __real_malloc(size);
}

void *__wrap_calloc(size_t n, size_t size)
{
    return fails() ? NULL : __real_calloc(n, size);
}

void *__wrap_realloc(void *p, size_t size)
{
    return fails() ? NULL : __real_realloc(p, size);
}

/* The simulated network is not under test, and needs its memory. */
__typeof__(sim_alloc) __wrap_sim_alloc;
void *__wrap_sim_alloc(size_t size)
{
    return __real_calloc(1, size);
}

__typeof__(sim_blob_new) __real_sim_blob_new, __wrap_sim_blob_new;
struct blob *__wrap_sim_blob_new(size_t len)
{
    unsigned left = until_failure;
    struct blob *b;

    until_failure = UINT32_MAX;
    b = __real_sim_blob_new(len);
    until_failure = left;
    return b;
}

/* --- operations ------------------------------------------------------------------------------- */

struct outcome {
    unsigned n_done;
    int err;
    bool certain;
    struct value value;
    unsigned n_listed;
};

static void on_written(void *arg, struct write_result *res)
{
    *(struct outcome *)arg = (struct outcome){
        .n_done = ((struct outcome *)arg)->n_done + 1, .err = res->err, .certain = res->certain};
}

static void on_read(void *arg, struct read_result *res)
{
    struct outcome *o = arg;

    o->n_done++;
    o->err = res->err;
    o->value = res->value;
    res->value = (struct value){0};
}

static void on_listed(void *arg, struct list_result *res)
{
    struct outcome *o = arg;

    o->n_done++;
    o->err = res->err;
    o->n_listed = res->n;
}

/* Adds the byte after the last one to the value. */
static int edit_append(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    struct buf bytes = {0};
    int err;

    (void)ctx, (void)cur;
    buf_add_span(&bytes, value_span(cur_value));
    buf_u8(&bytes, cur_value.len == 0 ? 'a' : (uint8_t)(cur_value.data[cur_value.len - 1] + 1));
    err = bytes.err < 0 ? bytes.err : value_copy(buf_span(&bytes), &next->value);
    buf_fini(&bytes);
    return err;
}

/* Runs an operation to its end. op NULL: there was no memory to start it. */
static void finish(struct sim *s, const struct op *op, struct outcome *o)
{
    if (op == NULL) {
        assert_int_equal(o->n_done, 0);
        *o = (struct outcome){.n_done = 1, .err = -ENOMEM, .certain = true};
    }
    sim_drain(s);
    assert_int_equal(o->n_done, 1);
}

static struct outcome append(struct sim *s)
{
    struct write_args args = {.key = span_str("k"), .edit = edit_append, .want_value = true};
    struct outcome o = {0};

    finish(s, client_write(s->clients[0]->client, &args, on_written, &o), &o);
    return o;
}

static struct outcome read_value(struct sim *s)
{
    struct read_args args = {
        .key = span_str("k"), .want_value = true, .length = READ_ALL, .peek = true};
    struct outcome o = {0};

    finish(s, client_read(s->clients[0]->client, &args, on_read, &o), &o);
    return o;
}

static struct outcome list_keys(struct sim *s)
{
    struct list_args args = {.limit = 10, .delimiter = true};
    struct outcome o = {0};

    finish(s, client_list(s->clients[0]->client, &args, on_listed, &o), &o);
    return o;
}

/*
 * Runs three appends, a read and a listing while memory runs out, and then a read with memory
 * again. The value must be the start of "abc", and its length must agree with the results of the
 * appends. True: no allocation failed.
 */
static bool sweep_once(unsigned n, unsigned failures)
{
    struct sim *s;
    struct outcome got;
    unsigned least = 0, most = 0;
    bool through;

    s = sim_new_steady(3);
    until_failure = n;
    n_failures = failures;
    for (unsigned i = 0; i < 3; i++) {
        got = append(s);
        assert_int_not_equal(got.err, -EINVAL); /* no node saw half a message */
        least += got.err == 0;
        most += got.err == 0 || !got.certain;
    }
    got = read_value(s);
    assert_int_not_equal(got.err, -EINVAL);
    assert_true(got.err < 0 || (got.value.len >= least && got.value.len <= most));
    value_fini(&got.value);
    got = list_keys(s);
    assert_true(got.err < 0 || got.n_listed <= 1);
    through = n_failures == failures;
    until_failure = UINT32_MAX;

    got = read_value(s);
    assert_int_equal(got.err, 0);
    assert_true(got.value.len >= least && got.value.len <= most);
    assert_memory_equal(got.value.data, "abc", got.value.len);
    value_fini(&got.value);
    sim_free(s);
    return through;
}

static void sweep(unsigned failures)
{
    unsigned n = 0;

    while (!sweep_once(n, failures))
        assert_true(++n < SWEEP_MAX);
    assert_true(n > 100); /* a sweep without allocations proves nothing */
}

static void every_operation_bears_any_one_allocation_that_fails(void **state)
{
    (void)state;
    sweep(1);
}

static void every_operation_bears_several_allocations_that_fail_in_a_row(void **state)
{
    (void)state;
    sweep(2); /* just enough to lose the messages to a majority */
    sweep(30);
}

/* --- trees ------------------------------------------------------------------------------------ */

#define STRIDE 50000u

/* Lengthens the value by STRIDE bytes, the first of which comes from the patch's extent. */
static int edit_stride(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    static struct extent extent;
    static struct patch patch;

    (void)cur_value;
    extent = (struct extent){cur->size, 1, ctx, 0};
    patch = (struct patch){cur->size, cur->size + STRIDE, &extent, 1};
    next->patch = &patch;
    return 0;
}

/* Each patch misses another replica, so that the next one needs a transfer. */
static bool sweep_patches_once(unsigned n, struct pinned *byte)
{
    struct write_args args = {.key = span_str("k"), .edit = edit_stride, .ctx = byte};
    unsigned least = 0, most = 0;
    struct outcome got;
    struct sim *s;

    s = sim_new_steady(3);
    until_failure = n;
    n_failures = 1;
    for (unsigned i = 0; i < 3; i++) {
        got = (struct outcome){0};
        s->nodes[i].refuses = true;
        finish(s, client_write(s->clients[0]->client, &args, on_written, &got), &got);
        s->nodes[i].refuses = false;
        least += got.err == 0;
        most += got.err == 0 || !got.certain;
    }
    until_failure = UINT32_MAX;
    got = read_value(s);
    assert_int_equal(got.err, 0);
    assert_true(least >= 2);
    assert_in_range(got.value.len, least * STRIDE, most * STRIDE);
    for (size_t at = 0; at < got.value.len; at += STRIDE)
        assert_string_equal((const char *)got.value.data + at, "x");
    value_fini(&got.value);
    sim_free(s);
    return n_failures == 1;
}

static void patches_survive_any_one_allocation_that_fails(void **state)
{
    struct pinned *byte;
    struct value x;

    (void)state;
    assert_int_equal(value_copy(span_str("x"), &x), 0);
    byte = pinned_of_value(x);
    for (unsigned n = 0; !sweep_patches_once(n, byte); n++)
        assert_true(n < SWEEP_MAX);
    pinned_unref(byte);
    value_fini(&x);
}

/* --- pages ------------------------------------------------------------------------------------ */

static void on_page(void *arg, struct list_result *res)
{
    struct outcome *o = arg;
    struct cursor c = cursor_of(buf_span(&res->entries));
    struct entry e;

    o->n_done++;
    o->err = res->err;
    while (res->err == 0 && entry_next(&c, &e) == 1)
        o->n_listed++;
    if (res->err == 0) {
        assert_true(res->more);
        assert_true(span_eq(buf_span(&res->next), span_str("key 3")));
    }
}

/* A key that is missing from a page would be taken for deleted. */
static void a_page_of_a_listing_is_whole_or_an_error(void **state)
{
    static const char *const keys[] = {"key 1", "key 2", "key 3", "key 4"};
    struct list_args args = {.limit = 3};
    struct sim *s;

    (void)state;
    s = sim_new_steady(3);
    for (unsigned i = 0; i < 4; i++) {
        struct write_args put = {.key = span_str(keys[i]), .edit = store_empty};
        struct outcome o = {0};

        finish(s, client_write(s->clients[0]->client, &put, on_written, &o), &o);
        assert_int_equal(o.err, 0);
    }
    for (unsigned n = 0, left = 0; left == 0; n++) {
        struct outcome o = {0};

        assert_true(n < SWEEP_MAX);
        until_failure = n;
        n_failures = 1;
        finish(s, client_list(s->clients[0]->client, &args, on_page, &o), &o);
        left = n_failures;
        until_failure = UINT32_MAX;
        assert_true(o.err < 0 || o.n_listed == 3);
    }
    sim_free(s);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_operation_bears_any_one_allocation_that_fails),
        cmocka_unit_test(every_operation_bears_several_allocations_that_fail_in_a_row),
        cmocka_unit_test(patches_survive_any_one_allocation_that_fails),
        cmocka_unit_test(a_page_of_a_listing_is_whole_or_an_error),
    };

    return cmocka_run_group_tests_name("memory", tests, NULL, NULL);
}
