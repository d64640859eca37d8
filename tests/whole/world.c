/*
 * world.c - draws a world. Each has only a few of the workloads and faults: that lets them meet
 * more often than if every world had all of them.
 */
#include "tests/whole/world.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/base/minmax.h"
#include "common/host/budgets.h"
#include "common/host/memory.h"
#include "node/http/budget.h"
#include "tests/whole/faults/faults.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/report/trace.h"
#include "tests/whole/sched/replaces.h"
#include "tests/whole/workloads/workload.h"

#define STANDBYS_MAX 2U

struct world world;

const char *const mode_names[N_MODES] = {"default",     "hard",      "nocto",
                                         "writebehind", "exclusive", "exclusive,writebehind"};

bool chance(unsigned per_mille)
{
    return rng_chance(&vt_rng, per_mille);
}

uint64_t draw_between(uint64_t low, uint64_t high)
{
    return rng_between(&vt_rng, low, high);
}

uint64_t draw_scale(uint64_t low, uint64_t high)
{
    unsigned n_doublings = 0;

    while (low << (n_doublings + 1) < high)
        n_doublings++;
    low <<= draw_between(0, n_doublings);
    return draw_between(low, min_u64(2 * low, high));
}

/* --- time --- */

void world_enter(enum phase phase)
{
    world.phase = phase;
    vt_wake(&world.phase_waiters);
}

void world_sleep(uint64_t us)
{
    uint64_t until_us = vt_now() + us;

    while (world.phase <= PHASE_FAULTS && vt_wait(&world.phase_waiters, until_us))
        continue;
}

void world_sleep_to_beat(uint64_t us)
{
    if (chance(700))
        us += world.beat_us - (vt_now() + us) % world.beat_us + draw_scale(50, 10 * VT_MS);
    world_sleep(us);
}

/* --- drawing --- */

static struct area *area_for(enum mode mode)
{
    struct area *a;

    if (mode < MODE_EXCLUSIVE)
        return &world.areas[0];
    for (a = world.areas + 1; a < world.areas + world.n_areas; a++)
        if (a->mode == mode && a->n_seats <= STANDBYS_MAX)
            return a;
    *a = (struct area){.kind = AREA_EXCLUSIVE, .mode = mode};
    (void)snprintf(a->dir, sizeof(a->dir), "service%u/", world.n_areas++ % 100);
    return a;
}

static void draw_seat(struct seat *s, unsigned modes)
{
    char name[16];

    do
        s->mode = (enum mode)draw_between(0, N_MODES - 1);
    while (!(modes & 1U << s->mode));
    (void)snprintf(name, sizeof(name), "mount%u", (unsigned)(s - world.seats));
    s->machine = vt_machine_new(name);
    s->area = area_for(s->mode);
    s->area->n_seats++;
    s->subdir = s->area->kind != AREA_SHARED || chance(300) ? s->area->dir : "";
    if (!mode_is_write_behind(s->mode) && chance(150))
        s->feed = chance(500) ? FEED_TURNED_OFF : FEED_REFUSED;
    s->ignores_permissions = chance(200);
    s->kernel.hides_callers = chance(150);
    s->kernel.evictions = chance(500) ? 0 : (unsigned)draw_scale(3, 500);
    s->kernel.delays = chance(400) ? 0 : (unsigned)draw_scale(10, 300);
    s->n_programs = (unsigned)draw_between(1, world.n_seats > 8 ? 1 : 3);
    if (s == world.seats && chance(100))
        s->n_programs = (unsigned)draw_between(24, 48);
    tally_add(TOPIC_WORLD, "dozens of programs on one mount", s->n_programs >= 24);
    tally_add(TOPIC_MODE, mode_names[s->mode], 1);
    tally_add(TOPIC_WORLD, "a mount in a container", s->kernel.hides_callers);
    tally_add(TOPIC_WORLD, "a mount with attr_timeout=0", s->feed == FEED_TURNED_OFF);
    tally_add(TOPIC_WORLD, "a mount with no_permissions", s->ignores_permissions);
    tally_add(TOPIC_WORLD, "a mount whose feeds are refused", s->feed == FEED_REFUSED);
    trace(TRACE_CALLS, "%s: %s in %s%s%s, with %u programs", name, mode_names[s->mode],
          s->area->dir, s->kernel.hides_callers ? ", in a container" : "",
          s->feed != FEED_FOLLOWED ? ", without a feed" : "", s->n_programs);
}

