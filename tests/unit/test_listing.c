/*
 * test_listing.c - listings: which nodes are asked, for how much at a time, and what becomes of
 * damaged and deleted keys. The test plays the nodes.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/client/round/op.h"
#include "common/proto/status.h"
#include "tests/lib/unit/hand.h"

#define TIMEOUT_MS 1000u
#define SHOWN_MAX 4u

struct shown {
    char key[16];
    uint32_t flags;
};

struct fixture {
    struct hand h;
    bool done;
    int err;
    unsigned n;
    struct shown shown[SHOWN_MAX];
    char next[16]; /* where the next page starts; "": there is none */
};

static const struct record live = {.version = {10, 7, 0}, .seq = 3};
static const struct record tombstone = {.version = {11, 7, 0}, .flags = RECORD_TOMBSTONE, .seq = 4};

static int setup_with(void **state, unsigned replication_factor)
{
    return hand_setup(state, sizeof(struct fixture), 3, replication_factor, TIMEOUT_MS);
}

static int setup(void **state)
{
    return setup_with(state, 3);
}

static int setup_two_replicas(void **state)
{
    return setup_with(state, 2);
}

/* --- helpers ---------------------------------------------------------------------------------- */

static void on_list(void *arg, struct list_result *res)
{
    struct fixture *f = arg;
    struct cursor c = cursor_of(buf_span(&res->entries));
    struct entry e;

    assert_false(f->done);
    f->done = true;
    f->err = res->err;
    if (res->more)
        memcpy(f->next, res->next.data, res->next.len);
    for (f->n = 0; res->err == 0 && entry_next(&c, &e) == 1; f->n++) {
        struct span name = span_of(e.key.data, e.prefix_len != 0 ? e.prefix_len : e.key.len);

        assert_true(f->n < SHOWN_MAX && name.len < sizeof f->shown[0].key);
        memcpy(f->shown[f->n].key, name.data, name.len);
        f->shown[f->n].flags = e.flags;
    }
}

/* Starts a listing. n_asked: how many nodes it must ask to cover the ring. */
static void list_asking(struct fixture *f, bool delimiter, unsigned n_asked)
{
    struct list_args args = {.limit = SHOWN_MAX - 1, .delimiter = delimiter};

    assert_non_null(client_list(f->h.client, &args, on_list, f));
    assert_int_equal(f->h.n_calls, n_asked);
}

static void list(struct fixture *f, bool delimiter)
{
    list_asking(f, delimiter, 2);
}

static void add(struct buf *entries, const char *key, uint32_t prefix_len, const struct record *rec)
{
    struct entry e = {.key = span_str(key), .flags = ENTRY_DAMAGED};

    if (rec != NULL)
        entry_of_record(&e, span_str(key), rec);
    e.prefix_len = prefix_len;
    entry_encode(entries, &e);
    assert_int_equal(entries->err, 0);
}

static void answer(struct fixture *f, unsigned i, struct buf *entries, uint32_t n)
{
    hand_answer_value(&f->h, i, (struct answer){.kind = ANS_LIST, .n_entries = n},
                      buf_span(entries));
    buf_fini(entries);
}

/* Answers with a page of one key. rec NULL: the key is damaged. */
static void answer_key(struct fixture *f, unsigned i, const char *key, const struct record *rec)
{
    struct buf entries = {0};

    add(&entries, key, 0, rec);
    answer(f, i, &entries, 1);
}

static void answer_nothing(struct fixture *f, unsigned i)
{
    struct buf none = {0};

    answer(f, i, &none, 0);
}

static void state(struct fixture *f, unsigned i, const struct record *rec)
{
    assert_int_equal(hand_message(&f->h, i).kind, MSG_READ);
    hand_answer(&f->h, i, (struct answer){.kind = ANS_STATE, .record = *rec}, 5);
}

/* --- nodes that fail -------------------------------------------------------------------------- */

