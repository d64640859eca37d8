/*
 * tree_repair.c - a depth-first walk with one request in flight. It FETCHes the next index block,
 * or a run of data blocks, from this node, and what that lacks from one peer after another. Data
 * blocks from a peer are STAGEd at once, in their stored form, an index block after its children.
 *
 * The walk goes on past a block that nobody has: other replicas may need the rest.
 */
#include "node/repair/tree_repair.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/proto/encodings/compressed.h"

#define RUN_MAX (CHUNK_SIZE / BLOCK_LEN_MAX)

/* An index block on the path from the root. */
struct frame {
    struct block_ref ref;
    struct block_ref children[BLOCK_FANOUT];
    unsigned n_children;
    struct byte_range range;
    unsigned next; /* child */
    bool from_peer;
};

typedef int response_fn(struct tree_repair *t, const struct ask_result *res);

struct tree_repair {
    struct tree_repair_args args;
    tree_repair_done_fn *done;
    void *arg;
    struct tree_repair_result res;

    struct op *op;
    response_fn *on_response;
    bool cancelled;

    struct frame path[BLOCK_LEVEL_MAX + 1]; /* the first has the root as its only child */
    unsigned depth;

    /* The blocks in hand. */
    struct byte_range range;
    struct block_ref wanted[RUN_MAX]; /* not found yet */
    unsigned n_wanted;
    unsigned n_asked, n_lacking; /* peers that were asked; that answered without all of them */
    unsigned peer;               /* place among the peers; stays with one that delivers */

    const struct layout *layout;
    unsigned n_peers;
    unsigned peers[]; /* the key's other replicas */
};

/* Each step returns 0 once it has sent a request, WALK_DONE, or an error that ends the walk. */
#define WALK_DONE 1

static int walk(struct tree_repair *t);

static void note_bad(struct tree_repair *t, struct byte_range range, int err)
{
    struct byte_range *bad = &t->res.remaining;

    if (t->res.err == 0 || range.from < bad->from)
        bad->from = range.from;
    if (range.to > bad->to)
        bad->to = range.to;
    t->res.err = err;
}

static void note_verified(struct tree_repair *t, struct block_ref ref)
{
    if (t->args.verified != NULL)
        verified_add(t->args.verified, ref);
}

static void on_answer(void *arg, struct ask_result *res)
{
    struct tree_repair *t = arg;
    int ret = t->cancelled ? -EINTR : t->on_response(t, res);

    if (ret == 0)
        return;
    if (ret < 0)
        note_bad(t, (struct byte_range){t->range.from, t->args.range.to}, ret);
    t->done(t->arg, &t->res);
    free(t);
}

static int request(struct tree_repair *t, unsigned node, struct message m, struct value body,
                   response_fn *on_response)
{
    struct ask_args args = {.node = node, .m = &m, .body = body, .timeout_ms = REPAIR_TIMEOUT_MS};

    m.key = t->args.key;
    t->on_response = on_response;
    t->op = client_ask(t->args.opts->client, &args, on_answer, t);
    return t->op == NULL ? -ENOMEM : 0;
}

static int fetch(struct tree_repair *t, unsigned node, response_fn *on_response)
{
    struct message m = {.kind = MSG_FETCH,
                        .flags = MSG_RESTORE,
                        .refs = span_of(t->wanted, t->n_wanted * sizeof(t->wanted[0]))};

    m.keeps_compressed = node != t->args.opts->self && replica_compresses(t->args.opts->replica);
    return request(t, node, m, (struct value){0}, on_response);
}

static bool all_peers_asked(const struct tree_repair *t)
{
    return t->n_asked >= t->n_peers;
}

static unsigned next_peer(struct tree_repair *t)
{
    if (t->n_asked++ > 0)
        t->peer = (t->peer + 1) % t->n_peers;
    return t->peers[t->peer];
}

/* --- finding and storing the wanted blocks ---------------------------------------------------- */

static int on_fetched(struct tree_repair *t, const struct ask_result *res);

static int find_rest(struct tree_repair *t)
{
    if (t->n_wanted == 0)
        return walk(t);
    if (!all_peers_asked(t))
        return fetch(t, next_peer(t), on_fetched);
    if (t->n_asked > 0 && t->n_lacking == 0)
        return -EHOSTDOWN;
    note_bad(t, t->range, -EBADMSG);
    return walk(t);
}

static int on_staged(struct tree_repair *t, const struct ask_result *res)
{
    if (res->err < 0)
        return res->err;
    if (res->answer->kind != ANS_ACCEPTED)
        note_bad(t, t->range, -EBADMSG);
    return find_rest(t);
}

static int stage(struct tree_repair *t, const struct block *blocks, unsigned n)
{
    struct message m = {.kind = MSG_STAGE, .flags = MSG_RESTORE};
    struct value body = {0};
    struct buf list = {0};
    int err;

    block_list_encode_stored(&list, blocks, n);
    m.length = list.len;
    t->res.n_bytes += list.len;
    err = list.err < 0 ? list.err : value_copy(buf_span(&list), &body);
    if (err == 0)
        err = request(t, t->args.opts->self, m, body, on_staged);
    value_fini(&body);
    buf_fini(&list);
    return err;
}

static bool is_intact(struct block b)
{
    uint8_t room[BLOCK_LEN_MAX];

    return block_expand(&b, room) == 0;
}