static void draw_seats(void)
{
    unsigned modes = chance(500) ? 1U << MODE_DEFAULT : 0;

    modes |= chance(250) ? 1U << MODE_WRITEBEHIND : 0;
    do
        modes |= 1U << draw_between(0, N_MODES - 1);
    while (chance(400));
    world.n_seats = (unsigned)(chance(40) ? draw_between(9, SEATS_MAX) : draw_scale(2, 6));
    world.n_seats = chance(80) ? 1 : world.n_seats;
    world.areas[world.n_areas++] = (struct area){"shared/", .kind = AREA_SHARED};
    for (unsigned i = 0; i < world.n_seats; i++)
        draw_seat(&world.seats[i], modes);
    world.seats[world.n_seats] =
        (struct seat){vt_machine_new("checker"), .area = &world.areas[0], .subdir = ""};
    tally_add(TOPIC_WORLD, "more than 8 mounts", world.n_seats > 8);
}

static void draw_pace(void)
{
    bool is_long = world.n_seats <= 6 && chance(faults_include(SLOWS_TRANSFERS) ? 600 : 50);
    bool has_large_values = chance(faults_include(SLOWS_TRANSFERS) || world.has_parity ? 900 : 250);
    uint64_t n_steps = draw_between(300, 800), n_programs = 1;

    for (unsigned i = 0; i < world.n_seats; i++)
        n_programs += world.seats[i].n_programs;
    world.duration_us =
        (is_long ? draw_between(60, 90) : draw_between(8, world.n_seats > 8 ? 16 : 35)) * VT_S;
    world.think_us = world.duration_us * n_programs / n_steps;
    world.beat_us = draw_between(world.think_us / 2, 2 * world.think_us);
    world.sync_us = draw_scale(100, 20 * VT_MS);
    world.value_len_max =
        has_large_values ? draw_scale(100U << 10, 3U << 20) : draw_scale(64, 70U << 10);
    net_weather.delay_us = draw_scale(100, 20 * VT_MS);
    tally_add(TOPIC_WORLD, "over a minute of faults", is_long);
    tally_add(TOPIC_WORLD, "large values", has_large_values);
}

/* All machines of a world have the same size, since their processes share the budgets' cache. */
REPLACES(host_memory);
struct host_memory __wrap_host_memory(void)
{
    uint64_t len = (uint64_t)(world.has_small_machines ? 256 : 16384) << 20;

    return (struct host_memory){len, len};
}

/* A world has few clients, so its small nodes have room for only one transfer. */
REPLACES(budget_new);
int __wrap_budget_new(const struct budget_opts *opts, struct budget **out)
{
    struct budget_opts tight = {opts->clock, BUDGET_LEAN_LEN, opts->blocks_max + opts->max};

    return __real_budget_new(world.has_small_machines ? &tight : opts, out);
}

REPLACES(budget_reserve);
int __wrap_budget_reserve(struct budget_claim *c, uint64_t len, budget_done_fn *done)
{
    int r = __real_budget_reserve(c, len, done);

    tally_add(TOPIC_TOTAL, "waits for a node's memory", r == BUDGET_WAIT);
    return r;
}

/* No workload uses up a real budget, so small files would never be staged or moved to disk. */
REPLACES(memory_budget);
uint64_t __wrap_memory_budget(enum memory_use use)
{
    bool is_tiny = world.dirty_budget != 0 && (use == MEMORY_DIRTY || use == MEMORY_OPEN_CONTENTS);

    return is_tiny ? world.dirty_budget : __real_memory_budget(use);
}

/* Short leases and ages let the nodes' background tasks run beside the programs. */
static void draw_settings(void)
{
    bool has_short_leases = chance(world.has_parity ? 800 : 300);

    world.has_tokens = chance(200);
    world.timeout_s = has_short_leases ? 2 : 5;
    world.lock_lease_s = 3 * world.timeout_s;
    world.block_lease_s = has_short_leases ? (unsigned)draw_between(2, 8) : 0;
    /*
     * A lock's lease must last 15 round trips, of up to a second on a full slow link. Blocks with a
     * short lease would expire during their upload, before any client renews them.
     */
    if (faults_include(SLOWS_TRANSFERS)) {
        world.lock_lease_s = 15;
        world.block_lease_s = 0;
    }
    world.tombstone_age_s = world.spares_majority && !faults_include(DELAYS_LONG) && chance(800)
                                ? world.timeout_s + 4
                                : 0;
    world.has_trash = chance(world.block_lease_s != 0 || world.tombstone_age_s != 0 ? 350 : 850);
    if (world.tombstone_age_s != 0) /* so that some are dropped amid writes and faults */
        world.duration_us = max_u64(world.duration_us, 4 * world.tombstone_age_s * VT_S);
    world.scrub_period_s =
        faults_include(DAMAGES_DATA) || chance(200) ? (unsigned)draw_between(4, 15) : 0;
    world.page_len = chance(400) ? (unsigned)draw_scale(4, 32) : 0;
    world.clock_wait_s = faults_include(SKEWS_CLOCKS) && chance(300) ? 1 : 0;
    world.has_small_machines = chance(200);
    if (world.has_small_machines && chance(500))
        world.dirty_budget = draw_scale(16, world.value_len_max);
    world.encodings = chance(500) ? ENCODINGS_MEASURED : ENCODINGS_FORCED;
    world.has_quiet_time = chance(500); /* which hides most races for a delegation */
    if (!world.has_quiet_time)
        (void)setenv("KVFS_NO_QUIET_TIME", "1", 1);
    tally_add(TOPIC_WORLD, "no quiet time", !world.has_quiet_time);
    tally_add(TOPIC_WORLD, "a delegation", 0);
    tally_add(TOPIC_WORLD, "a recall of deferred changes", 0);
    tally_add(TOPIC_WORLD, "tiny budgets", world.dirty_budget != 0);
    tally_add(TOPIC_WORLD, "small machines", world.has_small_machines);
    tally_add(TOPIC_WORLD, "short pages", world.page_len != 0);
    tally_add(TOPIC_WORLD, "tokens", world.has_tokens);
    tally_add(TOPIC_WORLD, "a trash", world.has_trash);
    tally_add(TOPIC_WORLD, "short leases", world.block_lease_s != 0);
    tally_add(TOPIC_WORLD, "short-lived tombstones", world.tombstone_age_s != 0);
}

