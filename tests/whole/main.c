/*
 * main.c - `sim_whole [FIRST COUNT [--reach|--repeat]]`: runs whole clusters in virtual time.
 * docs/internals/simulation.md describes it, and the variables that it reads. --reach also
 * requires the seeds to reach all modes, workloads and faults, and --repeat to run alike twice.
 * `--reach-part FILE` leaves that first check to tests/runner/reach.py, which adds up such files.
 *
 *   sched/      processes and threads as coroutines, behind the functions of libc
 *   net/        the network, in place of the product's sockets
 *   kernel/     Linux's side of a mount
 *   machines/   kvnode, kvfs and kvctl as processes, and the disks
 *   workloads/  what programs do, each with a model of its files
 *   trees/      the general workload
 *   pairs/      two clients that meet on one name or file
 *   faults/     what goes wrong meanwhile
 *   checks/     the guarantees
 *   invariants/ what must hold of the nodes' disks and messages
 *   report/     the trace of one seed, and the tally of all
 *   world.c     what a seed draws; scenario.c has the course of its run
 *
 * Each seed runs in a child process, since a simulated crash leaks all that the process had.
 */
#include <errno.h>
#include <ftw.h>
#include <malloc.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/text.h"
#include "common/base/transition.h"
#include "tests/whole/checks/errors.h"
#include "tests/whole/checks/verdict.h"
#include "tests/whole/faults/triggers.h"
#include "tests/whole/machines/imports.h"
#include "tests/whole/machines/launch.h"
#include "tests/whole/report/messages.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/report/trace.h"
#include "tests/whole/scenario.h"
#include "tests/whole/sched/replaces.h"

#define RUN_LIMIT_US (3600 * VT_S)
#define CPU_LIMIT_S 300U
#define LOG_DATE_LEN 26U /* what precedes a line's level */

static FILE *out; /* the real stdout, which the programs' own replaces */
static const char *program_path;
static uint64_t *fingerprint; /* of the latest run; shared with its process */

static uint64_t setting(const char *name, uint64_t preset)
{
    const char *text = getenv(name);

    return text != NULL && text[0] != '\0' ? strtoull(text, NULL, 10) : preset;
}

/* --- one seed --- */

static void on_log(struct span line)
{
    struct span text = span_of(line.data + LOG_DATE_LEN, line.len - LOG_DATE_LEN - 1), rest = text;
    struct span level = text_until(&rest, ' '), event = text_until(&rest, ' ');
    char name[48];

    (void)snprintf(name, sizeof(name), "%.*s", (int)event.len, (const char *)event.data);
    trace(text_is(level, "debug") && strcmp(name, "failed") != 0 ? TRACE_REQUESTS : TRACE_CALLS,
          "log: %.*s", (int)text.len, (const char *)text.data);
    tally_add(TOPIC_EVENT, name, 1);
    trigger_note(name, 0);
    vet_event(name, rest);
}

REPLACES(transition_check);
unsigned __wrap_transition_check(const unsigned *table, unsigned from, unsigned to,
                                 const char *file)
{
    char name[64];

    (void)snprintf(name, sizeof(name), "%s %u > %u", strrchr(file, '/') + 1, from, to);
    tally_add(TOPIC_TRANSITION, name, from != to);
    trigger_note(name, 0);
    return __real_transition_check(table, from, to, file);
}

[[noreturn]] static void end_run(int code)
{
    (void)fflush(out);
    _Exit(code);
}

static void on_failure(const char *why)
{
    trace_print_latest();
    (void)fprintf(out, "at %.6f s: %s\n", (double)vt_now() / 1e6, why);
    end_run(EXIT_FAILURE);
}

/* A failed assertion has printed its text to what the process took for stderr. */
static void on_abort(int sig)
{
    struct span said = vt_process()->is_product ? launch_output(vt_process()) : span_of(NULL, 0);

    trace_print_latest();
    (void)fprintf(out, "at %.6f s: %s gets SIG%s: %.*s\n", (double)vt_now() / 1e6,
                  vt_process()->machine->name, sigabbrev_np(sig), (int)said.len,
                  (const char *)said.data);
    end_run(EXIT_FAILURE);
}

[[noreturn]] static void run_seed(uint64_t seed, const char *dir)
{
    struct rng rng = {seed};
    struct vt_opts opts = {seed, .limit_us = RUN_LIMIT_US, on_log, on_failure};
    enum trace_level level = (enum trace_level)setting("KVFS_SIM_TRACE", TRACE_NONE);

    opts.preemptions = (unsigned[]){0, 5, 20, 100}[rng_below(&rng, 4)];
    opts.stalls = opts.preemptions > 0 && rng_chance(&rng, 500) ? 100 / opts.preemptions : 0;
    if (chdir(dir) < 0)
        end_run(EXIT_FAILURE);
    (void)setrlimit(RLIMIT_CPU, &(struct rlimit){CPU_LIMIT_S, 2 * CPU_LIMIT_S});
    (void)sigaction(SIGABRT, &(struct sigaction){.sa_handler = on_abort}, NULL);
    (void)sigaction(SIGXCPU, &(struct sigaction){.sa_handler = on_abort}, NULL);
    trace_open(out, level);
    net_on_arrival = level >= TRACE_MESSAGES ? trace_arrival : NULL;
    launch_capture_output();
    vt_run(&opts, scenario_run, NULL);
    tally_add(TOPIC_TOTAL, "virtual seconds", vt_now() / VT_S);
    *fingerprint = vt_fingerprint();
    end_run(EXIT_SUCCESS);
}

static int remove_entry(const char *path, const struct stat *st, int type, struct FTW *where)
{
    (void)st, (void)type, (void)where;
    return remove(path);
}