/* With two replicas of each key, every node is needed, so one that refuses is enough to decide. */
static void a_node_of_another_ring_that_is_needed_ends_the_listing_at_once(void **state_)
{
    struct fixture *f = *state_;
    struct answer other = {.kind = ANS_ERROR, .status = status_from_errno(-EBADE)};

    list_asking(f, false, 3);
    hand_answer(&f->h, 0, other, 5);
    assert_true(f->done);
    assert_int_equal(f->err, -EBADE);
    hand_run_out(&f->h);
}

static void a_node_of_another_ring_is_not_missed_if_others_cover_for_it(void **state_)
{
    struct fixture *f = *state_;
    struct answer other = {.kind = ANS_ERROR, .status = status_from_errno(-EBADE)};

    list(f, false);
    hand_answer(&f->h, 0, other, 5);
    assert_false(f->done);
    assert_int_equal(f->h.n_calls, 3);
    answer_key(f, 1, "k", &live);
    answer_key(f, 2, "k", &live);
    assert_true(f->done && f->err == 0 && f->n == 1);
    hand_run_out(&f->h);
}

/* --- pages ------------------------------------------------------------------------------------ */

static void on_long_list(void *arg, struct list_result *res)
{
    struct fixture *f = arg;

    f->done = true;
    f->err = res->err;
    f->n = res->n;
}

/* Answers calls i and i + 1 with n keys, numbered from `from` on. The first n_dead are deleted. */
static void answer_page(struct fixture *f, unsigned i, unsigned from, unsigned n, unsigned n_dead)
{
    struct answer a = {.kind = ANS_LIST, .n_entries = n, .more = true};
    struct buf entries = {0};

    for (unsigned k = 0; k < n; k++) {
        char key[16];

        snprintf(key, sizeof key, "%08u", from + k);
        add(&entries, key, 0, k < n_dead ? &tombstone : &live);
    }
    for (unsigned k = 0; k < 2; k++)
        hand_answer_value(&f->h, i + k, a, buf_span(&entries));
    buf_fini(&entries);
}

static void a_deleted_key_on_a_page_costs_only_one_more_small_request(void **state_)
{
    struct fixture *f = *state_;
    struct list_args args = {.limit = 1000};

    assert_non_null(client_list(f->h.client, &args, on_long_list, f));
    assert_int_equal(hand_message(&f->h, 0).limit, 1001);
    answer_page(f, 0, 0, 1001, 1);
    assert_int_equal(f->h.n_calls, 4);
    assert_in_range(hand_message(&f->h, 2).limit, 1, 100);
    answer_page(f, 2, 1001, 1, 0);
    assert_true(f->done && f->err == 0 && f->n == 1000);
}

static void the_more_of_a_page_was_deleted_the_more_is_asked_for_next(void **state_)
{
    struct fixture *f = *state_;
    struct list_args args = {.limit = 1000};
    unsigned i = 0, from = 0, asked;

    assert_non_null(client_list(f->h.client, &args, on_long_list, f));
    answer_page(f, 0, 0, 1001, 501);
    assert_in_range(hand_message(&f->h, 2).limit, 1001, 1200);
    for (i = 2, from = 1001; (asked = hand_message(&f->h, i).limit) < LIST_LIMIT_MAX; i += 2) {
        answer_page(f, i, from, asked, asked);
        from += asked;
        assert_true(hand_message(&f->h, i + 2).limit > asked);
    }
    assert_true(i <= 6);
    answer_page(f, i, from, 501, 0);
    assert_true(f->done && f->err == 0 && f->n == 1000);
}

/* --- damage ----------------------------------------------------------------------------------- */

static void a_key_that_one_node_finds_damaged_is_settled_among_the_others(void **state_)
{
    struct fixture *f = *state_;

    list(f, false);
    answer_key(f, 0, "k", NULL);
    answer_key(f, 1, "k", &live);
    assert_false(f->done);
    assert_int_equal(f->h.n_calls, 4);
    state(f, 2, &live);
    state(f, 3, &live);
    assert_true(f->done && f->err == 0);
    assert_int_equal(f->n, 1);
    assert_string_equal(f->shown[0].key, "k");
    assert_int_equal(f->shown[0].flags, 0);
    hand_run_out(&f->h);
}

