/* release.c - finds a peer's release. */
#include "common/proto/release.h"

#include "common/base/minmax.h"
#include "common/base/text.h"

#define PART_MAX 999U

unsigned release_of_hello(const struct answer *hello)
{
    uint64_t number;

    if (answer_find_known(hello, KNOWN_RELEASE, &number))
        return (unsigned)min_u64(number, RELEASE(PART_MAX, PART_MAX));
    /* Only for 0.10.0: it sends no number. Nodes of 0.8.0 and older lack this pair, too. */
    return answer_find_known(hello, KNOWN_READ_TIME, &number) ? RELEASE(0, 10) : RELEASE(0, 8);
}

unsigned release_of_version(const char *version)
{
    struct span rest = span_str(version);
    uint64_t major, minor;
    unsigned release;

    if (!text_number(text_until(&rest, '.'), PART_MAX, &major) ||
        !text_number(text_until(&rest, '.'), PART_MAX, &minor))
        return RELEASE_UNKNOWN;
    release = RELEASE((unsigned)major, (unsigned)minor);
    /* Only for 0.10.0: 0.9.0 has the same messages, so release_of_hello() admits it too. */
    return release == RELEASE(0, 9) ? RELEASE(0, 10) : release;
}