static void draw_usual_cluster(void)
{
    world.replicas_min = REPLICAS_USUAL;
    world.n_founders = chance(500) ? 3 : (unsigned)draw_between(4, FOUNDERS_MAX);
    world.n_replicas = chance(750)
                           ? REPLICAS_USUAL
                           : (unsigned)min_u64(draw_between(4, REPLICAS_MAX), world.n_founders);
}

/* A few begin with three copies, which a ring change may then reduce. */
static void draw_small_cluster(void)
{
    world.n_replicas = chance(100) ? REPLICAS_USUAL : chance(600) ? 2 : 1;
    world.replicas_min = world.n_replicas > 1 && chance(600) ? 2 : 1;
    world.n_founders = world.n_replicas + (chance(550) ? 0 : (unsigned)draw_between(1, 2));
}

void world_draw(void)
{
    world.operator= vt_machine_new("operator");
    (chance(250) ? draw_small_cluster : draw_usual_cluster)();
    world.ring = (struct ring_size){world.n_founders, world.n_replicas};
    world.spares_majority = chance(350);
    world.has_parity = world.replicas_min >= REPLICAS_USUAL && chance(250);
    tally_add(TOPIC_WORLD, "parity", world.has_parity);
    faults_draw();
    draw_seats();
    draw_pace();
    workloads_draw();
    draw_settings();
    tally_add(TOPIC_WORLD, "more nodes than replicas", world.n_founders > world.n_replicas);
    tally_add(TOPIC_WORLD, "four or five replicas", world.n_replicas > REPLICAS_USUAL);
    tally_add(TOPIC_WORLD, "one replica", world.n_replicas == 1);
    tally_add(TOPIC_WORLD, "two replicas", world.n_replicas == 2);
    tally_add(TOPIC_WORLD, "one node", world.n_founders == 1);
    tally_add(TOPIC_WORLD, "two nodes", world.n_founders == 2);
    tally_add(TOPIC_WORLD, "faults on one node at a time", world.spares_majority);
    trace(TRACE_CALLS,
          "%u replicas on %u nodes%s; faults for %u s%s; values up to %zu bytes; timeout %u s; "
          "delays up to %u "
          "us; block lease %u s; tombstone age %u s",
          world.n_replicas, world.n_founders, world.has_tokens ? " with tokens" : "",
          (unsigned)(world.duration_us / VT_S), world.spares_majority ? ", on one at a time" : "",
          world.value_len_max, world.timeout_s, (unsigned)net_weather.delay_us, world.block_lease_s,
          world.tombstone_age_s);
}

bool world_may_trust_wrong_time(uint64_t since_us)
{
    return episode_touches(&world.clocks_ahead, since_us) ||
           (world.clock_wait_s != 0 && episode_touches(&world.clocks_behind, since_us));
}

/*
 * http.md, Expiry: keys keep the time that most clocks gave them, unless NTP sets those forward "by
 * over 2 s", and "A node forgets that correction when it restarts".
 */
uint64_t world_expiry_error_us(uint64_t dated_us)
{
    if (world_may_trust_wrong_time(dated_us))
        return VT_NEVER;
    if (!episode_touches(&world.clocks_behind, dated_us))
        return 0;
    return world.node_started_us + VT_S > dated_us ? VT_NEVER : world.unnoticed_step_us;
}
