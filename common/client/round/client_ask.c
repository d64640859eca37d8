/*
 * client_ask.c - one request to one node: HELLO, what repair asks of a single replica, or a GET. No
 * quorum, no second try.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/client/round/ask.h"
#include "common/client/round/op.h"

struct ask_op {
    struct op op;
    ask_done_fn *done;
    void *arg;
    hello_done_fn *hello_done; /* only for client_hello(), as is the next */
    void *hello_arg;
};

static void ask_finish(struct ask_op *a, struct ask_result *res)
{
    a->done(a->arg, res);
    op_fini(&a->op);
    free(a);
}

static void on_asked(struct round *r, struct leg *leg)
{
    struct ask_op *a = container_of(r->op, struct ask_op, op);
    struct ask_result res = {.err = leg->err};

    if (leg->body != NULL)
        res.answer = &leg->ans;
    if (res.err < 0)
        round_explain(r, &res.why);
    else if (leg->ans.kind == ANS_LIST || leg->ans.kind == ANS_KEYS || leg->asked == MSG_FETCH)
        res.entries = value_span(leg->value);
    if (res.err == 0)
        res.value = leg->value;
    ask_finish(a, &res);
}

static void ask_end(struct op *op, int err)
{
    struct ask_result res = {.err = err};

    if (op->round != NULL)
        round_explain(op->round, &res.why);
    ask_finish(container_of(op, struct ask_op, op), &res);
}

static void ask_send(struct op *op, unsigned node, struct message *m, struct value body)
{
    struct round *r = round_new(op, buf_span(&op->key), &node, 1, 1, 1, on_asked);

    if (r == NULL) {
        op_fail_soon(op, -ENOMEM);
        return;
    }
    if (body.len > 0)
        r->body = value_ref(body);
    round_send(r, 0, m);
}

/* Repeats a request that the node has refused for its epoch. */
static bool ask_again(struct op *op)
{
    struct leg *leg = &op->round->legs[0];
    struct buf head = leg->head;
    struct message m;
    struct value body;
    size_t head_len;

    if (leg->err != -ECHRNG || !layout_is_member(client_layout(op->c), leg->node) ||
        message_decode(buf_span(&head), &m, &head_len) < 0)
        return false;
    leg->head = (struct buf){0};
    body = value_ref(op->round->body);
    op->layout = client_layout(op->c);
    m.layout = (struct span){0};
    ask_send(op, leg->node, &m, body);
    value_fini(&body);
    buf_fini(&head);
    return true;
}

struct op *client_ask(struct client *c, const struct ask_args *args, ask_done_fn *done, void *arg)
{
    struct ask_op *a = calloc(1, sizeof *a);
    struct message m = *args->m;
    uint64_t size = args->body.len;

    if (m.kind == MSG_READ && (m.flags & MSG_WANT_VALUE) && m.length != READ_ALL)
        size = m.length;
    if (a == NULL || op_init(&a->op, c, m.key, OP_OF_NODE, args->timeout_ms, size) < 0) {
        free(a);
        return NULL;
    }
    a->done = done;
    a->arg = arg;
    a->op.on_end = ask_end;
    if (args->layout != NULL)
        a->op.layout = args->layout;
    else
        a->op.on_restart = ask_again;
    ask_send(&a->op, args->node, &m, args->body);
    return &a->op;
}

/* --- HELLO ------------------------------------------------------------------------------------ */

static void on_hello(void *arg, struct ask_result *res)
{
    struct ask_op *a = arg;
    struct hello_result hello = {.err = res->err};

    if (res->answer != NULL)
        hello.answer = *res->answer;
    a->hello_done(a->hello_arg, &hello);
}

struct op *client_hello(struct client *c, const struct hello_args *args, hello_done_fn *done,
                        void *arg)
{
    struct message m = {.kind = MSG_HELLO,
                        .node = args->self,
                        .incarnation = args->incarnation,
                        .recovering = args->state};
    struct ask_args ask = {.node = args->node, .m = &m, .timeout_ms = args->timeout_ms};
    struct op *op = client_ask(c, &ask, on_hello, NULL);
    struct ask_op *a;

    if (op == NULL)
        return NULL;
    a = container_of(op, struct ask_op, op);
    a->arg = a;
    a->hello_done = done;
    a->hello_arg = arg;
    return op;
}

/* --- GET -------------------------------------------------------------------------------------- */

#define BODY_LEN_MAX (4U << 20)

struct get_op {
    struct op op;
    struct stream stream;
    struct buf body;
    get_done_fn *done;
    void *arg;
};

static void get_finish(struct op *op, int err)
{
    struct get_op *g = container_of(op, struct get_op, op);
    struct transport *t = op->c->opts.transport;
    struct get_result res = {.err = err, .body = g->body};

    t->ops->stream_close(t, &g->stream);
    if (err < 0) {
        buf_fini(&res.body);
        err_set(&res.why, err, "%s: %s", client_node_name(op->c, g->stream.node),
                transport_strerror(err));
    }
    g->done(g->arg, &res);
    buf_fini(&res.body);
    op_fini(op);
    free(g);
}

static void on_data(struct stream *s, struct span bytes)
{
    struct get_op *g = container_of(s, struct get_op, stream);

    if (bytes.len > BODY_LEN_MAX - g->body.len)
        get_finish(&g->op, -EFBIG);
    else
        buf_add_span(&g->body, bytes);
}

static void on_ended(struct stream *s, int err)
{
    struct get_op *g = container_of(s, struct get_op, stream);

    get_finish(&g->op, err < 0 ? err : g->body.err);
}

struct op *client_get(struct client *c, const struct get_args *args, get_done_fn *done, void *arg)
{
    struct transport *t = c->opts.transport;
    struct get_op *g = calloc(1, sizeof(*g));
    int err;

    if (g == NULL || op_init(&g->op, c, (struct span){0}, OP_OF_NODE, args->timeout_ms, 0) < 0) {
        free(g);
        return NULL;
    }
    g->op.on_end = get_finish;
    g->done = done;
    g->arg = arg;
    g->stream = (struct stream){
        .node = args->node, .target = args->target, .data = on_data, .ended = on_ended};
    err = t->ops->stream_open(t, &g->stream);
    if (err < 0)
        op_fail_soon(&g->op, err);
    return &g->op;
}
