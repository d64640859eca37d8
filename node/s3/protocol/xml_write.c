/* xml_write.c - elements, and the escaping of their text. */
#include "node/s3/protocol/xml_write.h"

#include <inttypes.h>
#include <string.h>

#include "common/base/json.h"
#include "common/base/text.h"
#include "node/http/conditions.h"

#define REPLACEMENT_CHARACTER "\xEF\xBF\xBD"

void xml_begin(struct buf *out, const char *root)
{
    buf_addf(out, XML_DECLARATION "<%s xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">", root);
}

void xml_open(struct buf *out, const char *name)
{
    buf_u8(out, '<');
    buf_add_str(out, name);
    buf_u8(out, '>');
}

void xml_close(struct buf *out, const char *name)
{
    buf_add_str(out, "</");
    buf_add_str(out, name);
    buf_u8(out, '>');
}

/* Returns the length of the first character, or 0 if XML 1.0 has no such one. */
static size_t xml_char_len(struct span text)
{
    uint8_t c = text.data[0];

    if ((c < ' ' && c != '\t' && c != '\n' && c != '\r') ||
        span_has_prefix(text, span_str("\xEF\xBF\xBE")) ||
        span_has_prefix(text, span_str("\xEF\xBF\xBF")))
        return 0;
    return utf8_char_len(text);
}

bool xml_can_hold(struct span text)
{
    for (size_t n; text.len > 0; text = text_from(text, n))
        if ((n = xml_char_len(text)) == 0)
            return false;
    return true;
}

static void add_element(struct buf *out, const char *name, struct span text,
                        size_t (*char_len)(struct span text))
{
    xml_open(out, name);
    while (text.len > 0) {
        size_t n = utf8_char_len(text);
        uint8_t c = text.data[0];

        if (char_len(text) == 0)
            buf_add_str(out, REPLACEMENT_CHARACTER);
        else if (c == '&' || c == '<' || c == '>')
            buf_add_str(out, c == '&' ? "&amp;" : c == '<' ? "&lt;" : "&gt;");
        else if (c < ' ')
            buf_addf(out, "&#x%X;", c);
        else
            buf_add(out, text.data, n);
        text = text_from(text, n > 0 ? n : 1);
    }
    xml_close(out, name);
}

void xml_text(struct buf *out, const char *name, struct span text)
{
    add_element(out, name, text, xml_char_len);
}

void xml_number(struct buf *out, const char *name, uint64_t n)
{
    buf_addf(out, "<%s>%" PRIu64 "</%s>", name, n, name);
}

void xml_bool(struct buf *out, const char *name, bool b)
{
    xml_text(out, name, span_str(b ? "true" : "false"));
}

/* In whole seconds, like Last-Modified: clients compare the two. */
void xml_time(struct buf *out, const char *name, int64_t ns)
{
    char date[LIST_DATE_LEN];

    list_date(ns, date);
    buf_addf(out, "<%s>%.*s.000Z</%s>", name, (int)strcspn(date, "."), date, name);
}

void xml_key(struct buf *out, const char *name, struct span key, bool url_encoded)
{
    if (!url_encoded) {
        add_element(out, name, key, utf8_char_len);
        return;
    }
    xml_open(out, name);
    text_uri_encode(out, key, SLASHES_KEPT);
    xml_close(out, name);
}

void xml_owner(struct buf *out, const char *name)
{
    buf_addf(out, "<%s>" XML_OWNER "</%s>", name, name);
}