static bool passes(uint64_t seed)
{
    const char *tmp = getenv("TMPDIR");
    char dir[256];
    int status;
    pid_t child;

    (void)snprintf(dir, sizeof(dir), "%s/kvfs-whole-XXXXXX", tmp != NULL ? tmp : "/tmp");
    tally_begin_seed(seed);
    (void)fflush(out);
    child = mkdtemp(dir) != NULL ? fork() : -1;
    if (child == 0)
        run_seed(seed, dir);
    if (child < 0 || waitpid(child, &status, 0) < 0) {
        (void)fprintf(out, "not ok cannot start a run: %s\n", strerror(errno));
        return false;
    }
    (void)nftw(dir, remove_entry, 4, FTW_DEPTH | FTW_PHYS);
    if (status == 0)
        return true;
    (void)fprintf(out, "not ok seed %llu%s%s; to repeat it: KVFS_SIM_TRACE=1 %s %llu 1\n",
                  (unsigned long long)seed, WIFSIGNALED(status) ? " gets SIG" : "",
                  WIFSIGNALED(status) ? sigabbrev_np(WTERMSIG(status)) : "", program_path,
                  (unsigned long long)seed);
    return false;
}

/* --- all seeds --- */

static uint64_t cpu_seconds_of_seeds(void)
{
    struct rusage u;

    (void)getrusage(RUSAGE_CHILDREN, &u);
    timeradd(&u.ru_utime, &u.ru_stime, &u.ru_utime);
    return (uint64_t)u.ru_utime.tv_sec;
}

static bool claim(bool holds, const char *text, const char *name)
{
    (void)fprintf(out, "%s %s%s\n", holds ? "ok" : "not ok", text, name);
    return holds;
}

/* The addresses in the second run differ too, since the heap has grown in between. */
static bool repeats(uint64_t seed)
{
    void *volatile ballast;
    uint64_t first;
    bool is_same;

    if (!passes(seed))
        return false;
    first = *fingerprint;
    ballast = malloc(50000);
    is_same = passes(seed) && first == *fingerprint;
    free(ballast);
    return is_same;
}

/* Returns a name that the seeds must reach and have not, or NULL. */
static const char *find_unreached(enum topic *topic_out)
{
    static const enum topic topics[] = {TOPIC_WORLD,   TOPIC_MODE,  TOPIC_WORKLOAD,
                                        TOPIC_REQUEST, TOPIC_FAULT, TOPIC_CHECK};
    const char *missed = NULL;

    for (size_t i = 0; missed == NULL && i < sizeof(topics) / sizeof(topics[0]); i++) {
        missed = tally_find_unreached(topics[i]);
        *topic_out = topics[i];
    }
    return missed;
}

/* Spoils the tally, so it comes last. */
static bool write_report(const char *path)
{
    FILE *file = fopen(path, "w");
    enum topic topic;

    if (file == NULL)
        return claim(false, "cannot write ", path);
    tally_print(file);
    for (const char *name; (name = find_unreached(&topic)) != NULL; tally_add(topic, name, 1))
        (void)fprintf(file, "unreached: %s\n", name);
    (void)fputs("end\n", file);
    return fclose(file) == 0 || claim(false, "cannot write ", path);
}

static bool have_reached_all(void)
{
    enum topic topic;
    const char *missed = find_unreached(&topic);

    return claim(missed == NULL,
                 missed == NULL
                     ? "the seeds reach all modes, workloads, requests, faults and checks"
                     : "no seed reaches: ",
                 missed == NULL ? "" : missed);
}

static void declare_counters(void)
{
    for (unsigned i = 0; i < N_MODES; i++)
        tally_add(TOPIC_MODE, mode_names[i], 0);
    for (unsigned i = 0; i < N_GUARANTEES; i++)
        tally_add(TOPIC_CHECK, guarantee_names[i], 0);
}

static void prepare(const char *path)
{
    out = stdout;
    program_path = path;
    fingerprint =
        mmap(NULL, sizeof(*fingerprint), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (fingerprint == MAP_FAILED)
        abort();
    (void)unsetenv("JOURNAL_STREAM");
    (void)unsetenv("KVFS_NO_QUIET_TIME");
    imports_replace("libfuse3.so");
    checks_invariants = true;
    tally_open();
    declare_counters();
}

int main(int argc, char **argv)
{
    uint64_t first = setting("KVFS_SIM_SEED", argc > 2 ? strtoull(argv[1], NULL, 10) : 1);
    uint64_t count = setting("KVFS_SIM_COUNT", argc > 2 ? strtoull(argv[2], NULL, 10) : 1);
    uint64_t seconds = setting("KVFS_SIM_SECONDS", 0), n_failed = 0;
    const char *extra = argc > 3 ? argv[3] : "";
    bool is_ok = true;

    prepare(argv[0]);
    for (uint64_t n = 0; seconds != 0 ? cpu_seconds_of_seeds() < seconds : n < count; n++)
        if (!passes(first + n) && ++n_failed == setting("KVFS_SIM_STOP", 0))
            break;
    tally_add(TOPIC_TOTAL, "processor seconds", cpu_seconds_of_seeds());
    if (count > 1 || seconds != 0)
        tally_print(out);
    for (unsigned i = 0; n_failed == 0 && i < N_GUARANTEES; i++)
        if (tally_get(TOPIC_CHECK, guarantee_names[i]) > 0)
            (void)claim(true, "", guarantee_names[i]);
    if (strcmp(extra, "--reach") == 0)
        is_ok = have_reached_all();
    else if (strcmp(extra, "--reach-part") == 0 && argc > 4)
        is_ok = write_report(argv[4]);
    else if (strcmp(extra, "--repeat") == 0)
        is_ok = claim(repeats(first) && repeats(first + 1), "a seed repeats exactly", "");
    return n_failed > 0 || !is_ok;
}
