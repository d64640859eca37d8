/* workload.c - the table of workloads, and what several of them do alike. */
#include "tests/whole/workloads/workload.h"

#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "tests/whole/faults/faults.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/report/trace.h"

#define N_MAIN 10U    /* the others run beside these */
#define FORESTS_MAX 4 /* areas with trees, whose many keys make each ring change costly */

static const struct workload *const table[] = {
    &appends, &overwrites, &replacements, &patches, &file_moves, &directory_moves,
    &links,   &races,      &locks,        &trees,   &swaps,      &expiry,
    &quotas,  &snapshots,  &backups,      &dates,   &commands,   &undoing,
};

#define N_WORKLOADS (sizeof(table) / sizeof(table[0]))
static_assert(N_WORKLOADS <= WORKLOADS_MAX, "each has a model in each area");

static unsigned lingering; /* per mille of the calls of linger(), which wait */

static bool runs_in(unsigned i, const struct area *a)
{
    if (table[i] == &trees && a - world.areas >= FORESTS_MAX)
        return false;
    return (world.workloads & 1U << i) && (table[i]->areas & a->kind);
}

static bool is_idle(const struct area *a)
{
    for (unsigned i = 0; i < N_MAIN; i++)
        if (runs_in(i, a))
            return false;
    return true;
}

/* Appends depend on the most, since each shifts the others' data. */
static unsigned draw_main(void)
{
    bool is_appends = chance(faults_include(SLOWS_TRANSFERS) ? 500 : 150);

    return is_appends ? 0 : (unsigned)draw_between(0, N_MAIN - 1);
}

void workloads_draw(void)
{
    lingering = chance(250) ? 0 : (unsigned)draw_between(200, 900);
    for (unsigned i = 0; i < N_WORKLOADS; i++) {
        bool depends_on_clocks =
            table[i] == &snapshots || table[i] == &expiry || table[i] == &dates;

        if (table[i]->step_on_mount != NULL || table[i]->step_over_http != NULL)
            tally_add(TOPIC_WORKLOAD, table[i]->name, 0);
        if (i >= N_MAIN && chance(depends_on_clocks && faults_include(SKEWS_CLOCKS) ? 500 : 100))
            world.workloads |= 1U << i;
        if (table[i] == &undoing && chance(world.has_trash ? 300 : 0))
            world.workloads |= 1U << i;
        if (table[i] == &trees && chance(650))
            world.workloads |= 1U << i;
        if (table[i] == &locks && faults_include(DELAYS_LONG) && chance(150))
            world.workloads |= 1U << i; /* only those faults outlast a lease */
    }
    if (chance(850))
        world.workloads |= 1U << draw_main();
    while (chance(faults_include(NEEDS_MAJORITY) ? 550 : 350))
        world.workloads |= 1U << draw_main();
    for (const struct area *a = world.areas; a < world.areas + world.n_areas; a++)
        while (is_idle(a))
            world.workloads |= 1U << draw_main();
    for (unsigned i = 0; i < N_WORKLOADS; i++)
        if (world.workloads & 1U << i)
            trace(TRACE_CALLS, "this world has the workload: %s", table[i]->name);
}

static void make_directory(struct program *p, struct key dir)
{
    dir.text[strlen(dir.text) - 1] = '\0';
    require_success(p, do_mkdir(p, dir.text));
}

void workloads_set_up(struct program *p)
{
    for (struct area *a = world.areas; a < world.areas + world.n_areas; a++) {
        make_directory(p, key_of("%s", a->dir));
        for (unsigned i = 0; i < N_WORKLOADS; i++) {
            struct site *site = runs_in(i, a) ? calloc(1, table[i]->model_len) : NULL;

            if (site == NULL)
                continue;
            *site = (struct site){key_of("%s%s/", a->dir, table[i]->name), a};
            make_directory(p, site->dir);
            table[i]->set_up(site, p);
            a->models[i] = site;
        }
    }
}

