/* conns.c - the open connections, and the task that shuts down those past their deadline. */
#include "node/http/conns.h"

#include <assert.h>
#include <errno.h>
#include <malloc.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "common/base/bg_task.h"
#include "common/base/list.h"
#include "common/base/minmax.h"
#include "common/host/budgets.h"
#include "node/http/response.h"

/*
 * What requests free stays in the heap where it lies between blocks still in use. So long after a
 * request the task looks how much that is, and returns it to the kernel.
 */
#define HEAP_LOOK_US 5000000u

#define LAST_RESPONSE_US 5000000u /* for the owner of a TLS session to send it */
#define INACTIVE_US (CONN_INACTIVE_S * UINT64_C(1000000))

enum conn_state { WAITS, READS_HEADER, RECEIVES, WORKS, SENDS, EVICTED };

struct conn {
    struct conns *owner;
    struct list link; /* lock */
    int fd;
    struct tls *tls;
    bool has_peer_uid;
    uid_t peer_uid;
    struct peer peer;
    struct buf last; /* lock; see conn_take_last() */
    _Atomic enum conn_state state; /* EVICTED is final, and set under lock */
    _Atomic bool linger, keep;
    _Atomic bool is_head;         /* the present request is known to be */
    _Atomic uint64_t since_us;    /* when it began to wait */
    _Atomic uint64_t deadline_us; /* 0: none */
    _Atomic uint64_t slow_us;     /* RECEIVES, SENDS: may be shed from then on */
    _Atomic enum conn_cut cut;
};

struct conns {
    struct clock *clock;
    unsigned soft_max; /* lock */
    unsigned kept_max; /* with more of conn_keep() open, the waiting ones are not spared */
    response_problem_fn *problem;
    _Atomic bool closing; /* conns_close_waiting() */
    bool closing_kept;    /* lock */
    bool shed;            /* lock; conns_shed_slow() */
    struct bg_type type;
    struct bg_task task;
    pthread_mutex_t lock;
    struct list all;          /* lock */
    unsigned n, n_evicted;    /* lock; n_evicted: shut down but not removed yet */
    uint64_t n_expired;       /* lock; deadlines that have passed */
    _Atomic bool worked;      /* a request has begun since the task looked at the heap */
    uint64_t heap_us;         /* used by the task: when to look again; 0: not planned */
    _Atomic uint64_t next_us; /* when the task looks next; UINT64_MAX: when woken */
};

static bool is_waiting(enum conn_state state)
{
    return state == WAITS || state == READS_HEADER;
}

const char *conn_cut_text(enum conn_cut why)
{
    static const char *const texts[] = {
        [CUT_NONE] = "",
        [CUT_HEADER] = "the request header did not arrive in time",
        [CUT_INACTIVE] = "the transfer was inactive for too long",
        [CUT_SHED] = "the transfer was slow and the server is overloaded",
    };

    return texts[why];
}

/*
 * Shuts an evicted connection down after a last response. With SHUT_WR alone, a client that is
 * still sending would read it for certain. But libmicrohttpd would not notice, and keep the
 * connection of a silent one.
 */
static void dismiss_locked(struct conn *c, struct span last)
{
    struct clock *clock = c->owner->clock;

    conn_linger(c);
    if (c->tls == NULL) {
        (void)send(c->fd, last.data, last.len, MSG_DONTWAIT | MSG_NOSIGNAL);
        shutdown(c->fd, SHUT_RDWR);
        return;
    }
    buf_add_span(&c->last, last);
    atomic_store(&c->deadline_us, clock->mono_us(clock) + LAST_RESPONSE_US);
    shutdown(c->fd, SHUT_RD);
}

void conns_farewell(struct conns *cs, struct buf *out)
{
    struct response r = {0};

    cs->problem(&r, 503, "nothing was stored: too many connections are open already");
    response_write(&r, cs->clock->wall_us(cs->clock), false, out);
    response_fini(&r);
    if (out->err != 0)
        buf_fini(out);
}

static void turn_away_locked(struct conn *c)
{
    struct buf farewell = {0};

    conns_farewell(c->owner, &farewell);
    dismiss_locked(c, buf_span(&farewell));
    buf_fini(&farewell);
}

static void time_out_locked(struct conn *c, enum conn_cut why)
{
    struct response r = {0};
    struct buf out = {0};

    c->owner->problem(&r, 408, "nothing was stored: %s", conn_cut_text(why));
    response_write(&r, c->owner->clock->wall_us(c->owner->clock), atomic_load(&c->is_head), &out);
    dismiss_locked(c, span_of(out.data, out.err == 0 ? out.len : 0));
    buf_fini(&out);
    response_fini(&r);
}

