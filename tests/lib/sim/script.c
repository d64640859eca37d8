/* script.c - applies a script's rules and lies to the network, and runs its steps. */
#include "tests/lib/sim/script.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define N_CLIENTS 10u
#define SETTLE_US 20000u
#define SCRUB_STEPS 4u             /* enough for the key and the layout */
#define CLOCK_STEP_US 600000000ull /* between clients; longer than any script */

/* --- the network ----------------------------------------------------------------------------- */

static bool is_among(const char *letters, unsigned node)
{
    return letters == NULL || (node != SIM_NO_NODE && strchr(letters, 'A' + (int)node) != NULL);
}

static enum sim_fate route(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                           const struct message *m, bool is_answer)
{
    const struct script *sc = container_of(tap, struct script, tap);

    for (unsigned i = sc->n_rules; i-- > 0;) {
        const struct rule *r = &sc->rules[i];

        if ((r->client == NULL || r->client == from) && is_among(r->from, from->node) &&
            is_among(r->to, node) && (r->kinds == 0 || (r->kinds & 1u << m->kind)) &&
            r->answers == is_answer)
            return r->fate;
    }
    return SIM_DELIVER;
}

static struct span after(struct span bytes, size_t head_len)
{
    return span_of(bytes.data + head_len, bytes.len - head_len);
}

void exchange_serve(struct exchange *x, struct sim_node *node)
{
    struct blob **served = &x->served[x->n_served++];
    struct buf request = {0};
    struct span answer;
    size_t head_len;
    int err;

    assert(x->n_served <= 3);
    message_encode(&request, &x->request);
    buf_add_span(&request, x->request_body);
    err = sim_node_serve(node, x->from, buf_span(&request), served);
    assert(err == 0);
    answer = span_of((*served)->data, (*served)->len);
    err = answer_decode(answer, x->request.key, &x->answer, &head_len);
    assert(err == 0);
    x->answer_body = after(answer, head_len);
    buf_fini(&request);
}

static int serve(struct sim_tap *tap, struct sim_node *node, const struct sim_client *from,
                 struct span request, struct blob **out)
{
    struct exchange x = {
        .script = container_of(tap, struct script, tap), .from = from, .node = node};
    struct buf answer = {0};
    size_t head_len;

    if (sim_disk_dead(node->disk) || message_decode(request, &x.request, &head_len) < 0)
        return -ECONNRESET;
    x.request_body = after(request, head_len);
    if (x.script->lie != NULL)
        x.script->lie(&x);
    else
        exchange_serve(&x, node);
    if (x.answer.kind == ANS_DIGEST) {
        x.answer.same = true;
        x.answer.n_digests = 0;
        x.answer.digests = span_of(NULL, 0);
    }
    answer_encode(&answer, x.request.key, &x.answer);
    buf_add_span(&answer, x.answer_body);
    *out = blob_new(answer.len);
    assert(*out != NULL);
    memcpy((*out)->data, answer.data, answer.len);
    buf_fini(&answer);
    while (x.n_served > 0)
        blob_unref(x.served[--x.n_served]);
    return 0;
}

struct rule *script_rule(struct script *sc, struct rule rule)
{
    assert(sc->n_rules < SCRIPT_RULES_MAX);
    sc->rules[sc->n_rules] = rule;
    return &sc->rules[sc->n_rules++];
}

void script_quiesce(struct script *sc)
{
    sim_run(sc->sim, SETTLE_US);
}

/* --- clients --------------------------------------------------------------------------------- */

struct sim_client *script_client(struct script *sc)
{
    struct sim_client *cl;

    assert(sc->n_clients < N_CLIENTS);
    cl = sc->sim->clients[sc->n_clients++];
    cl->clock.wall_base -= (N_CLIENTS - cl->index) * CLOCK_STEP_US; /* tombstones look old */
    if (sc->sim->layout->epoch > 0)
        (void)membership_adopt(cl->view.membership,
                               buf_span(&sc->sim->chosen[sc->sim->layout->epoch]));
    client_stop_background(cl->client);
    return cl;
}

void script_reach(struct script *sc, const struct sim_client *cl, const char *nodes)
{
    script_rule(sc, (struct rule){.client = cl, .fate = SIM_RESET});
    script_rule(sc, (struct rule){.client = cl, .to = nodes});
    script_rule(sc, (struct rule){.client = cl, .answers = true});
}

void script_begin(struct script *sc, const struct sim_client *cl, enum history_kind kind)
{
    workload_begin(&sc->workload, cl->index, kind);
    script_quiesce(sc);
}

static void release(struct script *sc, const struct sim_client *cl, const char *nodes)
{
    for (unsigned i = 0; i < sc->sim->opts.n_nodes; i++)
        sim_client_release(cl, i, is_among(nodes, i) ? SIM_DELIVER : SIM_RESET);
}

void script_finish(struct script *sc, const struct sim_client *cl, const char *nodes)
{
    script_reach(sc, cl, nodes);
    release(sc, cl, nodes);
    while (workload_is_busy(&sc->workload, cl->index))
        script_quiesce(sc);
}

