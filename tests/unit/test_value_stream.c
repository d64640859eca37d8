/*
 * test_value_stream.c - a large value is sent whole and in order, in whatever order its parts
 * arrive, and only a bounded number of parts is in memory. The test takes the place of the cluster.
 */
#include "node/routes/value_stream.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#define SIZE (10ull * CHUNK_SIZE + 777)
#define ASKED_MAX 64u
#define N_PARTS 4u

/* --- the cluster ------------------------------------------------------------------------------ */

struct asked {
    const struct fetch_args *args;
    fetch_done_fn *done;
    void *arg;
};

static struct asked asked[ASKED_MAX];
static unsigned n_asked, n_more;
static int refuse; /* if negative, what cluster_fetch_async() returns */

int __wrap_cluster_fetch_async(struct cluster *c, const struct fetch_args *args,
                               fetch_done_fn *done, void *arg);

int __wrap_cluster_fetch_async(struct cluster *c, const struct fetch_args *args,
                               fetch_done_fn *done, void *arg)
{
    (void)c;
    if (refuse < 0)
        return refuse;
    assert_in_range(n_asked, 0, ASKED_MAX - 1);
    asked[n_asked++] = (struct asked){args, done, arg};
    return 0;
}

static uint8_t byte_at(uint64_t i)
{
    return (uint8_t)(i * 13 + (i >> 20) * 5);
}

/* Returns the value's bytes from offset on, in a new blob. */
static struct value bytes_of(uint64_t offset, size_t len)
{
    struct blob *b = blob_new(len);

    assert_non_null(b);
    for (size_t i = 0; i < len; i++)
        b->data[i] = byte_at(offset + i);
    return (struct value){b, b->data, len};
}

/* Answers request i, with err or with its bytes, and forgets it. */
static void answer(unsigned i, int err)
{
    struct asked a = asked[i];
    struct fetch_result res = {.err = err};

    memmove(&asked[i], &asked[i + 1], (n_asked - i - 1) * sizeof(asked[0]));
    n_asked--;
    if (err == 0)
        res.value = bytes_of(a.args->offset, (size_t)a.args->length);
    a.done(a.arg, &res);
    value_fini(&res.value);
}

static void on_more(void *arg)
{
    (void)arg;
    n_more++;
}

/* --- streams ---------------------------------------------------------------------------------- */

static struct value_stream *open_stream(uint64_t offset, uint64_t length)
{
    uint64_t len = CHUNK_SIZE - offset % CHUNK_SIZE;
    struct value first = bytes_of(offset, (size_t)(len < length ? len : length));
    struct value_stream_opts opts = {
        .offset = offset,
        .length = length,
        .first = first,
        .n_parts = N_PARTS,
        .part_len = CHUNK_SIZE,
        .more = on_more,
    };
    struct value_stream *s;

    n_asked = n_more = 0;
    assert_int_equal(value_stream_new(&opts, &s), 0);
    value_fini(&first); /* the stream has a reference of its own */
    return s;
}

/* Reads from *pos on, up to length or until nothing is at hand. Returns the last result. */
static int64_t read_on(struct value_stream *s, uint64_t offset, uint64_t length, uint64_t *pos)
{
    static uint8_t out[70000];
    int64_t n = 1;

    while (*pos < length && (n = value_stream_read(s, *pos, out, sizeof(out))) > 0) {
        assert_in_range(n, 1, sizeof(out));
        assert_in_range(*pos + (uint64_t)n, 1, length);
        for (int64_t i = 0; i < n; i++)
            assert_int_equal(out[i], byte_at(offset + *pos + (uint64_t)i));
        *pos += (uint64_t)n;
    }
    return n;
}

/* Answers the parts one by one. order 0: the oldest first; 1: the newest; 2: from the middle. */
static void goes_out_whole(uint64_t offset, uint64_t length, unsigned order)
{
    struct value_stream *s = open_stream(offset, length);
    uint64_t pos = 0;
    unsigned n_waits = 0;

    while (read_on(s, offset, length, &pos) == 0) {
        assert_in_range(n_asked, 1, N_PARTS);
        for (unsigned i = 0; i < n_asked; i++) {
            const struct fetch_args *args = asked[i].args;

            assert_int_equal(args->offset % CHUNK_SIZE, 0);
            assert_in_range(args->offset + args->length, 1, offset + length);
        }
        n_waits++;
        answer(order == 0 ? 0 : order == 1 ? n_asked - 1 : n_asked / 2, 0);
        assert_int_equal(n_more, n_waits); /* once for each read that found nothing */
    }
    assert_int_equal(pos, length);
    value_stream_free(s);
    while (n_asked > 0) /* late answers do no harm */
        answer(0, 0);
}

