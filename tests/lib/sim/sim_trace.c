/* sim_trace.c - prints what nodes log and serve, if KVFS_SIM_TRACE is set. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/log.h"
#include "tests/lib/sim/sim.h"

static bool is_on(void)
{
    static int on = -1;

    if (on < 0)
        on = getenv("KVFS_SIM_TRACE") != NULL;
    return on;
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
__attribute__((format(printf, 2, 3))) typeof(log_event) __wrap_log_event;

void __wrap_log_event(enum log_event event, const char *fmt, ...)
{
    va_list ap;

    if (!is_on())
        return;
    printf("log %s ", log_event_name(event));
    va_start(ap, fmt);
    vprintf(fmt, ap);
    va_end(ap);
    putchar('\n');
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

void sim_trace(const struct sim_node *n, const char *event)
{
    if (is_on())
        printf("%" PRIu64 " n%u %s\n", n->sim->now_us, n->index, event);
}

static void print_ring(const struct ring *r)
{
    printf(" | %u of", ring_n_replicas(r));
    for (unsigned i = 0; i < ring_n_nodes(r); i++) {
        if (ring_has(r, i))
            printf(" n%u", i);
    }
}

void sim_trace_layout(const struct sim *s)
{
    if (!is_on())
        return;
    printf("%" PRIu64 " chosen e%u %s", s->now_us, s->layout->epoch,
           layout_phase_name(s->layout->phase));
    print_ring(s->ring);
    if (s->layout->target != NULL)
        print_ring(s->layout->target);
    putchar('\n');
}

static void print_ballot(struct ballot b)
{
    if (!ballot_is_none(b))
        printf(" %u.%" PRIu64 ".%05x", b.epoch, b.counter, (unsigned)b.proposer & 0xfffff);
}

static void print_record(const struct record *r)
{
    print_ballot(r->version);
    if (record_is_live(r))
        printf("=%" PRIu64, r->rdev);
}

static void print_text(struct span text)
{
    putchar(' ');
    for (size_t i = 0; i < text.len; i++)
        putchar(text.data[i] < ' ' ? '^' : text.data[i]);
}

static void print_answer(const struct answer *a)
{
    static const char *const kinds[] = {
        "",      "PROMISE", "REFUSE", "ACCEPTED", "STATE",  "NEED_VALUE", "LIST",  "HELLO",
        "ERROR", "DIGEST",  "KEYS",   "BLOCKS",   "LAYOUT", "VIEW",       "USAGE", "TURN"};

    printf(" -> %s e%u", kinds[a->kind], a->epoch);
    print_ballot(a->ballot);
    print_record(&a->record);
    print_text(a->text);
    if (a->kind == ANS_TURN)
        printf("status=%u", a->turn.status);
    if (a->kind == ANS_HELLO)
        printf("state=%u done=%d", a->recovering, a->phase_done);
}

void sim_trace_exchange(const struct sim_node *n, const struct sim_client *from,
                        struct span request, const struct blob *answer)
{
    static const char *const kinds[] = {"",       "PREPARE", "ACCEPT", "READ",  "LIST",  "HELLO",
                                        "DIGEST", "KEYS",    "DROP",   "STAGE", "FETCH", "HOLD",
                                        "PAUSE",  "RESUME",  "VIEW",   "REAP",  "USAGE", "TURN"};
    bool of_node = from->node != SIM_NO_NODE;
    struct message m;
    struct answer a;
    size_t len;

    if (!is_on() || message_decode(request, &m, &len) < 0)
        return;
    printf("%" PRIu64 " %c%u>n%u %s/%u e%u", n->sim->now_us, of_node ? 'n' : 'c',
           of_node ? from->node : from->index, n->index, kinds[m.kind], m.flags, m.epoch);
    print_text(m.key);
    print_ballot(m.ballot);
    print_record(&m.record);
    if (answer != NULL && answer_decode(span_of(answer->data, answer->len), m.key, &a, &len) == 0)
        print_answer(&a);
    putchar('\n');
}
