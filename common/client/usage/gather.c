/* gather.c - divides the replica sets among the nodes, and adds up the pages of their shares. */
#include "common/client/usage/gather.h"

#include <errno.h>
#include <stdlib.h>

#include "common/client/round/ask.h"
#include "common/client/round/job.h"

#define DIRECTORIES_MAX 500000U

struct share {
    struct gathering *g;
    enum { SHARE_UNUSED, SHARE_PLANNED, SHARE_FAILED } state;
    struct buf earlier; /* bitmap of the nodes before this one in the order */
    struct op *op;      /* while a page is awaited */
};

struct gathering {
    struct job job;
    struct usage_gather *args;
    const struct layout *layout;
    struct share *shares; /* by node */
    unsigned n_awaited;
    bool is_whole;    /* the plan covers every set */
    bool is_stopping; /* results are ignored */
    size_t n_sorted;  /* rows after the table was last sorted */
};

static void stop_asking(struct gathering *g)
{
    g->is_stopping = true;
    for (unsigned i = 0; g->shares != NULL && i < g->layout->n_nodes; i++)
        op_end_now(g->shares[i].op);
    g->is_stopping = false;
}

static void free_shares(struct gathering *g)
{
    for (unsigned i = 0; g->shares != NULL && i < g->layout->n_nodes; i++)
        buf_fini(&g->shares[i].earlier);
    free(g->shares);
    g->shares = NULL;
}

/* --- adding up -------------------------------------------------------------------------------- */

/* A node charges each key to its deepest directory only. */
static void add_to_outer_directories(struct usage_gather *args, const struct usage_row *row)
{
    for (size_t len = args->prefix.len; len < row->prefix.len; len++)
        if (len == args->prefix.len || row->prefix.data[len - 1] == '/')
            usage_table_add(&args->table, (struct usage_row){.prefix = {row->prefix.data, len},
                                                             .used = row->used});
}

static int add_page(struct gathering *g, const struct usage_table *page)
{
    struct usage_table *sum = &g->args->table;

    if (g->args->question == USAGE_OF_DIRECTORIES)
        g->args->n_outside_links += page->serial;
    for (size_t i = 0; i < page->n && g->n_sorted <= DIRECTORIES_MAX; i++) {
        usage_table_add(sum, page->rows[i]);
        if (g->args->question == USAGE_OF_DIRECTORIES)
            add_to_outer_directories(g->args, &page->rows[i]);
        if (sum->n > 2 * g->n_sorted + QUOTAS_MAX) {
            usage_table_sort(sum);
            g->n_sorted = sum->n;
        }
    }
    if (g->n_sorted > DIRECTORIES_MAX)
        return err_set(&g->job.why, -E2BIG, "there are over %u directories down to this depth",
                       DIRECTORIES_MAX);
    return sum->err;
}

static void finish(struct gathering *g)
{
    usage_table_sort(&g->args->table);
    if (!g->is_whole && g->job.why.msg[0] == '\0')
        err_set(&g->job.why, 0, "all replicas of some keys are down");
    job_finish(&g->job, g->is_whole ? 0 : -EHOSTDOWN);
}

/* --- asking ----------------------------------------------------------------------------------- */

static int ask(struct share *s, struct span start_after);

static void start_again_without(struct share *s, const struct ask_result *res)
{
    struct gathering *g = s->g;

    s->state = SHARE_FAILED;
    g->args->is_counting |= res->err == 0;
    err_set(&g->job.why, 0, "%s: %s", g->layout->nodes[s - g->shares].id,
            res->err == -EINVAL ? "its version cannot count usage"
            : res->err < 0      ? transport_strerror(res->err)
                                : "it is still counting");
    stop_asking(g);
    job_yield(&g->job);
}

static void on_page(void *arg, struct ask_result *res)
{
    struct share *s = arg;
    struct gathering *g = s->g;
    struct usage_table page = {0};
    int err;

    s->op = NULL;
    g->n_awaited--;
    if (g->is_stopping)
        return;
    if (res->err == 0)
        res->err = usage_table_decode(value_span(res->value), &page);
    if (res->err < 0) {
        start_again_without(s, res);
        return;
    }
    err = add_page(g, &page);
    usage_table_fini(&page);
    if (err == 0 && res->answer->more)
        err = ask(s, res->answer->next);
    if (err < 0)
        job_finish(&g->job, err);
    else if (!res->answer->counted)
        start_again_without(s, res);
    else if (g->n_awaited == 0)
        finish(g);
}