/* One node has nothing, and the damaged one cannot tell: that is no majority for "absent". */
static void a_damaged_key_is_not_absent_because_another_node_has_none(void **state_)
{
    struct fixture *f = *state_;

    list(f, false);
    answer_key(f, 0, "k", NULL);
    answer_nothing(f, 1);
    assert_false(f->done);
    assert_int_equal(f->h.n_calls, 4);
    state(f, 2, &live);
    state(f, 3, &live);
    assert_true(f->done && f->err == 0 && f->n == 1);
    hand_run_out(&f->h);
}

static void a_damaged_key_that_turns_out_deleted_is_left_out(void **state_)
{
    struct fixture *f = *state_;

    list(f, false);
    answer_key(f, 0, "k", NULL);
    answer_nothing(f, 1);
    state(f, 2, &tombstone);
    state(f, 3, &tombstone);
    assert_true(f->done && f->err == 0 && f->n == 0);
    hand_run_out(&f->h);
}

/* The third replica alone cannot settle the key. The other keys are listed as usual. */
static void a_key_that_two_of_three_find_damaged_is_named_and_hides_no_other(void **state_)
{
    struct fixture *f = *state_;

    list(f, false);
    for (unsigned i = 0; i < 2; i++) {
        struct buf entries = {0};

        add(&entries, "a", 0, NULL);
        add(&entries, "b", 0, &live);
        answer(f, i, &entries, 2);
    }
    hand_damaged(&f->h, 2);
    hand_damaged(&f->h, 3);
    state(f, 4, &live);
    assert_false(f->done); /* the key may still be mended in time */
    hand_run_until(&f->h, HAND_START_US + 1000 * TIMEOUT_MS - 1);
    assert_true(f->done && f->err == 0);
    assert_int_equal(f->n, 2);
    assert_string_equal(f->shown[0].key, "a");
    assert_int_equal(f->shown[0].flags, ENTRY_DAMAGED);
    assert_string_equal(f->shown[1].key, "b");
    assert_int_equal(f->shown[1].flags, 0);
    hand_run_out(&f->h);
}

static void a_key_that_two_of_three_found_damaged_is_shown_when_it_was_mended(void **state_)
{
    struct fixture *f = *state_;

    list(f, false);
    answer_key(f, 0, "k", NULL);
    answer_key(f, 1, "k", NULL);
    state(f, 2, &live);
    state(f, 3, &live);
    assert_true(f->done && f->err == 0 && f->n == 1);
    assert_int_equal(f->shown[0].flags, 0);
    hand_run_out(&f->h);
}

/* All replicas fail to answer the READ, as nodes do whose store fails for a while. */
static void a_key_that_no_node_listed_as_damaged_is_not_shown_as_damaged(void **state_)
{
    struct fixture *f = *state_;

    list(f, false);
    answer_key(f, 0, "k", &live);
    answer_nothing(f, 1);
    for (unsigned i = 2; !f->done; i++)
        hand_damaged(&f->h, i);
    assert_int_equal(f->err, -EBADMSG);
    hand_run_out(&f->h);
}

/* No node knows of a live key below the prefix, so the keys there are settled one by one. */
static void a_prefix_with_nothing_but_damage_below_is_settled_key_by_key(void **state_)
{
    struct fixture *f = *state_;
    struct buf entries = {0};

    list(f, true);
    add(&entries, "d/x", 2, NULL);
    answer(f, 0, &entries, 1);
    add(&entries, "d/x", 2, NULL);
    answer(f, 1, &entries, 1);
    assert_false(f->done);
    assert_int_equal(f->h.n_calls, 4);
    assert_int_equal(hand_message(&f->h, 2).kind, MSG_LIST);
    assert_true(span_eq(hand_message(&f->h, 2).key, span_str("d/")));
    answer_key(f, 2, "d/x", NULL);
    answer_key(f, 3, "d/x", &live);
    state(f, 4, &live);
    state(f, 5, &live);
    assert_true(f->done && f->err == 0 && f->n == 1);
    assert_string_equal(f->shown[0].key, "d/");
    hand_run_out(&f->h);
}

