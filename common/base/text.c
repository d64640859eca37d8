/* text.c - small parsers and encoders. */
#include "common/base/text.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

bool text_number(struct span text, uint64_t max, uint64_t *out)
{
    uint64_t n = 0;

    for (size_t i = 0; i < text.len; i++) {
        unsigned digit = text.data[i] - (unsigned)'0';

        if (digit > 9 || digit > max || n > (max - digit) / 10)
            return false;
        n = n * 10 + digit;
    }
    if (text.len > 0)
        *out = n;
    return text.len > 0;
}

void text_hex(struct span bytes, char *out)
{
    for (size_t i = 0; i < bytes.len; i++) {
        *out++ = "0123456789abcdef"[bytes.data[i] >> 4];
        *out++ = "0123456789abcdef"[bytes.data[i] & 15];
    }
    *out = '\0';
}

static unsigned hex_value(uint8_t digit)
{
    return digit <= '9' ? digit - (unsigned)'0' : (digit | 0x20U) - 'a' + 10;
}

bool text_unhex(struct span text, uint8_t *out, size_t len)
{
    if (text.len != 2 * len)
        return false;
    for (size_t i = 0; i < len; i++) {
        const uint8_t *pair = text.data + 2 * i;

        if (!isxdigit(pair[0]) || !isxdigit(pair[1]))
            return false;
        out[i] = (uint8_t)(hex_value(pair[0]) << 4 | hex_value(pair[1]));
    }
    return true;
}

void text_uri_encode(struct buf *out, struct span bytes, enum slashes slashes)
{
    size_t plain = 0; /* where the bytes begin that are yet to be appended as they are */

    for (size_t i = 0; i < bytes.len; i++) {
        uint8_t c = bytes.data[i];

        if (isalnum(c) || c == '-' || c == '.' || c == '_' || c == '~' ||
            (c == '/' && slashes == SLASHES_KEPT))
            continue;
        buf_add(out, bytes.data + plain, i - plain);
        buf_addf(out, "%%%02X", c);
        plain = i + 1;
    }
    buf_add_span(out, text_from(bytes, plain));
}

struct span text_until(struct span *rest, char mark)
{
    const uint8_t *at = rest->len > 0 ? memchr(rest->data, mark, rest->len) : NULL;
    struct span head = span_of(rest->data, at != NULL ? (size_t)(at - rest->data) : rest->len);

    *rest = text_from(*rest, head.len + (at != NULL));
    return head;
}

struct span text_trim(struct span text)
{
    while (text.len > 0 && isblank(text.data[0]))
        text = text_from(text, 1);
    while (text.len > 0 && isblank(text.data[text.len - 1]))
        text.len--;
    return text;
}

struct span text_unquote(struct span text)
{
    bool quoted = text.len >= 2 && text.data[0] == '"' && text.data[text.len - 1] == '"';

    return quoted ? span_of(text.data + 1, text.len - 2) : text;
}

bool text_is(struct span text, const char *word)
{
    return text.len == strlen(word) &&
           (text.len == 0 || strncasecmp((const char *)text.data, word, text.len) == 0);
}

bool text_lists(const char *list, char separator, const char *name)
{
    for (struct span rest = span_str(list); rest.len > 0;) {
        struct span item = text_until(&rest, separator);

        if (item.len > 0 && item.data[item.len - 1] == '*'
                ? strncasecmp((const char *)item.data, name, item.len - 1) == 0
                : text_is(item, name))
            return true;
    }
    return false;
}
