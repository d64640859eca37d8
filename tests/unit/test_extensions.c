/* test_extensions.c - lists of tagged fields: their bytes, their limits, and who gets one. */
#include "common/proto/extensions.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/client/round/ask.h"
#include "common/proto/release.h"
#include "tests/lib/sim/sim.h"

/* --- the codec -------------------------------------------------------------------------------- */

/* The bytes last until the next call. */
static struct span golden(const char *name)
{
    static uint8_t room[EXTENSIONS_LEN_MAX];
    char path[80];
    FILE *file;
    size_t len;

    (void)snprintf(path, sizeof(path), "tests/golden/%s.bin", name);
    file = fopen(path, "rbe");
    assert_non_null(file);
    len = fread(room, 1, sizeof(room), file);
    assert_int_equal(fclose(file), 0);
    return span_of(room, len);
}

static int decode(struct span bytes, struct extensions *out)
{
    struct cursor c = cursor_of(bytes);

    extensions_decode(&c, out);
    return c.err;
}

static void assert_bytes(struct buf *got, struct span want)
{
    assert_int_equal(got->len, want.len);
    assert_memory_equal(got->data, want.data, want.len);
    buf_fini(got);
}

/* The sample's i-th number has i % 9 bytes, each of which is its tag. */
static void every_tag_keeps_its_number(void **state)
{
    struct span bytes = golden("extensions/every_tag");
    struct buf again = {0};
    struct extensions x;

    (void)state;
    assert_int_equal(decode(bytes, &x), 0);
    assert_int_equal(x.present, (UINT64_C(1) << (EXT_CHECK_MOVES + 1)) - 1);
    assert_int_equal(x.required, UINT64_C(1) << EXT_CHECK_MOVES);
    assert_int_equal(x.numbers[EXT_WALL_CLOCK], 0);
    assert_int_equal(x.numbers[EXT_DISK_ROOM], 0x0a0a0a0a0a0a0a0a);
    assert_int_equal(x.numbers[EXT_RELEASE], 0x1a1a1a1a);
    extensions_encode(&again, &x);
    assert_bytes(&again, bytes);
}

static void an_unknown_tag_is_skipped_unless_it_is_required(void **state)
{
    struct extensions x;

    (void)state;
    assert_int_equal(decode(golden("extensions/unknown_skipped"), &x), 0);
    assert_int_equal(x.present, UINT64_C(1) << EXT_RELEASE);
    assert_int_equal(x.numbers[EXT_RELEASE], RELEASE(0, 12));
    assert_int_equal(decode(golden("extensions/unknown_required"), &x), -EPROTO);
}

static int decode_unknown(unsigned n_fields, size_t value_len)
{
    static const uint8_t zeros[EXTENSIONS_LEN_MAX];
    struct buf list = {0};
    int err;

    buf_u8(&list, (uint8_t)n_fields);
    for (unsigned i = 0; i < n_fields; i++) {
        buf_u16(&list, (uint16_t)(1000 + i));
        buf_bytes16(&list, span_of(zeros, value_len));
    }
    err = decode(buf_span(&list), &(struct extensions){0});
    buf_fini(&list);
    return err;
}

#define ASSERT_MALFORMED(text)                                                                     \
    assert_int_equal(decode(span_of(text, sizeof(text) - 1), &(struct extensions){0}), -EBADMSG)

static void a_list_has_limits_and_one_form(void **state)
{
    (void)state;
    assert_int_equal(decode_unknown(EXTENSIONS_MAX, 0), 0);
    assert_int_equal(decode_unknown(EXTENSIONS_MAX + 1, 0), -EBADMSG);
    assert_int_equal(decode_unknown(1, EXTENSIONS_LEN_MAX - 5), 0);
    assert_int_equal(decode_unknown(1, EXTENSIONS_LEN_MAX - 4), -EBADMSG);
    ASSERT_MALFORMED("\1");                            /* cut short */
    ASSERT_MALFORMED("\0\0");                          /* a byte too many */
    ASSERT_MALFORMED("\1\0\0\0\0");                    /* tag 0 */
    ASSERT_MALFORMED("\2\2\0\0\0\2\0\0\0");            /* a tag twice */
    ASSERT_MALFORMED("\2\2\0\0\0\1\0\0\0");            /* out of order */
    ASSERT_MALFORMED("\1\2\0\2\0\1\0");                /* a leading zero */
    ASSERT_MALFORMED("\1\2\0\11\0\1\1\1\1\1\1\1\1\1"); /* nine bytes */
}

static void a_request_ends_with_its_list(void **state)
{
    struct span bytes = golden("request_listed");
    struct buf again = {0};
    struct message m;

    (void)state;
    assert_int_equal(message_decode(bytes, &m, &(size_t){0}), 0);
    assert_int_equal(m.ext.required, UINT64_C(1) << EXT_CHECK_MOVES);
    message_encode(&again, &m);
    assert_bytes(&again, bytes);
}

