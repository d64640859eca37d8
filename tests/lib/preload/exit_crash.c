/* exit_crash.c - preloaded into kvfs, makes each worker of the option restart abort as it exits. */
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>

static void crash(void)
{
    (void)prctl(PR_SET_DUMPABLE, 0);
    abort();
}

/* glibc passes the program's arguments to constructors. */
__attribute__((constructor)) static void arm(int argc, char **argv)
{
    if (argc > 1 && strcmp(argv[1], "--worker") == 0)
        (void)atexit(crash);
}
