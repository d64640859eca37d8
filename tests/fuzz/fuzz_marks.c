/* fuzz_marks.c - any stored state of the marks is refused as corrupt, or survives a save. */
#include <errno.h>

#include "node/replica/durable/marks.h"
#include "tests/fuzz/grammar.h"
#include "tests/lib/unit/replica_shortcuts.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct store *store;
    struct marks *before, *after;
    int err;

    CLAIM(store_memory_open(&store) == 0);
    CLAIM(store->ops->state_put(store, "marks", span_of(data, size)) == 0);
    err = marks_open(store, &before);
    CLAIM(err == (size % 32 == 1 ? 0 : -EBADMSG));
    if (err == 0) {
        CLAIM(marks_remember(before, "peer", 1, UINT64_MAX) == 0 && marks_save(before) == 0);
        CLAIM(marks_open(store, &after) == 0);
        CLAIM(marks_remembered(after, "peer", 1) == UINT64_MAX);
        CLAIM(own_mark(after, "peer") == own_mark(before, "peer"));
        CLAIM(marks_reverted(after) == (data[0] != 0));
        marks_close(before);
        marks_close(after);
    }
    store->ops->close(store);
    return 0;
}