/* --- peeks ------------------------------------------------------------------------------------ */

static void on_peek(void *arg, struct read_result *res)
{
    struct fixture *f = arg;

    f->done = true;
    f->err = res->err;
    f->n = res->has_child;
}

static void a_damaged_child_does_not_count_until_it_is_settled(void **state_)
{
    struct fixture *f = *state_;
    struct read_args args = {.key = span_str("d"), .peek = true};
    struct answer a = {.kind = ANS_STATE, .has_peek = true};

    a.peek = (struct entry){.key = span_str("d/x"), .flags = ENTRY_DAMAGED};
    assert_non_null(client_read(f->h.client, &args, on_peek, f));
    assert_int_equal(f->h.n_calls, 2);
    hand_answer(&f->h, 0, a, 5);
    hand_answer(&f->h, 1, a, 5);
    assert_false(f->done);
    assert_int_equal(hand_message(&f->h, 2).kind, MSG_LIST);
    answer_nothing(f, 2);
    answer_nothing(f, 3);
    assert_true(f->done && f->err == 0);
    assert_int_equal(f->n, 0);
    hand_run_out(&f->h);
}

/* --- with more nodes than replicas ------------------------------------------------------------ */

static int setup_five_with_three_replicas(void **state)
{
    return hand_setup(state, sizeof(struct fixture), 5, 3, TIMEOUT_MS);
}

static void on_group(void *arg, struct list_result *res)
{
    struct fixture *f = arg;
    struct cursor c = cursor_of(buf_span(&res->entries));
    struct entry e;

    f->done = true;
    assert_int_equal(res->err, 0);
    assert_int_equal(entry_next(&c, &e), 1);
    assert_int_equal(e.prefix_len, 4);
    assert_int_equal(e.key.len, 4);
}

/* Answers call i as its node does that holds its share of the key "NAME/" and of some below it. */
static void answer_group(struct fixture *f, unsigned i, const char *name)
{
    struct buf entries = {0};
    bool found = false;
    char key[16];

    for (unsigned k = 0; k <= 26 && !found; k++) {
        snprintf(key, sizeof key, k == 0 ? "%s/" : "%s/%c.txt", name, 'a' + (int)k - 1);
        found = ring_is_replica(f->h.cfg->ring, span_str(key), f->h.calls[i]->node);
    }
    assert_true(found);
    add(&entries, key, 4, &live);
    answer(f, i, &entries, 1);
}

/* The marker of a directory has its mode and owner. A majority of the replicas of another key below
 * may know nothing of the marker. */
static void the_entry_of_a_prefix_is_the_first_key_below(void **state_)
{
    struct fixture *f = *state_;
    struct list_args args = {.limit = SHOWN_MAX - 1, .delimiter = true};
    char name[8];

    for (unsigned n = 0; n < 30; n++) {
        unsigned first = f->h.n_calls;

        snprintf(name, sizeof name, "k%02u", n);
        f->done = false;
        assert_non_null(client_list(f->h.client, &args, on_group, f));
        for (unsigned i = first; i < f->h.n_calls && !f->done; i++)
            answer_group(f, i, name);
        assert_true(f->done);
    }
}

/* Two keys may have no replica in common. */
static int setup_eight(void **state)
{
    return hand_setup(state, sizeof(struct fixture), 8, 3, TIMEOUT_MS);
}

/* Responds to call i from before, or after, a mount has stored "d/" and then deleted this file. */
static void answer_around_unlink(struct fixture *f, unsigned i, const char *file, bool is_after)
{
    struct message m = hand_message(&f->h, i);
    const struct ring *ring = f->h.cfg->ring;
    uint32_t prefix_len = m.flags & MSG_DELIMITER ? 2 : 0, n = 0;
    unsigned node = f->h.calls[i]->node;
    struct buf entries = {0};
    struct entry e;

    if (m.kind == MSG_READ) {
        state(f, i, span_eq(m.key, span_str(file)) ? &tombstone : &live);
        return;
    }
    if (is_after && ring_is_replica(ring, span_str("d/"), node)) {
        add(&entries, "d/", prefix_len, &live);
        n++;
    }
    if (ring_is_replica(ring, span_str(file), node) && (n == 0 || prefix_len == 0)) {
        entry_of_record(&e, span_str(file), is_after ? &tombstone : &live);
        e.prefix_len = prefix_len;
        e.rdev = is_after && prefix_len > 0 ? digest_of(e.key, e.version) : 0;
        entry_encode(&entries, &e);
        n++;
    }
    answer(f, i, &entries, n);
}

