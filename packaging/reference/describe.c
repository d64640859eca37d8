/* describe.c - what both the man pages and the manual say about an option. */
#include "packaging/reference/formats.h"

#include <stdio.h>

#include "common/base/text.h"

void describe_names(struct buf *out, const struct cli_option *option, enum cli_form form)
{
    struct span others = span_str(option->also != NULL ? option->also : "");
    struct cli_option named = *option;
    char name[64];

    for (;;) {
        struct span next = text_until(&others, ' ');

        buf_u8(out, '`');
        cli_add_synopsis(out, &named, form);
        buf_u8(out, '`');
        if (next.len == 0)
            return;
        buf_add_str(out, ", ");
        snprintf(name, sizeof(name), "%.*s", (int)next.len, (const char *)next.data);
        named.name = name;
    }
}

void describe_meaning(struct buf *out, const struct cli_option *option)
{
    buf_add_str(out, option->help);
    if (option->details != NULL)
        buf_addf(out, " %s", option->details);
    if (option->min != 0)
        buf_addf(out, " The range is %.10g to %.10g.", option->min, option->max);
    else if (option->max != 0)
        buf_addf(out, " The maximum is %.10g.", option->max);
}