static int ask(struct share *s, struct span start_after)
{
    struct gathering *g = s->g;
    struct message m = {.kind = MSG_USAGE,
                        .question = g->args->question,
                        .serial = g->args->serial,
                        .key = g->args->prefix,
                        .depth = g->args->depth,
                        .earlier = buf_span(&s->earlier),
                        .start_after = start_after};
    struct ask_args args = {.node = (unsigned)(s - g->shares),
                            .m = &m,
                            .timeout_ms = g->args->timeout_ms,
                            .layout = g->layout};

    s->op = s->earlier.err == 0 ? client_ask(g->job.op.c, &args, on_page, s) : NULL;
    g->n_awaited += s->op != NULL;
    return s->op != NULL ? 0 : -ENOMEM;
}

/* --- planning --------------------------------------------------------------------------------- */

static bool is_available(const struct gathering *g, unsigned node)
{
    if (node == g->args->first && g->args->skips_first)
        return true;
    return g->shares[node].state != SHARE_FAILED && health_fit(client_health(g->job.op.c), node);
}

/* The order is args->first, and then by number, as the members of a set are. */
static struct share *counter_of(const struct gathering *g, const unsigned *set)
{
    struct share *counter = NULL;

    for (unsigned i = 0; i < ring_n_replicas(g->layout->ring); i++)
        if ((counter == NULL || set[i] == g->args->first) && is_available(g, set[i]))
            counter = &g->shares[set[i]];
    return counter;
}

static void plan(struct gathering *g)
{
    const struct ring *ring = g->layout->ring;

    for (struct share *s = g->shares; s < g->shares + g->layout->n_nodes; s++) {
        s->g = g;
        if (s->state == SHARE_PLANNED)
            s->state = SHARE_UNUSED;
    }
    g->is_whole = true;
    for (uint32_t i = 0; i < ring_n_sets(ring); i++) {
        struct share *counter = counter_of(g, ring_set(ring, i));

        if (counter != NULL)
            counter->state = SHARE_PLANNED;
        else
            g->is_whole = false;
    }
}

static void name_earlier(struct gathering *g, unsigned node)
{
    struct buf *bitmap = &g->shares[node].earlier;
    unsigned first = g->args->first;

    buf_clear(bitmap);
    for (unsigned i = 0; node != first && i < g->layout->n_nodes; i++) {
        if (i % 8 == 0)
            buf_u8(bitmap, 0);
        if (bitmap->err == 0 && g->shares[i].state == SHARE_PLANNED && (i < node || i == first))
            bitmap->data[i / 8] |= (uint8_t)(1U << i % 8);
    }
}

static void gathering_step(struct job *job)
{
    struct gathering *g = (struct gathering *)job;
    int err = 0;

    if (g->layout != client_layout(job->op.c)) {
        free_shares(g);
        g->layout = client_layout(job->op.c);
        g->shares = calloc(g->layout->n_nodes, sizeof(*g->shares));
    }
    if (g->shares == NULL) {
        job_finish(job, -ENOMEM);
        return;
    }
    usage_table_fini(&g->args->table);
    g->args->ring = g->layout->ring;
    g->args->n_outside_links = 0;
    g->n_sorted = 0;
    plan(g);
    for (unsigned i = 0; err == 0 && i < g->layout->n_nodes; i++) {
        if (g->shares[i].state != SHARE_PLANNED || (i == g->args->first && g->args->skips_first))
            continue;
        name_earlier(g, i);
        err = ask(&g->shares[i], (struct span){0});
    }
    if (err < 0)
        job_finish(job, err);
    else if (g->n_awaited == 0)
        finish(g);
}

static void gathering_finish(struct job *job, int err)
{
    struct gathering *g = (struct gathering *)job;

    (void)err;
    stop_asking(g);
    free_shares(g);
}

struct op *client_gather_usage(struct client *c, struct usage_gather *args, op_done_fn *done,
                               void *arg)
{
    static const struct job_type type = {sizeof(struct gathering), OP_OF_NODE, gathering_step,
                                         gathering_finish};
    struct gathering *g = job_new_untimed(&type, c, (struct span){0}, done, arg);

    if (g == NULL)
        return NULL;
    g->args = args;
    return &g->job.op;
}