static unsigned n_replicas_with_marker(const struct ring *ring, const char *file)
{
    unsigned n = 0;

    for (unsigned i = 0; i < ring_n_replicas(ring); i++)
        n += ring_is_replica(ring, span_str("d/"), ring_replicas(ring, span_str(file))[i]);
    return n;
}

/* The marker's replicas respond too early for the marker, and the others too late for the file. */
static void list_during_unlinks(struct fixture *f, const struct list_args *args)
{
    for (unsigned n_shared = 0; n_shared < 3; n_shared++) {
        unsigned first = f->h.n_calls, n_first_round, number = 0;
        char file[16];

        do
            (void)snprintf(file, sizeof(file), "d/%u", number++);
        while (n_replicas_with_marker(f->h.cfg->ring, file) != n_shared);
        f->done = false;
        assert_non_null(client_list(f->h.client, args, on_list, f));
        n_first_round = f->h.n_calls;
        for (unsigned i = first; i < f->h.n_calls && !f->done; i++) {
            bool has_marker = ring_is_replica(f->h.cfg->ring, span_str("d/"), f->h.calls[i]->node);

            answer_around_unlink(f, i, file, i >= n_first_round || !has_marker);
        }
        assert_true(f->done);
        assert_int_equal(f->n, 1);
    }
}

static void a_directory_is_found_while_its_marker_replaces_its_last_file(void **state_)
{
    list_during_unlinks(*state_,
                        &(struct list_args){.prefix = span_str("d/"), .limit = 1, .probes = true});
}

static void a_directory_is_listed_while_its_marker_replaces_its_last_file(void **state_)
{
    list_during_unlinks(*state_, &(struct list_args){.limit = 1, .delimiter = true});
}

static void a_directory_that_has_left_only_its_own_tombstone_is_listed_once(void **state_)
{
    struct fixture *f = *state_;
    struct list_args args = {.prefix = span_str("d/"), .limit = 1, .probes = true};

    assert_non_null(client_list(f->h.client, &args, on_list, f));
    answer_key(f, 0, "d/", &tombstone);
    answer_key(f, 1, "d/", &tombstone);
    assert_true(f->done && f->err == 0 && f->n == 0);
}

/* As when a client stops. The last settling then ends while the listing cancels it. */
static void a_listing_can_end_at_once_while_it_settles_keys(void **state_)
{
    struct fixture *f = *state_;
    struct op *op = client_list(f->h.client, &(struct list_args){.limit = 10}, on_list, f);
    unsigned n_pages = f->h.n_calls;

    answer_key(f, 0, "a", &tombstone);
    answer_key(f, 1, "b", &tombstone);
    if (n_pages > 2)
        answer_key(f, 2, "c", &tombstone);
    assert_true(!f->done && f->h.n_calls > n_pages);
    op_end_now(op);
    assert_true(f->done && f->err == -EINTR);
}

/* --- how much is asked for, and which nodes are asked ----------------------------------------- */

