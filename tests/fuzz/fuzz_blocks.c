/*
 * fuzz_blocks.c - a replica gets good and damaged requests while leases expire and its
 * collector runs. It never has a parent without its children, serves only blocks that verify, keeps
 * what it has leased, and in the end has no garbage.
 *
 * Input: a sequence of choices, see step().
 */
#include "tests/fuzz/net.h"
#include "tests/fuzz/sums.h"
#include "tests/lib/sim/sim_trees.h"

#define STEPS_MAX 100u
#define COLLECT_STEPS_MAX 2000u
#define LEASE_US (1000ull * BLOCK_LEASE_MS)

struct run {
    struct net net;
    uint64_t leased_until_us[GRAMMAR_BLOCKS];
};

static bool has_tree(struct run *r, struct block_ref root)
{
    struct buf refs = {0};
    bool intact = sim_tree_collect(r->net.stores[0], root, &refs);

    buf_fini(&refs);
    return intact;
}

static void note_lease(struct run *r, struct block_ref ref)
{
    for (unsigned i = 0; i < GRAMMAR_BLOCKS; i++) {
        if (block_ref_eq(grammar_block(i).ref, ref))
            r->leased_until_us[i] = r->net.now_us + LEASE_US;
    }
}

static void claim_states(struct run *r, const struct message *m, const struct answer *a,
                         struct span body)
{
    struct block_list list;
    struct block b;

    CLAIM(a->states.len == block_n_refs(m->refs) && block_list_open(body, &list) == 0);
    for (unsigned i = 0; i < a->states.len; i++) {
        struct block_ref ref = block_ref_at(m->refs, i);

        CLAIM(a->states.data[i] == (has_tree(r, ref) ? BLOCK_PRESENT : BLOCK_ABSENT));
        if (a->states.data[i] == BLOCK_ABSENT)
            continue;
        if (m->kind == MSG_HOLD)
            note_lease(r, ref);
        else
            CLAIM(block_list_next(&list, &b) && block_verify(ref, b.bytes) == 0);
    }
    CLAIM(!block_list_next(&list, &b));
}

/* All blocks of the list are valid and stored. */
static void claim_stored(struct run *r, struct span encoded, bool leased)
{
    struct block_list list;
    struct block b;

    CLAIM(block_list_open(encoded, &list) == 0);
    while (block_list_next(&list, &b)) {
        CLAIM(block_verify(b.ref, b.bytes) == 0 && has_tree(r, b.ref));
        if (leased)
            note_lease(r, b.ref);
    }
}

static struct span after(struct span bytes, size_t n)
{
    return span_of(bytes.data + n, bytes.len - n);
}

static void claim_answer(struct run *r, struct span request, struct span answer)
{
    struct message m = {0};
    struct answer a;
    size_t request_head, answer_head;
    bool valid = message_decode(request, &m, &request_head) == 0;

    CLAIM(answer_decode(answer, m.key, &a, &answer_head) == 0);
    if (!valid)
        CLAIM(a.kind == ANS_ERROR);
    else if (a.kind == ANS_BLOCKS && m.kind != MSG_REAP)
        claim_states(r, &m, &a, after(answer, answer_head));
    else if (a.kind == ANS_ACCEPTED && m.kind == MSG_STAGE)
        claim_stored(r, after(request, request_head), true);
    else if (a.has_value && record_is_tree(&a.record))
        claim_stored(r, after(answer, answer_head), false);
}

static void send_request(struct run *r, struct input *in, bool damaged)
{
    struct buf request = {0}, answer = {0};
    struct made made = {0};
    struct message m;

    grammar_request(in, ring_fingerprint(r->net.cfg->ring), &made, &m);
    message_encode(&request, &m);
    buf_add_span(&request, buf_span(&made.value));
    if (damaged) {
        grammar_edit(in, &request);
        sums_request(request.data, request.len);
    }
    net_serve(&r->net, 0, buf_span(&request), span_of(NULL, 0), &answer);
    claim_answer(r, buf_span(&request), buf_span(&answer));
    made_fini(&made);
    buf_fini(&request);
    buf_fini(&answer);
}

static void claim_invariants(struct run *r)
{
    struct err why;

    CLAIM(sim_trees_closed(r->net.stores[0], span_of(NULL, 0), &why));
    for (unsigned i = 0; i < GRAMMAR_BLOCKS; i++)
        CLAIM(r->leased_until_us[i] <= r->net.now_us || has_tree(r, grammar_block(i).ref));
}

static void step(struct run *r, struct input *in)
{
    unsigned how = input_u8(in);

    if (how < 128)
        send_request(r, in, how & 1);
    else if (how % 4 == 3)
        r->net.now_us += LEASE_US * 3 / 5;
    else
        (void)replica_collect(r->net.replicas[0], &(struct bg_step){0});
    claim_invariants(r);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    struct run r = {0};

    net_init(&r.net, &in);
    net_give_id(&r.net);
    for (unsigned i = 0; i < STEPS_MAX && in.len > 0; i++)
        step(&r, &in);
    for (unsigned i = 0; sim_trees_n_garbage(r.net.stores[0]) > 0; i++) {
        CLAIM(i < COLLECT_STEPS_MAX);
        (void)replica_collect(r.net.replicas[0], &(struct bg_step){0});
        claim_invariants(&r);
        r.net.now_us += LEASE_US / 4;
    }
    net_fini(&r.net);
    return 0;
}