void script_do(struct script *sc, enum history_kind kind, const char *nodes)
{
    const struct history *h = sc->workload.histories;
    struct sim_client *cl = script_client(sc);

    script_reach(sc, cl, nodes);
    script_begin(sc, cl, kind);
    script_finish(sc, cl, nodes);
    if (h->ops[h->n - 1].outcome != HISTORY_OK)
        workload_complain(&sc->workload, "the operation of client %u failed", cl->index);
}

struct sim_client *script_prepare(struct script *sc, enum history_kind kind, const char *nodes)
{
    struct sim_client *cl = script_client(sc);

    script_reach(sc, cl, nodes);
    script_rule(sc, (struct rule){.client = cl, .kinds = KIND(ACCEPT), .fate = SIM_HOLD});
    script_begin(sc, cl, kind);
    while (cl->n_held == 0 && workload_is_busy(&sc->workload, cl->index))
        script_quiesce(sc);
    script_quiesce(sc);
    return cl;
}

void script_abandon(struct script *sc, struct sim_client *cl, const char *nodes)
{
    cl->killed = true;
    workload_killed(&sc->workload, cl);
    release(sc, cl, nodes);
    script_quiesce(sc);
}

/* --- nodes ----------------------------------------------------------------------------------- */

struct sim_node *script_node(struct script *sc, char letter)
{
    return &sc->sim->nodes[letter - 'A'];
}

struct ballot script_version(struct script *sc, char letter)
{
    return sim_disk_version(script_node(sc, letter)->disk, sc->key);
}

void script_restart(struct script *sc, char letter)
{
    sim_node_crash(script_node(sc, letter), SETTLE_US);
    sim_node_start(script_node(sc, letter));
}

void script_wipe(struct script *sc, char letter)
{
    sim_node_crash(script_node(sc, letter), SETTLE_US);
    sim_node_wipe(script_node(sc, letter));
    sim_node_start(script_node(sc, letter));
}

static void on_repaired(void *arg, struct mend_result *res)
{
    (void)res;
    *(bool *)arg = true;
}

void script_repair(struct script *sc, char letter)
{
    struct mend_args args = {.key = sc->key, .timeout_ms = 1000};
    bool done = false;

    if (client_mend(script_node(sc, letter)->agent->client, &args, on_repaired, &done) == NULL)
        abort();
    while (!done)
        script_quiesce(sc);
}

void script_await_voting(struct script *sc, char letter)
{
    uint64_t until_us = sc->sim->now_us + SCRIPT_TIMEOUT_US;

    while (sim_node_recovering(script_node(sc, letter)) && sc->sim->now_us < until_us)
        script_quiesce(sc);
    if (sim_node_recovering(script_node(sc, letter)))
        workload_complain(&sc->workload, "node %c does not recover", letter);
}

bool script_await_drop(struct script *sc, char letter)
{
    uint64_t until_us = sc->sim->now_us + 2 * sc->sim->opts.tombstone_age_us + SCRIPT_TIMEOUT_US;

    for (struct sim_node *n = sc->sim->nodes; n < sc->sim->nodes + sc->sim->opts.n_nodes; n++) {
        for (unsigned i = 0; n->agent != NULL && i < SCRUB_STEPS; i++)
            n->scrub_timer.fire(&n->scrub_timer);
    }
    while (!ballot_is_none(script_version(sc, letter)) && sc->sim->now_us < until_us)
        script_quiesce(sc);
    script_quiesce(sc);
    return ballot_is_none(script_version(sc, letter));
}

/* --- a run ----------------------------------------------------------------------------------- */

void script_init(struct script *sc, struct sim_opts opts)
{
    struct workload_opts clients = {.n_clients = N_CLIENTS,
                                    .n_actors = N_CLIENTS,
                                    .n_keys = 1,
                                    .keys = sc->names,
                                    .timeout_ms = SCRIPT_TIMEOUT_US / 1000};
    int err;

    *sc = (struct script){.tap = {route, serve}, .names = {sc->name}};
    opts.replication_factor = opts.n_nodes;
    opts.net.delay_us = 100;
    opts.clocks_apart_us = 1;
    opts.repair = true;
    opts.scrub_us = UINT64_MAX / 2;
    opts.repair_timeout_ms = 1000;
    if (opts.tombstone_age_us == 0)
        opts.tombstone_age_us = 3 * SCRIPT_TIMEOUT_US;
    err = sim_new(&opts, &sc->sim);
    assert(err == 0);
    sc->sim->tap = &sc->tap;
    for (unsigned i = 0; i == 0 || ring_replicas(sc->sim->ring, sc->key)[0] != 0; i++)
        sc->key = span_of(sc->name, (size_t)snprintf(sc->name, sizeof sc->name, "key-%u", i));
    workload_start(&sc->workload, sc->sim, &clients);
    sim_run(sc->sim, 10ull * SETTLE_US);
}

bool script_fini(struct script *sc, FILE *out)
{
    struct history_verdict verdict;
    unsigned n_broken;
    bool good;

    workload_finish(&sc->workload);
    if (out != NULL)
        good = workload_judge(&sc->workload, out, &n_broken);
    else
        good = history_check(sc->workload.histories, &verdict) < 0 || verdict.good;
    workload_fini(&sc->workload);
    sim_free(sc->sim);
    return good;
}