static void skipping_is_tried_again_with_a_small_page(void **state_)
{
    enum { N_UNSKIPPED = 20, LIMIT = 5000 };
    struct fixture *f = *state_;
    struct list_args args = {.limit = LIMIT};
    struct answer page = {.kind = ANS_LIST, .n_entries = N_UNSKIPPED, .more = true};
    struct buf entries = {0};
    unsigned i = 3;

    health_pin_cluster(f->h.health, 1);
    assert_non_null(client_list(f->h.client, &args, on_long_list, f));
    for (unsigned k = 0; k < N_UNSKIPPED; k++)
        add(&entries, (char[]){'-', (char)('a' + k), '\0'}, 0, &tombstone);
    hand_answer_value(&f->h, 0, page, buf_span(&entries));
    buf_fini(&entries);
    answer_nothing(f, 1);
    answer_nothing(f, 2);
    for (; hand_message(&f->h, i).kind == MSG_READ; i++)
        state(f, i, &tombstone);
    assert_true(hand_message(&f->h, i).flags & MSG_NO_SKIP);
    assert_true(hand_message(&f->h, i).limit > LIMIT);
    answer_page(f, i, 0, 1, 1);
    i = f->h.n_calls - 2;
    assert_false(hand_message(&f->h, i).flags & MSG_NO_SKIP);
    assert_in_range(hand_message(&f->h, i).limit, 1, 1000);
    answer_nothing(f, i);
    answer_nothing(f, i + 1);
    assert_true(f->done && f->err == 0 && f->n == 0);
    hand_run_out(&f->h);
}

/* Otherwise it would take thousands of requests to get past thousands of deleted keys. */
static void a_listing_that_meets_deleted_keys_asks_for_more_at_a_time(void **state_)
{
    struct fixture *f = *state_;
    uint32_t last = 0;

    list(f, false);
    for (unsigned page = 0; page < 10; page++) {
        unsigned first = f->h.n_calls - 2;
        uint32_t limit = hand_message(&f->h, first).limit;

        assert_true(limit > last || limit == LIST_LIMIT_MAX);
        last = limit;
        for (unsigned i = 0; i < 2; i++) {
            struct buf entries = {0};
            char key[16];

            snprintf(key, sizeof key, "gone%u", page);
            add(&entries, key, 0, &tombstone);
            hand_answer_value(&f->h, first + i,
                              (struct answer){.kind = ANS_LIST, .n_entries = 1, .more = page < 9},
                              buf_span(&entries));
            buf_fini(&entries);
        }
    }
    assert_true(f->done);
    assert_int_equal(f->err, 0);
    assert_int_equal(f->n, 0);
    assert_int_equal(last, LIST_LIMIT_MAX);
}

/* Millions of keys can have been deleted: to walk over them may take longer than one call may. */
static void a_page_that_may_pause_ends_with_what_it_has_when_half_of_the_time_is_over(void **state_)
{
    struct fixture *f = *state_;
    struct list_args args = {.limit = SHOWN_MAX - 1, .may_pause = true};

    assert_non_null(client_list(f->h.client, &args, on_list, f));
    for (unsigned page = 0; page < 2; page++) {
        assert_false(f->done);
        assert_int_equal(f->h.n_calls, 2 * (page + 1));
        hand_run_until(&f->h, HAND_START_US + page * 510u * TIMEOUT_MS);
        for (unsigned i = 0; i < 2; i++) {
            struct buf entries = {0};

            add(&entries, page == 0 ? "a" : "b", 0, page == 0 ? &live : &tombstone);
            hand_answer_value(&f->h, 2 * page + i,
                              (struct answer){.kind = ANS_LIST, .n_entries = 1, .more = true},
                              buf_span(&entries));
            buf_fini(&entries);
        }
    }
    assert_true(f->done);
    assert_int_equal(f->err, 0);
    assert_int_equal(f->n, 1);
    assert_string_equal(f->next, "b");
}

/* Answers the two newest requests, page after page, with a tombstone each, for three timeouts. */
static void advance_slowly(struct fixture *f)
{
    for (unsigned page = 0; page < 5; page++) {
        unsigned first = f->h.n_calls - 2;
        char key[] = {'d', '/', (char)('a' + page), '\0'};
        struct buf entries = {0};

        hand_run_until(&f->h, HAND_START_US + (page + 1) * 600ULL * TIMEOUT_MS);
        assert_false(f->done);
        add(&entries, key, 0, &tombstone);
        for (unsigned i = first; i < first + 2; i++)
            hand_answer_value(&f->h, i,
                              (struct answer){.kind = ANS_LIST, .n_entries = 1, .more = true},
                              buf_span(&entries));
        buf_fini(&entries);
    }
}

