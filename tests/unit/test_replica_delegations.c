/* test_replica_delegations.c - what a node grants, guards, recalls and forgets. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "tests/lib/unit/replica_rig.h"
#include "tests/lib/unit/replica_shortcuts.h"

#define JOURNAL span_of("\0journal/a/batch", 16)

struct sender {
    uint64_t holder;
    const char *token;
    enum role role;
};

static const struct sender alice = {0xa11ce00000000001, "alice", ROLE_READ_WRITE},
                           bob = {0xb0b0000000000001, "bob", ROLE_READ_WRITE},
                           ordinary = {0, "bob", ROLE_READ_WRITE};
static struct rig *f;
static struct got got;

static int setup(void **state)
{
    int err = rig_setup(state);

    f = *state;
    f->r->opts.quiet_us = DELEGATION_QUIET_US;
    return err != 0 ? err : replica_join(f->r, 77);
}

static int teardown(void **state)
{
    got_fini(&got);
    return rig_teardown(state);
}

/* --- requests; all tokens are for "a/" --- */

static void ask(struct sender from, struct message m)
{
    struct actor actor = {.peer = actor_self()->peer, .kind = CLIENT_MOUNT};
    struct replica_request *rq;
    struct buf bytes = {0};
    struct scope scope;
    struct reply reply;

    (void)snprintf(actor.token, sizeof(actor.token), "%s", from.token);
    assert_int_equal(scope_init(&scope, from.role, span_str(from.role == ROLE_ADMIN ? "" : "a/")),
                     0);
    m.ext.is_listed = true;
    if (from.holder != 0)
        extension_set(&m.ext, EXT_HOLDER, from.holder);
    message_encode(&bytes, &m);
    assert_int_equal(replica_begin(f->r, bytes.len, &rq), 0);
    replica_restrict(rq, &scope);
    replica_attribute(rq, &actor);
    (void)replica_feed(rq, buf_span(&bytes));
    replica_end(rq, &reply);
    got_fini(&got);
    got.status = reply.status;
    assert_true(rig_read_reply(&reply, &got.bytes) >= 0);
    assert_int_equal(answer_decode(buf_span(&got.bytes), m.key, &got.a, &(size_t){0}), 0);
    reply_fini(&reply);
    buf_fini(&bytes);
}

/* Returns an enum claim_state, or the HTTP status of an error. */
static unsigned claim(struct sender from, enum claim_action action, const char *prefix,
                      uint64_t serial)
{
    struct message m = rig_message(f, MSG_DELEGATE, "");
    struct buf claims = {0};

    claim_add(&claims, (struct claim){serial, span_str(prefix)});
    m.key = JOURNAL;
    m.claim = action;
    m.claims = buf_span(&claims);
    ask(from, m);
    buf_fini(&claims);
    return got.a.kind == ANS_DELEGATE ? got.a.states.data[0] : got.status;
}

static unsigned take(struct sender from, const char *prefix)
{
    return claim(from, CLAIM_TAKE, prefix, 5);
}

static unsigned renew(void)
{
    return claim(alice, CLAIM_RENEW, "a/d/", 5);
}

static bool must_wait(struct sender from, struct message m)
{
    bool waits;

    ask(from, m);
    waits = extension_is_set(&got.a.ext, EXT_RECALL);
    assert_int_equal(got.status, !waits ? 200 : m.kind == MSG_PAUSE ? 412 : 503);
    return waits;
}

static struct message read_of(const char *key)
{
    return rig_message(f, MSG_READ, key);
}

static struct message with(enum extension ext, struct message m)
{
    extension_set(&m.ext, ext, 0);
    return m;
}

static void count_settling(void *n, struct span journal, uint64_t holder)
{
    assert_true(span_eq(journal, JOURNAL) && holder == alice.holder);
    assert_true(must_wait(ordinary, read_of("a/d/k")));
    ++*(unsigned *)n;
}

static unsigned expire_after(uint64_t us)
{
    unsigned n = 0;

    f->now_us += us;
    (void)replica_expire_delegations(f->r, count_settling, &n);
    return n;
}

/* --- tests --- */

static void others_wait_from_the_grant_until_the_return(void **)
{
    static const enum message_kind kinds[] = {MSG_READ, MSG_PREPARE, MSG_ACCEPT, MSG_LIST};
    struct buf sums = {0};

    assert_int_equal(take(alice, "a/d/"), CLAIM_HELD);
    assert_false(must_wait(ordinary, read_of("a/dd")));
    assert_int_equal(renew(), CLAIM_HELD);
    for (unsigned i = 0; i < sizeof(kinds) / sizeof(*kinds); i++) {
        struct message m = rig_message(f, kinds[i], "a/d/e/k");

        m.ballot = rig_ballot(10 + i);
        m.record = rig_record_for(10 + i, (struct span){0}, &sums);
        assert_true(must_wait(ordinary, m) && must_wait(bob, m));
        assert_false(must_wait(alice, m));
    }
    assert_int_equal(renew(), CLAIM_RECALLED);
    assert_int_equal(grants_counts(replica_grants(f->r)).n_recalled, 1);
    (void)claim(alice, CLAIM_RETURN, "a/d/", 5);
    assert_true(got.a.text.len > 0); /* the recaller */
    assert_false(must_wait(ordinary, read_of("a/d/k")));
    buf_fini(&sums);
}

