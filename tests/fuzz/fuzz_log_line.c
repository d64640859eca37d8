/* fuzz_log_line.c - any line of a mount's log. No field can change a line's event or its level. */
#include <string.h>

#include "common/base/buf.h"
#include "csi/plugin/log_line.h"
#include "tests/fuzz/fuzz.h"

/* The result has no message. */
static struct log_line parse(const char *start, const uint8_t *data, size_t size)
{
    struct buf bytes = {0};
    struct log_line line;
    const char *text;

    buf_add_str(&bytes, start);
    buf_add(&bytes, data, size);
    buf_u8(&bytes, 0);
    text = (const char *)bytes.data;
    line = log_line_parse(text);
    CLAIM(line.message >= text && line.message <= text + strlen(text));
    line.message = NULL;
    buf_fini(&bytes);
    return line;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct log_line line = parse("TIME kvfs warn tree-taken-over ", data, size);

    CLAIM(line.event == EVENT_TREE_TAKEN_OVER && !line.is_error);
    line = parse("TIME kvfs error not_stored_yet ", data, size);
    CLAIM(line.event == EVENT_NONE && line.is_error);
    line = parse("kvfs: ", data, size);
    CLAIM(line.event == EVENT_NONE && line.is_error);
    (void)parse("TIME kvfs ", data, size);
    (void)parse("", data, size);
    return 0;
}