/* Ends the request unless it has left `state`, so that one that got 408 is never carried out. */
static void cut_locked(struct conn *c, enum conn_state state, enum conn_cut why)
{
    if (!atomic_compare_exchange_strong(&c->state, &state, EVICTED))
        return;
    c->owner->n_evicted++;
    atomic_store(&c->cut, why);
    if (state != SENDS)
        time_out_locked(c, why);
    else
        shutdown(c->fd, SHUT_RDWR);
}

/*
 * Returns when a response times out, or 0 if it has. Only the kernel sees the progress of a
 * response that is sent from a buffer.
 */
static uint64_t send_deadline_us(const struct conn *c, uint64_t now)
{
    struct tcp_info info;
    socklen_t len = sizeof(info);
    uint64_t idle_us;

    if (getsockopt(c->fd, IPPROTO_TCP, TCP_INFO, &info, &len) != 0)
        return 0;
    idle_us = (uint64_t)info.tcpi_last_data_sent * 1000;
    return idle_us < INACTIVE_US ? now + INACTIVE_US - idle_us : 0;
}

static void expire_one_locked(struct conn *c, uint64_t now)
{
    enum conn_state state = atomic_load(&c->state);
    uint64_t due = atomic_load(&c->deadline_us), extended;
    bool transfers = state == RECEIVES || state == SENDS;

    if (transfers && c->owner->shed && atomic_load(&c->slow_us) <= now)
        cut_locked(c, state, CUT_SHED);
    if (due == 0 || due > now)
        return;
    extended = state == SENDS ? send_deadline_us(c, now) : 0;
    if (!atomic_compare_exchange_strong(&c->deadline_us, &due, extended) || extended != 0)
        return;
    c->owner->n_expired++;
    if (transfers || state == READS_HEADER)
        cut_locked(c, state, transfers ? CUT_INACTIVE : CUT_HEADER);
    else
        shutdown(c->fd, SHUT_RDWR);
}

/* Shuts down connections past their deadline. Returns the earliest deadline of the others. */
static uint64_t expire_locked(struct conns *cs, uint64_t now)
{
    uint64_t next = UINT64_MAX;

    for (struct list *l = cs->all.next; l != &cs->all; l = l->next) {
        struct conn *c = container_of(l, struct conn, link);
        uint64_t due;

        expire_one_locked(c, now);
        due = atomic_load(&c->deadline_us);
        if (due != 0 && due < next)
            next = due;
    }
    cs->shed = false;
    return next > now ? next : now;
}

static struct conn *longer_waiting(struct conn *a, struct conn *b)
{
    return a == NULL || atomic_load(&b->since_us) < atomic_load(&a->since_us) ? b : a;
}

/* Spares those to keep, unless there are so many that nobody else would find room. */
static struct conn *longest_waiting_locked(struct conns *cs)
{
    struct conn *of_all = NULL, *of_others = NULL;
    unsigned n_kept = 0;
    bool any;

    for (struct list *l = cs->all.next; l != &cs->all; l = l->next) {
        struct conn *c = container_of(l, struct conn, link);
        bool keep = atomic_load(&c->keep);

        n_kept += keep; /* those that work take room as well */
        if (!is_waiting(atomic_load(&c->state)))
            continue;
        of_all = longer_waiting(of_all, c);
        if (!keep)
            of_others = longer_waiting(of_others, c);
    }
    any = atomic_load(&cs->closing) ? cs->closing_kept : n_kept > cs->kept_max;
    return any ? of_all : of_others;
}

static void make_room_locked(struct conns *cs)
{
    while (cs->n - cs->n_evicted > cs->soft_max) {
        struct conn *c = longest_waiting_locked(cs);
        enum conn_state state;

        if (c == NULL)
            return;
        state = atomic_load(&c->state);
        if (!is_waiting(state) || !atomic_compare_exchange_strong(&c->state, &state, EVICTED))
            continue; /* a request has just begun */
        cs->n_evicted++;
        /* Answers a request that may be on its way. Nodes and mounts send theirs again. */
        if (!atomic_load(&cs->closing) && !atomic_load(&c->keep))
            turn_away_locked(c);
        else
            shutdown(c->fd, SHUT_RDWR);
    }
}

/* Gives unused memory back if it is time for that. Returns when it will be, or UINT64_MAX. */
static uint64_t tend_heap(struct conns *cs, uint64_t now)
{
    if (!atomic_load(&cs->worked))
        return UINT64_MAX;
    if (cs->heap_us == 0)
        cs->heap_us = now + HEAP_LOOK_US;
    if (now < cs->heap_us)
        return cs->heap_us;
    cs->heap_us = 0;
    atomic_store(&cs->worked, false);
    if (mallinfo2().fordblks > memory_budget(MEMORY_FREE_HEAP))
        (void)malloc_trim(0);
    return UINT64_MAX;
}

