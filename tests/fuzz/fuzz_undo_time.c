/* fuzz_undo_time.c - the times of kvctl undo. Each is refused, or is a short period. */
#include <stdlib.h>
#include <string.h>

#include "ctl/undo/filter.h"
#include "tests/fuzz/fuzz.h"

#define NOW_US UINT64_C(1799514131000000)
#define DAY_US UINT64_C(86400000000)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = strndup(size > 0 ? (const char *)data : "", size);
    struct period period;
    struct err why = {""};

    CLAIM(text != NULL);
    if (filter_parse_time("--since", text, NOW_US, &period, &why) == EXIT_OK)
        CLAIM(period.first_us <= period.last_us && period.last_us - period.first_us < DAY_US);
    else
        CLAIM(why.msg[0] != '\0');
    free(text);
    return 0;
}