static void delegations_of_two_mounts_never_overlap(void **)
{
    assert_int_equal(take(alice, "a/d/"), CLAIM_HELD);
    assert_int_equal(take(bob, "a/"), CLAIM_ENDED);
    assert_int_equal(take(bob, "a/d/"), CLAIM_ENDED);
    assert_int_equal(take(bob, "a/d/e/"), CLAIM_ENDED);
    assert_int_equal(take(bob, "a/dd/"), CLAIM_HELD);
    assert_int_equal(take(alice, "a/d/e/"), CLAIM_HELD);
}

static void a_directory_that_others_use_is_not_granted(void **)
{
    assert_false(must_wait(alice, read_of("a/own/k")) || must_wait(bob, read_of("a/d/e/k")));
    assert_int_equal(take(alice, "a/own/"), CLAIM_HELD);
    assert_int_equal(take(alice, "a/d/"), CLAIM_ENDED);
    f->now_us += DELEGATION_QUIET_US + 100000;
    assert_int_equal(take(alice, "a/d/"), CLAIM_HELD);
}

static void a_holders_id_counts_only_with_its_token_or_an_admins(void **)
{
    struct sender other_token = {alice.holder, "bob", ROLE_READ_WRITE};

    assert_int_equal(take(alice, "a/d/"), CLAIM_HELD);
    assert_int_equal(claim(other_token, CLAIM_RENEW, "a/d/", 5), CLAIM_ENDED);
    (void)claim(other_token, CLAIM_RETURN, "a/d/", 5);
    assert_false(must_wait((struct sender){alice.holder, "node", ROLE_ADMIN}, read_of("a/d/k")));
    assert_int_equal(renew(), CLAIM_HELD);
    assert_true(must_wait(other_token, read_of("a/d/k")));
}

static void a_claim_needs_a_holder_and_a_directory_that_it_may_write(void **)
{
    struct message of_root = {.kind = MSG_DELEGATE, .key = span_of("\0journal/batch", 14)};
    struct scope scope;

    assert_int_equal(take((struct sender){1, "reader", ROLE_READ_ONLY}, "a/d/"), 403);
    assert_int_equal(take(ordinary, "a/d/"), 400);
    assert_int_equal(grants_counts(replica_grants(f->r)).n_granted, 0);
    assert_int_equal(scope_init(&scope, ROLE_READ_WRITE, span_str("a/")), 0);
    assert_false(scope_allows_message(&scope, &of_root));
}

static void late_messages_leave_a_newer_delegation_alone(void **)
{
    assert_int_equal(take(alice, "a/d/"), CLAIM_HELD);
    assert_int_equal(claim(alice, CLAIM_TAKE, "a/d/", 4), CLAIM_ENDED);
    assert_int_equal(claim(alice, CLAIM_RENEW, "a/d/", 4), CLAIM_ENDED);
    (void)claim(alice, CLAIM_RETURN, "a/d/", 4);
    assert_int_equal(renew(), CLAIM_HELD);
    (void)claim(alice, CLAIM_RETURN, "a/d/", 6);
    assert_int_equal(renew(), CLAIM_ENDED);
}

static void a_delegation_expires_once_its_journal_is_settled(void **)
{
    assert_int_equal(take(alice, "a/d/"), CLAIM_HELD);
    assert_int_equal(expire_after(DELEGATION_EXPIRY_US - 1), 0);
    assert_int_equal(renew(), CLAIM_HELD);
    assert_int_equal(expire_after(DELEGATION_EXPIRY_US - 1), 0);
    assert_int_equal(expire_after(1), 1);
    assert_false(must_wait(ordinary, read_of("a/d/k")));
    assert_int_equal(renew(), CLAIM_ENDED);
}

static void renewals_prolong_a_recall_only_up_to_its_limit(void **)
{
    assert_int_equal(take(alice, "a/d/"), CLAIM_HELD);
    assert_true(must_wait(ordinary, read_of("a/d/k")));
    for (unsigned s = 0; s < RECALL_LIMIT_US / 1000000; s++) {
        assert_int_equal(renew(), CLAIM_RECALLED);
        assert_int_equal(expire_after(1000000), 0);
    }
    assert_int_equal(renew(), CLAIM_ENDED);
    assert_int_equal(expire_after(DELEGATION_EXPIRY_US - 1000000), 1);
}

