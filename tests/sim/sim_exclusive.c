/*
 * sim_exclusive.c - a takeover while the old mount writes, deletes and renames keys. Its ACCEPTs
 * reach some nodes, and the others only after the successor has looked. The old mount keeps trying,
 * in some runs after a pause that has stopped its clock. The checkers:
 *
 *   stability   a key stays as the successor first saw it, by a read, a listing or a failed write
 *   silence     the old mount acknowledges no change that it began after the takeover
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/client/listing/list.h"
#include "common/client/register/seals.h"
#include "common/client/round/client_fence.h"
#include "tests/lib/sim/schedule.h"
#include "tests/lib/unit/edits.h"

#define N_KEYS 8U
#define N_LOOKS 12U
#define USABLE_US 900000U
#define TAKEOVER_US 1400000U
#define QUIET_US 100000U
#define TIMEOUT_MS 60000U /* so that no deadline stops a late message */
#define ABSENT (-1)

enum planted { PLANT_NOTHING, PLANT_NO_SEALS, PLANT_NO_FENCE };

struct findings {
    unsigned n_changed, n_late_acks, n_looks;
};

struct run {
    struct sim_tap tap;
    struct sim *sim;
    struct sim_client *old, *new;
    struct rename_args renames[N_KEYS]; /* by source; borrowed while they run */
    unsigned n_old_ops;
    bool is_looking;
    unsigned looked_at;
    int64_t stamp;        /* each write stores a new one as the key's mtime */
    int64_t seen[N_KEYS]; /* a stamp, ABSENT, or 0 before the first look */
    struct findings *found;
};

static struct span key_of(uint64_t i)
{
    return span_of(&"abcdefgh"[i], 1);
}

static uint64_t draw(struct run *r, uint64_t n)
{
    return rng_below(&r->sim->rng, n);
}

static struct sim_client *mount_start(struct run *r, struct client_fence *fence,
                                      struct seals *seals)
{
    struct sim_client *cl = sim_client_start_exclusive(r->sim, TIMEOUT_MS, fence, seals);

    sim_run(r->sim, 2 * (uint64_t)HEALTH_PROBE_US); /* it learns the cluster's id and the clocks */
    if (fence != NULL) {
        client_fence_begin_renewal(fence, transport_now_us(&cl->transport));
        client_fence_renewed(fence, USABLE_US);
    }
    return cl;
}

/* --- the old mount --- */

static int edit_stamp(void *ctx, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    struct run *r = ctx;

    (void)cur, (void)cur_value;
    next->rec.mtime_ns = ++r->stamp;
    if (draw(r, 4) == 0)
        next->rec.flags = RECORD_TOMBSTONE;
    return 0;
}

static void on_changed(void *arg, struct write_result *res)
{
    struct run *r = arg;

    (void)res;
    r->n_old_ops--;
}

static void on_changed_late(void *arg, struct write_result *res)
{
    struct run *r = arg;

    r->found->n_late_acks += res->err == 0;
    r->n_old_ops--;
}

static void start_changes(struct run *r)
{
    write_done_fn *done = r->new != NULL ? on_changed_late : on_changed;

    for (unsigned i = 0; i < N_KEYS / 2; i++) {
        uint64_t k = draw(r, N_KEYS);
        struct write_args write = {.key = key_of(k), .edit = edit_stamp, .ctx = r, .reserve = true};
        struct rename_args *rename = &r->renames[k];

        *rename = (struct rename_args){
            .from = key_of(k), .to = key_of((k + 1) % N_KEYS), .edit = any_target};
        r->n_old_ops++;
        assert_non_null(draw(r, 3) == 0 ? client_rename(r->old->client, rename, done, r)
                                        : client_write(r->old->client, &write, done, r));
    }
    sim_run(r->sim, QUIET_US);
}

static enum sim_fate hold_accepts(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                                  const struct message *m, bool is_answer)
{
    struct run *r = container_of(tap, struct run, tap);

    (void)node;
    return from == r->old && m->kind == MSG_ACCEPT && draw(r, is_answer ? 6 : 2) == 0 ? SIM_HOLD
                                                                                      : SIM_DELIVER;
}

/* --- the successor --- */

