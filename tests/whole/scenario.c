/* scenario.c - sets a world up, runs programs beside faults, lets it calm down, and checks it. */
#include "tests/whole/scenario.h"

#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#include "tests/whole/checks/ages.h"
#include "tests/whole/checks/deletions.h"
#include "tests/whole/checks/disks.h"
#include "tests/whole/checks/old_readers.h"
#include "tests/whole/checks/progress.h"
#include "tests/whole/faults/faults.h"
#include "tests/whole/invariants/findings.h"
#include "tests/whole/invariants/pledges.h"
#include "tests/whole/machines/cold_keys.h"
#include "tests/whole/machines/disk.h"
#include "tests/whole/machines/mounts.h"
#include "tests/whole/machines/nodes.h"
#include "tests/whole/pairs/pairs.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/report/trace.h"
#include "tests/whole/workloads/workload.h"

#define POLL_US (250 * VT_MS)
#define PROGRESS_LIMIT_US (120 * VT_S) /* for each step, once the faults have ended */
#define CHECKED_SESSIONS_MAX 3U

/* Waits until the condition holds, and fails the run if that takes too long. */
#define AWAIT(guarantee, condition, ...)                                                           \
    for (uint64_t until_us = vt_now() + PROGRESS_LIMIT_US; verdict_count(guarantee), !(condition); \
         vt_sleep(POLL_US))                                                                        \
    REQUIRE(guarantee, vt_now() < until_us, __VA_ARGS__)

/* --- the checker's mount --- */

static struct program *mount_checker(void)
{
    struct session *s = session_start(&world.seats[world.n_seats]);

    REQUIRE(PROGRESS, s != NULL, "a new mount fails");
    return program_new(s);
}

static void unmount_checker(struct program *p)
{
    session_stop(p->session, false);
    session_await_end(p->session);
}

/* --- the faults --- */

static void set_up(void)
{
    struct program *p;

    nodes_found();
    if (!world.has_trash)
        REQUIRE(TRASH, kvctl(NULL, "trash off") == 0, "kvctl cannot turn the trash off");
    if (world.has_parity)
        REQUIRE(PROGRESS, kvctl(NULL, "parity on --after %us", chance(700) ? 0U : 1U) == 0,
                "kvctl cannot turn parity on");
    p = mount_checker();
    workloads_set_up(p);
    unmount_checker(p);
}

static void run_with_faults(void)
{
    trace(TRACE_CALLS, "--- programs and faults begin");
    world_enter(PHASE_FAULTS);
    for (unsigned i = 0; i < world.n_seats; i++)
        seat_occupy(&world.seats[i]);
    for (uint64_t n = workloads_use_http() ? draw_between(1, 3) : 0; n > 0; n--)
        program_spawn(NULL);
    cold_keys_start();
    faults_run();
}

/* --- the calm --- */

static bool is_mounted(const struct session *s)
{
    return s != NULL && s->state == SESSION_MOUNTED && s->process->state == VT_RUNNING;
}

static bool is_served(const struct seat *s)
{
    return is_mounted(s->area->kind == AREA_EXCLUSIVE ? s->area->latest : s->session);
}

static void calm_down(void)
{
    trace(TRACE_CALLS, "--- programs and faults end");
    world_enter(PHASE_CALM);
    while (world.n_faults > 0) /* each has its own limit */
        vt_sleep(POLL_US);
    if (chance(250))
        check_wait_for_repair();
    AWAIT(PROGRESS, program_find_running() == NULL, "[%d] %s does not end",
          program_find_running()->task.pid, program_find_running()->call);
    vt_sleep(EPISODE_AFTERMATH_US + VT_S);
    for (const struct seat *s = world.seats; s < world.seats + world.n_seats; s++)
        AWAIT(s->area->kind == AREA_EXCLUSIVE ? FAILOVER : PROGRESS, is_served(s),
              "%s is not mounted again", s->area->dir);
    for (const struct seat *s = world.seats; s < world.seats + world.n_seats; s++)
        if (s->area->kind == AREA_EXCLUSIVE)
            AWAIT(FAILOVER, !is_mounted(s->session) || s->session == s->area->latest,
                  "%s has lost %s, but does not end", s->machine->name, s->area->dir);
}

/* What a mount keeps from failed calls must not make its files unreadable. */
static void check_on_old_mounts(void)
{
    unsigned n_checked = 0;

    for (const struct seat *s = world.seats; s < world.seats + world.n_seats; s++)
        if (is_mounted(s->session) && n_checked++ < CHECKED_SESSIONS_MAX)
            workloads_check(program_new(s->session));
}

static void stop_sessions(bool only_standbys)
{
    for (const struct seat *s = world.seats; s < world.seats + world.n_seats; s++)
        if (s->session != NULL && s->session->state < SESSION_STOPPING &&
            (!only_standbys || s->session->state == SESSION_STARTING))
            session_stop(s->session, chance(300));
}

static void unmount_all(void)
{
    trace(TRACE_CALLS, "--- the mounts end");
    world_enter(PHASE_UNMOUNT);
    stop_sessions(true);
    vt_sleep(VT_S);
    stop_sessions(false);
    for (const struct seat *s = world.seats; s < world.seats + world.n_seats; s++)
        AWAIT(PROGRESS, s->session == NULL, "%s does not end", s->machine->name);
}