static void only_the_page_after_a_delegations_marker_recalls(void **)
{
    static const char *const keys[] = {"a/c", "a/d/", "a/d/k", "a/e"};
    struct message list = rig_message(f, MSG_LIST, "a/"), lookup = read_of("a/d/");

    assert_int_equal(take(alice, "a/d/"), CLAIM_HELD);
    for (unsigned i = 0; i < sizeof(keys) / sizeof(*keys); i++)
        assert_int_equal(rig_restore(f, keys[i], 5, "", &got), ANS_ACCEPTED);
    assert_false(must_wait(ordinary, list));
    assert_true(got.a.n_entries == 2 && got.a.more);
    assert_false(must_wait(alice, list) || got.a.more);
    assert_false(must_wait(ordinary, with(EXT_PASSIVE, list)) || got.a.more);
    assert_false(must_wait(ordinary, with(EXT_PASSIVE, read_of("a/d/k"))));
    lookup.flags = MSG_LOOKUP;
    assert_false(must_wait(ordinary, lookup));
    assert_int_equal(renew(), CLAIM_HELD);
    list.start_after = span_str("a/d/");
    assert_true(must_wait(ordinary, list));
    assert_int_equal(renew(), CLAIM_RECALLED);
}

static void no_write_is_passive(void **)
{
    struct message prepare = rig_message(f, MSG_PREPARE, "a/d/k");

    prepare.ballot = rig_ballot(10);
    assert_int_equal(take(alice, "a/d/"), CLAIM_HELD);
    assert_true(must_wait(ordinary, with(EXT_PASSIVE, prepare)));
    assert_true(must_wait(ordinary, with(EXT_FLUSH, prepare)));
}

static void a_pause_recalls_all_and_keeps_new_grants_away(void **)
{
    struct sender admin = {0, "admin", ROLE_ADMIN};
    struct message pause = rig_message(f, MSG_PAUSE, "");

    pause.cut = 1;
    assert_int_equal(take(alice, "a/d/"), CLAIM_HELD);
    assert_true(must_wait(admin, pause));
    assert_int_equal(renew(), CLAIM_RECALLED);
    (void)claim(alice, CLAIM_RETURN, "a/d/", 5);
    assert_int_equal(take(bob, "a/e/"), CLAIM_ENDED);
    assert_false(must_wait(admin, pause));
}

static void assert_grace(void)
{
    assert_true(must_wait(ordinary, read_of("a/k")) && must_wait(alice, read_of("a/d/k")));
    assert_false(must_wait(alice, with(EXT_FLUSH, read_of("a/d/k"))));
    assert_int_equal(take(bob, "a/e/"), 503);
    f->now_us += DELEGATION_USABLE_US;
    assert_false(must_wait(ordinary, read_of("a/d/k")));
}

static void only_a_node_that_may_have_forgotten_a_delegation_starts_with_a_grace(void **)
{
    assert_int_equal(take(alice, "a/d/"), CLAIM_HELD);
    replica_prepare_restart(f->r);
    rig_restart(f);
    assert_grace();
    replica_prepare_restart(f->r);
    rig_restart(f);
    assert_false(must_wait(ordinary, read_of("a/d/k")));
}

static void a_new_store_learns_from_its_peers_that_it_needs_a_grace(void **)
{
    struct answer hello;

    assert_int_equal(take(alice, "a/d/"), CLAIM_HELD);
    ask(ordinary, rig_message(f, MSG_HELLO, ""));
    hello = got.a;
    f->lets_it_recover = true;
    rig_new_store(f);
    assert_int_equal(replica_learn(f->r, 1, &hello), 0);
    assert_int_equal(replica_found(f->r, NULL, 0), 0);
    assert_grace();
}

static void a_change_of_the_ring_recalls_earlier_delegations_and_awaits_them(void **)
{
    struct requester later = {.holder = alice.holder, .is_trusted = true, .epoch = 1};
    struct phase_progress progress = {0};

    assert_int_equal(take(alice, "a/d/"), CLAIM_HELD);
    replica_report(f->r, 1, true, &progress);
    assert_false(replica_reported(f->r, 1, &progress));
    assert_int_equal(
        grants_renew(replica_grants(f->r), &later, (struct claim){5, span_str("a/d/")}),
        CLAIM_RECALLED);
    (void)claim(alice, CLAIM_RETURN, "a/d/", 5);
    assert_true(replica_reported(f->r, 1, &progress));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(others_wait_from_the_grant_until_the_return),
        TEST(delegations_of_two_mounts_never_overlap),
        TEST(a_directory_that_others_use_is_not_granted),
        TEST(a_holders_id_counts_only_with_its_token_or_an_admins),
        TEST(a_claim_needs_a_holder_and_a_directory_that_it_may_write),
        TEST(late_messages_leave_a_newer_delegation_alone),
        TEST(a_delegation_expires_once_its_journal_is_settled),
        TEST(renewals_prolong_a_recall_only_up_to_its_limit),
        TEST(only_the_page_after_a_delegations_marker_recalls),
        TEST(no_write_is_passive),
        TEST(a_pause_recalls_all_and_keeps_new_grants_away),
        TEST(only_a_node_that_may_have_forgotten_a_delegation_starts_with_a_grace),
        TEST(a_new_store_learns_from_its_peers_that_it_needs_a_grace),
        TEST(a_change_of_the_ring_recalls_earlier_delegations_and_awaits_them),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
