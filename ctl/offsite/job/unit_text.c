/* unit_text.c - follows systemd.syntax(7), and systemd.exec(5) for EnvironmentFile. */
#include "ctl/offsite/job/unit_text.h"

#include <ctype.h>
#include <string.h>

#include "common/base/text.h"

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

        if (span_eq(text_until(&value, '='), span_str(name)))
            return value;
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

/* Takes a value and its newline from *rest. A value in quotes may have several lines. */
static void take_value(struct buf *out, struct span *rest)
{
    bool is_quoted = false;
    size_t i = 0;

    for (; i < rest->len && (is_quoted || rest->data[i] != '\n'); i++) {
        if (rest->data[i] == '"') {
            is_quoted = !is_quoted;
            continue;
        }
        i += rest->data[i] == '\\' && i + 1 < rest->len;
        if (rest->data[i] != 0)
            buf_u8(out, rest->data[i]);
    }
    *rest = text_from(*rest, i + (i < rest->len));
}

void unit_split_variables(struct buf *out, struct span file)
{
    while (file.len > 0) {
        size_t len = 0;

        while (len < file.len && (isalnum(file.data[len]) || file.data[len] == '_'))
            len++;
        if (len == 0 || len == file.len || file.data[len] != '=') {
            (void)text_until(&file, '\n');
            continue;
        }
        buf_add_span(out, text_until(&file, '='));
        buf_u8(out, 0);
        take_value(out, &file);
        buf_u8(out, 0);
    }
}
