/* release.c - finds a peer's release. */
#include "common/proto/release.h"

#include "common/base/minmax.h"
#include "common/base/text.h"

#define PART_MAX 999U

unsigned release_of_hello(const struct answer *hello)
{
    uint64_t number;

    if (extension_get(&hello->ext, EXT_RELEASE, &number))
        return (unsigned)min_u64(number, RELEASE(PART_MAX, PART_MAX));
    return RELEASE(0, 10); /* or older: they send no number */
}

unsigned release_of_version(const char *version)
{
    struct span rest = span_str(version);
    uint64_t major, minor;

    if (!text_number(text_until(&rest, '.'), PART_MAX, &major) ||
        !text_number(text_until(&rest, '.'), PART_MAX, &minor))
        return RELEASE_UNKNOWN;
    return RELEASE((unsigned)major, (unsigned)minor);
}
