/* chronicle.c - draws and performs the writers' steps, and compares images with their states. */
#include "tests/lib/sim/chronicle.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/minmax.h"
#include "tests/lib/unit/edits.h"

#define N_KINDS (STEP_MOVE + 1)

static size_t size_of(unsigned stamp)
{
    static const size_t sizes[] = {8, 0, 300, 8, 40000, 300, INLINE_VALUE_MAX + 1};

    return sizes[stamp % (sizeof(sizes) / sizeof(sizes[0]))];
}

/* --- drawing steps ---------------------------------------------------------------------------- */

static void count_links(struct dir_state *d)
{
    for (struct name_state *a = d->names; a < d->names + CHRONICLE_NAMES; a++) {
        a->n_links = 0;
        for (const struct name_state *b = d->names; b < d->names + CHRONICLE_NAMES; b++)
            a->n_links += a->stamp != 0 && a->stamp == b->stamp;
    }
}

/* Completes s->after, which is the state before. False: the step is not possible there. */
static bool apply(struct step *s, unsigned number)
{
    struct name_state *names = s->after.names;
    unsigned stamp = names[s->name].stamp;

    switch (s->kind) {
    case STEP_WRITE:
        for (unsigned i = 0; i < CHRONICLE_NAMES; i++)
            if (i == s->name || (stamp != 0 && names[i].stamp == stamp))
                names[i].stamp = number;
        return true;
    case STEP_MOVE:
        s->after.place = 'a' + 'z' - s->after.place;
        return true;
    case STEP_LINK:
        if (names[s->to].stamp != 0)
            return false;
        names[s->to].stamp = stamp;
        break;
    case STEP_RENAME:
        if (names[s->to].stamp == stamp)
            return false;
        names[s->to].stamp = stamp;
        names[s->name].stamp = 0;
        break;
    case STEP_DELETE:
        names[s->name].stamp = 0;
        break;
    }
    return stamp != 0;
}

static bool same_state(const struct dir_state *a, const struct dir_state *b)
{
    return memcmp(a, b, sizeof(*a)) == 0;
}

static bool draw_step(struct chronicler *w, unsigned number)
{
    struct rng *rng = &w->all->sim->rng;
    struct step *s = &w->steps[number];

    *s = (struct step){.after = s[-1].after, .began_us = UINT64_MAX, .ended_us = UINT64_MAX};
    s->kind = rng_next(rng) % N_KINDS;
    s->name = rng_next(rng) % CHRONICLE_NAMES;
    s->to = rng_next(rng) % CHRONICLE_NAMES;
    if (!(w->all->kinds & 1u << s->kind) || !apply(s, number))
        return false;
    count_links(&s->after);
    for (unsigned i = 0; i < number; i++)
        if (same_state(&w->steps[i].after, &s->after))
            return false;
    return true;
}

/* --- performing them -------------------------------------------------------------------------- */

static void end_attempt(struct chronicler *w, int err)
{
    struct chronicle *c = w->all;
    struct step *s = &w->steps[w->at];

    if (err == 0) {
        s->ended_us = c->sim->now_us;
        c->longest_us = max_u64(c->longest_us, s->ended_us - s->began_us);
        w->at++;
    }
    c->n_failed += err != 0;
    if (w->at > CHRONICLE_STEPS)
        c->n_busy--;
    else
        sim_timer_set(c->sim, &w->next, c->sim->now_us + rng_between(&c->sim->rng, 0, c->think_us),
                      w->client);
}

/* A condition fails only because an earlier attempt has taken effect. */
static void on_written(void *arg, struct write_result *res)
{
    end_attempt(arg, res->err == -ENOENT || res->err == -EEXIST ? 0 : res->err);
}

static void on_moved(void *arg, int err, const struct err *why)
{
    (void)why;
    end_attempt(arg, err);
}

/* The source's marker is gone a moment before the move has ended. */
static void on_move_tried(void *arg, int err, const struct err *why)
{
    struct chronicler *w = arg;

    w->await = (struct await_args){.key = span_str(w->to)};
    if (err != -ENOENT || client_await_move(w->client->client, &w->await, on_moved, w) == NULL)
        on_moved(w, err, why);
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    const struct chronicler *w = ctx;
    struct blob *bytes;

    (void)cur_value;
    if (w->steps[w->at].kind == STEP_DELETE) {
        next->rec.flags = RECORD_TOMBSTONE;
        return record_is_live(cur) ? 0 : -ENOENT;
    }
    bytes = blob_new(size_of(w->at));
    assert(bytes != NULL);
    memset(bytes->data, (int)w->at, bytes->len);
    next->value = (struct value){bytes, bytes->data, bytes->len};
    next->rec.mtime_ns = w->at;
    next->rec.rdev = record_is_live(cur) ? cur->rdev : rng_next(&w->all->sim->rng) | 1;
    next->replaces = true;
    return 0;
}

static struct op *start_step(struct chronicler *w, const struct step *s, unsigned index)
{
    struct client *c = w->client->client;
    struct write_args write = {.edit = edit, .ctx = w};