static void a_listing_times_out_only_when_it_stops_advancing(void **state_)
{
    struct fixture *f = *state_;

    list(f, true);
    for (unsigned i = 0; i < 2; i++) {
        struct buf undecided = {0};

        add(&undecided, "d/a", 2, NULL);
        answer(f, i, &undecided, 1);
    }
    advance_slowly(f);
    hand_run_until(&f->h, HAND_START_US + 4010ULL * TIMEOUT_MS);
    assert_true(f->done);
    assert_int_equal(f->err, -EHOSTDOWN);
    hand_run_out(&f->h);
}

/* Each key is deleted on one of the two nodes that list it, and a READ takes 0.6 timeouts. */
static void settle_slowly(struct fixture *f, unsigned n_keys, unsigned n_waves)
{
    struct list_args args = {.limit = n_keys};
    unsigned next = 3;

    assert_non_null(client_list(f->h.client, &args, on_list, f));
    for (unsigned i = 0; i < 2; i++) {
        struct buf entries = {0};

        for (unsigned k = 0; k < n_keys; k++)
            add(&entries, (char[]){(char)('A' + k), '\0'}, 0, i == 0 ? &live : &tombstone);
        answer(f, i, &entries, n_keys);
    }
    answer_nothing(f, 2);
    for (unsigned wave = 1; wave <= n_waves; wave++) {
        hand_run_until(&f->h, HAND_START_US + wave * 600ULL * TIMEOUT_MS);
        assert_false(f->done);
        for (unsigned end = f->h.n_calls; next < end; next++)
            state(f, next, &tombstone);
    }
}

static void a_listing_lasts_while_it_settles_keys(void **state_)
{
    struct fixture *f = *state_;

    settle_slowly(f, 48, 3);
    assert_true(f->done);
    assert_int_equal(f->err, 0);
}

static void a_listing_fails_one_timeout_after_its_last_settled_key(void **state_)
{
    struct fixture *f = *state_;

    settle_slowly(f, 48, 2);
    hand_run_until(&f->h, HAND_START_US + 2210ULL * TIMEOUT_MS);
    assert_true(f->done);
    assert_int_equal(f->err, -EHOSTDOWN);
}

static void on_looked_up(void *arg, struct read_result *res)
{
    struct fixture *f = arg;

    f->done = true;
    f->err = res->err;
}

static void a_lookup_lasts_while_its_listing_advances_and_can_be_interrupted(void **state_)
{
    struct fixture *f = *state_;
    struct read_args args = {.key = span_str("d"), .peek = true};
    struct answer undecided = {.kind = ANS_STATE, .has_peek = true};
    struct op *lookup = client_read(f->h.client, &args, on_looked_up, f);

    entry_of_damage(&undecided.peek, span_str("d/a"));
    for (unsigned i = 0; i < 2; i++)
        hand_answer(&f->h, i, undecided, 5);
    advance_slowly(f);
    op_cancel(lookup);
    hand_run_until(&f->h, HAND_START_US + 3010ULL * TIMEOUT_MS);
    assert_int_equal(f->err, -EINTR);
    hand_run_out(&f->h);
}

static void a_node_that_recovers_is_asked_last_and_one_that_fails_is_replaced(void **state_)
{
    struct fixture *f = *state_;

    for (unsigned recovering = 0; recovering < 3; recovering++) {
        unsigned at = f->h.n_calls;
        struct list_args args = {.limit = 1};

        f->done = false;
        for (unsigned i = 0; i < 3; i++) {
            health_answered(f->h.health, i, f->h.now_us, 100, false, 1000, 5);
            health_hello(f->h.health, i, 0, 0, 0, i == recovering);
        }
        assert_non_null(client_list(f->h.client, &args, on_list, f));
        assert_int_equal(f->h.n_calls, at + 2);
        assert_int_not_equal(f->h.calls[at]->node, recovering);
        assert_int_not_equal(f->h.calls[at + 1]->node, recovering);
        hand_damaged(&f->h, at);
        assert_int_equal(f->h.calls[at + 2]->node, recovering);
        answer_nothing(f, at + 1);
        answer_nothing(f, at + 2);
        assert_true(f->done && f->err == 0);
    }
}