static void a_response_has_a_list_or_else_pairs(void **state)
{
    struct buf again = {0};
    struct answer a;

    (void)state;
    assert_int_equal(answer_decode(golden("response_pairs"), (struct span){0}, &a, &(size_t){0}),
                     0);
    assert_false(a.ext.is_listed);
    assert_int_equal(a.ext.numbers[EXT_WALL_CLOCK], 0x1234);
    assert_int_equal(a.ext.numbers[EXT_RELIANCE], RELIANCE_US);
    a.n_known = 1;
    a.known.len /= 3;
    answer_encode(&again, (struct span){0}, &a);
    assert_bytes(&again, golden("response_pairs"));
    a.ext.is_listed = true;
    answer_encode(&again, (struct span){0}, &a);
    assert_bytes(&again, golden("response_listed"));
}

/* --- who gets a list -------------------------------------------------------------------------- */

struct fixture {
    struct sim_tap tap;
    struct sim *sim;
    bool is_previous; /* the nodes behave as those of the previous release */
    unsigned n_listed, n_unlisted;
    bool done, was_answered_with_list;
    int err;
};

static int serve(struct sim_tap *tap, struct sim_node *n, const struct sim_client *from,
                 struct span request, struct blob **out)
{
    struct fixture *f = container_of(tap, struct fixture, tap);
    struct buf head = {0};
    struct message m;

    assert_int_equal(message_decode(request, &m, &(size_t){0}), 0);
    f->n_listed += m.ext.is_listed;
    f->n_unlisted += !m.ext.is_listed;
    if (!f->is_previous || !m.ext.is_listed)
        return sim_node_serve(n, from, request, out);
    answer_encode(&head, (struct span){0},
                  &(struct answer){.kind = ANS_ERROR, .status = 400, .cluster = SIM_CLUSTER_ID});
    *out = sim_blob_new(head.len);
    memcpy((*out)->data, head.data, head.len);
    buf_fini(&head);
    return 0;
}

static void on_answer(void *arg, struct ask_result *res)
{
    struct fixture *f = arg;

    f->done = true;
    f->err = res->err;
    f->was_answered_with_list = res->err == 0 && res->answer->ext.is_listed;
}

/* Reads a key on a node, and checks how many requests that takes with a list and without. */
static int ask(struct fixture *f, unsigned node, struct extensions ext, unsigned n_listed,
               unsigned n_unlisted)
{
    struct message m = {.kind = MSG_READ, .key = span_str("a"), .ext = ext};
    struct ask_args args = {.node = node, .m = &m, .timeout_ms = 1000};

    f->done = false;
    f->n_listed = f->n_unlisted = 0;
    assert_non_null(client_ask(f->sim->clients[0]->client, &args, on_answer, f));
    while (!f->done)
        sim_step(f->sim);
    assert_int_equal(f->n_listed, n_listed);
    assert_int_equal(f->n_unlisted, n_unlisted);
    return f->err;
}

static void only_a_node_that_reads_lists_gets_one(void **state)
{
    struct fixture f = {.tap.serve = serve, .sim = sim_new_steady(3)};
    struct extensions optional = {0}, required = {0};

    (void)state;
    f.sim->tap = &f.tap;
    extension_set(&optional, EXT_CHECK_MOVES, 1);
    extension_require(&required, EXT_CHECK_MOVES, 1);
    assert_int_equal(ask(&f, 0, optional, 0, 1), 0); /* its release is not known */
    assert_false(f.was_answered_with_list);
    assert_int_equal(ask(&f, 0, required, 1, 0), 0);
    sim_client_greet(f.sim->clients[0]);
    sim_drain(f.sim);
    assert_int_equal(ask(&f, 0, (struct extensions){0}, 1, 0), 0);
    assert_true(f.was_answered_with_list);

    f.is_previous = true; /* between two requests, so that no connection fails */
    assert_int_equal(ask(&f, 0, optional, 1, 1), 0);
    assert_int_equal(ask(&f, 0, optional, 0, 1), 0);
    assert_int_equal(ask(&f, 0, required, 0, 0), -EOPNOTSUPP);
    assert_int_equal(ask(&f, 1, required, 1, 0), -EOPNOTSUPP);
    sim_free(f.sim);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_tag_keeps_its_number),
        cmocka_unit_test(an_unknown_tag_is_skipped_unless_it_is_required),
        cmocka_unit_test(a_list_has_limits_and_one_form),
        cmocka_unit_test(a_request_ends_with_its_list),
        cmocka_unit_test(a_response_has_a_list_or_else_pairs),
        cmocka_unit_test(only_a_node_that_reads_lists_gets_one),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
