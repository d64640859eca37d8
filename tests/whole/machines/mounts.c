/* mounts.c - kvfs on its machine, under a simulated kernel. */
#include "tests/whole/machines/mounts.h"

#include <stdlib.h>
#include <string.h>

#include "tests/whole/checks/discards.h"
#include "fs/base/mountpoint.h"
#include "tests/whole/checks/errors.h"
#include "tests/whole/checks/history.h"
#include "tests/whole/checks/lapses.h"
#include "tests/whole/machines/launch.h"
#include "tests/whole/report/trace.h"
#include "tests/whole/sched/replaces.h"
#include "tests/whole/workloads/program.h"

#define RESTART_MAX_US (3 * VT_S)

struct running {
    struct session session;
    struct vt_exit_hook exit_hook;
};

static const char *const mode_options[N_MODES] = {
    [MODE_DEFAULT] = "",
    [MODE_HARD] = ",hard",
    [MODE_NOCTO] = ",nocto",
    [MODE_WRITEBEHIND] = ",writebehind",
    [MODE_EXCLUSIVE] = ",exclusive=wait",
    [MODE_EXCLUSIVE_WRITEBEHIND] = ",exclusive=wait,writebehind",
};

static void on_reply(struct task *t, const char *request, uint64_t sent_us, int err)
{
    const struct program *p = container_of(t, struct program, task);

    trace(TRACE_REQUESTS, "  [%d] %s since %.6f: %s", t->pid, request, (double)sent_us / 1e6,
          err < 0 ? strerrorname_np(-err) : "ok");
    if (err < 0 && err != -ENOENT)
        discards_note_failure(p->session, program_file(p), request, sent_us);
    p->session->n_failed_closes += err < 0 && strcmp(request, "FLUSH") == 0;
    if (p->reads_from_memory && strcmp(request, "READ") == 0)
        vet_local_read(p->session, sent_us);
    vet_duration(p->session, program_file(p), request, sent_us);
}

static void on_process_exit(struct vt_exit_hook *hook)
{
    kernel_close(container_of(hook, struct running, exit_hook)->session.kernel);
}

REPLACES(mountpoint_visit);
void __wrap_mountpoint_visit(const char *path, dev_t device, char *directory)
{
    (void)path, (void)device;
    for (const struct seat *s = world.seats; s <= world.seats + world.n_seats; s++)
        if (s->session != NULL && s->session->process == vt_process())
            kernel_serve_visit(s->session->kernel, directory);
}

static void add_options(const struct seat *s, struct buf *out)
{
    int len = (int)strlen(s->subdir) - 1;

    buf_addf(out, "timeout=%u%s", world.timeout_s, mode_options[s->mode]);
    buf_addf(out, ",lock_lease=%u", world.lock_lease_s);
    if (s->feed == FEED_TURNED_OFF)
        buf_add_str(out, ",attr_timeout=0");
    if (s->ignores_permissions)
        buf_add_str(out, ",no_permissions");
    if (world.dirty_budget != 0 && s->mode == MODE_HARD) /* so that requests are parked */
        buf_add_str(out, ",max_threads=2");
    if (len > 0)
        buf_addf(out, ",subdir=%.*s", len, s->subdir);
    if (len > 0 && world.has_tokens)
        buf_addf(out, ",token_file=%.*s.token", len, s->subdir);
    buf_u8(out, 0);
}

struct session *session_of_thread(void)
{
    for (const struct seat *s = world.seats; s <= world.seats + world.n_seats; s++)
        if (s->session != NULL && s->session->process == vt_process())
            return s->session;
    return NULL;
}

struct session *session_start(struct seat *s)
{
    struct running *r = malloc(sizeof(*r));
    struct session *session = &r->session;
    struct buf options = {0};
    int fd;

    assert(r != NULL && s->session == NULL);
    *r = (struct running){{s, .started_us = vt_now()}, .exit_hook.fn = on_process_exit};
    list_init(&session->unflushed);
    s->kernel.on_reply = on_reply;
    session->kernel = kernel_new(&s->kernel, &fd);
    add_options(s, &options);
    net_refuse_feeds(s->machine, s->feed == FEED_REFUSED);
    session->process = launch(s->machine, kvfs_main, "kvfs " CONFIG_FILE " /dev/fd/%d -f -o %s", fd,
                              (const char *)options.data);
    buf_fini(&options);
    vt_on_exit(session->process, &r->exit_hook);
    s->session = session;
    if (!launch_await_ready(session->process)) {
        session_await_end(session);
        return NULL;
    }
    if (session->state == SESSION_STARTING)
        session->state = SESSION_MOUNTED;
    session->mounted_us = vt_now();
    s->area->latest = session;
    s->area->n_sessions++;
    return session;
}

void session_kill(struct session *s)
{
    s->state = SESSION_KILLED;
    vt_end(s->process, VT_KILLED);
}

void session_stop(struct session *s, bool by_signal)
{
    if (by_signal || s->state == SESSION_STARTING)
        vt_signal(s->process, SIGTERM);
    else
        kernel_disconnect(s->kernel);
    s->state = SESSION_STOPPING;
    s->has_got_signal |= by_signal;
}

/* A hard mount starts without a quorum, and a standby waits for one. */
static bool awaits_quorum(const struct session *s)
{
    return s->state == SESSION_STARTING &&
           (s->seat->mode == MODE_HARD || s->seat->area->kind == AREA_EXCLUSIVE);
}

/* outages.md, Stopping kvfs: "It logs each file whose changes are lost, and exits with 32". */
static bool may_exit_with_error(const struct session *s)
{
    return s->state == SESSION_KILLED || s->has_lost_tree || s->n_setbacks > 0 ||
           (may_have_lacked_quorum(s->seat, s->started_us) && !awaits_quorum(s)) ||
           episode_touches(&world.full, s->started_us) ||
           (s->state == SESSION_STOPPING && s->mounted_us == 0);
}

static bool may_have_missed_node(const struct session *s)
{
    for (const struct node *n = world.nodes; n < world.nodes + NODES_MAX; n++)
        if (episode_touches(&n->impaired, vt_now()))
            return true;
    return may_have_lacked_quorum(s->seat, vt_now());
}

void session_await_end(struct session *s)
{
    struct vt_process *p = s->process;
    struct span said;

    (void)vt_await_end(p, VT_NEVER);
    lapses_note_end(s);
    said = launch_output(p);
    trace(TRACE_CALLS, "%s ends with exit code %d %.*s", s->seat->machine->name, p->exit_code,
          (int)said.len, (const char *)said.data);
    REQUIRE(AVAILABLE, p->exit_code == 0 ? s->state == SESSION_STOPPING : may_exit_with_error(s),
            "%s exits with code %d, which no fault explains", s->seat->machine->name, p->exit_code);
    discards_check(s);
    if (p->exit_code == 0)
        history_note_flush(s, vt_now());
    world.n_abandoned += p->exit_code != 0 || may_have_missed_node(s);
    s->seat->session = NULL;
}

static void keep_mounted(void *arg)
{
    struct seat *s = arg;

    while (world.phase < PHASE_UNMOUNT) {
        struct session *session = session_start(s);

        for (unsigned i = 0; session != NULL && i < s->n_programs; i++)
            program_spawn(session);
        if (session != NULL)
            session_await_end(session);
        vt_sleep(draw_scale(10 * VT_MS, RESTART_MAX_US));
    }
}

void seat_occupy(struct seat *s)
{
    vt_spawn_in(vt_process_new(s->machine, false), "seat", keep_mounted, s);
}