static void a_third_node_is_asked_only_if_one_lags_behind_the_other(void **state_)
{
    enum { PAGE_US = 2 * HEALTH_HEDGE_MAX_US };
    struct fixture *f = *state_;

    list(f, false);
    hand_run_until(&f->h, HAND_START_US + PAGE_US);
    answer_nothing(f, 0);
    hand_run_until(&f->h, HAND_START_US + 2 * PAGE_US - 1);
    assert_int_equal(f->h.n_calls, 2);
    hand_run_until(&f->h, HAND_START_US + 2 * PAGE_US);
    assert_int_equal(f->h.n_calls, 3);
    answer_nothing(f, 2);
    assert_true(f->done && f->err == 0);
    hand_run_out(&f->h);
}

static void a_third_node_is_asked_if_the_first_two_are_slow(void **state_)
{
    struct fixture *f = *state_;

    list(f, false);
    hand_run_until(&f->h, HAND_START_US + 2ULL * HEALTH_SLOW_MIN_US);
    assert_int_equal(f->h.n_calls, 3);
    answer_nothing(f, 2);
    answer_nothing(f, 0);
    assert_true(f->done && f->err == 0);
    hand_run_out(&f->h);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            a_node_of_another_ring_that_is_needed_ends_the_listing_at_once, setup_two_replicas,
            hand_teardown),
        cmocka_unit_test_setup_teardown(a_node_of_another_ring_is_not_missed_if_others_cover_for_it,
                                        setup, hand_teardown),
        cmocka_unit_test_setup_teardown(the_entry_of_a_prefix_is_the_first_key_below,
                                        setup_five_with_three_replicas, hand_teardown),
        cmocka_unit_test_setup_teardown(
            a_directory_is_found_while_its_marker_replaces_its_last_file, setup_eight,
            hand_teardown),
        cmocka_unit_test_setup_teardown(
            a_directory_is_listed_while_its_marker_replaces_its_last_file, setup_eight,
            hand_teardown),
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, hand_teardown)
        TEST(a_directory_that_has_left_only_its_own_tombstone_is_listed_once),
        TEST(a_listing_can_end_at_once_while_it_settles_keys),
        TEST(a_third_node_is_asked_only_if_one_lags_behind_the_other),
        TEST(a_third_node_is_asked_if_the_first_two_are_slow),
        TEST(skipping_is_tried_again_with_a_small_page),
        TEST(a_deleted_key_on_a_page_costs_only_one_more_small_request),
        TEST(the_more_of_a_page_was_deleted_the_more_is_asked_for_next),
        TEST(a_key_that_one_node_finds_damaged_is_settled_among_the_others),
        TEST(a_damaged_key_is_not_absent_because_another_node_has_none),
        TEST(a_damaged_key_that_turns_out_deleted_is_left_out),
        TEST(a_key_that_two_of_three_find_damaged_is_named_and_hides_no_other),
        TEST(a_key_that_two_of_three_found_damaged_is_shown_when_it_was_mended),
        TEST(a_key_that_no_node_listed_as_damaged_is_not_shown_as_damaged),
        TEST(a_prefix_with_nothing_but_damage_below_is_settled_key_by_key),
        TEST(a_damaged_child_does_not_count_until_it_is_settled),
        TEST(a_listing_that_meets_deleted_keys_asks_for_more_at_a_time),
        TEST(a_page_that_may_pause_ends_with_what_it_has_when_half_of_the_time_is_over),
        TEST(a_listing_times_out_only_when_it_stops_advancing),
        TEST(a_listing_lasts_while_it_settles_keys),
        TEST(a_listing_fails_one_timeout_after_its_last_settled_key),
        TEST(a_lookup_lasts_while_its_listing_advances_and_can_be_interrupted),
        TEST(a_node_that_recovers_is_asked_last_and_one_that_fails_is_replaced),
    };

    return cmocka_run_group_tests_name("listing", tests, NULL, NULL);
}
