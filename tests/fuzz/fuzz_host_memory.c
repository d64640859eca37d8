/*
 * fuzz_host_memory.c - any text in the files that describe the memory.
 *
 * Input: the contents of every file that is opened.
 */
#include <stdio.h>
#include <string.h>

#include "common/host/memory.h"
#include "tests/fuzz/fuzz.h"

typeof(fopen) __real_fopen64, __wrap_fopen64;

static struct buf contents;

FILE *__wrap_fopen64(const char *path, const char *mode)
{
    if (contents.len == 0) /* the fuzzer's own files */
        return __real_fopen64(path, mode);
    return fmemopen(contents.data, contents.len, "r");
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct host_memory m;

    buf_add_str(&contents, "MemTotal: 9 kB\nMemAvailable: 8 kB\n");
    buf_add(&contents, data, size < 1000 ? size : 1000);
    buf_add_str(&contents, "\n0::/a\n");
    m = host_memory();
    buf_fini(&contents);
    CLAIM(m.total <= UINT64_C(9) << 10 && m.available <= m.total);
    return 0;
}
