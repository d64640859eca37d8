/* unit_text.c - follows systemd.syntax(7), and systemd.exec(5) for EnvironmentFile. */
#include "ctl/offsite/job/unit_text.h"

#include <ctype.h>
#include <string.h>

#include "common/base/text.h"
#include "common/text/saved.h"

#define HEX_ESCAPE_LEN 4U /* \xNN */

/* systemd undoes escapes before it expands specifiers and variables, so those are doubled. */
void unit_add_escaped(struct buf *out, struct span text)
{
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];

        if (c == '%' || c == '$')
            buf_addf(out, "%c%c", c, c);
        else if (isalnum(c) || strchr("+,-./:=@_", c) != NULL)
            buf_u8(out, c);
        else
            buf_addf(out, "\\x%02x", c);
    }
}

static void add_unescaped(struct buf *out, struct span word)
{
    while (word.len > 0) {
        uint8_t c = word.data[0];
        size_t len = (c == '%' || c == '$') && word.len > 1 && word.data[1] == c ? 2 : 1;

        if (word.len >= HEX_ESCAPE_LEN && span_has_prefix(word, span_str("\\x")) &&
            text_unhex(span_of(word.data + 2, 2), &c, 1))
            len = HEX_ESCAPE_LEN;
        if (c != 0)
            buf_u8(out, c);
        word = text_from(word, len);
    }
}

void unit_split_words(struct buf *out, struct span command)
{
    while (command.len > 0) {
        struct span word = text_until(&command, ' ');

        add_unescaped(out, word);
        if (word.len > 0)
            buf_u8(out, 0);
    }
}

struct span unit_setting(struct span unit, const char *name)
{
    while (unit.len > 0) {
        struct span value = text_until(&unit, '\n');

        if (span_eq(saved_trim(text_until(&value, '=')), span_str(name)))
            return saved_trim(value);
    }
    return unit;
}

void unit_add_variable(struct buf *out, struct span name, struct span value)
{
    buf_add_span(out, name);
    buf_add_str(out, "=\"");
    for (size_t i = 0; i < value.len; i++)
        buf_addf(out, "%s%c", strchr("\"\\`$", value.data[i]) != NULL ? "\\" : "", value.data[i]);
    buf_add_str(out, "\"\n");
}

/*
 * Takes a value and its newline from *rest. A value in quotes may have several lines. Whitespace
 * around it does not count, nor does the CR of a CRLF.
 */
static void take_value(struct buf *out, struct span *rest)
{
    size_t i = 0, start = out->len, end = out->len;
    uint8_t quote = 0;

    for (; i < rest->len && (quote != 0 || rest->data[i] != '\n'); i++) {
        uint8_t c = rest->data[i];

        if (quote != 0 ? c == quote : c == '"' || (c == '\'' && out->len == start)) {
            quote = quote != 0 ? 0 : c;
            continue;
        }
        i += c == '\\' && quote != '\'' && i + 1 < rest->len;
        if (rest->data[i] != 0 && (quote != 0 || !isspace(c) || out->len > start))
            buf_u8(out, rest->data[i]);
        if (quote != 0 || !isspace(c))
            end = out->len;
    }
    out->len = end;
    *rest = text_from(*rest, i + (i < rest->len));
}

void unit_split_variables(struct buf *out, struct span file)
{
    while (file.len > 0) {
        struct span rest = file, line = text_until(&rest, '\n'), value = line;
        struct span before = text_until(&value, '='), name = saved_trim(before);
        size_t len = 0;

        while (len < name.len && (isalnum(name.data[len]) || name.data[len] == '_'))
            len++;
        if (len == 0 || len < name.len || before.len == line.len) {
            file = rest;
            continue;
        }
        file = text_from(file, before.len + 1);
        buf_add_span(out, name);
        buf_u8(out, 0);
        take_value(out, &file);
        buf_u8(out, 0);
    }
}