/* Moves the intact blocks of a response, which keeps the request's order, from `wanted` to out. */
static unsigned take_wanted(struct tree_repair *t, struct span encoded, struct block out[RUN_MAX])
{
    struct block_list list;
    struct block b;
    bool more = block_list_open(encoded, &list) == 0 && block_list_next(&list, &b);
    unsigned n = 0;

    for (unsigned i = 0; i < t->n_wanted; i++) {
        if (more && block_ref_eq(b.ref, t->wanted[i]) && is_intact(b)) {
            out[n++] = b;
            more = block_list_next(&list, &b);
        } else {
            t->wanted[i - n] = t->wanted[i];
        }
    }
    t->n_wanted -= n;
    return n;
}

static void descend(struct tree_repair *t, const struct block *b, bool from_peer)
{
    struct frame *f = &t->path[t->depth++];

    *f = (struct frame){.ref = b->ref, .range = t->range, .from_peer = from_peer};
    f->n_children = block_n_refs(b->bytes);
    memcpy(f->children, b->bytes.data, b->bytes.len);
}

static int on_fetched(struct tree_repair *t, const struct ask_result *res)
{
    bool from_peer = t->n_asked > 0;
    struct block blocks[RUN_MAX];
    unsigned n;

    if (res->err < 0)
        return from_peer ? find_rest(t) : res->err;
    n = take_wanted(t, res->entries, blocks);
    t->n_lacking += from_peer && t->n_wanted > 0;
    if (n > 0 && blocks[0].ref.level > 0)
        descend(t, &blocks[0], from_peer);
    else if (n > 0 && from_peer)
        return stage(t, blocks, n);
    for (unsigned i = 0; i < n && blocks[i].ref.level == 0; i++)
        note_verified(t, blocks[i].ref);
    return find_rest(t);
}

/* --- after a failure: who else has the root? -------------------------------------------------- */

static int poll_next(struct tree_repair *t);

static int on_polled(struct tree_repair *t, const struct ask_result *res)
{
    /* A new owner may just not have copied it yet. */
    t->n_lacking += ring_is_replica(t->layout->ring, t->args.key, t->peers[t->peer]) &&
                    res->err == 0 && res->answer->states.len == 1 &&
                    res->answer->states.data[0] == BLOCK_ABSENT;
    t->res.minority = t->n_lacking >= ring_majority(t->layout->ring);
    return poll_next(t);
}

static int poll_next(struct tree_repair *t)
{
    t->wanted[0] = t->res.root;
    t->n_wanted = 1;
    return all_peers_asked(t) ? WALK_DONE : fetch(t, next_peer(t), on_polled);
}

/* --- the walk --------------------------------------------------------------------------------- */

/* Takes the next children of f in hand: one index block, or a run of data blocks. */
static void want_children(struct tree_repair *t, struct frame *f)
{
    while (f->next < f->n_children && t->n_wanted < RUN_MAX) {
        struct block_ref child = f->children[f->next];
        uint64_t reach = block_reach(child.level), from = f->range.from + reach * f->next++;

        if (block_is_hole(child) || from >= t->args.range.to || from + reach <= t->args.range.from)
            continue;
        if (t->args.verified != NULL && verified_has(t->args.verified, child))
            continue;
        if (t->n_wanted == 0)
            t->range.from = from;
        t->range.to = from + reach;
        t->wanted[t->n_wanted++] = child;
        if (child.level > 0)
            return;
    }
}

static int walk(struct tree_repair *t)
{
    t->n_wanted = t->n_asked = t->n_lacking = 0;
    while (t->depth > 0) {
        struct frame *f = &t->path[t->depth - 1];

        want_children(t, f);
        if (t->n_wanted > 0)
            return fetch(t, t->args.opts->self, on_fetched);
        t->depth--;
        if (f->from_peer) {
            struct span bytes = span_of(f->children, f->n_children * sizeof(f->children[0]));

            t->range = f->range;
            return stage(t, &(struct block){.ref = f->ref, .bytes = bytes}, 1);
        }
        if (t->res.err == 0 && t->depth > 0)
            note_verified(t, f->ref);
    }
    return t->res.err < 0 ? poll_next(t) : WALK_DONE;
}

static int walk_from(struct tree_repair *t, struct block_ref root)
{
    t->res.root = root;
    t->path[t->depth++] = (struct frame){.children = {root}, .n_children = 1};
    return walk(t);
}

static int on_record(struct tree_repair *t, const struct ask_result *res)
{
    return res->err < 0 ? res->err : walk_from(t, res->answer->record.root);
}

struct tree_repair *tree_repair_start(const struct tree_repair_args *args,
                                      tree_repair_done_fn *done, void *arg)
{
    const struct layout *l = client_layout(args->opts->client);
    struct tree_repair *t = calloc(1, sizeof(*t) + layout_replicas_max(l) * sizeof(t->peers[0]));
    struct message read = {.kind = MSG_READ};
    int ret;

    if (t == NULL)
        return NULL;
    for (unsigned i = 0, n = layout_replicas(l, args->key, t->peers); i < n; i++)
        if (t->peers[i] != args->opts->self)
            t->peers[t->n_peers++] = t->peers[i];
    t->layout = l;
    t->args = *args;
    t->done = done;
    t->arg = arg;
    t->range = args->range;
    if (block_is_hole(args->root))
        ret = request(t, args->opts->self, read, (struct value){0}, on_record);
    else
        ret = walk_from(t, args->root);
    if (ret != 0) {
        free(t);
        return NULL;
    }
    return t;
}

void tree_repair_cancel(struct tree_repair *t)
{
    t->cancelled = true;
    op_cancel(t->op);
}