static void note(struct run *r, unsigned k, int64_t state)
{
    r->found->n_looks++;
    r->found->n_changed += r->seen[k] != 0 && r->seen[k] != state;
    r->seen[k] = state;
}

static void note_record(struct run *r, const struct record *rec)
{
    note(r, r->looked_at, record_is_live(rec) ? rec->mtime_ns : ABSENT);
    r->is_looking = false;
}

static void on_read(void *arg, struct read_result *res)
{
    assert_int_equal(res->err, 0);
    note_record(arg, &res->rec.rec);
}

static int edit_refuse(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    (void)ctx, (void)cur, (void)cur_value, (void)next;
    return -EEXIST;
}

static void on_refused(void *arg, struct write_result *res)
{
    assert_int_equal(res->err, -EEXIST);
    note_record(arg, &res->rec.rec);
}

/* A key that is missing from a listing has not been seen by that. */
static void on_listed(void *arg, struct list_result *res)
{
    struct run *r = arg;
    struct cursor entries = cursor_of(buf_span(&res->entries));
    int64_t listed[N_KEYS] = {0};
    struct entry e;

    assert_int_equal(res->err, 0);
    while (entry_next(&entries, &e) > 0)
        listed[e.key.data[0] - 'a'] = e.mtime_ns;
    for (unsigned k = 0; k < N_KEYS; k++)
        if (listed[k] != 0 || r->seen[k] != 0)
            note(r, k, listed[k] != 0 ? listed[k] : ABSENT);
    r->is_looking = false;
}

static void look(struct run *r, unsigned k)
{
    struct client *c = r->new->client;
    struct read_args read = {.key = key_of(k), .peek = draw(r, 2) == 0};
    struct write_args write = {.key = key_of(k), .edit = edit_refuse};
    struct list_args list = {.limit = N_KEYS};
    uint64_t how = draw(r, 6);

    r->looked_at = k;
    r->is_looking = true;
    if (how == 0)
        assert_non_null(client_list(c, &list, on_listed, r));
    else if (how == 1)
        assert_non_null(client_write(c, &write, on_refused, r));
    else
        assert_non_null(client_read(c, &read, on_read, r));
    while (r->is_looking)
        sim_step(r->sim);
}

/* --- runs --- */

static void fail_old_mount(struct run *r, struct sim_node *companion)
{
    struct sim *s = r->sim;
    bool is_paused = draw(r, 2) == 0;
    uint64_t failed_us;

    s->tap = &r->tap;
    start_changes(r);
    failed_us = s->now_us;
    if (draw(r, 2) == 0)
        sim_node_crash(companion, TIMEOUT_MS * UINT64_C(1000));
    if (is_paused)
        r->old->thaw_us = failed_us + TAKEOVER_US + 1;
    sim_run(s, TAKEOVER_US);
    if (is_paused)
        r->old->clock.mono_base -= s->now_us - failed_us;
    s->tap = NULL;
}

/* Each node is down in turn, so that the successor hears from every majority. */
static void look_at_all(struct run *r)
{
    for (unsigned node = 0; node < r->sim->opts.n_nodes; node++) {
        sim_run(r->sim, 2 * (uint64_t)HEALTH_PROBE_US); /* until the last one is known to be back */
        sim_node_crash(&r->sim->nodes[node], TIMEOUT_MS * UINT64_C(1000));
        for (unsigned k = 0; k < N_KEYS; k++)
            look(r, k);
        sim_node_start(&r->sim->nodes[node]);
    }
}

static void take_over(struct run *r, struct sim_client *successor)
{
    unsigned n_nodes = r->sim->opts.n_nodes;
    struct sim_node *companion = &r->sim->nodes[draw(r, n_nodes)];

    start_changes(r);
    start_changes(r);
    fail_old_mount(r, companion);
    r->new = successor;
    start_changes(r);
    for (unsigned i = 0; i < N_LOOKS; i++)
        look(r, (unsigned)draw(r, N_KEYS));
    sim_node_start(companion);
    for (unsigned node = 0; node < n_nodes; node++) {
        sim_client_release(r->old, node, SIM_DELIVER);
        look(r, (unsigned)draw(r, N_KEYS));
    }
    start_changes(r);
    look_at_all(r);
}

