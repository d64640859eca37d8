/* fuzz_batch.c - an accepted frame is within the limit, and encodes to the same bytes. */
#include "tests/fuzz/fuzz.h"

#include "common/proto/batch_frame.h"

static void check_frame(struct span frame)
{
    struct span items[BATCH_ITEMS_MAX];
    struct buf again = {0};
    int n = batch_frame_decode(frame, items);

    if (n < 0)
        return;
    CLAIM(n >= 1 && (unsigned)n <= BATCH_ITEMS_MAX && batch_frame_detect(frame));
    batch_frame_begin(&again);
    for (int i = 0; i < n; i++) {
        batch_frame_item(&again, items[i].len);
        buf_add_span(&again, items[i]);
    }
    CLAIM(span_eq(buf_span(&again), frame));
    buf_fini(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf with_magic = {0};

    check_frame(span_of(data, size));
    batch_frame_begin(&with_magic);
    buf_add(&with_magic, data, size);
    check_frame(buf_span(&with_magic));
    buf_fini(&with_magic);
    return 0;
}
