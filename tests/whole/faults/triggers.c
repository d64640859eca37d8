/*
 * triggers.c - the n-th step of a kind triggers a fault with a chance that falls as 1/n. A ring
 * change's few steps thus get about as many faults as the thousands of a write.
 */
#include "tests/whole/faults/triggers.h"

#include "common/base/hash.h"
#include "common/base/id_map.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/report/trace.h"

#define FIRST_STEP_ODDS 6U /* lets the later steps of a protocol have their share */

static struct id_map counts; /* by kind */
static struct vt_queue waiters;
static const struct vt_machine *machine;
static uint64_t triggered_us;

void trigger_note(const char *name, unsigned number)
{
    uint64_t kind = (hash_fnv1a(span_str(name)) + number) << 1 | 1;
    uint64_t n = id_map_get(&counts, kind) + 1;

    (void)id_map_set(&counts, kind, n);
    if (waiters.first == NULL || rng_below(&vt_rng, n * FIRST_STEP_ODDS) != 0)
        return;
    trace(TRACE_CALLS, "a fault is aimed at: %s (%u)", name, number);
    tally_add(TOPIC_WORLD, "a fault aimed at a step", 1);
    machine = vt_process()->machine;
    triggered_us = vt_now();
    vt_wake_one(&waiters);
}

bool trigger_await(uint64_t until_us)
{
    return vt_wait(&waiters, until_us);
}

const struct vt_machine *trigger_machine(void)
{
    return triggered_us == vt_now() ? machine : NULL;
}
