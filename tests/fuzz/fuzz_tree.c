/*
 * fuzz_tree.c - a client patches, stages and fetches sparse values, and the input decides what its
 * replicas answer. Every operation ends. Unless nodes lie with valid checksums, the bytes are those
 * of the model, and the value can be read once the network is honest again.
 *
 * Input: hostile nodes (bits), lies (u8), then operations and the fates of messages, see step().
 */
#include <errno.h>

#include "tests/fuzz/net.h"
#include "tests/lib/models/sparse.h"

#define STEPS_MAX 8u
#define REVISIONS_MAX 256u
#define OP_TIME_MAX_US 30000000u /* timeouts count from the last progress */

enum what { PATCH, STAGE, FETCH, READ, N_WHATS };

struct run {
    struct net net;
    struct rng rng;
    struct sparse revisions[REVISIONS_MAX + STEPS_MAX]; /* by the record's uid; 0 is empty */
    unsigned newest, acknowledged;
    struct sparse_source held;
    /* The operation in progress. */
    bool done, must_work;
    struct sparse_patch patch;
    struct fetch_args fetch;
};

/* Returns NULL for a record that was made up. */
static const struct sparse *model_of(struct run *r, const struct record *rec)
{
    bool known = rec->uid <= r->newest && r->revisions[rec->uid].size == rec->size;

    CLAIM(r->net.lies || (known && rec->uid >= r->acknowledged));
    return known ? &r->revisions[rec->uid] : NULL;
}

static void hold(struct run *r, struct pinned *pinned, const struct sparse *model)
{
    pinned_unref(r->held.pinned);
    r->held = (struct sparse_source){pinned_ref(pinned), pinned != NULL ? model : NULL};
}

static bool succeeded(struct run *r, int err)
{
    r->done = true;
    CLAIM(err == 0 || !r->must_work);
    CLAIM(err != -ESTALE || r->net.hostile != 0); /* no lease expires here */
    return err == 0;
}

static void draw_patch(struct run *r, const struct sparse *base)
{
    uint64_t size_max = rng_chance(&r->rng, 500) ? VALUE_SIZE_LIMIT : 4ull * BLOCK_LEN_MAX;

    sparse_patch_fini(&r->patch);
    sparse_patch_draw(&r->rng, base, r->held, size_max, &r->patch);
    r->revisions[++r->newest] = sparse_patch_apply(&r->patch, base);
}

/* Each try has a patch of its own, so that work that is reused wrongly shows. */
static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct run *r = ctx;
    const struct sparse *base = model_of(r, cur);
    struct sparse zeros = {.size = cur->size};

    (void)cur_value;
    if (r->newest + 1 >= REVISIONS_MAX)
        return -ECANCELED;
    draw_patch(r, base != NULL ? base : &zeros);
    next->patch = &r->patch.patch;
    next->rec.uid = r->newest;
    return 0;
}

static void write_done(void *arg, struct write_result *res)
{
    struct run *r = arg;

    if (!succeeded(r, res->err))
        return;
    r->acknowledged = res->rec.rec.uid;
    if (rng_chance(&r->rng, 500))
        hold(r, res->pinned, model_of(r, &res->rec.rec));
}

static void stage_done(void *arg, struct stage_result *res)
{
    struct run *r = arg;

    if (succeeded(r, res->err))
        hold(r, res->pinned, &r->revisions[r->newest]);
}

static void fetch_done(void *arg, struct fetch_result *res)
{
    struct run *r = arg;

    if (succeeded(r, res->err))
        CLAIM(r->net.lies || sparse_explains(r->held.model, &r->fetch, res));
}

static void read_done(void *arg, struct read_result *res)
{
    struct run *r = arg;
    const struct sparse *model;

    if (!succeeded(r, res->err))
        return;
    model = model_of(r, &res->rec.rec);
    CLAIM(r->net.lies || sparse_matches(model, res->value_offset, value_span(res->value)));
    hold(r, res->pinned, model);
}

static struct op *start(struct run *r, enum what what)
{
    struct span key = grammar_key(0);
    struct write_args write = {.key = key, .edit = edit, .ctx = r, .patches = true};
    struct read_args read = {.key = key, .want_value = true, .length = rng_chance(&r->rng, 250)};
    struct stage_args stage = {.key = key};

    if (what == PATCH)
        return client_write(r->net.client, &write, write_done, r);
    if (what == STAGE) {
        draw_patch(r, &r->revisions[0]);
        stage.patch = r->patch.patch;
        return client_stage(r->net.client, &stage, stage_done, r);
    }
    if (what == READ || r->held.model == NULL)
        return client_read(r->net.client, &read, read_done, r);
    r->fetch = sparse_draw_fetch(&r->rng, r->held);
    return client_fetch(r->net.client, &r->fetch, fetch_done, r);
}

static void step(struct run *r, enum what what)
{
    r->rng.state += input_u16(r->net.in);
    r->done = false;
    CLAIM(start(r, what) != NULL);
    net_run(&r->net, &r->done, r->net.now_us + OP_TIME_MAX_US);
    sparse_patch_fini(&r->patch);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    unsigned hostile = input_pick(&in, 8);
    struct run r = {0};

    net_init(&r.net, &in);
    net_give_id(&r.net);
    r.net.lies = input_u8(&in) & 1;
    r.net.hostile = r.net.lies ? hostile : hostile & (~hostile + 1);
    for (unsigned i = 0; i < STEPS_MAX && in.len > 0; i++)
        step(&r, (enum what)input_pick(&in, N_WHATS));

    in.len = 0; /* all further messages get through */
    /* A lost message holds up its successors until it counts as slow: a whole timeout here. */
    net_drain(&r.net);
    r.must_work = !r.net.lies;
    step(&r, READ);
    for (unsigned i = 0; i < 4; i++)
        step(&r, FETCH);
    hold(&r, NULL, NULL);
    net_fini(&r.net);
    for (unsigned i = 0; i <= r.newest; i++)
        sparse_fini(&r.revisions[i]);
    return 0;
}
