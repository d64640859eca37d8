/* copy_key.c - names a conflict copy, within the limits on names and keys. No I/O. */
#include <inttypes.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/client/journal/journal.h"
#include "common/proto/keypath.h"

#define COPY_SUFFIX_LEN (sizeof(".conflict-") - 1 + 16)

void conflict_copy_key(struct span key, uint64_t id, enum copy_kind kind, struct buf *out)
{
    const char *mark = kind == COPY_INCOMPLETE ? ".incomplete" : "";
    const uint8_t *slash = memrchr(key.data, '/', key.len);
    size_t dir_len = slash != NULL ? (size_t)(slash - key.data) + 1 : 0;
    size_t len_max =
        min_u64(dir_len + FILE_NAME_LEN_MAX, KEY_LEN_MAX) - COPY_SUFFIX_LEN - strlen(mark);
    size_t len = min_u64(key.len, len_max);

    while (len < key.len && len + 3 > len_max && (key.data[len] & 0xc0) == 0x80)
        len--; /* not within a character of UTF-8 */
    buf_add(out, key.data, len);
    buf_addf(out, ".conflict-%016" PRIx64 "%s", id, mark);
}
