/* on_mounts.c - faults of the mounts' processes and clocks. Their seats start them again. */
#include "tests/whole/faults/internal.h"

#include "tests/whole/machines/mounts.h"
#include "tests/whole/report/trace.h"

/* Prefers the holder of an exclusive tree to its standbys. */
static struct session *draw_session(const char *what)
{
    struct seat *seat = fault_draw_seat();
    struct session *s =
        seat->area->kind == AREA_EXCLUSIVE && chance(700) ? seat->area->latest : seat->session;

    if (s == NULL || s->process->state != VT_RUNNING)
        return NULL;
    trace(TRACE_CALLS, "FAULT: %s %s", s->seat->machine->name, what);
    return s;
}

bool crash_mount(void)
{
    struct session *s = draw_session("is killed");

    if (s != NULL)
        session_kill(s);
    return s != NULL;
}

bool restart_mount(void)
{
    struct session *s = draw_session("gets SIGTERM");

    if (s != NULL)
        session_stop(s, true);
    return s != NULL;
}

bool pause_mount(void)
{
    struct session *s = draw_session("is paused");

    if (s == NULL)
        return false;
    episode_begin(&s->seat->cut_off);
    episode_begin(&s->seat->paused);
    vt_pause(s->process);
    fault_last();
    trace(TRACE_CALLS, "FAULT ENDS: %s runs again", s->seat->machine->name);
    vt_resume(s->process);
    episode_end(&s->seat->paused);
    episode_end(&s->seat->cut_off);
    return true;
}

/* The nodes notice nothing. The machine comes back without a network at first. */
bool cut_mount_power(void)
{
    struct session *s = draw_session("loses its power");

    if (s == NULL)
        return false;
    episode_begin(&s->seat->cut_off);
    net_block_all(s->seat->machine, true);
    session_kill(s);
    fault_last();
    trace(TRACE_CALLS, "FAULT ENDS: %s has its network again", s->seat->machine->name);
    net_block_all(s->seat->machine, false);
    episode_end(&s->seat->cut_off);
    return true;
}

bool set_mount_clock(void)
{
    struct vt_machine *m = world.seats[draw_between(0, world.n_seats - 1)].machine;

    world.has_skewed_mount = true;
    m->wall_offset_us = fault_draw_skew();
    trace(TRACE_CALLS, "FAULT: the clock of %s is %lld s ahead", m->name,
          (long long)(m->wall_offset_us / (int64_t)VT_S));
    fault_last();
    m->wall_offset_us = 0;
    return true;
}
