/* test_tickets.c - the lifetime of download tickets, and the limits on their number. */
#include "node/routes/tickets.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define LIFETIME_US 30000000U

static uint64_t now_us;

static uint64_t read_clock(struct clock *clock)
{
    (void)clock;
    return now_us;
}

static int set_up(void **state)
{
    static struct clock clock = {.mono_us = read_clock};

    *state = tickets_new(&clock);
    return *state == NULL;
}

static int tear_down(void **state)
{
    tickets_free(*state);
    return 0;
}

static int issue(struct tickets *all, unsigned token, char id[TICKET_ID_SIZE])
{
    return tickets_issue(all, &(struct download_ticket){.grant.hash = {(uint8_t)token}}, id);
}

/* Returns the ticket's token, or -1. */
static int redeem(struct tickets *all, const char *id)
{
    struct download_ticket ticket;

    return tickets_redeem(all, span_str(id), &ticket) ? ticket.grant.hash[0] : -1;
}

static void a_ticket_works_once_within_30_seconds(void **state)
{
    char ids[3][TICKET_ID_SIZE];
    struct grant grant;

    assert_int_equal(issue(*state, 0, ids[0]), 0);
    assert_int_equal(issue(*state, 1, ids[1]), 0);
    now_us += LIFETIME_US - 1;
    assert_int_equal(issue(*state, 2, ids[2]), 0);
    assert_true(tickets_peek(*state, span_str(ids[1]), &grant));
    assert_int_equal(redeem(*state, ids[1]), 1);
    assert_int_equal(redeem(*state, ids[1]), -1);
    now_us++;
    assert_false(tickets_peek(*state, span_str(ids[0]), &grant));
    assert_int_equal(redeem(*state, ids[0]), -1);
    assert_int_equal(redeem(*state, ids[2]), 2);
}

static void unused_tickets_are_limited_for_each_token_and_in_total(void **state)
{
    char id[TICKET_ID_SIZE];
    unsigned token;

    for (token = 0; token < TICKETS_MAX / TICKETS_PER_TOKEN_MAX; token++) {
        for (unsigned i = 0; i < TICKETS_PER_TOKEN_MAX; i++)
            assert_int_equal(issue(*state, token, id), 0);
        assert_int_equal(issue(*state, token, id), -EBUSY);
    }
    assert_int_equal(issue(*state, token, id), -EBUSY);
    now_us += LIFETIME_US;
    assert_int_equal(issue(*state, 0, id), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_ticket_works_once_within_30_seconds, set_up, tear_down),
        cmocka_unit_test_setup_teardown(unused_tickets_are_limited_for_each_token_and_in_total,
                                        set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