    if (s->kind == STEP_MOVE) {
        snprintf(w->from, sizeof(w->from), "%c%u/", s[-1].after.place, index);
        snprintf(w->to, sizeof(w->to), "%c%u/", s->after.place, index);
        w->move = (struct move_args){.from = span_str(w->from), .to = span_str(w->to)};
        return client_move(c, &w->move, on_move_tried, w);
    }
    snprintf(w->from, sizeof(w->from), "%c%u/%u", s->after.place, index, s->name);
    snprintf(w->to, sizeof(w->to), "%c%u/%u", s->after.place, index, s->to);
    write.key = span_str(w->from);
    w->rename = (struct rename_args){write.key, span_str(w->to), .edit = any_target};
    w->link = (struct link_args){.from = write.key, .to = span_str(w->to)};
    if (s->kind == STEP_RENAME)
        return client_rename(c, &w->rename, on_written, w);
    return s->kind == STEP_LINK ? client_link(c, &w->link, on_written, w)
                                : client_write(c, &write, on_written, w);
}

static void attempt(struct timer *timer)
{
    struct chronicler *w = container_of(timer, struct chronicler, next);
    struct step *s = &w->steps[w->at];
    struct op *op = start_step(w, s, (unsigned)(w - w->all->writers));

    assert(op != NULL);
    s->began_us = min_u64(s->began_us, w->all->sim->now_us);
}

static int make_marker(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    (void)cur, (void)cur_value;
    next->rec.mode = S_IFDIR;
    next->rec.rdev = 1 + ((const struct chronicle *)ctx)->n_busy;
    return 0;
}

static void on_made(void *arg, struct write_result *res)
{
    assert(res->err == 0);
    ((struct chronicle *)arg)->n_busy++;
}

void chronicle_start(struct chronicle *c, uint32_t timeout_ms)
{
    for (unsigned i = 0; i < CHRONICLE_WRITERS; i++) {
        struct chronicler *w = &c->writers[i];
        struct write_args mkdir = {.edit = make_marker, .ctx = c, .timeout_ms = 10000};

        *w = (struct chronicler){.all = c, .next.fire = attempt, .at = 1};
        w->client = sim_client_start(c->sim, timeout_ms);
        w->steps[0].after.place = 'a';
        for (unsigned number = 1; number <= CHRONICLE_STEPS;)
            number += draw_step(w, number);
        for (unsigned name = 0; name < CHRONICLE_NAMES; name++) {
            snprintf(w->from, sizeof(w->from), "a%u/%u", i, name);
            sim_use_key(c->sim, span_str(w->from));
        }
        mkdir.key = span_of(w->from, strlen("a0/"));
        if (client_write(w->client->client, &mkdir, on_made, c) == NULL)
            abort();
        while (c->n_busy == i)
            sim_step(c->sim);
    }
    for (unsigned i = 0; i < CHRONICLE_WRITERS; i++)
        attempt(&c->writers[i].next);
}

void chronicle_finish(struct chronicle *c)
{
    while (c->n_busy > 0)
        sim_step(c->sim);
}

/* --- the verdict ------------------------------------------------------------------------------ */

void image_add(struct image *im, struct span name, const struct record *rec, struct span value)
{
    unsigned stamp = (unsigned)rec->mtime_ns;
    struct dir_state *dir = &im->dirs[name.data[1] - '0'];
    bool intact = value.len == size_of(stamp) && rec->size == value.len;

    if (name.len == strlen("a0/")) {
        if (rec->rdev != 0) /* otherwise it is the target of a move that may never commit */
            dir->place = dir->place == 0 ? name.data[0] : '?';
        return;
    }
    im->places[dir - im->dirs] |= 1u << (name.data[0] - 'a');
    for (size_t i = 0; i < value.len; i++)
        intact &= value.data[i] == stamp;
    if (!intact)
        im->violation = "a value does not belong to its record";
    dir->names[name.data[3] - '0'] = (struct name_state){stamp, record_n_links(rec)};
}

const char *chronicle_judge(const struct chronicle *c, const struct image *im, uint64_t from_us,
                            uint64_t until_us)
{
    for (unsigned k = 0; k < CHRONICLE_WRITERS && im->violation == NULL; k++) {
        const struct step *steps = c->writers[k].steps;
        unsigned i = 0;

        while (i <= CHRONICLE_STEPS && !same_state(&steps[i].after, &im->dirs[k]))
            i++;
        if (i > CHRONICLE_STEPS)
            return "a directory never was in that state";
        if (im->places[k] & ~(1u << (im->dirs[k].place - 'a')))
            return "a directory is split";
        from_us = max_u64(from_us, steps[i].began_us);
        if (i < CHRONICLE_STEPS)
            until_us = min_u64(until_us, steps[i + 1].ended_us);
    }
    return im->violation == NULL && from_us > until_us ? "there was no such instant"
                                                       : im->violation;
}
