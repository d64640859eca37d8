/* markdown.c - the options and commands as tables of the manual. */
#include "packaging/reference/formats.h"

#include "common/cli/markup.h"

static void add_char(struct buf *out, uint8_t c)
{
    if (c == '|')
        buf_u8(out, '\\');
    buf_u8(out, c);
}

static const struct markup_style markdown = {{"`", "`"}, {"`", "`"}, true, add_char};

/* Appends the markup in *text as a cell, and finishes *text. */
static void take_cell(struct buf *out, struct buf *text)
{
    buf_add_str(out, text->len > 0 ? "| " : "|");
    markup_add(out, buf_span(text), &markdown);
    buf_u8(out, ' ');
    out->err = out->err < 0 ? out->err : text->err;
    buf_fini(text);
}

static bool has_defaults(const struct cli_option *option)
{
    for (; !cli_is_end(option); option++) {
        if (option->preset != NULL || option->fallback != NULL)
            return true;
    }
    return false;
}

static void add_section(struct buf *out, const struct cli_section *section)
{
    bool shows_defaults = has_defaults(section->options);

    buf_add_str(out, shows_defaults ? "| option | default | meaning |\n| --- | --- | --- |\n"
                                    : "| option | meaning |\n| --- | --- |\n");
    for (const struct cli_option *o = section->options; !cli_is_end(o); o++) {
        struct buf text = {0};

        if (o->visibility == CLI_HIDDEN)
            continue;
        describe_names(&text, o, section->form);
        take_cell(out, &text);
        if (shows_defaults) {
            cli_add_default(&text, o);
            take_cell(out, &text);
        }
        describe_meaning(&text, o);
        take_cell(out, &text);
        buf_add_str(out, "|\n");
    }
}

static void add_table(struct buf *out, const char *program, const struct cli_section *table)
{
    (void)program;
    for (const struct cli_section *s = table; s->title != NULL; s++) {
        if (table[1].title != NULL)
            buf_addf(out, "\n### %s\n", s->title);
        buf_u8(out, '\n');
        add_section(out, s);
    }
    buf_u8(out, '\n');
}

static void add_command(struct buf *out, const struct command *command)
{
    struct buf text = {0};

    if (command->manual != NULL)
        buf_addf(&text, "[`%s`](%s)", command->name, command->manual);
    else
        buf_addf(&text, "`%s`", command->name);
    if (command->operands != NULL)
        buf_addf(&text, " `%s`", command->operands);
    take_cell(out, &text);
    buf_add_str(&text, command->summary);
    take_cell(out, &text);
    for (const struct cli_option *o = command->options; !cli_is_end(o); o++)
        buf_addf(&text, "%s`--%s`", o != command->options ? ", " : "", o->name);
    take_cell(out, &text);
    buf_add_str(out, "|\n");
}

static void add_commands(struct buf *out, const struct command_group *groups)
{
    buf_add_str(out, "\n| command | purpose | options |\n| --- | --- | --- |\n");
    for (; groups->title != NULL; groups++) {
        for (const struct command *const *at = groups->commands; *at != NULL; at++)
            add_command(out, *at);
    }
    buf_u8(out, '\n');
}

const struct format markdown_format = {"<!-- generated: ", "<!-- end -->", add_table, add_commands};
