/* chronicle.c - draws and performs the writers' steps, and compares images with their states. */
#include "tests/lib/chronicle.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"

#define N_KINDS (STEP_RENAME + 1)

static size_t size_of(unsigned stamp)
{
    static const size_t sizes[] = {8, 0, 300, 8, 40000, 300, INLINE_VALUE_MAX + 1};

    return sizes[stamp % (sizeof(sizes) / sizeof(sizes[0]))];
}

/* --- drawing steps ---------------------------------------------------------------------------- */

/* Completes s->after, which is the state before. False: the step is not possible there. */
static bool apply(struct step *s, unsigned number)
{
    struct name_state *name = &s->after.names[s->name], *to = &s->after.names[s->to];

    if (s->kind == STEP_WRITE) {
        name->stamp = number;
        return true;
    }
    if (name->stamp == 0 || name == to)
        return false;
    if (s->kind == STEP_RENAME)
        *to = *name;
    *name = (struct name_state){0};
    return true;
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
    end_attempt(arg, res->err == -ENOENT ? 0 : res->err);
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
    next->replaces = true;
    return 0;
}

static int replace_any(void *ctx, const struct record *source, const struct record *target,
                       struct record *next)
{
    (void)ctx, (void)source, (void)target, (void)next;
    return 0;
}

static void attempt(struct timer *timer)
{
    struct chronicler *w = container_of(timer, struct chronicler, next);
    struct step *s = &w->steps[w->at];
    struct client *c = w->client->client;
    unsigned index = (unsigned)(w - w->all->writers);
    struct op *op;

    s->began_us = min_u64(s->began_us, w->all->sim->now_us);
    snprintf(w->from, sizeof(w->from), "a%u/%u", index, s->name);
    snprintf(w->to, sizeof(w->to), "a%u/%u", index, s->to);
    w->rename = (struct rename_args){span_str(w->from), span_str(w->to), .edit = replace_any};
    if (s->kind == STEP_RENAME)
        op = client_rename(c, &w->rename, on_written, w);
    else
        op =
            client_write(c, &(struct write_args){span_str(w->from), edit, .ctx = w}, on_written, w);
    assert(op != NULL);
}

void chronicle_start(struct chronicle *c, uint32_t timeout_ms)
{
    for (struct chronicler *w = c->writers; w < c->writers + CHRONICLE_WRITERS; w++) {
        *w = (struct chronicler){.all = c, .next.fire = attempt, .at = 1};
        w->client = sim_client_start(c->sim, timeout_ms);
        for (unsigned number = 1; number <= CHRONICLE_STEPS;)
            number += draw_step(w, number);
        for (unsigned name = 0; name < CHRONICLE_NAMES; name++) {
            snprintf(w->from, sizeof(w->from), "a%u/%u", c->n_busy, name);
            sim_use_key(c->sim, span_str(w->from));
        }
        c->n_busy++;
        attempt(&w->next);
    }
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

    for (size_t i = 0; i < value.len; i++)
        intact &= value.data[i] == stamp;
    if (!intact)
        im->violation = "a value does not belong to its record";
    dir->names[name.data[3] - '0'].stamp = stamp;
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
        from_us = max_u64(from_us, steps[i].began_us);
        if (i < CHRONICLE_STEPS)
            until_us = min_u64(until_us, steps[i + 1].ended_us);
    }
    return im->violation == NULL && from_us > until_us ? "there was no such instant"
                                                       : im->violation;
}
