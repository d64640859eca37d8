/*
 * launch.h - starts kvnode, kvfs and kvctl as simulated processes, each through its own main().
 *
 * meson.build compiles the three main.c again, with `main` renamed. Their files, such as
 * cluster.json, are real ones in the current directory.
 */
#ifndef KVFS_TESTS_WHOLE_MACHINES_LAUNCH_H
#define KVFS_TESTS_WHOLE_MACHINES_LAUNCH_H

#include "tests/whole/sched/vt.h"

typedef int main_fn(int argc, char **argv);
main_fn kvnode_main, kvfs_main, kvctl_main;

/* The format gives the command line, whose words contain no spaces. */
struct vt_process *launch(struct vt_machine *machine, main_fn *program, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
/* Waits until the process tells systemd that it is ready. False: it has ended instead. */
bool launch_await_ready(struct vt_process *p);
/* Returns what the process has printed to stdout and stderr, without its log. Borrowed. */
struct span launch_output(const struct vt_process *p);
/* Makes stdout and stderr collect that. Call it once, before any launch. */
void launch_capture_output(void);

#endif
