/* man.c - the options and commands in a man page. */
#include "packaging/reference/formats.h"

#include <ctype.h>

#include "common/cli/markup.h"

static void add_char(struct buf *out, uint8_t c)
{
    if (c == '-')
        buf_add_str(out, "\\-");
    else if (c == '\\')
        buf_add_str(out, "\\e");
    else if (c == '^')
        buf_add_str(out, "\\(ha");
    else if (c == '.' && out->len > 0 && out->data[out->len - 1] == '\n')
        buf_add_str(out, "\\&."); /* otherwise the line would be a request */
    else
        buf_u8(out, c);
}

static const struct markup_style roff = {{"\\fB", "\\fR"}, {"\\fB", "\\fR"}, false, add_char};

/* Appends the markup in *text as a line, and finishes *text. */
static void take_line(struct buf *out, struct buf *text)
{
    markup_add(out, buf_span(text), &roff);
    buf_u8(out, '\n');
    out->err = out->err < 0 ? out->err : text->err;
    buf_fini(text);
}

/* The same for a heading, whose literals are bold, except that placeholders are italic. */
static void take_heading(struct buf *out, struct buf *text)
{
    bool is_italic = false;

    buf_add_str(out, "\\fB");
    for (size_t i = 0; i < text->len; i++) {
        uint8_t c = text->data[i];
        bool is_placeholder = isupper(c) && (i == 0 || text->data[i - 1] != '-');

        if (is_placeholder != is_italic)
            buf_add_str(out, is_placeholder ? "\\fI" : "\\fB");
        is_italic = is_placeholder;
        if (c != '`')
            add_char(out, c);
    }
    buf_add_str(out, "\\fR\n");
    out->err = out->err < 0 ? out->err : text->err;
    buf_fini(text);
}

static void add_options(struct buf *out, const char *request, const struct cli_option *option,
                        enum cli_form form)
{
    for (; !cli_is_end(option); option++) {
        struct buf text = {0};

        if (option->visibility == CLI_HIDDEN)
            continue;
        buf_addf(out, "%s\n", request);
        describe_names(&text, option, form);
        take_heading(out, &text);
        describe_meaning(&text, option);
        take_line(out, &text);
        buf_add_str(&text, "Default: ");
        if (cli_add_default(&text, option)) {
            buf_u8(&text, '.');
            take_line(out, &text);
        }
        buf_fini(&text);
    }
}

static void add_table(struct buf *out, const char *program, const struct cli_section *table)
{
    (void)program;
    for (const struct cli_section *s = table; s->title != NULL; s++) {
        if (table[1].title != NULL)
            buf_addf(out, ".SS %s\n", s->title);
        add_options(out, ".TP", s->options, s->form);
    }
}

static void add_command(struct buf *out, const struct command *command)
{
    const char *paragraph[] = {command->summary, command->details, command->notes};
    struct buf text = {0};

    buf_add_str(out, ".TP\n");
    buf_add_str(&text, command->name);
    if (command->operands != NULL)
        buf_addf(&text, " %s", command->operands);
    for (const struct cli_option *o = command->options; !cli_is_end(o); o++) {
        buf_add_str(&text, " [");
        cli_add_synopsis(&text, o, CLI_DASHED);
        buf_u8(&text, ']');
    }
    take_heading(out, &text);
    for (size_t i = 0; i < sizeof(paragraph) / sizeof(paragraph[0]); i++) {
        if (paragraph[i] != NULL) {
            buf_add_str(&text, paragraph[i]);
            take_line(out, &text);
        }
    }
    if (command->example != NULL) {
        buf_add_str(out, ".IP\n");
        buf_addf(&text, "Example: `kvctl %s %s`", command->name, command->example);
        take_line(out, &text);
    }
    if (!cli_is_end(command->options)) {
        buf_add_str(out, ".RS\n");
        add_options(out, ".TP 4", command->options, CLI_DASHED);
        buf_add_str(out, ".RE\n");
    }
}

static void add_commands(struct buf *out, const struct command_group *groups)
{
    for (; groups->title != NULL; groups++) {
        buf_addf(out, ".SS %s\n", groups->title);
        for (const struct command *const *at = groups->commands; *at != NULL; at++)
            add_command(out, *at);
    }
}

const struct format man_format = {".\\\" generated: ", NULL, add_table, add_commands};
