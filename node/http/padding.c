/*
 * padding.c - writes a chunked response by hand, while its connection stays suspended.
 *
 * Given to libmicrohttpd, the response would end the exchange when its client leaves, and free the
 * request under the operation that still runs.
 */
#include "node/http/padding.h"

#include <errno.h>
#include <stdlib.h>

#include "common/base/bg_task.h"
#include "common/base/list.h"
#include "node/http/exchange.h"

#define PERIOD_US 1000000U

struct padder {
    struct bg_task task;
    pthread_mutex_t lock;
    bool started;        /* lock; the task starts with the first padding */
    struct list waiting; /* lock; by due_us */
};

struct padding {
    struct list link;
    struct exchange *x;
    uint64_t due_us;
    enum { PADDING_UNSENT, PADDING_BEGUN, PADDING_BROKEN } state;
    struct response start;
};

static void add_chunk(struct buf *out, struct span bytes)
{
    buf_addf(out, "%zx\r\n", bytes.len);
    buf_add_span(out, bytes);
    buf_add_str(out, "\r\n");
}

/* Takes *bytes. */
static void send_piece(struct padding *p, struct buf *bytes)
{
    bool sent =
        p->state != PADDING_BROKEN && bytes->err == 0 && exchange_send(p->x, buf_span(bytes));

    p->state = sent ? PADDING_BEGUN : PADDING_BROKEN;
    buf_fini(bytes);
}

static void send_blank(struct padding *p)
{
    struct buf out = {0};

    if (p->state == PADDING_UNSENT) {
        response_write_head(&p->start, server_wall_us(p->x->server), &out);
        buf_add_str(&out, "Transfer-Encoding: chunked\r\n\r\n");
        if (p->start.text.len > 0)
            add_chunk(&out, buf_span(&p->start.text));
    }
    add_chunk(&out, span_str(" "));
    send_piece(p, &out);
}

static void schedule_locked(struct padder *pr, struct padding *p)
{
    p->due_us = server_now_us(p->x->server) + PERIOD_US;
    list_insert(&pr->waiting, &p->link);
}

/* Returns the microseconds until the next blank is due. */
static uint64_t tend_first_locked(struct padder *pr, uint64_t *n_sent)
{
    struct padding *p = container_of(pr->waiting.next, struct padding, link);
    uint64_t now_us = server_now_us(p->x->server);

    if (now_us < p->due_us)
        return p->due_us - now_us;
    if (atomic_load(&p->x->state) == WAITING) {
        send_blank(p);
        ++*n_sent;
    }
    list_remove(&p->link);
    schedule_locked(pr, p);
    return 0;
}

static int pad(void *arg, struct bg_step *step)
{
    struct padder *pr = arg;
    bool is_idle;

    pthread_mutex_lock(&pr->lock);
    is_idle = list_empty(&pr->waiting);
    step->pause_us = is_idle ? BG_UNTIL_WOKEN : tend_first_locked(pr, &step->n_done);
    pthread_mutex_unlock(&pr->lock);
    return is_idle ? BG_IDLE : BG_WORKING;
}

static const struct bg_type padding_type = {"padding", "blanks", .step = pad};

int padder_new(struct padder **out)
{
    struct padder *pr = calloc(1, sizeof(*pr));

    if (pr == NULL)
        return -ENOMEM;
    pthread_mutex_init(&pr->lock, NULL);
    list_init(&pr->waiting);
    *out = pr;
    return 0;
}

void padder_free(struct padder *p)
{
    if (p == NULL)
        return;
    bg_task_stop(&p->task);
    pthread_mutex_destroy(&p->lock);
    free(p);
}

/* Without memory, a thread or chunks, the reply just comes late. */
void exchange_pad(struct exchange *x, struct response *start)
{
    struct padder *pr = x->server->padder;
    struct padding *p = NULL;

    buf_add_span(&start->headers, buf_span(&x->added_headers));
    if (x->padding == NULL && !x->is_http_1_0 && start->headers.err == 0 && start->text.err == 0)
        p = malloc(sizeof(*p));
    if (p == NULL) {
        response_fini(start);
        return;
    }
    *p = (struct padding){.x = x, .start = *start};
    *start = (struct response){0};
    list_init(&p->link);
    x->padding = p;
    pthread_mutex_lock(&pr->lock);
    if (!pr->started)
        pr->started = bg_task_start(&pr->task, &padding_type, pr) == 0;
    if (list_empty(&pr->waiting))
        bg_task_wake(&pr->task);
    schedule_locked(pr, p);
    pthread_mutex_unlock(&pr->lock);
}

void padding_stop(struct exchange *x)
{
    struct padder *pr = x->server->padder;

    if (x->padding == NULL)
        return;
    pthread_mutex_lock(&pr->lock);
    list_remove(&x->padding->link);
    pthread_mutex_unlock(&pr->lock);
}

bool padding_finish(struct exchange *x)
{
    struct padding *p = x->padding;
    struct span text = buf_span(&x->resp.text);
    struct buf out = {0};

    if (p == NULL || p->state == PADDING_UNSENT)
        return false;
    if (text.len <= p->start.text.len) /* out of memory */
        return true;
    add_chunk(&out, span_of(text.data + p->start.text.len, text.len - p->start.text.len));
    add_chunk(&out, (struct span){0});
    send_piece(p, &out);
    if (p->state == PADDING_BEGUN) {
        x->status = x->resp.status;
        x->bytes_out = text.len;
    }
    conn_linger(x->conn);
    return true;
}

void padding_free(struct padding *p)
{
    if (p != NULL)
        response_fini(&p->start);
    free(p);
}
