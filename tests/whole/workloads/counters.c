/* counters.c - clients raise a counter: on a mount under a lock, or over HTTP with If-Match. */
#include <stdio.h>
#include <string.h>

#include "tests/whole/workloads/workload.h"

struct counted {
    struct site site;
    struct key key, lock_key; /* may be the same file */
    enum lock_kind kind;
    struct counter_model counter;
    const struct program *holder; /* the last to get the lock, until it begins to release it */
    uint64_t held_since_us;
};

static void set_up(void *model, struct program *p)
{
    struct counted *c = model;
    uint64_t zero = 0;

    c->key = key_of("%scounter", c->site.dir.text);
    c->lock_key = chance(500) ? c->key : key_of("%slock", c->site.dir.text);
    c->kind = chance(500) ? BY_FLOCK : BY_FCNTL;
    require_success(p, create_file(p, c->lock_key.text, 0, span_of(NULL, 0)));
    require_success(p, create_file(p, c->key.text, 0, span_of(&zero, sizeof(zero))));
}

static uint64_t value_of(const struct counted *c, const struct buf *bytes, uint64_t at_least,
                         enum guarantee guarantee)
{
    uint64_t value = 0;

    REQUIRE(guarantee, bytes->len == sizeof(value), "%s has %zu bytes", c->key.text, bytes->len);
    memcpy(&value, bytes->data, sizeof(value));
    REQUIRE(guarantee, value >= at_least, "%s is %llu, after %llu was acknowledged", c->key.text,
            (unsigned long long)value, (unsigned long long)at_least);
    return value;
}

static void check_at_end(void *model, struct program *p)
{
    const struct counted *c = model;
    struct buf bytes = {0};

    require_success(p, read_file(p, c->key.text, &bytes));
    (void)value_of(c, &bytes, c->counter.highest, DURABLE);
    buf_fini(&bytes);
}

/* --- under a lock --- */

/* mount.md, Losing a lock: "other mounts can take its locks". */
static bool may_have_lost_lock(const struct program *p, uint64_t since_us)
{
    const struct session *s = p->session;

    return s->state != SESSION_MOUNTED || s->has_lost_tree ||
           may_have_lost_lease(s->seat, since_us);
}

static void note_holder(struct counted *c, const struct program *p)
{
    if (c->holder != NULL)
        REQUIRE(ATOMIC,
                may_have_lost_lock(c->holder, c->held_since_us) ||
                    may_have_lost_lock(p, p->step_us),
                "[%d] gets the lock of %s, which [%d] holds", p->task.pid, c->lock_key.text,
                c->holder->task.pid);
    c->holder = p;
    c->held_since_us = vt_now();
}

/* Returns the value that it has written, or 0. */
static uint64_t increment(struct counted *c, struct descriptor *d, uint64_t at_least)
{
    struct buf bytes = {0};
    uint64_t value = 0;

    if (succeeded(d->program, do_read(d, sizeof(value), &bytes)))
        value = value_of(c, &bytes, at_least, ATOMIC) + 1;
    buf_fini(&bytes);
    linger();
    sys_seek(d->file, 0);
    return value != 0 && succeeded(d->program, do_write(d, span_of(&value, sizeof(value)))) ? value
                                                                                            : 0;
}

/* Returns the value that is stored if the lock's release succeeds, or 0. */
static uint64_t increment_locked(struct counted *c, struct descriptor *lock, uint64_t at_least)
{
    struct program *p = lock->program;
    struct descriptor other, *d = strcmp(c->key.text, c->lock_key.text) == 0 ? lock : &other;
    uint64_t value;

    if (d == &other && !succeeded(p, do_open(p, c->key.text, O_RDWR, d)))
        return 0;
    value = increment(c, d, at_least);
    linger();
    if (value != 0 && chance(300)) {
        if (succeeded(p, do_fsync(d)))
            counter_acknowledge(&c->counter, c->key.text, value);
        value = 0;
    }
    return d == &other && !succeeded(p, do_close(d)) ? 0 : value;
}

static void step_with_lock(void *model, struct program *p)
{
    bool waits = chance(800), unlocks = chance(500) || mode_is_write_behind(p->session->seat->mode);
    struct counted *c = model;
    uint64_t value = 0, at_least;
    struct descriptor lock;
    int err;

    if (!succeeded(p, do_open(p, c->lock_key.text, O_RDWR, &lock)))
        return;
    at_least = c->counter.highest;
    err = do_lock(&lock, c->kind, F_WRLCK, waits);
    if ((waits || err != -EAGAIN) && succeeded(p, err)) {
        note_holder(c, p);
        value = increment_locked(c, &lock,
                                 may_have_lost_lock(p, p->step_us) ? at_least : c->counter.highest);
        c->holder = c->holder == p ? NULL : c->holder;
        if (unlocks && succeeded(p, do_lock(&lock, c->kind, F_UNLCK, false)))
            p->locked_us = 0; /* its writes fail only "until the program unlocks" */
        else if (unlocks)
            value = 0;
    }
    if (succeeded(p, do_close(&lock)) && value != 0)
        counter_acknowledge(&c->counter, c->key.text, value);
}

const struct workload locks = {"locks", ANY_AREA,       sizeof(struct counted),
                               set_up,  step_with_lock, .check_at_end = check_at_end};

/* --- by compare-and-swap --- */

static void swap(void *model, struct program *p)
{
    struct counted *c = model;
    uint64_t at_least = c->counter.highest, value;
    struct net_response got, put = {0};
    char etag[48], condition[64];
    int err = do_http(p, (struct http_call){"GET", .key = c->key.text}, &got);

    if (succeeded(p, err)) {
        value = value_of(c, &got.body, at_least, CONSISTENT) + 1;
        REQUIRE(CONSISTENT, net_response_header(&got, "ETag", etag, sizeof(etag)), "%s has no ETag",
                c->key.text);
        (void)snprintf(condition, sizeof(condition), "If-Match: %s\n", etag);
        err = do_http(
            p,
            (struct http_call){"PUT", c->key.text, NULL, condition, span_of(&value, sizeof(value))},
            &put);
        if (err != -EEXIST && succeeded(p, err))
            counter_acknowledge(&c->counter, c->key.text, value);
    }
    net_response_fini(&got);
    net_response_fini(&put);
}

const struct workload swaps = {"swaps",
                               AREA_SHARED,
                               sizeof(struct counted),
                               set_up,
                               .step_over_http = swap,
                               .check_at_end = check_at_end};