static void a_value_is_sent_whole_in_whatever_order_its_parts_arrive(void **state)
{
    static const uint64_t parts[][2] = {
        {0, SIZE},
        {0, 1},
        {5, CHUNK_SIZE},
        {CHUNK_SIZE - 1, 2},
        {3 * CHUNK_SIZE + 5, SIZE - 3 * CHUNK_SIZE - 5},
        {2 * CHUNK_SIZE, 6 * CHUNK_SIZE},
        {2 * CHUNK_SIZE + 1, 6 * CHUNK_SIZE - 2},
        {SIZE - 1, 1},
    };

    (void)state;
    for (unsigned order = 0; order < 3; order++)
        for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++)
            goes_out_whole(parts[i][0], parts[i][1], order);
}

static void no_more_than_the_bound_is_read_ahead_of_the_client(void **state)
{
    struct value_stream *s = open_stream(0, SIZE);
    uint64_t pos = 0;

    (void)state;
    assert_int_equal(n_asked, N_PARTS - 1); /* the first part is here */
    while (n_asked > 0)
        answer(n_asked - 1, 0);
    assert_int_equal(n_more, 0); /* nobody waits */
    assert_true(read_on(s, 0, N_PARTS * CHUNK_SIZE, &pos) > 0);
    assert_int_equal(pos, N_PARTS * CHUNK_SIZE); /* all of that is at hand */
    assert_int_equal(n_asked, N_PARTS - 1);      /* which makes room for others */
    value_stream_free(s);
    while (n_asked > 0)
        answer(0, 0);
}

static void an_error_is_returned_after_the_bytes_before_it(void **state)
{
    struct value_stream *s = open_stream(0, SIZE);
    uint64_t pos = 0;

    (void)state;
    answer(0, 0);
    answer(0, -ESTALE); /* part 2 */
    assert_int_equal(read_on(s, 0, SIZE, &pos), -ESTALE);
    assert_int_equal(pos, 2ull * CHUNK_SIZE);
    assert_int_equal(n_asked, 1); /* no further part is asked for */
    value_stream_free(s);
    answer(0, 0);
}

static void a_client_that_waits_learns_of_an_error(void **state)
{
    struct value_stream *s = open_stream(0, SIZE);
    uint64_t pos = 0;

    (void)state;
    assert_int_equal(read_on(s, 0, SIZE, &pos), 0);
    assert_int_equal(pos, CHUNK_SIZE);
    answer(0, -EHOSTDOWN);
    assert_int_equal(n_more, 1);
    assert_int_equal(read_on(s, 0, SIZE, &pos), -EHOSTDOWN);
    value_stream_free(s);
    while (n_asked > 0)
        answer(0, -EHOSTDOWN);
    assert_int_equal(n_more, 1);
}

static void a_cluster_that_is_closed_is_an_error(void **state)
{
    struct value_stream *s;
    uint64_t pos = 0;

    (void)state;
    refuse = -EHOSTDOWN;
    s = open_stream(0, SIZE);
    refuse = 0;
    assert_int_equal(read_on(s, 0, SIZE, &pos), -EHOSTDOWN);
    assert_int_equal(pos, CHUNK_SIZE); /* what was at hand is still sent */
    value_stream_free(s);
    value_stream_free(NULL);
}

static void poll_waits_for_every_byte_up_to_its_length(void **state)
{
    struct value_stream *s = open_stream(0, SIZE);
    struct err why;

    (void)state;
    assert_int_equal(value_stream_poll(s, CHUNK_SIZE, &why), 1);
    answer(1, 0);
    assert_int_equal(value_stream_poll(s, 3 * CHUNK_SIZE, &why), 0);
    answer(0, 0);
    assert_int_equal(n_more, 1);
    assert_int_equal(value_stream_poll(s, 3 * CHUNK_SIZE, &why), 1);
    answer(0, -ESTALE);
    assert_int_equal(value_stream_poll(s, 3 * CHUNK_SIZE + 1, &why), -ESTALE);
    value_stream_free(s);
    while (n_asked > 0)
        answer(0, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_value_is_sent_whole_in_whatever_order_its_parts_arrive),
        cmocka_unit_test(no_more_than_the_bound_is_read_ahead_of_the_client),
        cmocka_unit_test(an_error_is_returned_after_the_bytes_before_it),
        cmocka_unit_test(a_client_that_waits_learns_of_an_error),
        cmocka_unit_test(a_cluster_that_is_closed_is_an_error),
        cmocka_unit_test(poll_waits_for_every_byte_up_to_its_length),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