/* Where only one mount may write, HTTP clients check that it has stored what it has confirmed. */
static step_fn *http_step_of(unsigned i, const struct area *a)
{
    return a->kind == AREA_SHARED ? table[i]->step_over_http : table[i]->check;
}

bool workloads_use_http(void)
{
    for (const struct area *a = world.areas; a < world.areas + world.n_areas; a++)
        for (unsigned i = 0; i < N_WORKLOADS; i++)
            if (runs_in(i, a) && http_step_of(i, a) != NULL && (i >= N_MAIN || chance(400)))
                return true;
    return false;
}

void workloads_step(struct program *p)
{
    for (;;) {
        const struct area *a = p->session != NULL
                                   ? p->session->seat->area
                                   : &world.areas[draw_between(0, world.n_areas - 1)];
        unsigned i = (unsigned)draw_between(0, N_WORKLOADS - 1);
        step_fn *step = p->session != NULL ? table[i]->step_on_mount : http_step_of(i, a);

        if (a->models[i] == NULL || step == NULL)
            continue;
        tally_add(TOPIC_WORKLOAD, table[i]->name, 1);
        step(a->models[i], p);
        if (p->session != NULL && mode_is_write_behind(p->session->seat->mode) && chance(100))
            (void)succeeded(p, do_sync_directory(p, a->dir));
        return;
    }
}

void workloads_finish(void)
{
    for (const struct area *a = world.areas; a < world.areas + world.n_areas; a++)
        for (unsigned i = 0; i < N_WORKLOADS; i++)
            if (a->models[i] != NULL && table[i]->finish != NULL)
                table[i]->finish(a->models[i]);
}

static void check_all(struct program *p, bool is_end)
{
    const char *root = p->session != NULL ? p->session->seat->subdir : "";

    for (const struct area *a = world.areas; a < world.areas + world.n_areas; a++) {
        for (unsigned i = 0; i < N_WORKLOADS && (root[0] == '\0' || root == a->dir); i++) {
            step_fn *check = is_end ? table[i]->check_at_end : table[i]->check;

            p->step_us = vt_now();
            if (a->models[i] != NULL && check != NULL)
                check(a->models[i], p);
        }
    }
}

void workloads_check(struct program *p)
{
    check_all(p, false);
}

void workloads_check_at_end(struct program *p)
{
    check_all(p, true);
}

/* --- for workloads --- */

size_t draw_value_len(size_t max)
{
    max = min_u64(max, world.value_len_max);
    return chance(300) ? draw_between(max / 2, max) : draw_scale(CHANGE_LEN_MIN, max);
}

void linger(void)
{
    if (chance(lingering))
        world_sleep_to_beat(0);
}

void require_success(const struct program *p, int err)
{
    REQUIRE(PROGRESS, succeeded(p, err), "%s fails, although no fault is left", p->call);
}

int append_and_close(struct descriptor *d, struct log_model *log, size_t len)
{
    struct program *p = d->program;
    struct change *c = log_begin(log, p->session, len);
    int err = write_change(d, c, false);
    bool is_written = succeeded(p, err);

    if (is_written && chance(80)) /* as a service does, whose lines are flushed in the background */
        world_sleep(draw_scale(100 * VT_MS, 8 * VT_S));
    linger();
    err = close_with_change(d, c, err);
    if (err < 0 && is_written && c->shown_us == VT_NEVER)
        change_keep(c, program_file(d->program));
    return err;
}

int read_log(struct program *p, const char *key, const struct log_model *log)
{
    struct view v = view_begin(p, key);
    struct buf bytes = {0};
    int err = read_file(p, key, &bytes);

    v.n_pieces = p->n_pieces;
    if (err == 0)
        log_check(log, &v, buf_span(&bytes));
    buf_fini(&bytes);
    return err;
}

bool has_name(const struct buf *names, const char *name)
{
    for (size_t at = 0; at < names->len; at += strlen((const char *)names->data + at) + 1)
        if (strcmp((const char *)names->data + at, name) == 0)
            return true;
    return false;
}
