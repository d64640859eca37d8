/* test_member_list.c - a response that omits the members' incarnations reads like a whole one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "tests/lib/sim/sim.h"

#define N_NODES 5U

struct seen {
    bool ended, restored;
    uint64_t named[N_NODES];
};

static void on_listed(void *arg, struct ask_result *res)
{
    struct seen *seen = arg;

    assert_int_equal(res->err, 0);
    for (uint32_t i = 0; i < N_NODES; i++)
        (void)answer_find_known(res->answer, i, &seen->named[i]);
    seen->restored = !extension_is_set(&res->answer->ext, EXT_ROSTER);
    seen->ended = true;
}

static struct seen list(struct sim *s, unsigned node)
{
    struct message m = {.kind = MSG_LIST, .limit = 1};
    struct seen seen = {0};

    assert_non_null(client_ask(s->clients[0]->client, &(struct ask_args){.node = node, .m = &m},
                               on_listed, &seen));
    while (!seen.ended)
        sim_step(s);
    return seen;
}

static uint64_t incarnation(const struct sim *s, unsigned node)
{
    return replica_incarnation(s->nodes[node].replica);
}

static void tell(struct sim *s, unsigned node, unsigned of, uint64_t number)
{
    struct answer hello = {.kind = ANS_HELLO, .incarnation = number};

    assert_int_equal(replica_learn(s->nodes[node].replica, of, &hello), 0);
}

static void only_what_differs_from_the_member_list_travels(void **state)
{
    struct sim *s;
    struct seen seen;

    (void)state;
    s = sim_new_steady(N_NODES);
    for (unsigned i = 0; i < N_NODES * N_NODES; i++)
        if (i / N_NODES != i % N_NODES)
            tell(s, i / N_NODES, i % N_NODES, incarnation(s, i % N_NODES));
    for (unsigned node = 0; node < N_NODES; node++) {
        seen = list(s, node);
        assert_int_equal(seen.restored, node > 0);
        for (unsigned i = 0; i < N_NODES; i++)
            assert_int_equal(seen.named[i], i == node ? 0 : incarnation(s, i));
    }

    tell(s, 1, 2, incarnation(s, 2) + 1);
    seen = list(s, 1);
    assert_false(seen.restored);
    assert_int_equal(seen.named[2], incarnation(s, 2) + 1);
    assert_true(list(s, 1).restored);
    assert_false(list(s, 2).restored); /* the older store does not fit that member list */
    assert_int_equal(list(s, 3).named[2], incarnation(s, 2));
    sim_free(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_what_differs_from_the_member_list_travels),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