static void run_schedule(uint64_t seed, enum planted planted, struct findings *found)
{
    struct sim_opts opts = {.seed = seed,
                            .n_nodes = seed % 3 == 0 ? 5 : 3,
                            .replication_factor = 3,
                            .net.delay_us = 500,
                            .clients_probe_all = true};
    struct run r = {.tap.route = hold_accepts, .found = found};
    struct client_fence *fence = client_fence_new();
    struct seals *seals = seals_new(SEALS_BYTES_DEFAULT);
    struct sim_client *successor;

    assert_int_equal(sim_new(&opts, &r.sim), 0);
    successor = mount_start(&r, NULL, planted == PLANT_NO_SEALS ? NULL : seals);
    r.old = mount_start(&r, planted == PLANT_NO_FENCE ? NULL : fence, NULL);
    take_over(&r, successor);
    client_fence_end(fence);
    while (r.n_old_ops > 0)
        sim_step(r.sim);
    sim_free(r.sim);
    seals_free(seals);
    client_fence_free(fence);
}

static void a_key_stays_as_the_successor_saw_it(void **state)
{
    uint64_t first = schedule_first_seed(1);

    (void)state;
    for (uint64_t seed = first; seed < first + schedule_count(3000); seed++) {
        struct findings found = {0};

        run_schedule(seed, PLANT_NOTHING, &found);
        if (found.n_changed > 0 || found.n_late_acks > 0 || found.n_looks == 0)
            fail_msg("seed %llu: %u of %u looks found a change; %u late acknowledgements",
                     (unsigned long long)seed, found.n_changed, found.n_looks, found.n_late_acks);
    }
}

static struct findings run_with(enum planted planted)
{
    struct findings found = {0};

    for (uint64_t seed = 1; seed <= 30; seed++)
        run_schedule(seed, planted, &found);
    return found;
}

static void without_seals_late_messages_change_keys(void **state)
{
    (void)state;
    assert_true(run_with(PLANT_NO_SEALS).n_changed > 0);
}

static void without_the_fence_the_old_mount_goes_on(void **state)
{
    struct findings found = run_with(PLANT_NO_FENCE);

    (void)state;
    assert_true(found.n_changed > 0 && found.n_late_acks > 0);
}

static enum sim_fate hold_confirmations(struct sim_tap *tap, const struct sim_client *from,
                                        unsigned node, const struct message *m, bool is_answer)
{
    (void)tap, (void)from, (void)node;
    return m->kind == MSG_ACCEPT && is_answer ? SIM_HOLD : SIM_DELIVER;
}

static void a_write_that_is_stored_as_the_lease_ends_is_not_acknowledged(void **state)
{
    struct sim_opts opts = {.seed = 1,
                            .n_nodes = 3,
                            .replication_factor = 3,
                            .net.delay_us = 500,
                            .clients_probe_all = true};
    struct findings found = {0};
    struct run r = {.tap.route = hold_confirmations, .n_old_ops = 1, .found = &found};
    struct write_args write = {.key = key_of(0), .edit = edit_stamp, .ctx = &r};
    struct client_fence *fence = client_fence_new();

    (void)state;
    assert_int_equal(sim_new(&opts, &r.sim), 0);
    r.old = mount_start(&r, fence, NULL);
    r.sim->tap = &r.tap;
    assert_non_null(client_write(r.old->client, &write, on_changed_late, &r));
    sim_run(r.sim, QUIET_US);
    assert_true(r.old->n_held >= 2);
    client_fence_end(fence);
    r.sim->tap = NULL;
    for (unsigned node = 0; node < opts.n_nodes; node++)
        sim_client_release(r.old, node, SIM_DELIVER);
    while (r.n_old_ops > 0)
        sim_step(r.sim);
    assert_int_equal(found.n_late_acks, 0);
    sim_free(r.sim);
    client_fence_free(fence);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_key_stays_as_the_successor_saw_it),
        cmocka_unit_test(without_seals_late_messages_change_keys),
        cmocka_unit_test(without_the_fence_the_old_mount_goes_on),
        cmocka_unit_test(a_write_that_is_stored_as_the_lease_ends_is_not_acknowledged),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