static int tend(void *arg, struct bg_step *step)
{
    struct conns *cs = arg;
    uint64_t now = cs->clock->mono_us(cs->clock), next = tend_heap(cs, now);

    pthread_mutex_lock(&cs->lock);
    /* A deadline that is set during the search must not be compared with the old, earlier value. */
    atomic_store(&cs->next_us, UINT64_MAX);
    cs->shed |= cs->n - cs->n_evicted > cs->soft_max && !atomic_load(&cs->closing);
    next = min_u64(next, expire_locked(cs, now));
    make_room_locked(cs);
    atomic_store(&cs->next_us, next);
    step->n_done = cs->n_expired;
    pthread_mutex_unlock(&cs->lock);
    step->pause_us = next == UINT64_MAX ? BG_UNTIL_WOKEN : next - now;
    return BG_IDLE;
}

int conns_new(const char *name, struct clock *clock, unsigned soft_max,
              response_problem_fn *problem, struct conns **out)
{
    struct conns *cs = calloc(1, sizeof(*cs));
    int err;

    if (cs == NULL)
        return -ENOMEM;
    cs->clock = clock;
    cs->soft_max = soft_max;
    cs->kept_max = soft_max / 2;
    cs->problem = problem;
    atomic_store(&cs->next_us, UINT64_MAX);
    list_init(&cs->all);
    pthread_mutex_init(&cs->lock, NULL);
    cs->type = (struct bg_type){name, "timeouts", .step = tend};
    err = bg_task_start(&cs->task, &cs->type, cs);
    if (err < 0)
        conns_free(cs);
    else
        *out = cs;
    return err;
}

void conns_free(struct conns *cs)
{
    if (cs == NULL)
        return;
    bg_task_stop(&cs->task);
    assert(list_empty(&cs->all));
    pthread_mutex_destroy(&cs->lock);
    free(cs);
}

bool conns_have_room(struct conns *cs, unsigned max)
{
    bool room;

    pthread_mutex_lock(&cs->lock);
    make_room_locked(cs);
    room = cs->n - cs->n_evicted < max;
    pthread_mutex_unlock(&cs->lock);
    return room;
}

void conns_shed_slow(struct conns *cs)
{
    pthread_mutex_lock(&cs->lock);
    cs->shed = true;
    bg_task_wake(&cs->task);
    pthread_mutex_unlock(&cs->lock);
}

void conns_close_waiting(struct conns *cs, bool kept)
{
    pthread_mutex_lock(&cs->lock);
    atomic_store(&cs->closing, true);
    cs->closing_kept = kept;
    cs->soft_max = 0;
    make_room_locked(cs);
    pthread_mutex_unlock(&cs->lock);
}

unsigned conns_count(struct conns *cs)
{
    unsigned n;

    pthread_mutex_lock(&cs->lock);
    n = cs->n;
    pthread_mutex_unlock(&cs->lock);
    return n;
}

static void set_deadline(struct conn *c, uint64_t deadline_us)
{
    struct conns *cs = c->owner;

    atomic_store(&c->deadline_us, deadline_us);
    if (deadline_us == 0 || deadline_us >= atomic_load(&cs->next_us))
        return;
    /* The lock waits for a search under way, which may have found an earlier deadline. */
    pthread_mutex_lock(&cs->lock);
    if (deadline_us < atomic_load(&cs->next_us))
        bg_task_wake(&cs->task);
    pthread_mutex_unlock(&cs->lock);
}

static bool become(struct conn *c, enum conn_state state, uint64_t deadline_us)
{
    enum conn_state now = atomic_load(&c->state);

    do {
        if (now == EVICTED) {
            /*
             * The farewell is sent under the lock. Wait for it, as the caller may close the
             * connection.
             */
            pthread_mutex_lock(&c->owner->lock);
            pthread_mutex_unlock(&c->owner->lock);
            return false;
        }
    } while (!atomic_compare_exchange_weak(&c->state, &now, state));
    set_deadline(c, deadline_us);
    if (is_waiting(state) && atomic_load(&c->owner->closing)) {
        pthread_mutex_lock(&c->owner->lock);
        make_room_locked(c->owner);
        pthread_mutex_unlock(&c->owner->lock);
    }
    return true;
}

struct conn *conn_add(struct conns *cs, int fd, struct tls *tls, uint64_t deadline_us)
{
    struct conn *c = calloc(1, sizeof(*c));

