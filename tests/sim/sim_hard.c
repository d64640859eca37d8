/*
 * sim_hard.c - hard clients, through outages that last many timeouts. No operation may fail, keys
 * stay linearizable, and no ACCEPT may be valid for longer than one timeout after its PREPARE.
 */
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "tests/lib/sim/schedule.h"

#define TIMEOUT_MS 500U
#define HARD_MS 600000U
#define TRANSFER_MS 1000U /* what the largest values here may add to the timeout */
#define OUTAGE_US 8000000U
#define N_OUTAGES 3U
#define N_NODES 3U
#define PREPARES_MAX 4096U

enum outage { NODES_KILLED, NODES_FROZEN, CLIENTS_CUT_OFF, N_OUTAGE_KINDS };

struct deadlines {
    struct sim_tap tap;
    struct workload *workload;
    struct prepare {
        struct ballot ballot;
        uint64_t sent_us;
    } prepares[PREPARES_MAX]; /* the latest */
    unsigned n_prepares;
    unsigned n_until_outage; /* requests */
};

/* Returns when the ACCEPT's ballot was prepared. 0: it has no PREPARE of this client's. */
static uint64_t prepared_us(const struct deadlines *d, const struct sim_client *from,
                            struct ballot ballot)
{
    for (unsigned i = 0; i < PREPARES_MAX && ballot.proposer == from->proposer; i++) {
        if (ballot_cmp(d->prepares[i].ballot, ballot) == 0)
            return d->prepares[i].sent_us;
    }
    return 0;
}

static struct ballot newest_stored(struct sim *s, struct span key)
{
    struct ballot newest = BALLOT_NONE;

    for (unsigned n = 0; n < N_NODES; n++)
        newest = ballot_max(newest, sim_disk_version(s->nodes[n].disk, key));
    return newest;
}

static enum sim_fate check_deadline(struct sim_tap *tap, const struct sim_client *from,
                                    unsigned node, const struct message *m, bool is_answer)
{
    struct deadlines *d = container_of(tap, struct deadlines, tap);
    uint64_t now_us = from->sim->now_us, since_us = 0;

    (void)node;
    if (is_answer || m->kind == MSG_HELLO)
        return SIM_DELIVER;
    d->n_until_outage -= d->n_until_outage > 0;
    if (m->kind == MSG_PREPARE)
        d->prepares[d->n_prepares++ % PREPARES_MAX] = (struct prepare){m->ballot, now_us};
    if (m->kind == MSG_STAGE) /* late blocks are harmless */
        return SIM_DELIVER;
    /* A repair repeats an old ballot, which some replica has stored already. */
    if (m->kind == MSG_ACCEPT &&
        ballot_cmp(m->record.version, newest_stored(from->sim, m->key)) > 0)
        since_us = prepared_us(d, from, m->record.version);
    if ((since_us != 0 ? now_us - since_us : 0) / 1000 + m->budget_ms > TIMEOUT_MS + TRANSFER_MS)
        workload_complain(d->workload, "a message of kind %d is valid for too long", m->kind);
    return SIM_DELIVER;
}

static void begin_outage(struct sim *s, enum outage kind)
{
    unsigned spared = (unsigned)rng_below(&s->rng, N_NODES + 1);

    for (unsigned n = 0; n < N_NODES; n++) {
        if (n == spared)
            continue;
        if (kind == NODES_KILLED)
            sim_node_crash(&s->nodes[n], OUTAGE_US);
        else if (kind == NODES_FROZEN)
            sim_node_freeze(&s->nodes[n], s->now_us + OUTAGE_US);
        for (unsigned i = 0; kind == CLIENTS_CUT_OFF && i < s->n_clients; i++)
            s->clients[i]->cut_to[n] = s->clients[i]->cut_from[n] = s->now_us + OUTAGE_US;
    }
}

static void run_schedule(uint64_t seed, size_t padding)
{
    struct sim_opts sim_opts = {.seed = seed,
                                .n_nodes = N_NODES,
                                .replication_factor = N_NODES,
                                .net = {.delay_us = 300},
                                .clocks_apart_us = 1000,
                                .message_timeout_ms = TIMEOUT_MS};
    struct workload_opts workload_opts = {.n_clients = 2,
                                          .n_actors = 2,
                                          .n_keys = 2,
                                          .n_ops = 10,
                                          .kinds = WORKLOAD_ALL_KINDS,
                                          .timeout_ms = HARD_MS,
                                          .think_us = 1000,
                                          .padding = padding};
    static struct deadlines d;
    struct workload w;
    unsigned n_broken;
    struct sim *s;

    d = (struct deadlines){.tap.route = check_deadline, .workload = &w};
    assert_int_equal(sim_new(&sim_opts, &s), 0);
    s->tap = &d.tap;
    workload_start(&w, s, &workload_opts);
    for (unsigned i = 0; i < N_OUTAGES; i++) {
        d.n_until_outage = 1 + (unsigned)rng_below(&s->rng, 30);
        while (d.n_until_outage > 0 && w.n_running > 0)
            sim_step(s);
        assert_true(i > 0 || w.n_running > 0);
        begin_outage(s, (enum outage)rng_below(&s->rng, N_OUTAGE_KINDS));
        sim_run(s, OUTAGE_US);
    }
    workload_finish(&w);
    if (w.n_reads_failed + w.n_outcomes[HISTORY_UNKNOWN] + w.n_outcomes[HISTORY_NONE] > 0)
        workload_complain(&w, "an operation has failed");
    workload_read_all(&w);
    if (!workload_judge(&w, stderr, &n_broken))
        fail_msg("repeat it with KVFS_SIM_SEED=%" PRIu64 " KVFS_SIM_COUNT=1", seed);
    sim_free(s);
    workload_fini(&w);
}

static void small_values_outlast_outages(void **state)
{
    (void)state;
    for (unsigned i = 0; i < schedule_count(1000); i++)
        run_schedule(schedule_first_seed(1) + i, 0);
}

/* Their blocks are fetched and staged between the PREPARE and the ACCEPT. */
static void large_values_outlast_outages(void **state)
{
    (void)state;
    for (unsigned i = 0; i < schedule_count(150); i++)
        run_schedule(schedule_first_seed(1) + i, CHUNK_SIZE * 5 / 4);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(small_values_outlast_outages),
        cmocka_unit_test(large_values_outlast_outages),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