/* --- deleting everything --- */

static void remove_tree(struct program *p, const char *dir)
{
    struct buf names = {0}, bytes = {0};

    require_success(p, do_list(p, dir, &names));
    for (size_t at = 0; at < names.len; at += strlen((const char *)names.data + at) + 1) {
        struct key key = key_of("%s%s", dir, (const char *)names.data + at);
        int err;

        buf_clear(&bytes);
        if (key.text[strlen(key.text) - 1] == '/')
            remove_tree(p, key.text);
        else if ((err = read_file(p, key.text, &bytes)) != -ELOOP && err != -ENXIO)
            require_success(p, err); /* it is no link or special file */
        require_success(p, do_remove(p, key.text));
        if (key.text[strlen(key.text) - 1] != '/') /* a directory may have no key */
            deletions_expect(p, key.text);
    }
    buf_fini(&names);
    buf_fini(&bytes);
}

static void remove_snapshots(void)
{
    const json_t *snapshot;
    struct span said;
    json_t *root;
    size_t i;

    REQUIRE(SNAPSHOTS,
            kvctl(NULL, "snapshot schedule off") == 0 && kvctl(&said, "--json snapshot list") == 0,
            "kvctl cannot list the snapshots");
    root = json_loadb((const char *)said.data, said.len, 0, NULL);
    json_array_foreach(json_object_get(root, "snapshots"), i, snapshot)
    {
        const char *name = json_string_value(json_object_get(snapshot, "name"));

        REQUIRE(SNAPSHOTS, kvctl(NULL, "snapshot delete %s", name) == 0, "%s cannot be deleted",
                name);
    }
    json_decref(root);
}

/*
 * Nodes keep a silent mount's blocks for days, unless they restart. The source of an abandoned
 * rename waits for the scrub. And only a mount that uses locks removes those of dead mounts.
 */
static void check_leftovers(struct program *p)
{
    bool restarts = world.n_abandoned > 0;
    struct descriptor d;

    remove_snapshots();
    REQUIRE(TRASH, kvctl(NULL, "trash off") == 0 && kvctl(NULL, "trash empty --yes") == 0,
            "kvctl cannot empty the trash");
    unmount_checker(p);
    if (disks_have_intents()) {
        world.scrub_period_s = world.clock_wait_s = 15;
        if (world.tombstone_age_s == 0)
            world.tombstone_age_s = 15;
        restarts = true;
    }
    if (restarts)
        nodes_restart_all();
    vt_sleep(EPISODE_AFTERMATH_US);
    if (chance(400))
        check_background_progress();
    p = mount_checker();
    require_success(p, do_open(p, "lock", O_RDWR | O_CREAT, &d));
    require_success(p, do_lock(&d, BY_FLOCK, F_WRLCK, true));
    await_dead_locks_gone();
    require_success(p, do_close_and_release(&d));
    require_success(p, do_remove(p, "lock"));
    unmount_checker(p);
    await_empty_disks();
    if (chance(150))
        check_expiry_rules();
}

/* The checks that follow then read what was rebuilt. */
static void turn_parity_off(void)
{
    REQUIRE(PROGRESS,
            kvctl(NULL, "parity off") == 0 && kvctl(NULL, "wait parity --timeout 120") == 0,
            "kvctl cannot turn parity off");
    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        REQUIRE(PROGRESS, n->role != NODE_MEMBER || disk_shelf(n->disk)->totals.shard_len == 0,
                "%s keeps shards after parity off", n->machine->name);
}

static bool has_mode(const char *part)
{
    for (const struct seat *s = world.seats; s < world.seats + world.n_seats; s++)
        if (strstr(mode_names[s->mode], part) != NULL)
            return true;
    return false;
}

/* Skipping the other worlds, instead of changing them, keeps each seed's meaning. */
static bool is_wanted(void)
{
    const char *copies = getenv("KVFS_SIM_COPIES"), *mode = getenv("KVFS_SIM_MODE");

    return faults_are_wanted() && (world.has_parity || getenv("KVFS_SIM_PARITY") == NULL) &&
           (mode == NULL || has_mode(mode)) &&
           (copies == NULL || strchr(copies, '0' + (int)world.n_replicas) != NULL);
}

void scenario_run(void *unused)
{
    struct program *p;

    (void)unused;
    world_draw();
    if (!is_wanted())
        return;
    tally_add(TOPIC_TOTAL, "seeds", 1);
    set_up();
    run_with_faults();
    calm_down();
    workloads_finish();
    check_on_old_mounts();
    unmount_all();
    await_repair();
    pledges_await_protection(NULL);
    if (world.has_parity && chance(300))
        turn_parity_off();
    trace(TRACE_CALLS, "--- a new mount checks and deletes all files");
    p = mount_checker();
    workloads_check(p);
    workloads_check_at_end(p);
    remove_tree(p, "");
    deletions_check();
    if (world.block_lease_s != 0)
        check_leftovers(p);
    else if (chance(150))
        check_old_readers(p);
    else
        pairs_run(p);
}