    if (c == NULL)
        return NULL;
    c->owner = cs;
    c->fd = fd;
    c->tls = tls;
    atomic_init(&c->since_us, cs->clock->mono_us(cs->clock)); /* before other threads can see it */
    list_init(&c->link);
    pthread_mutex_lock(&cs->lock);
    list_insert(&cs->all, &c->link);
    if (++cs->n - cs->n_evicted > cs->soft_max)
        bg_task_wake(&cs->task);
    pthread_mutex_unlock(&cs->lock);
    (void)become(c, WAITS, deadline_us);
    return c;
}

struct peer *conn_peer(struct conn *c)
{
    return &c->peer;
}

void conn_remove(struct conn *c)
{
    struct conns *cs = c->owner;

    pthread_mutex_lock(&cs->lock);
    list_remove(&c->link);
    cs->n--;
    if (atomic_load(&c->state) == EVICTED)
        cs->n_evicted--;
    pthread_mutex_unlock(&cs->lock);
    buf_fini(&c->last);
    free(c);
}

void conn_waits(struct conn *c, uint64_t deadline_us)
{
    atomic_store(&c->since_us, c->owner->clock->mono_us(c->owner->clock));
    (void)become(c, WAITS, deadline_us);
}

void conn_set_head(struct conn *c, bool is_head)
{
    atomic_store(&c->is_head, is_head);
}

void conn_unwanted(struct conn *c, uint64_t deadline_us)
{
    atomic_store(&c->since_us, 0);
    (void)become(c, WAITS, deadline_us);
}

bool conn_works(struct conn *c, uint64_t deadline_us)
{
    struct conns *cs = c->owner;

    if (!atomic_load(&cs->worked) && !atomic_exchange(&cs->worked, true))
        bg_task_wake(&cs->task);
    return become(c, WORKS, deadline_us);
}

void conn_reads_header(struct conn *c, uint64_t deadline_us)
{
    atomic_store(&c->since_us, c->owner->clock->mono_us(c->owner->clock));
    (void)become(c, READS_HEADER, deadline_us);
}

static bool transfer(struct conn *c, enum conn_state state, uint64_t slow_us)
{
    atomic_store(&c->slow_us, slow_us);
    return become(c, state, c->owner->clock->mono_us(c->owner->clock) + INACTIVE_US);
}

bool conn_receives(struct conn *c, uint64_t slow_us)
{
    return transfer(c, RECEIVES, slow_us);
}

bool conn_sends(struct conn *c, uint64_t slow_us)
{
    return transfer(c, SENDS, slow_us);
}

uint64_t conn_slow_us(const struct conn *c, uint64_t idle_us)
{
    struct clock *clock = c->owner->clock;
    uint64_t inactive_us = atomic_load(&c->deadline_us);
    enum conn_state state = atomic_load(&c->state);

    if ((state != RECEIVES && state != SENDS) || inactive_us == 0)
        return UINT64_MAX;
    if (state == SENDS)
        inactive_us = max_u64(inactive_us, send_deadline_us(c, clock->mono_us(clock)));
    return min_u64(atomic_load(&c->slow_us), inactive_us - INACTIVE_US + idle_us);
}

void conn_shed(struct conn *c)
{
    struct conns *cs = c->owner;
    enum conn_state state = atomic_load(&c->state);

    if (state != RECEIVES && state != SENDS)
        return;
    pthread_mutex_lock(&cs->lock);
    cut_locked(c, state, CUT_SHED);
    bg_task_wake(&cs->task); /* a TLS connection has a new deadline */
    pthread_mutex_unlock(&cs->lock);
}

enum conn_cut conn_why_cut(const struct conn *c)
{
    return atomic_load(&c->cut);
}

void conn_keep(struct conn *c)
{
    atomic_store(&c->keep, true);
}

int conn_fd(const struct conn *c)
{
    return c->fd;
}

int conn_peer_uid(struct conn *c, struct socket_owners *owners, uid_t *out)
{
    int err = c->has_peer_uid ? 0 : socket_owners_find(owners, c->fd, &c->peer_uid);

    c->has_peer_uid = err == 0;
    if (err == 0)
        *out = c->peer_uid;
    return err;
}

struct tls *conn_tls(const struct conn *c)
{
    return c->tls;
}

bool conn_take_last(struct conn *c, struct buf *out)
{
    if (atomic_load(&c->state) != EVICTED)
        return false;
    pthread_mutex_lock(&c->owner->lock);
    *out = c->last;
    c->last = (struct buf){0};
    pthread_mutex_unlock(&c->owner->lock);
    return out->data != NULL;
}

void conn_linger(struct conn *c)
{
    atomic_store(&c->linger, true);
}

bool conn_lingers(const struct conn *c)
{
    return atomic_load(&c->linger);
}
