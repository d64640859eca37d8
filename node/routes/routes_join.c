/*
 * routes_join.c - POST /replica on a node that waits to be added. It takes the layout that a HELLO
 * brings, since no node of its cluster.json may be left to ask, and answers as one that is behind.
 */
#include <stdlib.h>

#include "common/base/limits.h"
#include "node/routes/routes.h"

struct greeting {
    struct task task;
    struct buf body;
};

static void greeting_part(struct task *t, struct span part)
{
    struct greeting *g = container_of(t, struct greeting, task);

    if (t->grant.scope.role == ROLE_ADMIN && exchange_bytes_in(t->x) <= MESSAGE_HEAD_MAX)
        buf_add_span(&g->body, part);
}

static void greeting_end(struct task *t)
{
    struct greeting *g = container_of(t, struct greeting, task);
    struct answer a = {.kind = ANS_ERROR, .status = 503, .text = span_str(WAITING_TEXT)};
    struct response r = {.status = a.status};
    struct message m;
    size_t head_len;

    if (message_decode(buf_span(&g->body), &m, &head_len) == 0 && m.layout.len > 0)
        (void)membership_adopt(health_membership(cluster_health(t->service->cluster)), m.layout);
    a.clock_ms = t->service->clock->mono_us(t->service->clock) / 1000;
    answer_encode(&r.text, (struct span){0}, &a);
    response_header(&r, "Content-Type", "application/octet-stream");
    exchange_reply(t->x, &r);
}

static void greeting_free(struct task *t)
{
    buf_fini(&container_of(t, struct greeting, task)->body);
    free(t);
}

struct task *join_begin(struct service *s, struct exchange *x, struct span rest)
{
    static const struct task_ops ops = {greeting_part, greeting_end, greeting_free};

    (void)rest;
    return task_new(sizeof(struct greeting), &ops, s, x);
}
