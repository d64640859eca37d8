/* cold_keys.c - each key has a thread, which stores, deletes, reads or renames it now and then. */
#include "tests/whole/machines/cold_keys.h"

#include <stdio.h>

#include "common/base/hash.h"
#include "common/base/limits.h"
#include "tests/lib/stores/flat_writer.h"
#include "tests/whole/machines/nodes.h"
#include "tests/whole/report/tally.h"

#define PREFIX "cold/"
#define FLAT_VALUES "large flat values"
#define KEYS_MAX 17U /* the keys from here on do not compress, and wander */
#define N_WANDERERS 4U

static bool is_converted; /* the world's large cold values are flat, like those of format 1 */

struct op *__wrap_stage_for_write(struct op *parent, const struct overlay *l, bool stages_all,
                                  struct built_tree *out, op_done_fn *done, void *arg)
{
    if (!is_converted || !span_has_prefix(buf_span(&parent->key), span_str(PREFIX)))
        return __real_stage_for_write(parent, l, stages_all, out, done, arg);
    tally_add(TOPIC_WORLD, FLAT_VALUES, 1);
    return flatten_for_write(parent, done, arg);
}

static void fetch(const char *method, const char *target, struct span body)
{
    struct net_response response;

    (void)node_fetch(node_draw_member(),
                     (struct net_request){.method = method, .target = target, .body = body},
                     &response);
    net_response_fini(&response);
}

static void request(unsigned key, const char *method, uint64_t len)
{
    struct buf body = {0};
    char target[32];

    (void)snprintf(target, sizeof(target), "/kv/" PREFIX "%u", key);
    for (uint64_t word = rng_next(&vt_rng); body.len < len; word++)
        buf_u64(&body, key >= KEYS_MAX ? hash_fmix64(word) : word);
    fetch(method, target, buf_span(&body));
    buf_fini(&body);
}

/* A tombstone is dropped after its age, and a rest that is as long. */
static void rest(void)
{
    uint64_t age_us = world.tombstone_age_s * VT_S;

    world_sleep(age_us != 0 && chance(600) ? draw_between(age_us, 5 * age_us / 2)
                                           : draw_between(0, world.duration_us));
}

static void tend(void *arg)
{
    unsigned key = (unsigned)(uintptr_t)arg;

    for (world_sleep(draw_scale(VT_MS, 3 * VT_S)); world.phase == PHASE_FAULTS; rest()) {
        if (chance(300))
            request(key, "GET", 0);
        request(key, "PUT", draw_between(1, 100) + (chance(250) ? INLINE_VALUE_MAX : 0));
        if (chance(500)) {
            world_sleep(draw_scale(100 * VT_MS, 8 * VT_S));
            request(key, "DELETE", 0);
        }
    }
    world.n_faults--;
}

/* It returns to its former replicas at about the time when those retire its shards. */
static void wander(void *arg)
{
    unsigned from = (unsigned)(uintptr_t)arg, to = from + N_WANDERERS;

    request(from, "PUT", 3 * INLINE_VALUE_MAX);
    while (world.phase == PHASE_FAULTS) {
        char target[64];
        unsigned other = from;

        world_sleep(world.block_lease_s * VT_S + draw_between(0, 2 * VT_S));
        (void)snprintf(target, sizeof(target), "/kv/" PREFIX "%u?move_from=" PREFIX "%u", to, from);
        fetch("POST", target, (struct span){0});
        from = to;
        to = other;
    }
    world.n_faults--;
}

void cold_keys_start(void)
{
    is_converted = chance(400);
    tally_add(TOPIC_WORLD, FLAT_VALUES, 0);
    for (uintptr_t key = draw_between(4, KEYS_MAX - 1); key > 0; key--) {
        world.n_faults++;
        vt_spawn("cold key", tend, (void *)key);
    }
    for (uintptr_t key = KEYS_MAX; world.has_parity && key < KEYS_MAX + N_WANDERERS; key++) {
        world.n_faults++;
        vt_spawn("wandering key", wander, (void *)key);
    }
}
