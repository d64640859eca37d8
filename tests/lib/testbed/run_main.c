/* run_main.c - runs a test program's main() as the first thread of the scheduler. */
#include <stdlib.h>

#include "tests/lib/testbed/testbed.h"

#define LIMIT_US (36000 * VT_S) /* the probers' timers would keep a hung test going */

struct invocation {
    int argc;
    char **argv;
    int status;
};

int __real_main(int argc, char **argv);
int __wrap_main(int argc, char **argv);

static void run_main(void *arg)
{
    struct invocation *inv = arg;

    inv->status = __real_main(inv->argc, inv->argv);
}

int __wrap_main(int argc, char **argv)
{
    struct invocation inv = {.argc = argc, .argv = argv};

    /* After a failure in a hook, cmocka would jump to the stack of another thread. */
    (void)setenv("CMOCKA_TEST_ABORT", "1", 1);
    vt_run(&(struct vt_opts){.limit_us = LIMIT_US}, run_main, &inv);
    return inv.status;
}
