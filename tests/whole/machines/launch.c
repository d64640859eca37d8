/* launch.c - runs a main(), and keeps it from changing what all simulated processes share. */
#include "tests/whole/machines/launch.h"

#include <assert.h>
#include <gnutls/crypto.h>
#include <malloc.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/host/process.h"
#include "common/io/spool.h"
#include "tests/whole/sched/replaces.h"

#define ARGS_MAX 32U

/* The `user` of a launched process. */
struct launched {
    main_fn *program;
    char line[512];
    char *argv[ARGS_MAX + 1];
    int argc;
    bool is_ready;
    struct buf output;
};

static void run_main(void *arg)
{
    struct launched *l = arg;

    vt_end(vt_process(), l->program(l->argc, l->argv));
}

struct vt_process *launch(struct vt_machine *machine, main_fn *program, const char *fmt, ...)
{
    struct vt_process *p = vt_process_new(machine, true);
    struct launched *l = calloc(1, sizeof(*l));
    va_list ap;

    assert(l != NULL);
    va_start(ap, fmt);
    (void)vsnprintf(l->line, sizeof(l->line), fmt, ap);
    va_end(ap);
    for (char *rest = l->line, *word; (word = strsep(&rest, " ")) != NULL;) {
        assert((unsigned)l->argc < ARGS_MAX);
        l->argv[l->argc++] = word;
    }
    l->program = program;
    p->user = l;
    vt_spawn_in(p, "main", run_main, l);
    return p;
}

bool launch_await_ready(struct vt_process *p)
{
    const struct launched *l = p->user;

    while (!l->is_ready && p->state != VT_ENDED)
        (void)vt_wait(&p->exit_waiters, VT_NEVER);
    return p->state != VT_ENDED;
}

REPLACES(process_notify);
void __wrap_process_notify(const char *state)
{
    struct launched *l = vt_process()->user;

    l->is_ready |= strcmp(state, "READY=1") == 0;
    vt_wake(&vt_process()->exit_waiters);
}

/* --- output --- */

struct span launch_output(const struct vt_process *p)
{
    return buf_span(&((const struct launched *)p->user)->output);
}

static ssize_t collect(void *cookie, const char *data, size_t len)
{
    struct launched *l = vt_process()->user;

    (void)cookie;
    buf_add(&l->output, data, len);
    return (ssize_t)len;
}

void launch_capture_output(void)
{
    stdout = stderr = fopencookie(NULL, "w", (cookie_io_functions_t){.write = collect});
    assert(stdout != NULL);
    setlinebuf(stdout);
}

REPLACES(isatty);
int __wrap_isatty(int fd)
{
    (void)fd;
    return 0;
}

/* --- settings that belong to the real process --- */

REPLACES(log_open);
void __wrap_log_open(const char *program, enum log_level most)
{
    (void)program, (void)most;
    __real_log_open("", LOG_LEVEL_DEBUG);
}

/* Every machine has a disk, even if this process keeps its temporary files in memory. */
REPLACES(spool_is_on_disk);
bool __wrap_spool_is_on_disk(void)
{
    return true;
}

/* Each thread then frees its own temporary files. */
REPLACES(spool_set_workers);
void __wrap_spool_set_workers(struct workers *w)
{
    (void)w;
}

REPLACES(process_raise_nofile);
rlim_t __wrap_process_raise_nofile(void)
{
    return 65536;
}

REPLACES(mallopt);
int __wrap_mallopt(int name, int value)
{
    (void)name, (void)value;
    return 1;
}

REPLACES(malloc_trim);
int __wrap_malloc_trim(size_t pad)
{
    (void)pad;
    return 0;
}

/* GnuTLS has randomness of its own. */
REPLACES(gnutls_rnd);
int __wrap_gnutls_rnd(gnutls_rnd_level_t level, void *out, size_t len)
{
    (void)level;
    for (size_t i = 0; i < len; i++)
        ((uint8_t *)out)[i] = (uint8_t)rng_next(&vt_rng);
    return 0;
}
