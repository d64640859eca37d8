/* saved.c - trims text, and explains why it is not JSON. */
#include "common/text/saved.h"

#include <ctype.h>
#include <errno.h>
#include <jansson.h>
#include <string.h>

#include "common/base/text.h"

#define BOM "\xef\xbb\xbf"
#define NO_BREAK_SPACE "\xc2\xa0"

struct span saved_without_bom(struct span text)
{
    return text_from(text, span_has_prefix(text, span_str(BOM)) ? strlen(BOM) : 0);
}

struct span saved_trim(struct span text)
{
    static const char *const blanks[] = {" ", "\t", "\r", "\n", "\f", "\v", NO_BREAK_SPACE, BOM};
    size_t before;

    do {
        before = text.len;
        for (size_t i = 0; i < sizeof(blanks) / sizeof(blanks[0]); i++) {
            struct span blank = span_str(blanks[i]);

            if (span_has_prefix(text, blank))
                text = text_from(text, blank.len);
            if (text.len >= blank.len && span_eq(text_from(text, text.len - blank.len), blank))
                text.len -= blank.len;
        }
    } while (text.len < before);
    return text;
}

int saved_check_encoding(struct span text, struct err *err)
{
    if (span_has_prefix(text, span_str("\xff\xfe")) || span_has_prefix(text, span_str("\xfe\xff")))
        return err_set(err, -EINVAL, "the file is UTF-16: save it as UTF-8");
    return 0;
}

/* True if the token that ends at byte `end` is a closing bracket that follows a comma. */
static bool is_trailing_comma(struct span text, size_t end)
{
    if (end == 0 || end > text.len || (text.data[end - 1] != '}' && text.data[end - 1] != ']'))
        return false;
    end--;
    while (end > 0 && isspace(text.data[end - 1]))
        end--;
    return end > 0 && text.data[end - 1] == ',';
}

/* Names the usual mistakes, for which jansson reports only an unexpected token. */
static const char *syntax_error(struct span text, const json_error_t *where)
{
    if (saved_trim(text).len == 0)
        return "the file is empty";
    if (json_error_code(where) == json_error_null_character)
        return "a NUL (\\u0000) in a string";
    if (strstr(where->text, "near '/'") != NULL || strstr(where->text, "near '#'") != NULL)
        return "JSON does not allow comments";
    if (strstr(where->text, "near '''") != NULL || strstr(where->text, "near '“'") != NULL)
        return "JSON needs straight double quotes";
    if (strstr(where->text, "near '" NO_BREAK_SPACE "'") != NULL)
        return "JSON does not allow a no-break space";
    if (is_trailing_comma(text, (size_t)where->position))
        return "JSON does not allow a trailing comma before this bracket";
    return where->text;
}

int saved_json(struct span text, json_t **out, struct err *err)
{
    json_error_t where;

    *out = NULL;
    if (saved_check_encoding(text, err) < 0)
        return err_wrap(err, -EINVAL, "line 1, column 0");
    text = saved_without_bom(text);
    *out = json_loadb(text.len > 0 ? (const char *)text.data : "", text.len,
                      JSON_REJECT_DUPLICATES | JSON_DECODE_ANY, &where);
    if (*out != NULL)
        return 0;
    if (json_error_code(&where) == json_error_out_of_memory)
        return -ENOMEM;
    return err_set(err, -EINVAL, "line %d, column %d: %s", where.line, where.column,
                   syntax_error(text, &where));
}
