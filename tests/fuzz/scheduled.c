/* scheduled.c - runs each input of a target that uses the testbed on the scheduler. */
#include "tests/fuzz/fuzz.h"
#include "tests/whole/sched/vt.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static bool has_begun;
    struct input in = {data, size};

    if (has_begun)
        vt_run_more(fuzz_scheduled, &in);
    else
        vt_run(&(struct vt_opts){0}, fuzz_scheduled, &in);
    has_begun = true;
    return 0;
}
