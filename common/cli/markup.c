/* markup.c - the markup in the descriptions of options and commands. */
#include "common/cli/markup.h"

#include <assert.h>
#include <ctype.h>
#include <string.h>

/* Returns the position of the next mark after `at`. */
static size_t find_closing(struct span text, size_t at, char mark)
{
    const uint8_t *found = memchr(text.data + at + 1, mark, text.len - at - 1);

    assert(found != NULL);
    return (size_t)(found - text.data);
}

void markup_add(struct buf *out, struct span text, const struct markup_style *style)
{
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        bool is_apostrophe = c == '\'' && i > 0 && isalnum(text.data[i - 1]);

        if (c == '`' || (c == '\'' && !is_apostrophe)) {
            const char *const *around = c == '`' ? style->literal : style->quoted;
            size_t end = find_closing(text, i, (char)c);

            buf_add_str(out, around[0]);
            while (++i < end)
                style->add_char(out, text.data[i]);
            buf_add_str(out, around[1]);
        } else if (style->has_links || (c != '[' && c != ']')) {
            style->add_char(out, c);
        } else if (c == ']') {
            i = find_closing(text, i, ')');
        }
    }
}
